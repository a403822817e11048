//! FindCoordinator and InitProducerId.

use std::time::Duration;

use carnax_core::access::Operation;
use carnax_core::metadata::OpenKafkaProducer;
use carnax_kafka::KafkaError;
use carnax_kafka::message::coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use carnax_kafka::message::metadata::Broker;
use carnax_kafka::message::producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::super::server::{KafkaServer, report};
use super::super::{client_zone, error, throttle};
use crate::access::Caller;
use crate::metadata_client::CommandError;

const NO_TRANSACTIONS: &str = "transactions are not supported";
/// How long a new producer waits for its quota. Then its client asks again.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(2);

/// Any frontend serves any group, so the client can usually stay here.
pub(in crate::kafka) async fn find(
    server: &KafkaServer,
    client_id: &str,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let brokers = server.brokers.get().await;
    let zone = client_zone::of_client(client_id);
    let coordinator = |key: String| match request.key_type {
        FindCoordinatorRequest::GROUP => {
            let Broker { node_id, host, port, .. } =
                brokers.nearest(server.brokers.node_id(), &key, zone).clone();
            Coordinator { key, node_id, host, port, error: KafkaError::None, error_message: None }
        }
        _ => Coordinator {
            key,
            node_id: -1,
            host: String::new(),
            port: -1,
            error: KafkaError::InvalidRequest,
            error_message: Some(NO_TRANSACTIONS.to_owned()),
        },
    };
    FindCoordinatorResponse { coordinators: request.keys.into_iter().map(coordinator).collect() }
}

/// Opens a new producer. Clients raise the epoch by themselves. It counts as an append request of the caller's token.
pub(in crate::kafka) async fn open_producer(
    server: &KafkaServer,
    caller: &Caller,
    request: &InitProducerIdRequest,
) -> InitProducerIdResponse {
    let failed = |error| InitProducerIdResponse { error, producer_id: -1, producer_epoch: -1 };
    if request.transactional_id.is_some() {
        return failed(KafkaError::InvalidRequest);
    }
    if let Err(problem) = caller.check_some_topic(Operation::Write) {
        report(server, "InitProducerId", &problem);
        return failed(KafkaError::ClusterAuthorizationFailed);
    }
    let charge = || server.api.accept.context.quotas.charge_append(caller.token(), std::iter::empty());
    if let Err(problem) = throttle::wait(QUOTA_WAIT_MAX, charge).await {
        report(server, "InitProducerId", &problem);
        return failed(error::group(problem.code));
    }
    // An id that was assigned to an attempt without a reply remains unused.
    match server.api.client.idempotent_command(OpenKafkaProducer {}).await {
        Ok(opened) => InitProducerIdResponse {
            error: KafkaError::None,
            producer_id: opened.producer.0,
            producer_epoch: 0,
        },
        Err(error) => {
            let problem = CommandError::into_problem(error);
            report(server, "InitProducerId", &problem);
            failed(error::group(problem.code))
        }
    }
}
