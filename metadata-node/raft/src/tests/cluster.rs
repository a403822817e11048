//! Test clusters in this process.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use carnax_core::id::{ClusterId, NodeId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::Command;
use carnax_platform::network::{Connection, Listener, MemoryNetwork, Network, TcpNetwork};
use carnax_platform::rpc::serve;
use carnax_rpc::OpenSession;
use carnax_test_support::{TestClock, free_address, wait_for_ok, wait_until};
use futures::future::BoxFuture;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{Applied, Components, MemoryDisk, OpenError, RaftNode, RaftSettings, Storage};

/// The timeout of a call that is slowed down on purpose.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of a call.
pub(super) const DEADLINE: Duration = Duration::from_secs(3);

/// A node with its server and its network.
pub(super) struct TestNode {
    pub(super) raft: RaftNode,
    pub(super) address: String,
    network: Arc<TestNetwork>,
    server: JoinHandle<io::Result<()>>,
}

/// The environment of test nodes. Disks survive the restart of a node.
pub(super) struct TestBed {
    disks: TempDir,
    cluster: ClusterId,
    log_time: Arc<AtomicI64>,
    memory: Option<Mutex<BTreeMap<u64, MemoryDisk>>>,
    pub(super) network: Arc<dyn Network>,
    pub(super) adjust: fn(&mut RaftSettings),
}

impl TestBed {
    /// Needs real time, because paused time does not wait for the threads of the log.
    pub(super) fn on_disk() -> Self {
        let cluster = ClusterId::from_parts(Timestamp::EPOCH, 7);
        let disks = tempfile::tempdir().unwrap();
        Self {
            disks,
            cluster,
            log_time: Arc::default(),
            memory: None,
            network: Arc::new(TcpNetwork),
            adjust: |_| {},
        }
    }

    /// For paused time. The simulated disks lose data without an fsync when they crash.
    pub(super) fn in_memory() -> Self {
        Self { memory: Some(Mutex::default()), network: Arc::new(MemoryNetwork::new()), ..Self::on_disk() }
    }

    pub(super) fn cluster_id(&self) -> ClusterId {
        self.cluster
    }

    /// The simulated disk of a node.
    pub(super) fn memory(&self, node: u64) -> MemoryDisk {
        self.memory.as_ref().unwrap().lock().unwrap().entry(node).or_default().clone()
    }

    pub(super) fn storage(&self, node: u64) -> Storage {
        match &self.memory {
            Some(_) => Storage::Memory(self.memory(node)),
            None => Storage::Directory(self.disks.path().join(node.to_string())),
        }
    }

    /// Starts a node on its disk.
    pub(super) async fn start(&self, node: u64) -> TestNode {
        self.start_at(node, &free_address()).await
    }

    /// Starts a node at its previous address, which its peers know.
    pub(super) async fn start_at(&self, node: u64, address: &str) -> TestNode {
        let test_network = Arc::new(TestNetwork::new(Arc::clone(&self.network)));
        let mut settings = RaftSettings::new(self.cluster, NodeId(node));
        (self.adjust)(&mut settings);
        let log_time = Arc::clone(&self.log_time);
        let stamp = move || Timestamp::from_millis(log_time.fetch_add(1, Ordering::Relaxed));
        let network: Arc<dyn Network> = Arc::clone(&test_network) as _;
        let components = Components {
            clock: Arc::new(TestClock::new()),
            network: Arc::clone(&network),
            storage: self.storage(node),
            stamp: Arc::new(stamp),
        };
        let raft = open(settings, components).await;
        let listener = network.listen(address).await.unwrap();
        let address = listener.local_address().unwrap().to_string();
        let server =
            tokio::spawn(serve(listener, raft.router(&CancellationToken::new()), std::future::pending()));
        TestNode { raft, address, network: test_network, server }
    }

    /// Starts three voters.
    pub(super) async fn cluster(&self) -> Vec<TestNode> {
        let nodes = vec![self.start(1).await, self.start(2).await, self.start(3).await];
        nodes[0].raft.initialize(&nodes[0].address).await.unwrap();
        wait_until("the first node leads", async || nodes[0].raft.leadership().leads).await;
        for node in &nodes[1..] {
            join(&nodes[0], node).await;
        }
        nodes
    }
}

/// Opens a node as soon as the previous one has closed its log.
async fn open(settings: RaftSettings, components: Components) -> RaftNode {
    wait_for_ok("the log is closed", async || {
        match RaftNode::open(settings.clone(), components.clone()).await {
            Err(error @ OpenError::Log(crate::OpenLogError::InUse { .. })) => Err(error),
            opened => Ok(opened.unwrap()),
        }
    })
    .await
}

/// Makes a node a voter.
pub(super) async fn join(leader: &TestNode, node: &TestNode) {
    let id = node.raft.id();
    wait_for_ok("a learner is added", || leader.raft.add_learner(id, &node.address, DEADLINE)).await;
    wait_for_ok("the learner becomes a voter", || leader.raft.promote(id, DEADLINE)).await;
}

impl TestNode {
    /// Stops the node immediately, without notifying its peers.
    pub(super) async fn kill(self) {
        self.network.disconnect();
        self.server.abort();
        // The port is free after the server has ended.
        let _ = self.server.await;
        self.raft.shutdown().await;
    }

    /// Limits each connection of the node to this rate in each direction; 0 removes the limit.
    pub(super) fn slow_down(&self, bytes_per_second: u64) {
        self.network.link.bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
    }

    /// Lets each connection of the node hang at its first packet above this size, as with a wrong MTU.
    pub(super) fn drop_packets_above(&self, bytes: usize) {
        self.network.link.packet_bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// Delays everything that the node sends and receives.
    pub(super) fn delay(&self, delay: Duration) {
        *self.network.link.delay.lock().unwrap() = delay;
    }

    /// The number of small appends, commit notices and heartbeats that the node has sent or received.
    pub(super) fn append_requests(&self) -> usize {
        self.network.link.append_requests.load(Ordering::Relaxed)
    }

    /// Refuses the connections of other nodes. The node can still connect to them.
    pub(super) fn stop_serving(&self) {
        self.network.stop_serving.cancel();
    }

    /// Closes all connections, and refuses new ones like a process that has ended. The node still runs.
    pub(super) fn close_port(&self) {
        self.server.abort();
        self.isolate();
    }

    /// Refuses the new connections of this node to another one, as a firewall could.
    pub(super) fn be_refused_by(&self, other: &Self) {
        self.network.refused.send_replace((other.address.clone(), 0));
    }

    pub(super) async fn wait_for_refusals(&self, count: u32) {
        wait_until("connections are refused", async || self.network.refused.borrow().1 >= count).await;
    }

    /// Closes all connections of the node and prevents new ones.
    pub(super) fn isolate(&self) {
        self.network.disconnect();
    }

    pub(super) fn reconnect(&self) {
        self.network.reconnect();
    }

    pub(super) async fn propose(&self, name: &str) -> Result<Applied, Problem> {
        self.raft.propose(command(name), DEADLINE).await
    }
}

/// A command that contains a name.
pub(super) fn command(name: &str) -> Command {
    Command::OpenSession(OpenSession { frontend: name.to_owned() })
}

/// Waits until all nodes know the same leader, and returns it.
pub(super) async fn leader(nodes: &[TestNode]) -> &TestNode {
    let agreed = || {
        let leaders: Vec<_> = nodes.iter().map(|node| node.raft.leadership().leader).collect();
        let first = leaders.first()?.clone()?.0;
        let agreed = leaders.iter().all(|leader| leader.as_ref().is_some_and(|(id, _)| *id == first));
        nodes.iter().find(|node| agreed && node.raft.id() == first && node.raft.leadership().leads)
    };
    wait_until("all nodes know the same leader", async || agreed().is_some()).await;
    agreed().unwrap()
}

/// Proposes to any node until the command is applied. The command may be applied twice.
pub(super) async fn propose_to_any(nodes: &[TestNode], name: &str) -> Applied {
    wait_for_ok("a node applies the command", async || {
        let mut problems = Vec::new();
        for node in nodes {
            match node.propose(name).await {
                Ok(applied) => return Ok(applied),
                Err(problem) if problem.code.retryable() => problems.push(problem.to_string()),
                Err(problem) => panic!("{problem}"),
            }
        }
        Err(problems.join("; "))
    })
    .await
}

/// A network that can be interrupted: existing connections are closed, and new ones fail. Clones share it.
#[derive(Debug, Clone)]
struct TestNetwork {
    inner: Arc<dyn Network>,
    connected: watch::Sender<bool>,
    /// Closes the accepted connections, also future ones.
    stop_serving: CancellationToken,
    /// An address that refuses new connections, and how often it has.
    refused: watch::Sender<(String, u32)>,
    link: Arc<Link>,
}

/// The properties of each connection of a node, in each direction.
#[derive(Debug, Default)]
struct Link {
    /// 0 for no limit.
    bytes_per_second: AtomicU64,
    /// 0 for no limit.
    packet_bytes_max: AtomicUsize,
    delay: Mutex<Duration>,
    append_requests: AtomicUsize,
}

impl TestNetwork {
    fn new(inner: Arc<dyn Network>) -> Self {
        Self {
            inner,
            connected: watch::Sender::new(true),
            stop_serving: CancellationToken::new(),
            refused: watch::Sender::default(),
            link: Arc::default(),
        }
    }

    fn disconnect(&self) {
        self.connected.send_replace(false);
    }

    fn reconnect(&self) {
        self.connected.send_if_modified(|connected| !std::mem::replace(connected, true));
    }

    /// Wraps a connection so that it is closed by [`disconnect`](Self::disconnect), and by `close`.
    fn wrap(&self, outside: Connection, close: CancellationToken) -> Connection {
        let (inside, ours) = tokio::io::duplex(1024 * 1024);
        let mut connected = self.connected.subscribe();
        if !*connected.borrow_and_update() {
            connected.mark_changed();
        }
        let link = Arc::clone(&self.link);
        tokio::spawn(async move {
            let (from_inside, to_inside) = tokio::io::split(inside);
            let (from_outside, to_outside) = tokio::io::split(outside);
            let copied = futures::future::try_join(
                copy(from_inside, to_outside, &link),
                copy(from_outside, to_inside, &link),
            );
            // Nothing is copied after a disconnection, even if this task first runs after its end.
            tokio::select! {
                biased;
                _ = connected.changed() => {}
                () = close.cancelled() => {}
                _ = copied => {}
            }
        });
        Connection::new(ours)
    }
}

/// Copies data with the rate and the delay of the link.
async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    link: &Link,
) -> io::Result<()> {
    let (sent, mut in_transit) = mpsc::channel::<(Instant, Vec<u8>)>(64);
    let send = async move {
        let mut buffer = vec![0; 64 * 1024];
        loop {
            let read = from.read(&mut buffer).await?;
            if (1..read).contains(&link.packet_bytes_max.load(Ordering::Relaxed)) {
                std::future::pending::<()>().await;
            }

            link.append_requests.fetch_add(count_append_requests(&buffer[..read]), Ordering::Relaxed);
            let arrival = Instant::now() + *link.delay.lock().unwrap();
            if read == 0 || sent.send((arrival, buffer[..read].to_vec())).await.is_err() {
                return io::Result::Ok(());
            }
            let rate = link.bytes_per_second.load(Ordering::Relaxed);
            if rate > 0 {
                tokio::time::sleep(Duration::from_secs(1).mul_f64(read as f64 / rate as f64)).await;
            }
        }
    };
    let deliver = async move {
        while let Some((arrival, bytes)) = in_transit.recv().await {
            if arrival > Instant::now() {
                tokio::time::sleep_until(arrival).await;
            }
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    futures::future::try_join(send, deliver).await.map(drop)
}

/// Counts a field that only the requests of a leader have. Large packets are skipped, because searching them slows other tests.
fn count_append_requests(packet: &[u8]) -> usize {
    const FIELD: &[u8] = b"leader_commit";
    if packet.len() > 4_096 {
        return 0;
    }
    packet.windows(FIELD.len()).filter(|window| *window == FIELD).count()
}

impl Network for TestNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            if !*self.connected.borrow() {
                return Err(io::ErrorKind::NetworkUnreachable.into());
            }
            if self.refused.borrow().0 == address {
                self.refused.send_modify(|(_, count)| *count += 1);
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            Ok(self.wrap(self.inner.connect(address).await?, CancellationToken::new()))
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let inner = self.inner.listen(address).await?;
            let socket: Box<dyn Listener> = Box::new(TestListener { inner, network: self.clone() });
            Ok(socket)
        })
    }
}

#[derive(Debug)]
struct TestListener {
    inner: Box<dyn Listener>,
    network: TestNetwork,
}

impl Listener for TestListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async move {
            let (connection, peer) = self.inner.accept().await?;
            Ok((self.network.wrap(connection, self.network.stop_serving.clone()), peer))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.inner.local_address()
    }
}
