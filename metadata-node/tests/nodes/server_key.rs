//! Goal: without TLS, nodes obey only callers with the server key, and neither the key nor its loss stops a cluster.
//!
//! Method: a network in memory that does not vouch for its callers.

use std::io;
use std::sync::Arc;

use carnax_core::id::Incarnation;
use carnax_core::object_key::SERVER_KEY;
use carnax_object_store::{ObjectStore, Verb, read_server_key, with_stored_key};
use carnax_platform::network::{Connection, Listener, Network};
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_rpc::{ListTokens, UpgradeCluster};
use carnax_test_support::{simulate, wait_for_ok, wait_until};
use futures::future::BoxFuture;

use crate::backup::{frequent_backup, wait_archived};
use crate::cluster::{TIMEOUT, TestCluster, network};
use crate::writer::Writer;

#[derive(Debug)]
struct Open(Arc<dyn Network>);

impl Network for Open {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        self.0.connect(address)
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.0.listen(address)
    }
}

async fn start(level: u32) -> TestCluster {
    let mut cluster = TestCluster::new(3);
    cluster.backup = frequent_backup();
    cluster.feature_level_max = Some(level);
    cluster.network = member(&cluster);
    cluster.nodes.iter_mut().for_each(|node| node.network = Arc::new(Open(network())));
    cluster.start_all().await;
    cluster
}

/// The network of a frontend that has just started.
fn member(cluster: &TestCluster) -> Arc<dyn Network> {
    with_stored_key(Arc::new(Open(network())), Arc::clone(&cluster.store) as _)
}

async fn list_tokens(network: Arc<dyn Network>, address: &str) -> Result<(), CallError> {
    let channel = Channel::new(network, address, &ChannelSettings::default()).unwrap();
    channel.call(ListTokens { after: None, limit: 1 }, TIMEOUT).await.map(drop)
}

async fn refuses_strangers(cluster: &TestCluster) -> bool {
    for node in cluster.nodes.iter().filter(|node| node.is_running()) {
        let result = list_tokens(network(), &node.address).await;
        if !result.is_err_and(|error| error.to_string().contains(SERVER_KEY)) {
            return false;
        }
    }
    true
}

async fn secret(cluster: &TestCluster) -> Option<[u8; 32]> {
    read_server_key(cluster.store.inner()).await.unwrap().0.map(|document| document.secret)
}

#[test]
fn a_new_cluster_refuses_strangers_and_elects_a_leader_without_the_store() {
    simulate(async {
        let mut cluster = start(17).await;
        assert!(refuses_strangers(&cluster).await);
        let mut writer = Writer::open(&cluster, "t").await;

        cluster.store.deny(&[Verb::Get, Verb::Head, Verb::List, Verb::PutIfAbsent, Verb::CompareAndSwap]);
        let leader = cluster.leader().await;
        let restarted = (leader + 1) % 3;
        cluster.stop_node(restarted).await;
        cluster.start_node(restarted);
        let is_ready = async || cluster.readiness(restarted).await.starts_with("HTTP/1.1 200");
        wait_until("the restarted node", is_ready).await;

        // The next leader needs the vote of the restarted node.
        cluster.kill_node(leader);
        writer.commit(&cluster).await;
        assert!(refuses_strangers(&cluster).await);
    });
}

#[test]
fn the_nodes_write_a_lost_key_again_when_a_caller_lacks_it() {
    simulate(async {
        let cluster = start(17).await;
        let before = secret(&cluster).await;
        cluster.store.delete_many(&[SERVER_KEY.to_owned()]).await.remove(0).unwrap();

        let channel =
            Channel::new(member(&cluster), &cluster.nodes[0].address, &ChannelSettings::default()).unwrap();
        wait_for_ok("the key", async || channel.call(ListTokens { after: None, limit: 1 }, TIMEOUT).await)
            .await;
        assert_eq!(secret(&cluster).await, before);
    });
}

#[test]
fn the_key_is_required_from_level_17_on() {
    simulate(async {
        let mut cluster = start(16).await;
        let mut writer = Writer::open(&cluster, "t").await;
        list_tokens(network(), &cluster.nodes[0].address).await.unwrap();

        cluster.feature_level_max = None;
        for node in 0..3 {
            cluster.stop_node(node).await;
            cluster.start_node(node);
            cluster.wait_for_voters(3).await;
        }
        wait_for_ok("the upgrade", async || cluster.call(UpgradeCluster { to: None, dry_run: false }).await)
            .await;
        wait_until("strangers are refused", async || refuses_strangers(&cluster).await).await;
        let is_required =
            async || read_server_key(cluster.store.inner()).await.unwrap().0.unwrap().is_required;
        wait_until("the bucket says so", is_required).await;
        writer.commit(&cluster).await;
    });
}

#[test]
fn a_restore_replaces_the_key_and_running_callers_follow() {
    simulate(async {
        let mut cluster = start(17).await;
        Writer::open(&cluster, "t").await;
        wait_archived(&cluster, Incarnation(1)).await;
        let before = secret(&cluster).await;

        for node in 0..3 {
            cluster.kill_node(node);
            cluster.wipe_disk(node);
        }
        cluster.restore(0, |_| {}).await.unwrap();
        cluster.start_all().await;
        Writer::open(&cluster, "u").await;
        assert_ne!(secret(&cluster).await, before);
        assert!(refuses_strangers(&cluster).await);
    });
}
