//! A node is ready when the cluster can lose another one: it has the log, and votes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use carnax_platform::network::{Connection, Listener, Network};
use carnax_rpc::{AddNode, DescribeCluster, OpenSession, RemoveNode};
use carnax_test_support::{simulate, wait_until};
use futures::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::cluster::{TIMEOUT, TestCluster, network};

const CHUNK_BYTES: usize = 1_024;
const CHUNK_TIME: Duration = Duration::from_millis(20);

/// A network whose connections each send 50 KiB/s. Heartbeats have their own connection, so they stay fast.
#[derive(Debug)]
struct SlowNetwork(Arc<dyn Network>);

impl Network for SlowNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let (mut from_peer, mut to_peer) = tokio::io::split(self.0.connect(address).await?);
            let (own, forwarded) = tokio::io::duplex(CHUNK_BYTES);
            let (mut from_own, mut to_own) = tokio::io::split(forwarded);
            tokio::spawn(async move {
                let send = async {
                    let mut chunk = [0; CHUNK_BYTES];
                    while let Ok(length @ 1..) = from_own.read(&mut chunk).await
                        && to_peer.write_all(&chunk[..length]).await.is_ok()
                    {
                        if length == CHUNK_BYTES {
                            tokio::time::sleep(CHUNK_TIME).await;
                        }
                    }
                };
                tokio::select! {
                    () = send => {}
                    _ = tokio::io::copy(&mut from_peer, &mut to_own) => {}
                }
            });
            Ok(Connection::new(own))
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.0.listen(address)
    }

    fn admits_only_members(&self) -> bool {
        self.0.admits_only_members()
    }
}

async fn wait_until_ready(cluster: &TestCluster, node: usize) {
    wait_until("a ready node", async || cluster.readiness(node).await.starts_with("HTTP/1.1 200")).await;
}

#[test]
fn a_node_behind_a_slow_link_is_ready_only_with_the_log() {
    simulate(async {
        let mut cluster = TestCluster::new(3);
        for node in &mut cluster.nodes {
            node.network = Arc::new(SlowNetwork(network()));
        }
        cluster.start_all().await;
        let leader = cluster.leader().await;
        let follower = (leader + 1) % 3;
        let applied = async |cluster: &TestCluster, node| {
            cluster.channel(node).call(DescribeCluster {}, TIMEOUT).await.unwrap().applied
        };

        cluster.stop_node(follower).await;
        for _ in 0..800 {
            cluster.call(OpenSession { frontend: "f".repeat(200) }).await.unwrap();
        }
        let acknowledged = applied(&cluster, leader).await;

        cluster.start_node(follower);
        wait_until_ready(&cluster, follower).await;
        assert!(applied(&cluster, follower).await >= acknowledged);
    });
}

#[test]
fn all_nodes_become_ready_together_at_the_first_start_and_after_a_restart() {
    simulate(async {
        let mut cluster = TestCluster::new(3);
        for _ in 0..2 {
            (0..3).for_each(|node| cluster.start_node(node));
            for node in 0..3 {
                wait_until_ready(&cluster, node).await;
            }
            (0..3).for_each(|node| cluster.kill_node(node));
        }
    });
}

#[test]
fn a_learner_is_not_ready_until_it_votes() {
    simulate(async {
        let mut cluster = TestCluster::start(3).await;
        let follower = (cluster.leader().await + 1) % 3;
        let spare = TestCluster::new(1).nodes.remove(0);
        let address = spare.address.clone();
        cluster.nodes.push(spare);
        cluster.start_node(3);
        wait_until("a learner", async || cluster.readiness(3).await.contains("has no vote")).await;

        cluster.call(AddNode { address, disk: None, promote: true, level_max: None }).await.unwrap();
        wait_until_ready(&cluster, 3).await;

        let status = cluster.channel(follower).call(DescribeCluster {}, TIMEOUT).await.unwrap();
        cluster.call(RemoveNode { node: status.answered_by.unwrap() }).await.unwrap();
        assert!(cluster.readiness(follower).await.starts_with("HTTP/1.1 503"));
    });
}
