//! The state of a connection: its authentication, and what it can use.

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::{Caller, Evidence, Presented};
use carnax_frontend_base::audit::{Origin, cut};
use carnax_frontend_base::health::requests::note_problem;
use carnax_frontend_log::append::accept::partitions::PartitionAppend;
use carnax_kafka::frame::{self, Request, RequestStart};
use carnax_kafka::message::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse, Feature};
use carnax_kafka::message::produce::ProduceRequest;
use carnax_kafka::message::sasl::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use carnax_kafka::message::{Message, Throttled};
use carnax_kafka::{ApiKey, DecodeError, KafkaError, Reader};
use tokio::sync::OwnedSemaphorePermit;

use super::client::log::LOGIN_FAILED;
use super::client::software::Software;
use super::connection_state::ConnectionState;
use super::dispatch::{self, Call, Route};
use super::estimate::estimate;
use super::feature;
use super::frame_reader::Frame;
use super::handlers::fetch::session::FetchSession;
use super::handlers::groups::coordinator::LastReferral;
use super::handlers::groups::last_commits::LastCommits;
use super::handlers::groups::membership::Client;
use super::handlers::groups::offered_members::OfferedMembers;
use super::handlers::groups::pattern_filter::LastPatterns;
use super::handlers::groups::share::session::ShareSession;
use super::handlers::{produce, sasl};
use super::lanes::ConnectionLanes;
use super::memory::Reservation;
use super::reply::{EncodedResponse, Envelope, Reply};
use super::server::KafkaServer;

/// With this feature, producers get a new epoch for each transaction.
const FEATURES: &[Feature] = &[Feature { name: "transaction.version", level: 2 }];
/// Clients keep the features with the highest epoch, so it must grow when they change.
const FEATURES_EPOCH: i64 = 12;

/// A client and its authentication.
#[derive(Debug)]
pub(crate) struct Session {
    server: Arc<KafkaServer>,
    state: Arc<ConnectionState>,
    /// The caller, after SASL authentication.
    caller: Option<Caller>,
    /// Identifies a client that has not tried SASL.
    certificate: Option<Arc<Evidence>>,
    login: sasl::Login,
    /// The name that the client gives itself.
    client: String,
    peer: IpAddr,
    /// When a request last arrived at the idle connection. Those that wait behind it may be as old.
    arrived: Duration,
    offered_members: OfferedMembers,
    last_commits: LastCommits,
    last_patterns: LastPatterns,
    last_referral: LastReferral,
    lanes: ConnectionLanes,
    fetch: FetchSession,
    share: Arc<ShareSession>,
}

/// Why the server closes a connection. The protocol has no response for these cases.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("unsupported request: API {api_key}, version {version}")]
    Unknown { api_key: i16, version: i16 },
    #[error("unsupported request: {} version {version}, supported {} to {}", .api.name(), .api.first_version(), .api.last_version())]
    Unsupported { api: ApiKey, version: i16 },
    #[error("invalid {api} request: {error}")]
    Invalid { api: &'static str, error: DecodeError },
    #[error("{0}")]
    Unauthenticated(Problem),
    #[error("{} request refused: {problem}", .api.name())]
    Refused { api: ApiKey, problem: Problem },
    /// It was logged already.
    #[error("login failed")]
    LoginFailed,
}

impl Session {
    pub(crate) fn new(
        server: Arc<KafkaServer>,
        state: Arc<ConnectionState>,
        peer: IpAddr,
        certificate: Option<Arc<Evidence>>,
        share: Arc<ShareSession>,
    ) -> Self {
        Self {
            server,
            state,
            caller: None,
            certificate,
            login: sasl::Login::default(),
            client: String::new(),
            peer,
            arrived: Duration::ZERO,
            offered_members: OfferedMembers::default(),
            last_commits: LastCommits::default(),
            last_patterns: LastPatterns::default(),
            last_referral: LastReferral::default(),
            lanes: ConnectionLanes::default(),
            fetch: FetchSession::default(),
            share,
        }
    }

    /// Logs a failure with the name and the address of the client.
    pub(crate) fn warn(&self, event: &'static str, reason: &dyn Display) {
        self.server.client_log.warn(event, self.peer, self.state.client(), reason);
    }

    /// Notes that a request has arrived while no other one was being handled.
    pub(crate) fn note_arrival(&mut self) {
        self.arrived = self.server.services.clock.monotonic();
    }

    /// Handles a request. Appends are only submitted; their reply completes later.
    ///
    /// # Errors
    /// The connection must be closed.
    pub(crate) async fn respond(&mut self, frame: Frame) -> Result<Reply, CloseReason> {
        // Only the credentials of a login have no header.
        let api = frame.start.map_or(Some(ApiKey::SaslAuthenticate), RequestStart::supported);
        let Some((feature, timing)) = api.map(feature::of_api) else {
            return self.handle(frame).await;
        };

        let request = self.server.services.health.requests.begin(feature, timing);
        match request.scope(self.handle(frame)).await {
            Ok(Reply::Abandoned) => Ok(Reply::Abandoned),
            Ok(Reply::Pending(response)) => Ok(Reply::Pending(Box::pin(async move {
                let response = request.scope(response).await;
                request.answered();
                response
            }))),
            result => {
                request.answered();
                result
            }
        }
    }

    async fn handle(&mut self, frame: Frame) -> Result<Reply, CloseReason> {
        let Frame { start, rest, memory: received } = frame;
        self.state.contention.note_handled();
        self.state.transaction_numbers.note_handled();
        let Some(start) = start else {
            return self.log_in_without_headers(&rest).await.map(Reply::Complete);
        };
        self.state.client.get_or_init(|| frame::client_id(rest.clone()).unwrap_or_default());
        let Some(api) = start.supported() else { return unsupported(start) };
        self.server.services.metrics.kafka.requests.with_label_values(&[api.name()]).inc();
        let invalid = |error| CloseReason::Invalid { api: api.name(), error };
        let request = Request::parse(start, api, rest).map_err(invalid)?;
        let envelope = Envelope { api, version: request.version, correlation_id: request.correlation_id };
        self.client = request.client_id.unwrap_or_default();
        let body = request.body;
        Ok(match dispatch::route(api) {
            Route::ApiVersions => {
                let ApiVersionsRequest { client_software_name, client_software_version } =
                    Message::decode(body).map_err(invalid)?;
                tracing::debug!(client_software_name, client_software_version, "Kafka client connected");
                self.lanes.software = Software::new(&client_software_name, &client_software_version);
                self.state.contention.note_software(self.lanes.software);
                self.state.predecessors.note_software(&client_software_name);
                if self.lanes.software.is_librdkafka() {
                    self.last_commits.expect_repeats(self.server.services.clock.monotonic());
                }
                Reply::Complete(envelope.reply(&api_versions(KafkaError::None)))
            }
            Route::SaslHandshake => {
                let request = SaslHandshakeRequest::decode(body).map_err(invalid)?;
                let error = self.begin_login(&request.mechanism, envelope.version);
                Reply::Complete(
                    envelope
                        .reply(&SaslHandshakeResponse { error, mechanisms: sasl::mechanisms(&self.server) }),
                )
            }
            Route::SaslAuthenticate => {
                let request = SaslAuthenticateRequest::decode(body).map_err(invalid)?;
                let (error, error_message, auth_bytes) = match self.log_in(&request.auth_bytes).await? {
                    Ok(message) => (KafkaError::None, None, message),
                    Err(reason) => (KafkaError::SaslAuthenticationFailed, Some(reason), Bytes::new()),
                };
                Reply::Complete(envelope.reply(&SaslAuthenticateResponse {
                    error,
                    error_message,
                    auth_bytes,
                    session_lifetime_ms: self.login.lifetime_ms(self.server.services.clock.wall()),
                }))
            }
            Route::Produce => {
                let (caller, reservation) = self.admit(api, &body).await?;
                let request = ProduceRequest::decode(body).map_err(invalid)?;
                if request.transactional_id.is_some() {
                    self.state
                        .deferred_close
                        .note_transactional_append(envelope.version, self.lanes.software);
                }
                self.produce(&caller, envelope, request, received, reservation).await
            }
            Route::Call(handler) => {
                let (caller, reservation) = self.admit(api, &body).await?;
                let call = self.call(&caller, &reservation, envelope);
                let response = call.respond(handler, body).await.map_err(invalid)?;
                response.map_or(Reply::Abandoned, |response| {
                    Reply::Complete(response.with_reservation(reservation))
                })
            }
        })
    }

    /// Authenticates a request, and waits for the memory that it needs.
    async fn admit(&self, api: ApiKey, body: &Reader) -> Result<(Caller, Reservation), CloseReason> {
        let caller = match self.certificate.clone() {
            Some(certificate) => {
                Box::pin(self.server.services.access.authenticate(Presented::Evidence(certificate))).await
            }
            None => self.server.authenticate_again(self.caller.as_ref()).await,
        };
        let caller = self.server.services.witness(self.origin(), caller).await;
        let caller =
            caller.inspect_err(note_problem).map_err(|problem| CloseReason::Refused { api, problem })?;
        self.state.set_authenticated();
        let bytes = estimate(api, body).map_err(|error| CloseReason::Invalid { api: api.name(), error })?;
        Ok((caller, self.server.handling_memory.reserve(api, bytes).await))
    }

    fn origin(&self) -> Origin {
        Origin { address: Some(self.peer), client: cut(&self.client), protocol: "kafka", ..Origin::default() }
    }

    fn call<'a>(&'a self, caller: &'a Caller, reservation: &'a Reservation, envelope: Envelope) -> Call<'a> {
        let client = Client {
            id: &self.client,
            address: self.peer,
            arrived: self.arrived,
            incoming: &self.state.incoming,
            contention: &self.state.contention,
            offered_members: &self.offered_members,
            last_commits: &self.last_commits,
            last_patterns: &self.last_patterns,
        };
        Call {
            server: &self.server,
            caller,
            client,
            lanes: &self.lanes,
            last_referral: &self.last_referral,
            fetch_session: &self.fetch,
            share_session: &self.share,
            transaction_numbers: &self.state.transaction_numbers,
            awaited_offsets: &self.state.awaited_offsets,
            deferred_close: &self.state.deferred_close,
            hung_up: &self.state.hung_up,
            reservation,
            envelope,
        }
    }

    fn begin_login(&mut self, mechanism: &str, handshake_version: i16) -> KafkaError {
        if !self.login.begin(&self.server, mechanism) {
            let expected = sasl::mechanisms(&self.server).join(", ");
            self.warn(LOGIN_FAILED, &format!("unsupported SASL mechanism {mechanism}, expected {expected}"));
            return KafkaError::UnsupportedSaslMechanism;
        }
        self.state.expects_bare_credentials.store(handshake_version == 0, Ordering::Relaxed);
        KafkaError::None
    }

    /// Handles a SASL message, which replaces the caller. Returns the message of the server, or why the login is refused.
    async fn log_in(&mut self, message: &[u8]) -> Result<Result<Bytes, String>, CloseReason> {
        (self.caller, self.certificate) = (None, None);
        match self.login.step(&self.server, message).await.inspect_err(note_problem) {
            Ok(sasl::Step { message, caller }) => {
                if let Some(caller) = &caller {
                    self.state.set_authenticated();
                    let _recorded = self.server.services.witness(self.origin(), Ok(caller.clone())).await;
                }
                self.caller = caller;
                Ok(Ok(message))
            }
            Err(problem) if problem.code == ErrorCode::Unauthenticated => {
                self.warn(LOGIN_FAILED, &problem.detail);
                let _refused = self.server.services.witness(self.origin(), Err(problem.clone())).await;
                Ok(Err(problem.detail))
            }
            Err(problem) => Err(CloseReason::Unauthenticated(problem)),
        }
    }

    /// After SaslHandshake 0, messages have only their length in front, and a refusal closes the connection.
    async fn log_in_without_headers(&mut self, message: &[u8]) -> Result<EncodedResponse, CloseReason> {
        let response = self.log_in(message).await?.map_err(|_| CloseReason::LoginFailed)?;
        self.state.expects_bare_credentials.store(self.caller.is_none(), Ordering::Relaxed);
        let length = u32::try_from(response.len()).expect("SASL messages are small");
        Ok(EncodedResponse::new(vec![Bytes::copy_from_slice(&length.to_be_bytes()), response]))
    }

    async fn produce(
        &self,
        caller: &Caller,
        envelope: Envelope,
        request: ProduceRequest,
        received: OwnedSemaphorePermit,
        reservation: Reservation,
    ) -> Reply {
        let mut unanswered = self.server.waiting_producers.receive_append(caller, &request);
        if let Some(unanswered) = &unanswered {
            self.state.transactional_id.get_or_init(|| unanswered.id.clone());
        }

        let expects_response = request.acks != 0;
        let sender = produce::Sender { connection: Arc::clone(&self.state), peer: self.peer };
        let is_misplaced = |append: &PartitionAppend| self.lanes.refuses(&self.server, &self.client, append);
        let submitting = Box::pin(produce::submit(
            &self.server,
            caller,
            sender,
            &is_misplaced,
            envelope.version,
            request,
            received,
        ));
        // A client that has given up sends the records again elsewhere. This copy could follow its later records.
        let submitted = match expects_response {
            true => self.state.incoming.unless_closed(submitting).await,
            false => Some(submitting.await),
        };
        let Some(produced) = submitted else { return Reply::Abandoned };
        let throttle_time_ms = self.state.append_throttle.time_ms();
        // librdkafka gets lanes instead of spaced responses.
        let is_librdkafka = self.lanes.software.is_librdkafka();
        Reply::Pending(Box::pin(async move {
            let (response, budget_wait) = produced.await;
            let budget_wait = if is_librdkafka { Duration::ZERO } else { budget_wait };
            if let Some(request) = &mut unanswered {
                request.note_delay(&response, throttle_time_ms);
            }
            let response = Throttled { response, throttle_time_ms };
            match expects_response {
                true => Ok(Some(
                    envelope
                        .reply(&response)
                        .with_reservation(reservation)
                        .with_budget_wait(budget_wait)
                        .answering(unanswered),
                )),
                false => produce::reason_to_close(&response.response).map_or(Ok(None), Err),
            }
        }))
    }
}

/// Clients that are newer than this server learn the supported versions from a response of version 0.
fn unsupported(
    RequestStart { api_key, version, correlation_id }: RequestStart,
) -> Result<Reply, CloseReason> {
    if api_key != ApiKey::ApiVersions.key() {
        return Err(match ApiKey::from_key(api_key) {
            Some(api) => CloseReason::Unsupported { api, version },
            None => CloseReason::Unknown { api_key, version },
        });
    }

    let envelope = Envelope { api: ApiKey::ApiVersions, version: 0, correlation_id };
    Ok(Reply::Complete(envelope.reply(&api_versions(KafkaError::UnsupportedVersion))))
}

fn api_versions(error: KafkaError) -> ApiVersionsResponse {
    let versions = |api: &ApiKey| ApiVersion {
        api_key: api.key(),
        min_version: api.first_version(),
        max_version: api.last_version(),
    };
    let api_keys = ApiKey::ALL.iter().map(versions).collect();
    ApiVersionsResponse { error, api_keys, features: FEATURES.to_vec(), features_epoch: FEATURES_EPOCH }
}
