//! The components that all Kafka connections and handlers of a frontend share.

use std::sync::Arc;

use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::config::TokenRequirement;
use carnax_frontend_base::health::requests::note_problem;
use carnax_frontend_base::metadata_client::is_at_limit;
use carnax_frontend_log::fetch::memory::Demand;
use carnax_frontend_services::Services;
use carnax_platform::log_rate::LogRate;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::broker::AdvertisedAddress;
use super::brokers::Brokers;
use super::client::log::ClientLog;
use super::engines::Engines;
use super::hand_over::HandOver;
use super::memory::HandlingMemory;
use super::transaction_waits::WaitingProducers;

/// Memory for requests that contain no records.
const REQUEST_MEMORY_BYTES: usize = 64 * 1024 * 1024;
/// Bytes of fetch memory for each partition that all share sessions together can have. One needs up to an eighth of that.
const FETCH_MEMORY_PER_SHARE_PARTITION: u64 = 4 * 1024;
/// The Kafka port has as much memory as fetches have. Fetch sessions get this fraction of it, and requests the rest.
const FETCH_SESSIONS_DIVISOR: u64 = 4;

#[derive(Debug)]
pub struct KafkaServer {
    pub services: Arc<Services>,
    pub(crate) engines: Arc<dyn Engines>,
    pub(crate) brokers: Brokers,
    pub(crate) token_requirement: TokenRequirement,
    /// Memory for requests that contain no records, in bytes.
    pub(crate) request_memory: Arc<Semaphore>,
    /// Whether a request waits for this memory or that of appends, before it is read.
    pub(crate) frame_demand: Demand,
    pub(crate) handling_memory: Arc<HandlingMemory>,
    /// One permit for each partition that share sessions can add.
    pub(crate) share_partitions: Arc<Semaphore>,
    /// Memory for fetch sessions, in bytes.
    pub(crate) fetch_session_memory: Arc<Semaphore>,
    pub(crate) waiting_producers: WaitingProducers,
    pub(crate) client_log: ClientLog,
    /// Refusals at a limit of the cluster, by the name of the API.
    limit_log: LogRate<String>,
    pub(crate) hand_over: HandOver,
    pub(crate) shutdown: Shutdown,
}

/// The steps of the shutdown.
#[derive(Debug, Clone)]
pub struct Shutdown {
    /// Clients are moved to the other frontends.
    pub leaving: CancellationToken,
    /// No new connections and requests. Each connection is closed after the responses to its last requests.
    pub closing: CancellationToken,
    /// The remaining connections are closed immediately.
    pub abort: CancellationToken,
}

/// Counts and logs an error that a client gets as a number.
pub(crate) fn report(server: &KafkaServer, api: &str, problem: &Problem) {
    note_problem(problem);
    server.services.metrics.problems.with_label_values(&[problem.code.as_str()]).inc();
    // Clients retry at a limit, and then report only a timeout.
    if is_at_limit(problem)
        && let Some(suppressed) = server.limit_log.admit(api.to_owned())
    {
        let (reason, limit) = (&problem.detail, problem.facts.limit);
        tracing::warn!(api, reason, limit, suppressed, "Kafka request refused at a limit of the cluster");
    } else {
        tracing::debug!(api, %problem, "Kafka request failed");
    }
}

impl KafkaServer {
    pub fn new(
        services: Arc<Services>,
        engines: Arc<dyn Engines>,
        address: &AdvertisedAddress,
        token_requirement: TokenRequirement,
        shutdown: Shutdown,
    ) -> Self {
        let zone = services.settings.kafka.zone.clone();
        let brokers = Brokers::new(address, zone, services.entropy.next_u64(), services.health.clone());
        let request_memory = Arc::new(Semaphore::new(REQUEST_MEMORY_BYTES));
        let fetch_memory = services.settings.fetch.fetch_memory_bytes;
        let session_bytes = fetch_memory / FETCH_SESSIONS_DIVISOR;
        let handling_memory = Arc::new(HandlingMemory::new(fetch_memory - session_bytes));
        let share_partitions = usize::try_from(fetch_memory / FETCH_MEMORY_PER_SHARE_PARTITION);
        let session_bytes = usize::try_from(session_bytes).unwrap_or(usize::MAX);
        Self {
            services,
            engines,
            brokers,
            token_requirement,
            request_memory,
            frame_demand: Demand::default(),
            handling_memory,
            share_partitions: Arc::new(Semaphore::new(share_partitions.unwrap_or(Semaphore::MAX_PERMITS))),
            fetch_session_memory: Arc::new(Semaphore::new(session_bytes.min(Semaphore::MAX_PERMITS))),
            waiting_producers: WaitingProducers::default(),
            client_log: ClientLog::default(),
            limit_log: LogRate::default(),
            hand_over: HandOver::new(&shutdown.closing),
            shutdown,
        }
    }

    /// The server for a second listener, whose clients reach all frontends at one address. Memory limits are shared.
    pub fn external(&self, address: &AdvertisedAddress, token_requirement: TokenRequirement) -> Self {
        Self {
            services: Arc::clone(&self.services),
            engines: Arc::clone(&self.engines),
            brokers: Brokers::single(address, self.services.health.clone()),
            token_requirement,
            request_memory: Arc::clone(&self.request_memory),
            frame_demand: self.frame_demand.clone(),
            handling_memory: Arc::clone(&self.handling_memory),
            share_partitions: Arc::clone(&self.share_partitions),
            fetch_session_memory: Arc::clone(&self.fetch_session_memory),
            waiting_producers: self.waiting_producers.clone(),
            client_log: ClientLog::default(),
            limit_log: LogRate::default(),
            hand_over: HandOver::new(&self.shutdown.closing),
            shutdown: self.shutdown.clone(),
        }
    }

    /// The id of the cluster, for clients that compare it; `None` until a metadata node has reported it.
    pub(crate) async fn cluster_id(&self) -> Option<String> {
        let status = self.services.client.confirm_floor().await.ok()?;
        status.cluster.map(|id| id.to_string())
    }

    /// Random bits for a member id.
    pub(crate) fn random(&self) -> [u64; 2] {
        [self.services.entropy.next_u64(), self.services.entropy.next_u64()]
    }

    /// The session timeout of members that do not choose one.
    pub(crate) fn session_timeout_millis(&self) -> u64 {
        u64::try_from(self.services.settings.kafka.session_timeout.as_millis()).unwrap_or(u64::MAX)
    }

    /// The current permissions of a caller, or of clients without SASL authentication.
    ///
    /// # Errors
    /// `unauthenticated`, `no_quorum`.
    pub(crate) async fn authenticate_again(&self, caller: Option<&Caller>) -> Result<Caller, Problem> {
        match caller {
            Some(caller) if !caller.is_anonymous() => self.services.access.reauthenticate(caller).await,
            _ => self.services.access.authenticate_anonymous(self.token_requirement).await,
        }
    }
}
