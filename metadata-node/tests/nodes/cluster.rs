//! A cluster of metadata nodes in this process. Within `simulate`, its network and disks are in memory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use carnax_core::access::Token;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_node::{
    BackupSettings, Components, Disk, Listening, LogLength, MemoryNodeDisk, RestoreComponents, RestoreError,
    RestoreOptions, RestoreSettings, Restored, RunError, Settings, Space, restore_with, run,
};
use carnax_metadata_raft::{OpenError, OpenLogError};
use carnax_object_store::{FaultStore, MemoryStore, ObjectStore, with_stored_key};
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::{MemoryNetwork, Network, TcpNetwork};
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_platform::tls::ClusterTlsSettings;
use carnax_rpc::concern::{Kind, ListConcerns};
use carnax_rpc::{Call, ClusterStatus, DescribeCluster, NodeRole};
use carnax_test_support::{
    DEADLINE, Deadline, Machine, Paused, TestClock, finish, free_address, is_simulated, wait_for_ok,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::sync::CancellationToken;

use crate::queues::TestQueues;

/// The timeout of a call that must succeed.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The queue that wakes maintenance workers.
pub(crate) const MAINTENANCE_QUEUE: &str = "http://queues.invalid/1/maintenance";

thread_local! {
    /// Connects all clusters of a simulated test.
    static MEMORY_NETWORK: MemoryNetwork = MemoryNetwork::new();
}

pub(crate) struct TestCluster {
    pub(crate) nodes: Vec<TestNode>,
    addresses: Vec<String>,
    pub(crate) store: Arc<FaultStore<MemoryStore>>,
    pub(crate) backup: BackupSettings,
    pub(crate) log: LogLength,
    pub(crate) restore_options: RestoreOptions,
    /// The configured token of nodes that are started from now on.
    pub(crate) admin_token: Option<Token>,
    pub(crate) topic_default_durability: Option<String>,
    /// The maximum feature level of nodes that are started from now on. Below the floor, they act as an older release.
    pub(crate) feature_level_max: Option<u32>,
    pub(crate) override_bucket: bool,
    pub(crate) upgrade_wait: Duration,
    pub(crate) queues: Arc<TestQueues>,
    /// The network of the test client.
    pub(crate) network: Arc<dyn Network>,
}

pub(crate) struct TestNode {
    pub(crate) address: String,
    /// The address for the other nodes, if it is another one.
    pub(crate) advertised: Option<String>,
    /// The network of the node.
    pub(crate) network: Arc<dyn Network>,
    /// The certificates of the node.
    pub(crate) tls: ClusterTlsSettings,
    /// The HTTP address, when the node has started.
    pub(crate) http: Arc<OnceLock<SocketAddr>>,
    pub(crate) dir: TempDir,
    /// Its own way to the bucket, if that can fail separately.
    pub(crate) store: Option<Arc<dyn ObjectStore>>,
    clock: Arc<TestClock>,
    /// Used instead of the folder, if set.
    pub(crate) memory: Option<MemoryNodeDisk>,
    running: Option<Running>,
}

impl TestNode {
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn disk(&self) -> Disk {
        match &self.memory {
            Some(memory) => Disk::Memory(Box::new(memory.clone())),
            None => Disk::Directory(self.dir.path().to_owned()),
        }
    }
}

struct Running {
    shutdown: CancellationToken,
    machine: Machine<Result<(), RunError>>,
    /// For calls that are retried. A connection costs more CPU time than most calls.
    channel: Channel,
}

impl TestCluster {
    /// The nodes of a new cluster, which are not started yet.
    pub(crate) fn new(count: usize) -> Self {
        let addresses: Vec<String> = (0..count).map(|_| free_address()).collect();
        let node = |address: &String| TestNode {
            address: address.clone(),
            advertised: None,
            network: network(),
            tls: ClusterTlsSettings::default(),
            http: Arc::default(),
            dir: tempfile::tempdir().unwrap(),
            store: None,
            clock: Arc::default(),
            memory: is_simulated().then(MemoryNodeDisk::default),
            running: None,
        };
        let store = Arc::new(FaultStore::new(MemoryStore::new()));
        Self {
            nodes: addresses.iter().map(node).collect(),
            addresses,
            network: with_stored_key(network(), Arc::clone(&store) as _),
            store,
            backup: BackupSettings::off(),
            log: LogLength::default(),
            restore_options: RestoreOptions { force: true, ..RestoreOptions::default() },
            admin_token: None,
            topic_default_durability: None,
            feature_level_max: None,
            override_bucket: false,
            upgrade_wait: Duration::from_hours(24),
            queues: Arc::default(),
        }
    }

    /// Sets the free space on the disk of a node.
    pub(crate) fn set_free(&self, node: usize, free: u64) {
        let memory = self.nodes[node].memory.as_ref().expect("the disk is in memory");
        memory.set_space(Space { free, total: 100 << 30 });
    }

    /// Starts a cluster and waits until it accepts appends.
    pub(crate) async fn start(count: usize) -> Self {
        let mut cluster = Self::new(count);
        cluster.start_all().await;
        cluster
    }

    /// Starts all nodes and waits until they vote.
    pub(crate) async fn start_all(&mut self) {
        let count = self.nodes.len();
        (0..count).for_each(|node| self.start_node(node));
        self.wait_for_voters(count).await;
    }

    pub(crate) fn components(&self, node: usize) -> Components {
        let node = &self.nodes[node];
        Components {
            clock: Arc::clone(&node.clock) as _,
            entropy: Arc::new(SystemEntropy),
            network: Arc::clone(&node.network),
            object_store: node.store.clone().unwrap_or_else(|| Arc::clone(&self.store) as _),
            queues: Arc::clone(&self.queues) as _,
            disk: node.disk(),
        }
    }

    /// The sentences of the leader's concerns of one kind.
    pub(crate) async fn concerns(&self, kind: Kind) -> Vec<String> {
        let mut concerns = self.call(ListConcerns {}).await.unwrap().concerns;
        concerns.retain(|concern| concern.kind == kind.as_str());
        concerns.iter().map(|concern| concern.sentence(true, true)).collect()
    }

    pub(crate) fn start_node(&mut self, node: usize) {
        let components = self.components(node);
        let node = &mut self.nodes[node];
        assert!(node.running.is_none(), "the node is already running");
        node.http = Arc::default();

        let settings = Settings {
            node_listen: node.address.clone(),
            node_advertise: node.advertised.clone(),
            bootstrap: self.addresses.clone(),
            maintenance_queue: Some(MAINTENANCE_QUEUE.to_owned()),
            backup: self.backup.clone(),
            log: self.log,
            feature_level_max: self.feature_level_max,
            override_bucket: self.override_bucket,
            upgrade_wait: self.upgrade_wait,
            admin_token: self.admin_token.clone(),
            topic_default_durability: self.topic_default_durability.clone(),
            tls: node.tls.clone(),
            ..Settings::local(node.dir.path().to_owned(), "memory://unused".parse().unwrap())
        };

        let shutdown = CancellationToken::new();
        let machine =
            Machine::start(run_node(settings, components, shutdown.clone(), Arc::clone(&node.http)));
        node.running = Some(Running { shutdown, machine, channel: channel_to(&self.network, &node.address) });
    }

    /// Stops a node gracefully.
    pub(crate) async fn stop_node(&mut self, node: usize) {
        let running = self.nodes[node].running.take().expect("the node is running");
        running.shutdown.cancel();
        finish("the node stops", running.machine.join()).await.unwrap();
    }

    /// Starts a node with this highest feature level, after stopping it if it runs.
    pub(crate) async fn restart_with_level(&mut self, node: usize, level_max: u32) {
        if self.nodes[node].is_running() {
            self.stop_node(node).await;
        }
        self.feature_level_max = Some(level_max);
        self.start_node(node);
    }

    pub(crate) fn kill_node(&mut self, node: usize) {
        drop(self.nodes[node].running.take().expect("the node is running"));
    }

    /// Pauses a node like SIGSTOP, until the result is dropped.
    pub(crate) fn pause_node(&self, node: usize) -> Paused {
        self.nodes[node].running.as_ref().expect("the node is running").machine.pause()
    }

    /// Advances the monotonic clock of a node, as if its machine had been suspended.
    pub(crate) fn advance_clock(&self, node: usize, by: Duration) {
        self.nodes[node].clock.advance(by);
    }

    /// Sets the wall clock of a node ahead of the right time, or behind it.
    pub(crate) fn set_clock_error(&self, node: usize, millis: i64) {
        self.nodes[node].clock.set_wall_ahead_millis(millis);
    }

    /// Empties the folder of a stopped node.
    pub(crate) fn wipe_disk(&mut self, node: usize) {
        assert!(self.nodes[node].running.is_none(), "the node is stopped");
        self.nodes[node].dir = tempfile::tempdir().unwrap();
        self.nodes[node].memory = is_simulated().then(MemoryNodeDisk::default);
    }

    /// Gives a stopped node another address, which the other nodes do not know.
    pub(crate) fn move_node(&mut self, node: usize) {
        assert!(self.nodes[node].running.is_none(), "the node is stopped");
        self.nodes[node].address = free_address();
    }

    /// Restores from the bucket into the folder of a stopped node.
    pub(crate) async fn restore(
        &self,
        node: usize,
        adjust: impl FnOnce(&mut RestoreSettings),
    ) -> Result<Restored, RestoreError> {
        self.restore_from(Arc::clone(&self.store) as _, node, adjust).await
    }

    /// The same through another client of the bucket.
    pub(crate) async fn restore_from(
        &self,
        object_store: Arc<dyn ObjectStore>,
        node: usize,
        adjust: impl FnOnce(&mut RestoreSettings),
    ) -> Result<Restored, RestoreError> {
        let node = &self.nodes[node];
        let mut settings = RestoreSettings {
            object_store: "memory://unused".parse().unwrap(),
            s3_path_style: false,
            dir: node.dir.path().to_owned(),
            node_listen: node.address.clone(),
            node_advertise: None,
            voters: None,
            offset_margin: 100,
            settle_ms: 0,
            discard_tail: false,
        };
        adjust(&mut settings);
        let components = RestoreComponents {
            clock: Arc::clone(&node.clock) as _,
            entropy: Arc::new(SystemEntropy),
            object_store,
            disk: node.disk(),
        };
        Box::pin(restore_with(&settings, self.restore_options, &components, Arc::clone(&self.network))).await
    }

    /// Waits until a node has failed, and returns the error.
    pub(crate) async fn ended(&mut self, node: usize) -> RunError {
        let running = self.nodes[node].running.take().expect("the node is running");
        finish("the node fails", running.machine.join())
            .await
            .expect_err("the node has stopped without an error")
    }

    /// The response of a running node to `GET /readyz`.
    pub(crate) async fn readiness(&self, node: usize) -> String {
        let http = &self.nodes[node].http;
        let address = wait_for_ok("an HTTP port", async || http.get().copied().ok_or("closed")).await;
        let mut connection =
            wait_for_ok("the HTTP port", async || network().connect(&address.to_string()).await).await;
        connection.write_all(b"GET /readyz HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).await.unwrap();
        response
    }

    /// Whether a started node has stopped by itself.
    pub(crate) fn has_ended(&self, node: usize) -> bool {
        self.nodes[node].running.as_ref().is_some_and(|running| running.machine.has_ended())
    }

    pub(crate) fn channel(&self, node: usize) -> Channel {
        channel_to(&self.network, &self.nodes[node].address)
    }

    /// Calls all running nodes in turn until one answers. Failures without side effects are retried.
    pub(crate) async fn call<C: Call + Clone>(&self, request: C) -> Result<C::Reply, Problem> {
        let running = self.nodes.iter().filter_map(|node| node.running.as_ref());
        let channels: Vec<Channel> = running.map(|running| running.channel.clone()).collect();
        call_any(&channels, &mut 0, request, Duration::from_secs(5)).await
    }

    /// The addresses of all nodes, including stopped ones.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }

    /// Waits until the leader reports exactly `count` voters and no other nodes.
    pub(crate) async fn wait_for_voters(&self, count: usize) -> ClusterStatus {
        self.wait(&format!("{count} voters"), |status| {
            let voters = status.nodes.iter().filter(|node| node.role == NodeRole::Voter).count();
            status.leader.is_some()
                && status.leader == status.answered_by
                && voters == count
                && status.nodes.len() == count
        })
        .await
    }

    /// Waits until the leader has this feature level.
    pub(crate) async fn wait_for_level(&self, level: u32) -> ClusterStatus {
        self.wait(&format!("level {level}"), |status| {
            status.leader.is_some()
                && status.leader == status.answered_by
                && status.feature_level == Some(level)
        })
        .await
    }

    pub(crate) async fn wait(&self, what: &str, holds: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
        wait_for_ok(what, async || {
            let mut seen = Vec::new();
            for Running { channel, machine, .. } in self.nodes.iter().filter_map(|node| node.running.as_ref())
            {
                match channel.call(DescribeCluster {}, Duration::from_secs(1)).await {
                    Ok(status) if holds(&status) => return Ok(status),
                    Ok(status) => seen.push(format!(
                        "{:?} leader {:?} {:?}",
                        status.answered_by, status.leader, status.nodes
                    )),
                    Err(error) => seen.push(format!("{error} (ended: {})", machine.has_ended())),
                }
            }
            Err(seen.join("\n"))
        })
        .await
    }

    /// The index of the leader in `nodes`.
    pub(crate) async fn leader(&self) -> usize {
        let status = self.wait("a leader", |s| s.leader.is_some() && s.leader == s.answered_by).await;
        let address = &status.nodes.iter().find(|node| Some(node.node) == status.leader).unwrap().address;
        self.nodes.iter().position(|node| node.address == *address).unwrap()
    }
}

/// Runs a node until it is stopped.
async fn run_node(
    settings: Settings,
    components: Components,
    shutdown: CancellationToken,
    http: Arc<OnceLock<SocketAddr>>,
) -> Result<(), RunError> {
    let deadline = Deadline::after(DEADLINE, "the log and the port are free");
    loop {
        let http = Arc::clone(&http);
        let on_listening = move |listening: Listening| {
            let _ = http.set(listening.http);
        };
        let result = run(settings.clone(), components.clone(), shutdown.clone(), on_listening).await;
        match &result {
            Ok(()) => return result,
            // A program that another test is starting has copies of all files and sockets for a moment.
            Err(RunError::Open(OpenError::Log(OpenLogError::InUse { .. })) | RunError::Listen { .. }) => {
                deadline.pause().await.unwrap();
            }
            Err(error) => {
                eprintln!("node {} failed: {error:?}", settings.node_listen);
                return result;
            }
        }
    }
}

/// The network of the current test.
pub(crate) fn network() -> Arc<dyn Network> {
    if is_simulated() { Arc::new(MEMORY_NETWORK.with(MemoryNetwork::clone)) } else { Arc::new(TcpNetwork) }
}

fn channel_to(network: &Arc<dyn Network>, address: &str) -> Channel {
    Channel::new(Arc::clone(network), address, &ChannelSettings::default()).unwrap()
}

/// Calls the nodes in turn until one answers, beginning with `first`, which is set to that node. Failures without side
/// effects are retried.
pub(crate) async fn call_any<C: Call + Clone>(
    channels: &[Channel],
    first: &mut usize,
    request: C,
    timeout: Duration,
) -> Result<C::Reply, Problem> {
    let deadline = Deadline::after(DEADLINE, C::NAME);
    let mut errors = BTreeMap::new();
    loop {
        for _ in channels {
            let node = *first % channels.len();
            match channels[node].call(request.clone(), timeout).await {
                Ok(reply) => return Ok(reply),
                Err(CallError::Refused(problem)) if !problem.code.retryable() => return Err(problem),
                Err(CallError::Refused(problem)) if problem.code == ErrorCode::OutcomeUnknown => {
                    return Err(problem);
                }
                Err(error) => {
                    errors.insert(node, error.to_string());
                }
            }
            *first += 1;
        }
        deadline.pause().await.unwrap_or_else(|exceeded| panic!("{exceeded}: {errors:#?}"));
    }
}
