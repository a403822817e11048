//! A cluster of metadata nodes in this process.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use carnax_core::access::Token;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_node::{
    BackupSettings, Components, Disk, Listening, LogLength, MemoryNodeDisk, RestoreComponents, RestoreError,
    RestoreOptions, RestoreSettings, Restored, RunError, Settings, Space, restore_with, run,
};
use carnax_metadata_raft::{OpenError, OpenLogError};
use carnax_object_store::{FaultStore, MemoryStore};
use carnax_platform::clock::{Clock, SystemClock};
use carnax_platform::entropy::SystemEntropy;
use carnax_platform::network::{Network, TcpNetwork};
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use carnax_platform::tls::ClusterTlsSettings;
use carnax_rpc::{Call, ClusterStatus, DescribeCluster, NodeRole};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::queues::TestQueues;

/// How long a test waits for an expected event.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The queue that wakes maintenance workers.
pub(crate) const MAINTENANCE_QUEUE: &str = "http://queues.invalid/1/maintenance";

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
    /// The maximum feature level of nodes that are started from now on.
    pub(crate) feature_level_max: Option<u32>,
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
    clock: Arc<AdjustableClock>,
    /// Used instead of the folder, if set.
    memory: Option<MemoryNodeDisk>,
    running: Option<Running>,
}

impl TestNode {
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }
}

/// A node with a separate runtime, which can be killed and paused like a process.
struct Running {
    shutdown: CancellationToken,
    task: JoinHandle<Result<(), RunError>>,
    runtime: Option<Runtime>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.runtime.take().expect("only taken here").shutdown_background();
    }
}

/// A paused node, which resumes when this is dropped.
pub(crate) struct Paused {
    _resume: std::sync::mpsc::Sender<()>,
}

/// The system clock with an adjustable offset.
#[derive(Debug, Default)]
pub(crate) struct AdjustableClock {
    system: SystemClock,
    ahead_seconds: AtomicU64,
    wall_error_ms: AtomicI64,
}

impl Clock for AdjustableClock {
    fn wall(&self) -> Timestamp {
        Timestamp::from_millis(self.system.wall().millis() + self.wall_error_ms.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic() + Duration::from_secs(self.ahead_seconds.load(Ordering::Relaxed))
    }
}

impl TestCluster {
    /// The nodes of a new cluster, which are not started yet.
    pub(crate) fn new(count: usize) -> Self {
        let addresses: Vec<String> = (0..count).map(|_| free_address()).collect();
        let node = |address: &String| TestNode {
            address: address.clone(),
            advertised: None,
            network: Arc::new(TcpNetwork),
            tls: ClusterTlsSettings::default(),
            http: Arc::default(),
            dir: tempfile::tempdir().unwrap(),
            clock: Arc::default(),
            memory: None,
            running: None,
        };
        let store = Arc::new(FaultStore::new(MemoryStore::new()));
        Self {
            nodes: addresses.iter().map(node).collect(),
            addresses,
            store,
            backup: BackupSettings::off(),
            log: LogLength::default(),
            restore_options: RestoreOptions { force: true, ..RestoreOptions::default() },
            admin_token: None,
            topic_default_durability: None,
            feature_level_max: None,
            queues: Arc::default(),
            network: Arc::new(TcpNetwork),
        }
    }

    /// Starts a cluster on simulated disks, whose free space the test can set.
    pub(crate) async fn start_in_memory(count: usize) -> Self {
        let mut cluster = Self::new(count);
        for node in 0..count {
            cluster.nodes[node].memory = Some(MemoryNodeDisk::default());
            cluster.start_node(node);
        }
        cluster.wait_for_voters(count).await;
        cluster
    }

    /// Sets the free space on the disk of a node.
    pub(crate) fn set_free(&self, node: usize, free: u64) {
        let memory = self.nodes[node].memory.as_ref().expect("the disk is in memory");
        memory.set_space(Space { free, total: 100 << 30 });
    }

    /// Starts a cluster and waits until it accepts appends.
    pub(crate) async fn start(count: usize) -> Self {
        let mut cluster = Self::new(count);
        for node in 0..count {
            cluster.start_node(node);
        }
        cluster.wait_for_voters(count).await;
        cluster
    }

    pub(crate) fn start_node(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        assert!(node.running.is_none(), "the node is already running");
        // A killed node closes its port in the background.
        let started = Instant::now();
        while std::net::TcpListener::bind(&node.address).is_err() && started.elapsed() < TIMEOUT {
            std::thread::sleep(Duration::from_millis(20));
        }
        let settings = Settings {
            node_listen: node.address.clone(),
            node_advertise: node.advertised.clone(),
            bootstrap: self.addresses.clone(),
            heartbeat: Duration::from_millis(100),
            maintenance_queue: Some(MAINTENANCE_QUEUE.to_owned()),
            backup: self.backup.clone(),
            log: self.log,
            feature_level_max: self.feature_level_max,
            admin_token: self.admin_token.clone(),
            topic_default_durability: self.topic_default_durability.clone(),
            tls: node.tls.clone(),
            ..Settings::local(node.dir.path().to_owned(), "memory://unused".parse().unwrap())
        };
        let components = Components {
            clock: Arc::clone(&node.clock) as _,
            entropy: Arc::new(SystemEntropy),
            network: Arc::clone(&node.network),
            object_store: Arc::clone(&self.store) as _,
            queues: Arc::clone(&self.queues) as _,
            disk: match &node.memory {
                Some(memory) => Disk::Memory(Box::new(memory.clone())),
                None => Disk::Directory(node.dir.path().to_owned()),
            },
        };
        let shutdown = CancellationToken::new();
        // A single thread, so that a blocking task pauses the node.
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let http = Arc::clone(&node.http);
        let task = runtime.spawn(run_node(settings, components, shutdown.clone(), http));
        node.running = Some(Running { shutdown, task, runtime: Some(runtime) });
    }

    /// Stops a node gracefully.
    pub(crate) async fn stop_node(&mut self, node: usize) {
        let mut running = self.nodes[node].running.take().expect("the node is running");
        running.shutdown.cancel();
        let stopped = tokio::time::timeout(TIMEOUT, &mut running.task).await;
        stopped.expect("timeout while stopping the node").unwrap().unwrap();
    }

    pub(crate) fn kill_node(&mut self, node: usize) {
        drop(self.nodes[node].running.take().expect("the node is running"));
    }

    /// Pauses a node like SIGSTOP, until the result is dropped.
    pub(crate) async fn pause_node(&self, node: usize) -> Paused {
        let runtime = self.nodes[node].running.as_ref().and_then(|running| running.runtime.as_ref());
        let (resume, resumed) = std::sync::mpsc::channel();
        let (paused, pausing) = tokio::sync::oneshot::channel();
        runtime.expect("the node is running").spawn(async move {
            let _ = paused.send(());
            let _ = resumed.recv();
        });
        pausing.await.unwrap();
        Paused { _resume: resume }
    }

    /// Advances the monotonic clock of a node, as if its machine had been suspended.
    pub(crate) fn advance_clock(&self, node: usize, by: Duration) {
        self.nodes[node].clock.ahead_seconds.fetch_add(by.as_secs(), Ordering::Relaxed);
    }

    /// Sets the wall clock of a node ahead of the right time, or behind it.
    pub(crate) fn set_clock_error(&self, node: usize, millis: i64) {
        self.nodes[node].clock.wall_error_ms.store(millis, Ordering::Relaxed);
    }

    /// Empties the folder of a stopped node.
    pub(crate) fn wipe_disk(&mut self, node: usize) {
        assert!(self.nodes[node].running.is_none(), "the node is stopped");
        self.nodes[node].dir = tempfile::tempdir().unwrap();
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
            object_store: Arc::clone(&self.store) as _,
            disk: Disk::Directory(settings.dir.clone()),
        };
        Box::pin(restore_with(&settings, self.restore_options, &components, Arc::clone(&self.network))).await
    }

    /// Waits until a node has failed, and returns the error.
    pub(crate) async fn ended(&mut self, node: usize) -> RunError {
        let mut running = self.nodes[node].running.take().expect("the node is running");
        let ended = tokio::time::timeout(TIMEOUT, &mut running.task).await;
        ended
            .expect("timeout while stopping the node")
            .unwrap()
            .expect_err("the node has stopped without an error")
    }

    /// Whether a started node has stopped by itself.
    pub(crate) fn has_ended(&self, node: usize) -> bool {
        self.nodes[node].running.as_ref().is_some_and(|running| running.task.is_finished())
    }

    pub(crate) fn channel(&self, node: usize) -> Channel {
        channel_to(&self.network, &self.nodes[node].address)
    }

    /// Calls all running nodes in turn until one answers. Failures without side effects are retried.
    pub(crate) async fn call<C: Call + Clone>(&self, request: C) -> Result<C::Reply, Problem> {
        let running = self.nodes.iter().filter(|node| node.running.is_some());
        let addresses: Vec<String> = running.map(|node| node.address.clone()).collect();
        call_any(&self.network, &addresses, &mut 0, request, Duration::from_secs(5)).await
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

    pub(crate) async fn wait(&self, what: &str, holds: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
        let started = Instant::now();
        let mut seen = BTreeSet::new();
        while started.elapsed() < TIMEOUT {
            for node in (0..self.nodes.len()).filter(|node| self.nodes[*node].running.is_some()) {
                match self.channel(node).call(DescribeCluster {}, Duration::from_secs(1)).await {
                    Ok(status) if holds(&status) => return status,
                    Ok(status) => seen.insert(format!(
                        "{:?} leader {:?} {:?}",
                        status.answered_by, status.leader, status.nodes
                    )),
                    Err(error) => seen.insert(format!("{node} (ended: {}): {error}", self.has_ended(node))),
                };
            }
            tokio::task::yield_now().await;
        }
        panic!("waited {TIMEOUT:?} for {what}; seen: {seen:#?}");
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
    let started = Instant::now();
    loop {
        let http = Arc::clone(&http);
        let on_listening = move |listening: Listening| {
            let _ = http.set(listening.http);
        };
        let result = run(settings.clone(), components.clone(), shutdown.clone(), on_listening).await;
        match &result {
            Ok(()) => return result,
            // Unlike a process, a stopped node may keep its log open for a moment.
            Err(RunError::Open(OpenError::Log(OpenLogError::InUse { .. })))
                if started.elapsed() < TIMEOUT =>
            {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Err(error) => {
                eprintln!("node {} failed: {error:?}", settings.node_listen);
                return result;
            }
        }
    }
}

fn channel_to(network: &Arc<dyn Network>, address: &str) -> Channel {
    Channel::new(Arc::clone(network), address, &ChannelSettings::default()).unwrap()
}

/// Calls the nodes in turn until one answers, beginning with `first`, which is set to that node. Failures without side
/// effects are retried.
pub(crate) async fn call_any<C: Call + Clone>(
    network: &Arc<dyn Network>,
    addresses: &[String],
    first: &mut usize,
    request: C,
    deadline: Duration,
) -> Result<C::Reply, Problem> {
    let started = Instant::now();
    let mut last = std::collections::BTreeMap::new();
    while started.elapsed() < TIMEOUT {
        for _ in addresses {
            let address = &addresses[*first % addresses.len()];
            match channel_to(network, address).call(request.clone(), deadline).await {
                Ok(reply) => return Ok(reply),
                Err(CallError::Refused(problem)) if !problem.code.retryable() => return Err(problem),
                Err(CallError::Refused(problem)) if problem.code == ErrorCode::OutcomeUnknown => {
                    return Err(problem);
                }
                Err(error) => {
                    last.insert(address.clone(), error.to_string());
                }
            }
            *first += 1;
        }
        tokio::task::yield_now().await;
    }
    panic!("no node answered {} within {TIMEOUT:?}: {last:#?}", C::NAME);
}

/// A free address that stays free while its node is down, because it is outside the port range of outgoing connections.
pub(crate) fn free_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        let number = NEXT.fetch_add(1, Ordering::Relaxed).wrapping_add(std::process::id().wrapping_mul(97));
        let address = format!("127.0.0.1:{}", 27_000 + number % 5_000);
        if std::net::TcpListener::bind(&address).is_ok() {
            return address;
        }
    }
}
