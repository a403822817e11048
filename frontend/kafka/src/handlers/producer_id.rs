//! InitProducerId for idempotent producers, and the checks of a transactional id.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::name::TransactionalId;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_kafka::KafkaError;
use carnax_kafka::message::producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use carnax_rpc::OpenKafkaProducer;
use carnax_rpc::acl::{Operation, Resource};

use crate::server::{KafkaServer, report};
use crate::{error, throttle};

/// How long a new producer waits for its quota. Then its client asks again.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(2);

/// Checks that the caller can use a transactional id. It needs the permission that a group of this name would.
///
/// # Errors
/// `forbidden`, `malformed`.
pub(crate) fn transactional_id(caller: &Caller, id: &str) -> Result<TransactionalId, Problem> {
    caller.check(Operation::Write, Resource::TransactionalId(id))?;
    id.parse().map_err(|error| Problem::new(ErrorCode::Malformed, error))
}

/// Counts a new producer as an append request of the caller's token.
///
/// # Errors
/// The quota stays exceeded.
pub(crate) async fn charge(server: &KafkaServer, caller: &Caller) -> Result<(), Problem> {
    let charge = || server.services.accept.context.quotas.charge_append(caller.account(), std::iter::empty());
    throttle::wait(QUOTA_WAIT_MAX, charge).await
}

/// Opens a new producer without a transactional id. Clients raise the epoch by themselves.
pub(crate) async fn open(
    server: &KafkaServer,
    caller: &Caller,
    request: &InitProducerIdRequest,
) -> InitProducerIdResponse {
    let (error, producer_id, producer_epoch) = match new_id(server, caller, request).await {
        Ok(id) => (KafkaError::None, id, 0),
        Err(error) => (error, -1, -1),
    };
    InitProducerIdResponse { error, producer_id, producer_epoch }
}

async fn new_id(
    server: &KafkaServer,
    caller: &Caller,
    request: &InitProducerIdRequest,
) -> Result<i64, KafkaError> {
    if !caller.may(Operation::IdempotentWrite, Resource::Cluster)
        && let Err(problem) = caller.check_some_topic(Operation::Write)
    {
        report(server, "InitProducerId", &problem);
        return Err(KafkaError::ClusterAuthorizationFailed);
    }
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return Err(KafkaError::InvalidRequest);
    }
    let failed = |problem: Problem| {
        report(server, "InitProducerId", &problem);
        // After the other temporary errors, Java clients look for the coordinator of a transactional id that they lack.
        match problem.code.retryable() {
            true => KafkaError::CoordinatorLoadInProgress,
            false => error::group(problem.code),
        }
    };
    charge(server, caller).await.map_err(failed)?;
    // An id that was assigned to an attempt without a reply remains unused.
    let opened = server.services.client.idempotent_command(OpenKafkaProducer {}).await;
    Ok(opened.map_err(CommandError::into_problem).map_err(failed)?.producer.0)
}
