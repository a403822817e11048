//! The environment of a simulated host: network, clocks and random numbers.

pub(crate) mod resets;
pub(crate) mod services;

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use carnax_core::time::Timestamp;
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_platform::network::{Connection, Listener, Network};
use futures::future::BoxFuture;
use turmoil::net::{TcpListener, TcpStream};

use crate::process;
pub(crate) use crate::random::SplitMix;

/// The wall clock time at the start of every simulation.
pub(crate) const START: Timestamp = Timestamp::from_millis(1_700_000_000_000);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// TCP over simulated links.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SimulatedNetwork;

impl Network for SimulatedNetwork {
    fn admits_only_members(&self) -> bool {
        true
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            match process::kernel() {
                Some(kernel) => kernel.connect(address).await,
                None => Ok(Connection::new(TcpStream::connect(address).await?)),
            }
        })
    }

    /// Listens on all addresses of the host. Only the port of `address` is used.
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
            let port: u16 =
                port.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, address.to_owned()))?;
            if let Some(kernel) = process::kernel() {
                return kernel.listen(port).await;
            }
            let listener = TcpListener::bind((IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)).await?;
            let listener: Box<dyn Listener> = Box::new(SimulatedListener(listener));
            Ok(listener)
        })
    }
}

/// Connects as a client does. The host of a crashed server does not refuse connections, but leaves them unanswered.
pub(crate) async fn connect_with_timeout(host: &str, port: u16) -> io::Result<Connection> {
    let address = format!("{host}:{port}");
    tokio::time::timeout(CONNECT_TIMEOUT, SimulatedNetwork.connect(&address)).await?
}

struct SimulatedListener(TcpListener);

impl fmt::Debug for SimulatedListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimulatedListener").finish_non_exhaustive()
    }
}

impl Listener for SimulatedListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async move {
            let (stream, peer) = self.0.accept().await?;
            Ok((Connection::new(stream), peer))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

/// The clocks of a host. The wall clock is simulated time plus a skew, which faults change.
#[derive(Debug, Clone, Default)]
pub(crate) struct SimulatedClock {
    skew_millis: Arc<AtomicI64>,
}

impl SimulatedClock {
    pub(crate) fn set_skew(&self, millis: i64) {
        self.skew_millis.store(millis, Ordering::Relaxed);
    }
}

impl Clock for SimulatedClock {
    fn wall(&self) -> Timestamp {
        let skew = self.skew_millis.load(Ordering::Relaxed);
        Timestamp::from_millis(wall().millis().saturating_add(skew))
    }

    fn monotonic(&self) -> Duration {
        now()
    }
}

static FAULTS_END: OnceLock<Duration> = OnceLock::new();
static SETTLED: OnceLock<Duration> = OnceLock::new();

/// Sets the end of the faults, and the time that the cluster gets afterwards. There is one simulation per process.
pub(crate) fn set_faults_end(faults_end: Duration, settling: Duration) {
    FAULTS_END.get_or_init(|| faults_end);
    SETTLED.get_or_init(|| faults_end + settling);
}

/// The time at which all faults end. Clients then finish their work.
pub(crate) fn faults_end() -> Duration {
    FAULTS_END.get().copied().unwrap_or_default()
}

/// The time by which the requests that faults have delayed have ended. The final reads are not earlier.
pub(crate) fn settled() -> Duration {
    SETTLED.get().copied().unwrap_or_default()
}

static QUORUM_SEED: OnceLock<u64> = OnceLock::new();

/// Lets the metadata nodes store small appends to about half of the topics.
pub(crate) fn select_quorum_topics(seed: u64) {
    QUORUM_SEED.get_or_init(|| seed);
}

static LARGER_APPENDS: OnceLock<()> = OnceLock::new();

/// Lets writers send batches around the size limit of inline segments.
pub(crate) fn allow_larger_appends() {
    LARGER_APPENDS.get_or_init(|| ());
}

pub(crate) fn has_larger_appends() -> bool {
    LARGER_APPENDS.get().is_some()
}

/// Whether a topic has `append.durability=quorum`.
pub(crate) fn has_quorum(topic: &str) -> bool {
    QUORUM_SEED.get().is_some_and(|seed| is_quorum_topic(*seed, topic))
}

/// Whether [`select_quorum_topics`] selects a topic.
pub(crate) fn is_quorum_topic(seed: u64, topic: &str) -> bool {
    SplitMix(seed ^ u64::from(crc32c::crc32c(topic.as_bytes()))).chance(500)
}

static LAST_DUE: OnceLock<Duration> = OnceLock::new();

/// Gives some records of a pipeline delivery times, up to this one.
pub(crate) fn schedule_until(last_due: Duration) {
    LAST_DUE.get_or_init(|| last_due);
}

pub(crate) fn last_due() -> Option<Duration> {
    LAST_DUE.get().copied()
}

static HAS_TOKENS: OnceLock<()> = OnceLock::new();

/// Lets the frontends require a token in all requests.
pub(crate) fn require_tokens() {
    HAS_TOKENS.get_or_init(|| ());
}

/// The token of all clients that have no other, if the seed has tokens.
pub(crate) fn admin_token() -> Option<&'static str> {
    HAS_TOKENS.get().map(|()| "carnax_simulation_00000000000000000000000000000000")
}

/// The simulated time since the start, the same on all hosts.
pub(crate) fn now() -> Duration {
    turmoil::sim_elapsed().or_else(process::now).unwrap_or_default()
}

static SKIPPED_MILLIS: AtomicU64 = AtomicU64::new(0);

/// Moves all wall clocks forward, including that of the object store. Monotonic clocks ignore it, as they do a sleep.
pub(crate) fn skip(duration: Duration) {
    SKIPPED_MILLIS.fetch_add(duration.as_millis().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// The true date and time.
pub(crate) fn wall() -> Timestamp {
    START.saturating_add(now() + Duration::from_millis(SKIPPED_MILLIS.load(Ordering::Relaxed)))
}

/// The time of the object store. As in a `Date` header, it has whole seconds.
pub(crate) fn store_time() -> Timestamp {
    Timestamp::from_millis(wall().millis() / 1_000 * 1_000)
}

/// The random numbers of a host.
#[derive(Debug)]
pub(crate) struct SeededEntropy(Mutex<SplitMix>);

impl SeededEntropy {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Mutex::new(SplitMix(seed)))
    }
}

impl Entropy for SeededEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for chunk in bytes.chunks_mut(8) {
            let number = state.next().to_le_bytes();
            chunk.copy_from_slice(&number[..chunk.len()]);
        }
    }
}
