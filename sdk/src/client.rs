//! The client and its configuration: endpoints, credentials, timeouts and retries.

// This file does not depend on admins, producers and consumers. Each of their modules adds its method to `Client`.

use std::collections::hash_map::RandomState;
use std::fmt;
use std::hash::BuildHasher;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, ProblemDocument};
use carnax_core::time::Timestamp;
use tokio::time::Instant;

use crate::error::{BuildError, RequestError};
use crate::queue_topics::QueueTopics;
use crate::retry::{AttemptListener, FirstContact, Operation, RetryingTransport};
use crate::route::RouteCache;
use crate::transport::{
    ApiRequest, ApiResponse, Authorization, Endpoint, Endpoints, PooledConnector, Proxies, Tls, Transport,
};

pub use crate::retry::RetrySettings;
pub use crate::transport::{Connection, Connector, Sign, TcpConnector};

/// A client of a Carnax cluster. Clones are cheap; they share the connections and the state of the endpoints.
#[derive(Debug, Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    transport: RetryingTransport,
    request_timeout: Duration,
    operation_timeout: Duration,
    wall_clock: Box<dyn Fn() -> Timestamp + Send + Sync>,
    entropy: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// The number of unique ids that were created.
    unique_ids: AtomicU64,
    /// How far the wall clock is behind that of the cluster, once an idempotency key or a producer has expired.
    clock_lag_ms: AtomicI64,
    routes: RouteCache,
    queue_topics: QueueTopics,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("transport", &self.transport).finish_non_exhaustive()
    }
}

impl Client {
    /// Returns a builder with the default settings.
    ///
    /// ```
    /// let client = carnax::Client::builder().endpoints(["http://10.0.0.1:8080", "http://10.0.0.2:8080"]).build();
    /// assert!(client.is_ok());
    /// ```
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// An operation with the timeouts of the client. `repeat_unknown` requires an idempotent request.
    pub(crate) fn operation(&self, repeat_unknown: bool) -> Operation {
        Operation {
            deadline: Instant::now() + self.shared.operation_timeout,
            attempt_timeout: self.shared.request_timeout,
            repeat_unknown,
            handled_by_caller: None,
        }
    }

    pub(crate) async fn execute(
        &self,
        request: &ApiRequest,
        operation: Operation,
    ) -> Result<ApiResponse, RequestError> {
        let response = self.shared.transport.execute(request, operation).await?;
        if response.headers.contains_key(carnax_core::http::header::BACKUP) {
            tracing::warn!(
                "the change has taken effect, but is not in the backup yet: repeat it if the cluster is restored"
            );
        }
        Ok(response)
    }

    pub(crate) fn transport(&self) -> &Transport {
        &self.shared.transport.transport
    }

    /// An error that the client concludes from responses, in the form in which a frontend would report it.
    pub(crate) fn refusal(
        &self,
        code: ErrorCode,
        detail: &str,
        complete: impl FnOnce(&mut ProblemDocument),
    ) -> RequestError {
        let mut document = Box::new(ProblemDocument::from_problem(&Problem::new(code, detail), None));
        complete(&mut document);
        let endpoints = self.shared.transport.transport.endpoints();
        let endpoint = endpoints.get(endpoints.select(Instant::now())).to_string();
        RequestError::Refused { document, retry_after: None, endpoint }
    }

    /// The delay after failure number `failures`, counted from 1.
    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        self.shared.transport.backoff(failures)
    }

    pub(crate) fn queue_topics(&self) -> &QueueTopics {
        &self.shared.queue_topics
    }

    /// Whether any server has responded to this client.
    pub(crate) fn has_response(&self) -> bool {
        self.shared.transport.first_contact.has_response()
    }

    pub(crate) fn random(&self) -> u64 {
        self.shared.transport.random()
    }

    pub(crate) fn wall_time(&self) -> Timestamp {
        (self.shared.wall_clock)()
    }

    pub(crate) fn cluster_time(&self) -> Timestamp {
        let lag_ms = self.shared.clock_lag_ms.load(Ordering::Relaxed);
        Timestamp::from_millis(self.wall_time().millis().saturating_add(lag_ms))
    }

    pub(crate) fn set_cluster_time(&self, time: Timestamp) {
        let lag_ms = time.millis().saturating_sub(self.wall_time().millis());
        self.shared.clock_lag_ms.store(lag_ms, Ordering::Relaxed);
    }

    pub(crate) fn operation_timeout(&self) -> Duration {
        self.shared.operation_timeout
    }

    /// 128 random bits, and a counter that keeps ids unique if the configured source is not random.
    pub(crate) fn unique_id(&self) -> String {
        let random = || (self.shared.entropy)();
        let number = self.shared.unique_ids.fetch_add(1, Ordering::Relaxed);
        format!("{:016x}{:016x}-{number:x}", random(), random())
    }

    pub(crate) fn routes(&self) -> &RouteCache {
        &self.shared.routes
    }
}

/// The settings and components of a [`Client`].
pub struct ClientBuilder {
    endpoints: Vec<String>,
    token: Option<String>,
    token_file: Option<PathBuf>,
    sign: Sign,
    connector: Arc<dyn Connector>,
    proxies: Proxies,
    ca_certificates: Option<Vec<u8>>,
    connect_timeout: Duration,
    request_timeout: Duration,
    operation_timeout: Duration,
    first_response_timeout: Option<Duration>,
    retry_timeout: Duration,
    endpoint_cooldown: Duration,
    retry: RetrySettings,
    on_attempt: AttemptListener,
    random: Arc<dyn Fn() -> u64 + Send + Sync>,
    entropy: Arc<dyn Fn() -> u64 + Send + Sync>,
    wall_clock: Box<dyn Fn() -> Timestamp + Send + Sync>,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        let state = RandomState::new();
        Self {
            endpoints: Vec::new(),
            token: None,
            token_file: None,
            sign: Sign::default(),
            connector: Arc::new(TcpConnector),
            proxies: Proxies::from_env(),
            ca_certificates: None,
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            operation_timeout: Duration::from_secs(60),
            first_response_timeout: None,
            retry_timeout: Duration::MAX,
            endpoint_cooldown: Duration::from_secs(10),
            retry: RetrySettings::default(),
            on_attempt: Box::new(|_| ()),
            // A keyed hash of the time is sufficient, because it only spreads retries and partitions.
            random: Arc::new(move || state.hash_one(SystemTime::now())),
            // Ids must differ even between copies of a virtual machine, so their randomness is always fresh.
            entropy: Arc::new(|| getrandom::u64().expect("the operating system provides random numbers")),
            wall_clock: Box::new(|| {
                let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                Timestamp::EPOCH.saturating_add(since_epoch)
            }),
        }
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}

impl ClientBuilder {
    /// Adds frontends, as `http://host:port` or `https://host:port`. The client uses the first one until it fails, and
    /// then the next.
    #[must_use]
    pub fn endpoints<T: Into<String>>(mut self, endpoints: impl IntoIterator<Item = T>) -> Self {
        self.endpoints.extend(endpoints.into_iter().map(Into::into));
        self
    }

    /// Sets the access token of all requests, `carnax_<id>_<secret>` or a JWT (default: none). With `http` endpoints, it
    /// is sent unencrypted.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self.token_file = None;
        self
    }

    /// Takes the [token](Self::token) from a file, such as the projected token of a pod. The client reads the file again at
    /// most once a second, and keeps its token while the file has none. A pipe is read only once.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> std::io::Result<Self> {
        let path = path.into();
        self.token = Some(carnax_core::pem::ascii_text(&std::fs::read(&path)?));
        self.token_file = path.is_file().then_some(path);
        Ok(self)
    }

    /// Sets which requests are signed for AWS, if the client has no token (default: those to Lambda function URLs).
    #[must_use]
    pub fn sign(mut self, sign: Sign) -> Self {
        self.sign = sign;
        self
    }

    /// Sets the CA certificates for `https` endpoints, as PEM (default: those of the operating system).
    #[must_use]
    pub fn ca_certificates(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.ca_certificates = Some(pem.into());
        self
    }

    /// Sets the timeout for opening a connection, including TLS (default 5 s).
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets the timeout of one request, from the connection to the last byte of the response (default 30 s). The wait
    /// time of a long poll is added.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Sets the timeout of a call, including its retries (default 60 s). Producers have their own timeout.
    #[must_use]
    pub fn operation_timeout(mut self, timeout: Duration) -> Self {
        self.operation_timeout = timeout;
        self
    }

    /// Sets how long a request is repeated while no server has ever responded to this client (default: as long as any
    /// other request).
    ///
    /// With the default, an application may start before its servers: like Kafka clients, it waits for them and logs a
    /// warning. Interactive programs set a few seconds, so that a wrong address is reported soon. After the first
    /// response, the client waits for servers that restart in both cases.
    #[must_use]
    pub fn first_response_timeout(mut self, timeout: Duration) -> Self {
        self.first_response_timeout = Some(timeout);
        self
    }

    /// Sets the time after which a call stops retrying (default: its timeout). An attempt in progress continues, and
    /// another healthy endpoint is still tried.
    ///
    /// A health check can thus report an error soon, and still wait for a slow response.
    #[must_use]
    pub fn retry_timeout(mut self, timeout: Duration) -> Self {
        self.retry_timeout = timeout;
        self
    }

    /// Sets how long a failed endpoint is avoided while another one is healthy (default 10 s).
    #[must_use]
    pub fn endpoint_rest(mut self, rest: Duration) -> Self {
        self.endpoint_cooldown = rest;
        self
    }

    /// Sets the delays between attempts.
    #[must_use]
    pub fn retry(mut self, retry: RetrySettings) -> Self {
        self.retry = retry;
        self
    }

    /// Calls a function with the result of each attempt of a request, for example to count failures or to show why a
    /// call takes long (default: none). It must not block.
    #[must_use]
    pub fn on_attempt(
        mut self,
        listener: impl Fn(Result<(), &RequestError>) + Send + Sync + 'static,
    ) -> Self {
        self.on_attempt = Box::new(listener);
        self
    }

    /// Sets the component that opens connections. The client then uses no proxy for its endpoints.
    ///
    /// The default is [`TcpConnector`] with the proxies in `HTTPS_PROXY`, `HTTP_PROXY` and `ALL_PROXY`, except for this
    /// machine and the hosts in `NO_PROXY`.
    #[must_use]
    pub fn connector(mut self, connector: impl Connector) -> Self {
        self.connector = Arc::new(connector);
        self.proxies = Proxies::default();
        self
    }

    /// Sets the source of random numbers (default: the operating system). They determine retry delays, the partitions
    /// of records without a key, producer ids and idempotency keys. Ids and keys must be unique, but need not be
    /// secret.
    #[must_use]
    pub fn random(mut self, random: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        self.random = Arc::new(random);
        self.entropy = Arc::clone(&self.random);
        self
    }

    /// Sets the clock for records without a timestamp (default: the system clock).
    #[must_use]
    pub fn wall_clock(mut self, clock: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        self.wall_clock = Box::new(clock);
        self
    }

    /// Creates the client. Connections are opened by the first request.
    ///
    /// # Errors
    /// No endpoint; an invalid endpoint, token or CA certificate; an `https` endpoint without any CA certificate.
    pub fn build(self) -> Result<Client, BuildError> {
        let endpoints: Vec<Endpoint> =
            self.endpoints.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        if endpoints.is_empty() {
            return Err(BuildError::NoEndpoint);
        }
        let needs_tls = self.ca_certificates.is_some()
            || endpoints.iter().any(|endpoint| self.proxies.needs_tls(&endpoint.base()));
        let tls = if needs_tls { Some(Tls::new(self.ca_certificates.as_deref())?) } else { None };
        let endpoints = Endpoints::new(endpoints, self.endpoint_cooldown);
        let connector = PooledConnector::new(self.connector, self.proxies, tls, self.connect_timeout);
        let token = self.token.map(|token| Authorization::new(&token, self.token_file)).transpose()?;
        let transport = RetryingTransport {
            transport: Transport::new(endpoints, connector, token, self.sign),
            settings: self.retry,
            retry_timeout: self.retry_timeout,
            random: self.random,
            on_attempt: self.on_attempt,
            first_contact: FirstContact::new(self.first_response_timeout),
        };
        let shared = Shared {
            transport,
            request_timeout: self.request_timeout,
            operation_timeout: self.operation_timeout,
            wall_clock: self.wall_clock,
            entropy: self.entropy,
            unique_ids: AtomicU64::new(0),
            clock_lag_ms: AtomicI64::new(0),
            routes: RouteCache::default(),
            queue_topics: QueueTopics::default(),
        };
        Ok(Client { shared: Arc::new(shared) })
    }
}
