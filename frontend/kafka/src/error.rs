//! The Kafka error for each error code.
//!
//! Clients decide by the code whether to retry, and the libraries differ: they retry `NotEnoughReplicas` on an append and
//! `NotLeaderOrFollower` on a fetch, but stop on many others that Kafka documents as retriable.

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_frontend_base::audit::{Attempt, Outcome};
use carnax_kafka::{ApiKey, KafkaError};

/// An error with its explanation, which clients log.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) error: KafkaError,
    pub(crate) message: String,
}

/// Ends a change of several partitions, some of which may have changed despite an error.
pub(crate) fn conclude(attempt: Attempt, mut errors: impl Iterator<Item = KafkaError>) {
    match errors.find(|error| *error != KafkaError::None) {
        None => attempt.end(Outcome::Success, None),
        Some(error) => attempt.end(Outcome::Unknown, Some(format!("{error:?}"))),
    }
}

impl Refusal {
    pub(crate) fn new(error: KafkaError, message: &(impl ToString + ?Sized)) -> Self {
        Self { error, message: message.to_string() }
    }

    /// The error and the nullable message of a response.
    pub(crate) fn into_fields(self) -> (KafkaError, Option<String>) {
        (self.error, Some(self.message).filter(|message| !message.is_empty()))
    }
}

impl From<KafkaError> for Refusal {
    fn from(error: KafkaError) -> Self {
        Self { error, message: String::new() }
    }
}

/// The error of an append to a partition.
pub(crate) fn produce(code: ErrorCode) -> KafkaError {
    match code {
        ErrorCode::Draining => KafkaError::NotLeaderOrFollower,
        ErrorCode::Forbidden | ErrorCode::Unauthenticated => KafkaError::TopicAuthorizationFailed,
        ErrorCode::CorruptBatch => KafkaError::CorruptMessage,
        ErrorCode::Malformed | ErrorCode::InvalidValue => KafkaError::InvalidRecord,
        ErrorCode::TooLarge => KafkaError::MessageTooLarge,
        ErrorCode::FeatureLevelTooLow => KafkaError::UnsupportedVersion,
        ErrorCode::SequenceGap => KafkaError::OutOfOrderSequenceNumber,
        ErrorCode::Fenced => KafkaError::InvalidProducerEpoch,
        code => shared_or(code, KafkaError::NotEnoughReplicas),
    }
}

/// The error of a fetch or an offset lookup.
pub(crate) fn fetch(code: ErrorCode) -> KafkaError {
    match code {
        ErrorCode::Forbidden | ErrorCode::Unauthenticated => KafkaError::TopicAuthorizationFailed,
        ErrorCode::CorruptBatch | ErrorCode::DamagedBatch => KafkaError::CorruptMessage,
        ErrorCode::OffsetBelowLogStart | ErrorCode::OffsetAboveHighWatermark => KafkaError::OffsetOutOfRange,
        ErrorCode::Malformed | ErrorCode::InvalidValue => KafkaError::InvalidRequest,
        code => shared_or(code, KafkaError::NotLeaderOrFollower),
    }
}

/// The error of an administrative request for a topic.
pub(crate) fn topic(code: ErrorCode) -> KafkaError {
    match code {
        ErrorCode::Forbidden | ErrorCode::Unauthenticated => KafkaError::TopicAuthorizationFailed,
        ErrorCode::TopicExists => KafkaError::TopicAlreadyExists,
        ErrorCode::FeatureLevelTooLow => KafkaError::UnsupportedVersion,
        ErrorCode::Malformed | ErrorCode::InvalidValue | ErrorCode::TooLarge | ErrorCode::Conflict => {
            KafkaError::InvalidRequest
        }
        ErrorCode::OffsetBelowLogStart | ErrorCode::OffsetAboveHighWatermark => KafkaError::OffsetOutOfRange,
        code => shared_or(code, KafkaError::RequestTimedOut),
    }
}

/// The error of the acknowledgements of a partition.
pub(crate) fn acknowledgement(code: ErrorCode) -> KafkaError {
    if code == ErrorCode::QueueNotFound { KafkaError::InvalidRecordState } else { topic(code) }
}

/// The error of a topic in a metadata response. Clients ask again after all errors except for missing permissions.
pub(crate) fn topic_metadata(code: ErrorCode) -> KafkaError {
    match code {
        ErrorCode::Forbidden | ErrorCode::Unauthenticated => KafkaError::TopicAuthorizationFailed,
        code => shared(code).unwrap_or(KafkaError::LeaderNotAvailable),
    }
}

/// The error of a request for a group.
pub(crate) fn group(code: ErrorCode) -> KafkaError {
    match code {
        ErrorCode::Forbidden | ErrorCode::Unauthenticated => KafkaError::GroupAuthorizationFailed,
        ErrorCode::Draining => KafkaError::NotCoordinator,
        ErrorCode::UnknownMember => KafkaError::UnknownMemberId,
        ErrorCode::Rebalancing => KafkaError::RebalanceInProgress,
        ErrorCode::Fenced => KafkaError::IllegalGeneration,
        ErrorCode::InstanceFenced => KafkaError::FencedInstanceId,
        ErrorCode::Conflict => KafkaError::InconsistentGroupProtocol,
        ErrorCode::GroupNotEmpty => KafkaError::NonEmptyGroup,
        ErrorCode::GroupNotFound | ErrorCode::QueueNotFound => KafkaError::GroupIdNotFound,
        ErrorCode::FeatureLevelTooLow => KafkaError::UnsupportedVersion,
        ErrorCode::TooLarge => KafkaError::GroupMaxSizeReached,
        ErrorCode::Malformed | ErrorCode::InvalidValue => KafkaError::InvalidRequest,
        code if code.retryable() => KafkaError::CoordinatorNotAvailable,
        _ => KafkaError::UnknownServerError,
    }
}

pub(crate) fn offset_commit(code: ErrorCode) -> KafkaError {
    match code {
        // The caller is not, or no longer, a member.
        ErrorCode::GroupNotEmpty | ErrorCode::GroupNotFound => KafkaError::UnknownMemberId,
        // The partition was assigned to another member after the epoch of the caller.
        ErrorCode::NotOwner => KafkaError::StaleMemberEpoch,
        ErrorCode::TopicNotFound | ErrorCode::PartitionNotFound | ErrorCode::TopicRecreated => {
            KafkaError::UnknownTopicOrPartition
        }
        code => group(code),
    }
}

/// The error of a request for a transaction. Earlier versions of each API lack some errors, and have others in their place.
pub(crate) fn transaction(code: ErrorCode, api: ApiKey, version: i16) -> KafkaError {
    let (has_fenced, has_abortable) = match api {
        ApiKey::Produce => (false, version >= 11),
        ApiKey::TxnOffsetCommit => (false, version >= 4),
        ApiKey::InitProducerId => (version >= 4, version >= 5),
        _ => (version >= 2, version >= 4),
    };
    match code {
        ErrorCode::Forbidden | ErrorCode::Unauthenticated => KafkaError::TransactionalIdAuthorizationFailed,
        ErrorCode::Fenced if has_fenced => KafkaError::ProducerFenced,
        ErrorCode::Fenced => KafkaError::InvalidProducerEpoch,
        ErrorCode::TransactionNotFound => KafkaError::InvalidProducerIdMapping,
        ErrorCode::TransactionTooLarge if has_abortable => KafkaError::TransactionAbortable,
        ErrorCode::InvalidTransactionState | ErrorCode::TransactionTooLarge => KafkaError::InvalidTxnState,
        ErrorCode::InvalidValue if api == ApiKey::InitProducerId => KafkaError::InvalidTransactionTimeout,
        ErrorCode::Malformed | ErrorCode::InvalidValue | ErrorCode::TooLarge => KafkaError::InvalidRequest,
        // The Java producer stops on the errors that consumers get in these cases.
        ErrorCode::NotOwner | ErrorCode::Rebalancing => KafkaError::IllegalGeneration,
        ErrorCode::UnknownMember | ErrorCode::GroupNotFound => KafkaError::UnknownMemberId,
        ErrorCode::InstanceFenced => KafkaError::FencedInstanceId,
        code if shared(code) == Some(KafkaError::UnknownTopicOrPartition) => {
            KafkaError::UnknownTopicOrPartition
        }
        code if code.retryable() || code.side_effects() == SideEffects::Possible => {
            KafkaError::CoordinatorNotAvailable
        }
        _ => KafkaError::UnknownServerError,
    }
}

/// The error of a code without special meaning for a request. `temporary` is the one after which its clients retry.
fn shared_or(code: ErrorCode, temporary: KafkaError) -> KafkaError {
    shared(code).unwrap_or(if code.retryable() { temporary } else { KafkaError::UnknownServerError })
}

/// Errors that are the same for all requests.
fn shared(code: ErrorCode) -> Option<KafkaError> {
    match code {
        ErrorCode::TopicNotFound
        | ErrorCode::PartitionNotFound
        | ErrorCode::TopicRecreated
        | ErrorCode::StaleRouting => Some(KafkaError::UnknownTopicOrPartition),
        ErrorCode::OutcomeUnknown => Some(KafkaError::RequestTimedOut),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_differs_from_a_failure_without_effects() {
        assert_eq!(produce(ErrorCode::OutcomeUnknown), KafkaError::RequestTimedOut);
        for code in [ErrorCode::NoQuorum, ErrorCode::ObjectStoreUnavailable, ErrorCode::TooManyRequests] {
            assert_eq!(produce(code), KafkaError::NotEnoughReplicas, "{code}");
            assert_eq!(fetch(code), KafkaError::NotLeaderOrFollower, "{code}");
            assert_eq!(topic(code), KafkaError::RequestTimedOut, "{code}");
        }
        assert_eq!(produce(ErrorCode::Internal), KafkaError::UnknownServerError);
    }

    #[test]
    fn a_request_for_a_transaction_that_may_have_taken_effect_is_repeated() {
        for code in ErrorCode::ALL.iter().filter(|code| code.side_effects() == SideEffects::Possible) {
            assert_eq!(transaction(*code, ApiKey::EndTxn, 5), KafkaError::CoordinatorNotAvailable, "{code}");
        }
    }
}
