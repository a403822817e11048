//! FindCoordinator.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use carnax_kafka::message::metadata::Broker;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{DescribeTransaction, TransactionStatus};

use crate::client;
use crate::client::software::Software;
use crate::error::Refusal;
use crate::server::KafkaServer;
use crate::transaction_numbers::TransactionNumbers;

/// A client that still asks this long after it was referred to another frontend cannot reach it.
const CONNECT_TIME: Duration = Duration::from_secs(2);
/// After this time, a question is a new one. It is longer than a crashed frontend stays listed.
const REFERRAL_LIFETIME: Duration = Duration::from_secs(15);
/// The version that kafkajs and kafka-go send.
const KAFKAJS_VERSION: i16 = 2;
/// A node id that is in no list of brokers.
const UNLISTED_NODE_ID: i32 = -1;

/// The frontend that a connection was referred to, and since when by the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct LastReferral(Mutex<Option<(i32, Duration)>>);

impl LastReferral {
    /// Notes a referral. Returns whether the client has had it for long enough to connect.
    fn has_failed(&self, node_id: i32, now: Duration) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let same =
            last.filter(|(node, since)| *node == node_id && now.saturating_sub(*since) < REFERRAL_LIFETIME);
        let (_, since) = *last.insert(same.unwrap_or((node_id, now)));
        now.saturating_sub(since) >= CONNECT_TIME
    }
}

/// Any frontend serves any group, but all name the same one: librdkafka asks several, and reports an error if the answer
/// changes while it logs in. A client that keeps asking can stay here, so that its session outlasts a crash.
pub(crate) async fn find(
    server: &KafkaServer,
    caller: &Caller,
    client_id: &str,
    last_referral: &LastReferral,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let brokers = server.brokers.get().await;
    let zone = client::id::zone(client_id);
    let coordinator = |key: String| match request.key_type {
        FindCoordinatorRequest::GROUP => {
            if let Err(problem) = caller.check(Operation::Describe, Resource::Group(&key)) {
                return refused(key, Refusal::new(KafkaError::GroupAuthorizationFailed, &problem.detail));
            }
            let mut broker = brokers.coordinator(&key, zone);
            if last_referral.has_failed(broker.node_id, server.services.clock.monotonic()) {
                broker = brokers.nearest(server.brokers.node_id(), &key, zone);
            }
            found(key, broker)
        }
        FindCoordinatorRequest::TRANSACTION => {
            if let Err(problem) = caller.check(Operation::Describe, Resource::TransactionalId(&key)) {
                let refusal = Refusal::new(KafkaError::TransactionalIdAuthorizationFailed, &problem.detail);
                return refused(key, refusal);
            }
            let broker = brokers.coordinator(&key, zone);
            found(key, broker)
        }
        other => {
            refused(key, Refusal::new(KafkaError::InvalidRequest, &format!("unsupported key type {other}")))
        }
    };
    FindCoordinatorResponse { coordinators: request.keys.into_iter().map(coordinator).collect() }
}

/// Whether the client may be kafkajs or kafka-go. They ask for the coordinator of a transactional id before each request,
/// and do not repeat an EndTxn that reaches a connection which [does not know its transaction](crate::transaction_numbers).
pub(crate) fn stays_on_connection(
    request: &FindCoordinatorRequest,
    version: i16,
    software: Software,
) -> bool {
    request.key_type == FindCoordinatorRequest::TRANSACTION
        && version == KAFKAJS_VERSION
        && software == Software::Unnamed
}

/// Makes this frontend the coordinator of a transactional id, and lets the connection learn its transaction. kafkajs sends
/// its next request on the same connection.
///
/// A frontend that is no longer listed leaves the address of another one, with an unknown node id. kafkajs then refreshes
/// its brokers, and asks one of them.
pub(crate) async fn keep_on_connection(
    server: &KafkaServer,
    numbers: &TransactionNumbers,
    coordinator: &mut Coordinator,
) {
    if let Ok(id) = coordinator.key.parse() {
        match server.services.client.query(DescribeTransaction { id }).await {
            Ok(known) => {
                let pair = known.summary.pair;
                let transaction = known.summary.transaction;
                numbers.learn(TransactionStatus { pair, transaction });
            }
            // kafkajs repeats this request, but not the EndTxn that would fail after it.
            Err(problem) if problem.code.retryable() => {
                *coordinator = refused(
                    coordinator.key.clone(),
                    Refusal::new(KafkaError::CoordinatorNotAvailable, &problem.detail),
                );
                return;
            }
            // The id is new, or has expired.
            Err(_) => {}
        }
    }

    let (brokers, own) = (server.brokers.get().await, server.brokers.node_id());
    match brokers.nearest(own, &coordinator.key, None) {
        broker if broker.node_id == own => *coordinator = found(coordinator.key.clone(), broker),
        _ => coordinator.node_id = UNLISTED_NODE_ID,
    }
}

fn found(key: String, broker: &Broker) -> Coordinator {
    let Broker { node_id, host, port, .. } = broker.clone();
    Coordinator { key, node_id, host, port, error: KafkaError::None, error_message: None }
}

fn refused(key: String, Refusal { error, message }: Refusal) -> Coordinator {
    Coordinator { key, node_id: -1, host: String::new(), port: -1, error, error_message: Some(message) }
}
