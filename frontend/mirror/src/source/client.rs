//! Finds the broker for a request, and a connection to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use carnax_kafka::KafkaError;
use carnax_kafka::client::cluster::{Challenge, DescribeTopics, Metadata, Topic, WantedTopic};
use carnax_kafka::client::groups::FindCoordinator;
use carnax_kafka::client::{Call, Code};
use carnax_platform::clock::Clock;
use carnax_platform::entropy::Entropy;
use carnax_platform::network::Network;
use futures::future::BoxFuture;
use tokio::sync::Semaphore;

use super::aws::Signer;
use super::connection::Connection;
use super::error::{Cause, SourceError, printable};
use super::http::HttpClient;
use super::login::{self, Token};
use super::settings::{AwsLogin, Endpoint, Sasl, Settings};
use super::transport::{Transport, host};

/// Requests in flight, and also idle connections.
const CONNECTIONS_MAX: usize = 256;
/// Below the idle limits of load balancers, which drop connections silently.
const IDLE_TIME_MAX: Duration = Duration::from_secs(50);
const LEADER_AGE_MAX: Duration = Duration::from_secs(5);
const COORDINATORS_MAX: usize = 100_000;
/// How many brokers are tried for a request that any can answer.
const CONNECT_ATTEMPTS: usize = 3;

pub(super) type Result<T, E = SourceError> = std::result::Result<T, E>;

#[derive(Debug, Clone, Copy)]
pub enum Target<'a> {
    Any,
    Broker(i32),
    /// The broker of a group.
    Coordinator(&'a str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    pub broker: i32,
    /// −1 if the source has no epochs.
    pub epoch: i32,
}

/// A client of one cluster. It repeats no request; callers back off.
pub struct Source {
    name: String,
    pub(super) settings: Settings,
    transport: Transport,
    registry: Option<HttpClient>,
    provider: Option<HttpClient>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    in_flight: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    brokers: BTreeMap<i32, String>,
    leaders: BTreeMap<String, Leaders>,
    coordinators: BTreeMap<String, String>,
    /// Selects the broker for [`Target::Any`] if none has an idle connection.
    turn: usize,
    idle: Vec<Session>,
    /// An OAuth token, and until when it is used.
    token: Option<(String, Duration)>,
    /// Credentials of AWS, and until when they are used.
    signer: Option<(Signer, Duration)>,
}

struct Leaders {
    error: Code,
    partitions: BTreeMap<i32, Leader>,
    read_at: Duration,
}

struct Session {
    connection: Connection,
    used_at: Duration,
    /// Well before the broker ends the login.
    expires_at: Duration,
}

impl Source {
    pub(super) fn new(
        name: &str,
        settings: Settings,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Result<Self, String> {
        Ok(Self {
            name: name.to_owned(),
            registry: settings.registry.as_ref().map(HttpClient::new).transpose()?,
            provider: match &settings.sasl {
                Some(Sasl::Bearer { provider, .. }) => Some(HttpClient::new(provider)?),
                _ => None,
            },
            transport: Transport::new(network, settings.tls.as_ref())?,
            settings,
            clock,
            entropy,
            in_flight: Semaphore::new(CONNECTIONS_MAX),
            state: Mutex::default(),
        })
    }

    /// Sends a request. The error codes in the response are left to `check`.
    pub async fn call<C: Call>(&self, target: Target<'_>, request: &C) -> Result<C::Response> {
        let address = self.address(target).await?;
        let _permit = self.in_flight.acquire().await;
        let mut session = self.session(address).await?;
        match session.connection.call(request).await {
            Ok(response) => {
                self.release(session);
                Ok(response)
            }
            Err(cause) => Err(self.fail_at(&session.connection.address, cause)),
        }
    }

    /// Whether the source has any version of a call. Services such as Event Hubs have only those of applications.
    pub(crate) async fn knows<C: Call>(&self) -> Result<bool> {
        let _permit = self.in_flight.acquire().await;
        let session = self.session(None).await?;
        let knows = session.connection.knows::<C>();
        // No request was sent, so the connection stays as old as it is.
        lock(&self.state).idle.push(session);
        Ok(knows)
    }

    /// The warnings about the file, and the names of its unrelated entries.
    pub(crate) fn remarks(&self) -> (&[String], &[String]) {
        (&self.settings.warnings, &self.settings.ignored)
    }

    /// Turns the error code for `subject` into an error.
    pub fn check(&self, code: Code, subject: impl Display) -> Result<()> {
        if code.is_ok() {
            return Ok(());
        }
        if code == KafkaError::NotCoordinator || code == KafkaError::CoordinatorNotAvailable {
            lock(&self.state).coordinators.clear();
        } else if code.is_transient() && code != KafkaError::UnstableOffsetCommit {
            self.forget_leaders();
        }
        Err(self.refusal(code, subject))
    }

    /// Describes the brokers, and some topics or all.
    pub async fn metadata(&self, topics: Option<&[String]>) -> Result<Metadata> {
        let topics =
            topics.map(|names| names.iter().map(|name| WantedTopic { name: name.clone() }).collect());
        let metadata = self.call(Target::Any, &DescribeTopics { topics, include_operations: false }).await?;
        let read_at = self.clock.monotonic();
        let mut state = lock(&self.state);
        state.brokers = metadata
            .brokers
            .iter()
            .map(|broker| (broker.node_id, address(&broker.host, broker.port)))
            .collect();
        state.leaders.retain(|_, known| read_at < known.read_at + LEADER_AGE_MAX);
        for topic in &metadata.topics {
            state.leaders.insert(topic.name.clone(), Leaders::of(topic, read_at));
        }
        Ok(metadata)
    }

    pub async fn leader(&self, topic: &str, partition: i32) -> Result<Leader> {
        self.leaders(&[(topic.to_owned(), partition)]).await?.remove(0)
    }

    /// The leaders in the same order, from the cache if it has them all.
    pub(crate) async fn leaders(&self, partitions: &[(String, i32)]) -> Result<Vec<Result<Leader>>> {
        let now = self.clock.monotonic();
        let find = |known: &BTreeMap<String, Leaders>, (topic, partition): &(String, i32)| {
            let known = known.get(topic).filter(|known| now < known.read_at + LEADER_AGE_MAX);
            let leader = known.ok_or_else(|| self.incomplete::<DescribeTopics>())?.get(*partition);
            leader.map_err(|code| self.refusal(code, format_args!("{topic}/{partition}")))
        };
        let cached: Vec<_> = partitions.iter().map(|one| find(&lock(&self.state).leaders, one)).collect();
        if cached.iter().all(Result::is_ok) {
            return Ok(cached);
        }
        let names: BTreeSet<_> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
        let topics = self.metadata(Some(&Vec::from_iter(names))).await?.topics;
        let fresh = topics.iter().map(|topic| (topic.name.clone(), Leaders::of(topic, now))).collect();
        Ok(partitions.iter().map(|one| find(&fresh, one)).collect())
    }

    pub(crate) fn forget_leaders(&self) {
        lock(&self.state).leaders.clear();
    }

    pub fn registry(&self) -> Option<&Endpoint> {
        self.settings.registry.as_ref()
    }

    /// Gets a path, which starts with a slash, from the schema registry; `None` if either does not exist.
    pub(crate) async fn registry_get(&self, path: &str) -> Result<Option<Bytes>> {
        let Some(registry) = &self.registry else { return Ok(None) };
        registry.send(path, None).await.map_err(|cause| cause.of(&self.name))
    }

    pub(super) fn refusal(&self, code: Code, subject: impl Display) -> SourceError {
        Cause::Refused { subject: printable(&subject.to_string()), code }.of(&self.name)
    }

    pub(super) fn incomplete<C: Call>(&self) -> SourceError {
        Cause::Invalid { api: C::API.name(), reason: "a requested item is missing".to_owned() }.of(&self.name)
    }

    /// `None` stands for any.
    fn address<'a>(&'a self, target: Target<'a>) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            match target {
                Target::Any => Ok(None),
                Target::Broker(id) => self.broker(id).await.map(Some),
                Target::Coordinator(group) => self.coordinator(group).await.map(Some),
            }
        })
    }

    async fn broker(&self, id: i32) -> Result<String> {
        if !lock(&self.state).brokers.contains_key(&id) {
            self.metadata(Some(&[])).await?;
        }
        let address = lock(&self.state).brokers.get(&id).cloned();
        address
            .ok_or_else(|| self.refusal(KafkaError::BrokerNotAvailable.into(), format_args!("broker {id}")))
    }

    async fn coordinator(&self, group: &str) -> Result<String> {
        if let Some(address) = lock(&self.state).coordinators.get(group) {
            return Ok(address.clone());
        }
        let found = self.call(Target::Any, &FindCoordinator { group_id: group.to_owned() }).await?;
        self.check(found.outcome.error, format_args!("group {group}"))?;
        let address = address(&found.host, found.port);
        let mut state = lock(&self.state);
        if state.coordinators.len() >= COORDINATORS_MAX {
            state.coordinators.clear();
        }
        state.coordinators.insert(group.to_owned(), address.clone());
        Ok(address)
    }

    fn session(&self, address: Option<String>) -> BoxFuture<'_, Result<Session>> {
        Box::pin(async move {
            if let Some(session) = self.take_idle(address.as_deref()) {
                return Ok(session);
            }
            let mut failure = None;
            for address in address.map_or_else(|| self.candidates(), |address| vec![address]) {
                match self.open(&address).await.map_err(|cause| self.fail_at(&address, cause)) {
                    Err(error) if error.is_transient() => failure = Some(error),
                    result => return result,
                }
            }
            Err(failure.expect("a source has a bootstrap server"))
        })
    }

    /// Starts with another broker each time, so that a silent one does not fail all calls.
    fn candidates(&self) -> Vec<String> {
        let mut state = lock(&self.state);
        let bootstrap = &self.settings.bootstrap;
        let others = state.brokers.values().filter(|address| !bootstrap.contains(address));
        let mut all: Vec<_> = bootstrap.iter().chain(others).cloned().collect();
        let first = state.turn % all.len();
        state.turn = first + 1;
        all.rotate_left(first);
        all.truncate(CONNECT_ATTEMPTS);
        all
    }

    fn take_idle(&self, address: Option<&str>) -> Option<Session> {
        let now = self.clock.monotonic();
        let idle = &mut lock(&self.state).idle;
        idle.retain(|session| now < session.expires_at.min(session.used_at + IDLE_TIME_MAX));
        let fits = |session: &Session| address.is_none_or(|address| session.connection.address == address);
        loop {
            let mut session = idle.remove(idle.iter().rposition(fits)?);
            if !session.connection.is_broken() {
                return Some(session);
            }
        }
    }

    fn release(&self, session: Session) {
        let idle = &mut lock(&self.state).idle;
        if idle.len() >= CONNECTIONS_MAX {
            idle.remove(0);
        }
        idle.push(Session { used_at: self.clock.monotonic(), ..session });
    }

    async fn open(&self, address: &str) -> Result<Session, Cause> {
        let now = self.clock.monotonic();
        let stream = self.transport.connect(address).await?;
        let mut connection = Connection::open(stream, address, &self.settings).await?;
        let accepted = self.log_in(&mut connection).await?;
        let expires_at = match accepted.map(|accepted| accepted.session_lifetime_ms) {
            Some(ms @ 1..) => now + Duration::from_millis(ms.unsigned_abs()) / 2,
            _ => Duration::MAX,
        };
        Ok(Session { connection, used_at: now, expires_at })
    }

    async fn log_in(&self, connection: &mut Connection) -> Result<Option<Challenge>, Cause> {
        let accepted = match &self.settings.sasl {
            None => return Ok(None),
            Some(Sasl::Password { mechanism, user, password, is_delegation_token }) => {
                let nonce = self.entropy.next_u128();
                login::with_password(connection, mechanism, user, password, *is_delegation_token, nonce).await
            }
            Some(Sasl::Bearer { scope, extensions, .. }) => {
                login::with_token(connection, &self.token(scope.as_deref()).await?, extensions).await
            }
            Some(Sasl::Aws(aws)) => {
                let message = Box::pin(self.signed_message(aws, host(&connection.address))).await?;
                login::with_signature(connection, message).await
            }
        };
        accepted.map(Some).inspect_err(|_| {
            let mut state = lock(&self.state);
            (state.token, state.signer) = (None, None);
        })
    }

    async fn signed_message(&self, aws: &AwsLogin, host: &str) -> Result<String, Cause> {
        let wall =
            || SystemTime::UNIX_EPOCH + Duration::from_millis(self.clock.wall().millis().unsigned_abs());
        let now = self.clock.monotonic();
        let known = lock(&self.state).signer.clone().filter(|(_, until)| now < *until);
        let signer = if let Some((signer, _)) = known {
            signer
        } else {
            let found = tokio::time::timeout(self.settings.timeout, Signer::find(aws, host)).await;
            let found = found.unwrap_or_else(|_| Err("the search for AWS credentials timed out".to_owned()));
            let signer = found.map_err(|reason| login::failure(&reason))?;
            lock(&self.state).signer = Some((signer.clone(), now + signer.reuse_time(wall())));
            signer
        };
        signer.message(host, wall()).map_err(|error| login::failure(&error.to_string()))
    }

    async fn token(&self, scope: Option<&str>) -> Result<String, Cause> {
        let now = self.clock.monotonic();
        if let Some((token, _)) = lock(&self.state).token.as_ref().filter(|(_, until)| now < *until) {
            return Ok(token.clone());
        }
        let token =
            Token::request(self.provider.as_ref().expect("OAUTHBEARER has a provider"), scope).await?;
        lock(&self.state).token = Some((token.access_token.clone(), now + token.lifetime() / 2));
        Ok(token.access_token)
    }

    /// Forgets what leads to a broker that has failed.
    fn fail_at(&self, address: &str, cause: Cause) -> SourceError {
        let mut state = lock(&self.state);
        state.idle.retain(|session| session.connection.address != address);
        state.coordinators.retain(|_, coordinator| coordinator != address);
        state.leaders.clear();
        cause.of(&self.name)
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Leaders {
    fn of(topic: &Topic, read_at: Duration) -> Self {
        let partitions = (topic.partitions.iter())
            .map(|one| (one.partition, Leader { broker: one.leader_id, epoch: one.leader_epoch }))
            .collect();
        Self { error: topic.error, partitions, read_at }
    }

    fn get(&self, partition: i32) -> Result<Leader, Code> {
        match self.partitions.get(&partition) {
            _ if !self.error.is_ok() => Err(self.error),
            Some(leader) if leader.broker >= 0 => Ok(*leader),
            Some(_) => Err(KafkaError::LeaderNotAvailable.into()),
            None => Err(KafkaError::UnknownTopicOrPartition.into()),
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn address(host: &str, port: i32) -> String {
    let host = host.trim_matches(['[', ']']);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
