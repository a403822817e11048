//! The answers to requests for features that Carnax does not have, or offers in another way.

use carnax_frontend_base::access::Caller;
use carnax_kafka::message::absent::{AbsentRequest, AbsentResponse};
use carnax_kafka::{ApiKey, DecodeError, KafkaError, Reader};
use carnax_rpc::acl::{Operation, Resource};

/// Why a request is refused: with Kafka's error where it can run without the feature, otherwise by policy.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reason {
    Error(KafkaError),
    /// `PolicyViolation`, with a message.
    Policy(&'static str),
}

/// # Errors
/// The request cannot be decoded.
pub(crate) fn refuse(
    caller: &Caller,
    api: ApiKey,
    reason: Reason,
    mut body: Reader,
) -> Result<AbsentResponse, DecodeError> {
    let request = AbsentRequest::read(api, &mut body)?;
    let operation = if api == ApiKey::AlterClientQuotas { Operation::AlterConfigs } else { Operation::Alter };
    let (error, message) = match reason {
        Reason::Error(error) => (error, ""),
        Reason::Policy(message) if caller.check(operation, Resource::Cluster).is_ok() => {
            (KafkaError::PolicyViolation, message)
        }
        Reason::Policy(_) => (KafkaError::ClusterAuthorizationFailed, "no permission on the cluster"),
    };
    Ok(AbsentResponse { request, error, message })
}
