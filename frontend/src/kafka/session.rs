//! The state of a connection: its authentication, and what it can use.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_kafka::frame::{Request, RequestStart};
use carnax_kafka::message::Message;
use carnax_kafka::message::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use carnax_kafka::message::produce::ProduceRequest;
use carnax_kafka::message::sasl::{SaslAuthenticateRequest, SaslHandshakeRequest};
use carnax_kafka::{ApiKey, DecodeError, KafkaError};

use super::cluster::{CONSUMER_PROTOCOL, PRODUCERS_AND_GROUPS};
use super::connection_state::ConnectionState;
use super::dispatch::Call;
use super::frame_reader::Frame;
use super::groups::last_commits::LastCommits;
use super::groups::membership::Client;
use super::groups::offered_members::OfferedMembers;
use super::reply::{Envelope, Reply};
use super::server::KafkaServer;
use super::{produce, sasl};
use crate::access::Caller;

/// A client and its authentication.
#[derive(Debug)]
pub(super) struct Session {
    server: Arc<KafkaServer>,
    state: Arc<ConnectionState>,
    /// The caller, after SASL authentication.
    caller: Option<Caller>,
    /// The name that the client gives itself.
    client: String,
    peer: IpAddr,
    /// When a request last arrived at the idle connection. Those that wait behind it may be as old.
    arrived: Duration,
    offered_members: OfferedMembers,
    last_commits: LastCommits,
}

/// Why the server closes a connection. The protocol has no response for these cases.
#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("unsupported request: API {api_key}, version {version}")]
    Unsupported { api_key: i16, version: i16 },
    #[error("invalid {api} request: {error}")]
    Invalid { api: &'static str, error: DecodeError },
    #[error("{0}")]
    Unauthenticated(Problem),
}

impl Session {
    pub(super) fn new(server: Arc<KafkaServer>, state: Arc<ConnectionState>, peer: IpAddr) -> Self {
        Self {
            server,
            state,
            caller: None,
            client: String::new(),
            peer,
            arrived: Duration::ZERO,
            offered_members: OfferedMembers::default(),
            last_commits: LastCommits::default(),
        }
    }

    /// The name of the client, for logs.
    pub(super) fn client(&self) -> &str {
        &self.client
    }

    /// Notes that a request has arrived while no other one was being handled.
    pub(super) fn note_arrival(&mut self) {
        self.arrived = self.server.api.clock.monotonic();
    }

    /// Handles a request. Appends are only submitted; their reply completes later.
    ///
    /// # Errors
    /// The connection must be closed.
    pub(super) async fn respond(&mut self, frame: Frame) -> Result<Reply, CloseReason> {
        let Frame { start, rest, memory } = frame;
        let Some(api) = start.supported() else { return self.unsupported(start).await };
        if level_of(api) > 0 && !self.server.cluster().await.may_have_level(level_of(api)) {
            return self.unsupported(start).await;
        }
        self.server.api.metrics.kafka.requests.with_label_values(&[api.name()]).inc();
        let invalid = |error| CloseReason::Invalid { api: api.name(), error };
        let request = Request::parse(start, api, rest).map_err(invalid)?;
        let envelope = Envelope { api, version: request.version, correlation_id: request.correlation_id };
        self.client = request.client_id.unwrap_or_default();
        let body = request.body;
        match api {
            ApiKey::ApiVersions => {
                let ApiVersionsRequest { client_software_name, client_software_version } =
                    Message::decode(body).map_err(invalid)?;
                tracing::debug!(client_software_name, client_software_version, "Kafka client connected");
                return Ok(envelope.reply(&self.api_versions(KafkaError::None).await));
            }
            ApiKey::SaslHandshake => {
                let request = SaslHandshakeRequest::decode(body).map_err(invalid)?;
                return Ok(envelope.reply(&sasl::handshake(&request)));
            }
            ApiKey::SaslAuthenticate => {
                let request = SaslAuthenticateRequest::decode(body).map_err(invalid)?;
                let authenticated = sasl::authenticate(&self.server, &request).await;
                let (response, caller) = authenticated.map_err(CloseReason::Unauthenticated)?;
                if caller.is_some() {
                    self.state.set_authenticated();
                }
                self.caller = caller;
                return Ok(envelope.reply(&response));
            }
            _ => {}
        }
        let server = Arc::clone(&self.server);
        let caller =
            server.authenticate_again(self.caller.as_ref()).await.map_err(CloseReason::Unauthenticated)?;
        self.state.set_authenticated();
        if api == ApiKey::Produce {
            let request = ProduceRequest::decode(body).map_err(invalid)?;
            let expects_response = request.acks != 0;
            let throttle = &self.state.append_throttle;
            let produced = Box::pin(produce::submit(&server, &caller, throttle, request, memory)).await;
            return Ok(Box::pin(async move {
                let response = produced.await;
                expects_response.then(|| envelope.encode(&response, None))
            }));
        }
        let client = Client {
            id: &self.client,
            address: self.peer,
            arrived: self.arrived,
            incoming: &self.state.incoming,
            offered_members: &self.offered_members,
            last_commits: &self.last_commits,
        };
        let call = Call { server: &server, caller: &caller, client, hung_up: &self.state.hung_up, envelope };
        Box::pin(call.respond(body)).await.map_err(invalid)
    }

    /// Clients that are newer than this server learn the supported versions from a response of version 0.
    async fn unsupported(&self, start: RequestStart) -> Result<Reply, CloseReason> {
        let RequestStart { api_key, version, correlation_id } = start;
        if api_key != ApiKey::ApiVersions.key() {
            return Err(CloseReason::Unsupported { api_key, version });
        }
        let envelope = Envelope { api: ApiKey::ApiVersions, version: 0, correlation_id };
        Ok(envelope.reply(&self.api_versions(KafkaError::UnsupportedVersion).await))
    }

    /// The APIs that the cluster supports, as far as known. A client that needs another one reports which.
    async fn api_versions(&self, error: KafkaError) -> ApiVersionsResponse {
        let cluster = self.server.cluster().await;
        let is_offered = |api: &&ApiKey| cluster.may_have_level(level_of(**api));
        let api = |api: &ApiKey| ApiVersion {
            api_key: api.key(),
            min_version: api.first_version(),
            max_version: api.last_version(),
        };
        ApiVersionsResponse { error, api_keys: ApiKey::ALL.iter().filter(is_offered).map(api).collect() }
    }
}

/// The [feature level](super::cluster) that an API needs; 0 for any.
fn level_of(api: ApiKey) -> u32 {
    use ApiKey::{
        ConsumerGroupDescribe, ConsumerGroupHeartbeat, DeleteGroups, DescribeGroups, FindCoordinator,
        Heartbeat, InitProducerId, JoinGroup, LeaveGroup, ListGroups, OffsetCommit, OffsetDelete,
        OffsetFetch, SyncGroup,
    };
    match api {
        ConsumerGroupDescribe | ConsumerGroupHeartbeat => CONSUMER_PROTOCOL,
        DeleteGroups | DescribeGroups | FindCoordinator | Heartbeat | InitProducerId | JoinGroup
        | LeaveGroup | ListGroups | OffsetCommit | OffsetDelete | OffsetFetch | SyncGroup => {
            PRODUCERS_AND_GROUPS
        }
        _ => 0,
    }
}
