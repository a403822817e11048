//! FindCoordinator.

use carnax_core::access::{Operation, Resource};
use carnax_kafka::KafkaError;
use carnax_kafka::message::coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use carnax_kafka::message::metadata::Broker;

use super::super::error::Refusal;
use super::super::server::KafkaServer;
use super::super::{client_zone, producer_id};
use crate::access::Caller;

/// Any frontend serves any group, so the client can usually stay here.
pub(in crate::kafka) async fn find(
    server: &KafkaServer,
    caller: &Caller,
    client_id: &str,
    version: i16,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let brokers = server.brokers.get().await;
    let zone = client_zone::of_client(client_id);
    let coordinator = |key: String| match request.key_type {
        FindCoordinatorRequest::GROUP => {
            if let Err(problem) = caller.check(Operation::Describe, Resource::Group(&key)) {
                return refused(key, Refusal::new(KafkaError::GroupAuthorizationFailed, &problem.detail));
            }
            let Broker { node_id, host, port, .. } =
                brokers.nearest(server.brokers.node_id(), &key, zone).clone();
            Coordinator { key, node_id, host, port, error: KafkaError::None, error_message: None }
        }
        FindCoordinatorRequest::TRANSACTION => refused(key, producer_id::no_coordinator(version)),
        other => {
            refused(key, Refusal::new(KafkaError::InvalidRequest, &format!("unsupported key type {other}")))
        }
    };
    FindCoordinatorResponse { coordinators: request.keys.into_iter().map(coordinator).collect() }
}

fn refused(key: String, Refusal { error, message }: Refusal) -> Coordinator {
    Coordinator { key, node_id: -1, host: String::new(), port: -1, error, error_message: Some(message) }
}
