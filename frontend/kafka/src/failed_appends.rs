//! Hides the gaps in the sequence of a producer that a temporary failure has caused.
//!
//! After `OUT_OF_ORDER_SEQUENCE_NUMBER`, librdkafka raises its epoch and numbers all unacknowledged records again. If one of
//! them was stored although its append timed out, it is then stored twice. After a temporary error, the producer repeats
//! its batches unchanged instead.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::record::BatchHeader;
use carnax_frontend_log::append::accept::partitions::PartitionAppend;
use carnax_kafka::KafkaError;
use carnax_kafka::message::produce::ProduceResponse;

/// An idempotent producer has at most five batches of a partition in flight.
const FOLLOWING_BATCHES: u8 = 4;
/// Partitions that a connection remembers.
const PARTITIONS_MAX: usize = 10_000;

/// For each partition with a recent failure, by a hash of it: how many more batches may have been sent before the client
/// learned of the failure.
#[derive(Debug, Default)]
pub(crate) struct FailedAppends(Mutex<BTreeMap<u64, u8>>);

impl FailedAppends {
    /// Must be called for the responses of a connection in their order.
    pub(crate) fn hide_gaps(&self, response: &mut ProduceResponse) {
        let mut following = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for topic in &mut response.topics {
            for partition in &mut topic.partitions {
                let has_failed = is_temporary(partition.error);
                if following.is_empty() && !has_failed {
                    continue;
                }
                let mut hasher = DefaultHasher::new();
                (&topic.name, topic.topic_id, partition.index).hash(&mut hasher);
                let key = hasher.finish();
                let left = following.remove(&key).unwrap_or(0);
                if left > 0 && partition.error == KafkaError::OutOfOrderSequenceNumber {
                    partition.error = KafkaError::NotEnoughReplicas;
                    partition.error_message =
                        Some("an earlier append to the partition has failed".to_owned());
                }
                let left = if has_failed { FOLLOWING_BATCHES } else { left.saturating_sub(1) };
                if left > 0 && following.len() < PARTITIONS_MAX {
                    following.insert(key, left);
                }
            }
        }
    }
}

/// The batch of each partition that was not forwarded, and how many may be in flight behind it. They must wait for its
/// retry, because a source accepts any sequence number from a producer that it does not know.
#[derive(Debug, Default)]
pub(crate) struct FailedForwards(Mutex<BTreeMap<(TopicId, PartitionIndex), (BatchHeader, u8)>>);

impl FailedForwards {
    pub(crate) fn note(&self, append: &PartitionAppend) {
        let mut failed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok((header, _)) = BatchHeader::peek(&append.records)
            && failed.len() < PARTITIONS_MAX
        {
            failed.insert((append.topic.id, append.partition), (header, FOLLOWING_BATCHES));
        }
    }

    /// Must be called for the batches of a connection in their order.
    pub(crate) fn overtakes(&self, append: &PartitionAppend) -> bool {
        let mut failed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (append.topic.id, append.partition);
        let Some((first, left @ 1..)) = failed.remove(&key) else { return false };
        let overtakes = BatchHeader::peek(&append.records).is_ok_and(|(next, _)| {
            (next.producer_id, next.producer_epoch) == (first.producer_id, first.producer_epoch)
                && next.base_sequence > first.base_sequence
        });
        failed.extend(overtakes.then_some((key, (first, left - 1))));
        overtakes
    }
}

fn is_temporary(error: KafkaError) -> bool {
    matches!(
        error,
        KafkaError::RequestTimedOut | KafkaError::NotEnoughReplicas | KafkaError::NotLeaderOrFollower
    )
}

#[cfg(test)]
mod tests {
    use carnax_kafka::message::produce::{ProducedPartition, ProducedTopic};

    use super::*;

    const GAP: KafkaError = KafkaError::OutOfOrderSequenceNumber;

    fn sent(failed: &FailedAppends, index: i32, error: KafkaError) -> KafkaError {
        let partition = ProducedPartition {
            index,
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors: Vec::new(),
            error_message: None,
        };
        let topic = ProducedTopic { name: "t".to_owned(), topic_id: None, partitions: vec![partition] };
        let mut response = ProduceResponse { topics: vec![topic] };
        failed.hide_gaps(&mut response);
        response.topics[0].partitions[0].error
    }

    #[test]
    fn only_the_batches_in_flight_behind_a_temporary_failure_are_told_to_retry() {
        let failed = FailedAppends::default();
        assert_eq!(sent(&failed, 0, GAP), GAP);
        assert_eq!(sent(&failed, 0, KafkaError::RequestTimedOut), KafkaError::RequestTimedOut);
        assert_eq!(sent(&failed, 1, GAP), GAP, "another partition");
        for _ in 0..FOLLOWING_BATCHES {
            assert_eq!(sent(&failed, 0, GAP), KafkaError::NotEnoughReplicas);
        }
        assert_eq!(sent(&failed, 0, GAP), GAP, "a gap that remains is reported");
    }
}
