//! Goal: nodes only communicate with members of their own cluster, regardless of the configured addresses.
//! Method: real nodes with the same bootstrap list, and certificates of two clusters from the same authority.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use carnax_platform::clock::SystemClock;
use carnax_platform::network::{Connection, Listener, Network, TcpNetwork};
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_platform::tls::{ClusterTls, ClusterTlsSettings, Part, TlsNetwork};
use carnax_rpc::concern::Kind;
use carnax_rpc::{DescribeCluster, ListTopics};
use carnax_test_certificates::{Authority, Files};
use carnax_test_support::{simulate, wait_for_ok, wait_until};
use futures::future::BoxFuture;
use tempfile::TempDir;

use crate::cluster::TestCluster;
use crate::writer::Writer;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Certificate files, and the settings that refer to them.
pub(crate) struct Certificates {
    files: Files,
    pub(crate) settings: ClusterTlsSettings,
    _dir: TempDir,
}

impl Certificates {
    /// Certificates for one part of one cluster.
    pub(crate) fn new(ca: &Authority, part: &str, cluster: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let issued = ca.issue(&[&format!("{part}.{cluster}.carnax.internal")]);
        let files = Files::write(dir.path(), &issued, &[ca]).unwrap();
        let settings = ClusterTlsSettings {
            tls_cert: Some(files.cert.clone()),
            tls_key: Some(files.key.clone()),
            tls_ca: Some(files.ca.clone()),
            tls_cluster: Some(cluster.parse().unwrap()),
            look_every: Duration::from_millis(20),
            ..ClusterTlsSettings::default()
        };
        Self { files, settings, _dir: dir }
    }

    /// The network of a frontend with these certificates.
    pub(crate) fn network(&self) -> TlsNetwork {
        let tls = ClusterTls::open(&self.settings, Part::Frontend, Arc::new(SystemClock::new())).unwrap();
        tls.unwrap().network(Arc::new(TcpNetwork))
    }
}

/// TCP that counts outgoing connections.
#[derive(Debug, Default)]
struct CountingNetwork(AtomicUsize);

impl Network for CountingNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        TcpNetwork.connect(address)
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        TcpNetwork.listen(address)
    }
}

async fn ask(network: &Arc<dyn Network>, address: &str) -> Result<(), CallError> {
    let channel = Channel::new(Arc::clone(network), address, &ChannelSettings::default()).unwrap();
    channel.call(DescribeCluster {}, CALL_TIMEOUT).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_two_clusters_never_communicate() {
    let ca = Authority::new("ca");
    let certificates = ["blue", "blue", "red"].map(|cluster| Certificates::new(&ca, "node", cluster));
    let frontends = ["blue", "red"].map(|cluster| Certificates::new(&ca, "frontend", cluster));
    let [blue, red] =
        frontends.each_ref().map(|certificates| Arc::new(certificates.network()) as Arc<dyn Network>);
    let plain: Arc<dyn Network> = Arc::new(TcpNetwork);
    let mut cluster = TestCluster::new(3);
    cluster.network = Arc::clone(&blue);
    let counting = Arc::new(CountingNetwork::default());
    for (node, certificate) in certificates.iter().enumerate() {
        cluster.nodes[node].tls = certificate.settings.clone();
    }
    cluster.nodes[2].network = Arc::clone(&counting) as _;
    // The first node creates the cluster, so the node of the other cluster must start last.
    cluster.start_node(0);
    cluster.start_node(1);
    cluster.wait_for_voters(2).await;
    cluster.start_node(2);

    // It keeps trying to join, but its connections are refused.
    wait_until("the node tries to join", async || counting.0.load(Ordering::Relaxed) >= 6).await;
    cluster.wait_for_voters(2).await;
    for (network, node) in [(&blue, 2), (&red, 0), (&red, 1), (&plain, 0), (&plain, 2)] {
        let refused = ask(network, &cluster.nodes[node].address).await.unwrap_err();
        let is_explained = Arc::ptr_eq(network, &plain) || refused.to_string().contains("not valid for name");
        assert!(is_explained, "{refused}");
    }

    // With a certificate of the cluster, the node can join with its existing disk.
    cluster.stop_node(2).await;
    certificates[2].files.put(&ca.issue(&["node.blue.carnax.internal"])).unwrap();
    cluster.nodes[2].tls.tls_cluster = Some("blue".parse().unwrap());
    cluster.start_node(2);
    cluster.wait_for_voters(3).await;
    let mut writer = Writer::open(&cluster, "t").await;
    writer.commit(&cluster).await;
    let topics = cluster
        .call(ListTopics { prefix: String::new(), after: None, limit: 10, ids: Vec::new() })
        .await
        .unwrap();
    assert_eq!(topics.topics.len(), 1);

    // A follower relays a call that only frontends may make, with its own certificate.
    wait_for_ok("a relayed call", async || {
        let leader = cluster.leader().await;
        let follower = &cluster.nodes[(leader + 1) % 3].address;
        let relay = Channel::new(Arc::clone(&blue), follower, &ChannelSettings::default()).unwrap();
        let relay = relay.relaying_to(&cluster.nodes[leader].address);
        relay.call(carnax_rpc::ListFrontends {}, CALL_TIMEOUT).await
    })
    .await;
}

#[test]
fn a_node_with_a_public_address_needs_certificates_or_an_explicit_flag() {
    simulate(async {
        let mut cluster = TestCluster::new(1);
        cluster.nodes[0].address = "0.0.0.0:0".to_owned();
        cluster.start_node(0);
        let refused = cluster.ended(0).await.to_string();
        assert!(
            refused.contains("0.0.0.0:0") && refused.contains("--plaintext-between-machines"),
            "{refused}"
        );
        cluster.nodes[0].tls.plaintext_between_machines = true;
        cluster.start_node(0);
        cluster.stop_node(0).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_gets_an_expired_certificate_keeps_its_own_and_hands_over() {
    let ca = Authority::new("ca");
    let certificates = ["node"; 3].map(|part| Certificates::new(&ca, part, "blue"));
    let mut cluster = TestCluster::new(3);
    cluster.network = Arc::new(Certificates::new(&ca, "frontend", "blue").network());
    for (node, certificate) in certificates.iter().enumerate() {
        cluster.nodes[node].tls = certificate.settings.clone();
    }
    cluster.start_all().await;

    let leader = cluster.leader().await;
    certificates[leader].files.put(&ca.issue_expired(&["node.blue.carnax.internal"])).unwrap();
    wait_until("another leader", async || cluster.leader().await != leader).await;
    let is_named = async || cluster.concerns(Kind::Certificate).await.concat().contains("to 2021-01-01");
    wait_until("the concern", is_named).await;
    ask(&cluster.network, &cluster.addresses()[leader]).await.unwrap();
}
