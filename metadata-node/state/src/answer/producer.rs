//! Producers, fencing tokens and settings.

use carnax_core::id::{KafkaProducerId, TopicPartition};
use carnax_core::problem::Problem;
use carnax_rpc::{
    AppendFound, DescribeFencingToken, DescribeProducer, FindAppend, KafkaProducerPage, ListKafkaProducers,
    PartitionFence, ProducerDescription, SettingsDescription,
};

use crate::State;
use crate::producer::http::{Producer, unknown};

/// Partitions of producers after which a page ends.
const PAGE_PARTITIONS: usize = 10_000;

/// Describes a producer.
///
/// # Errors
/// `unknown_producer`.
pub fn describe_producer(state: &State, request: &DescribeProducer) -> Result<ProducerDescription, Problem> {
    let known = state.producers.get(&request.producer);
    known.map(Producer::describe).ok_or_else(|| unknown(&request.producer))
}

/// Looks up the response for a retry. A Kafka batch needs the full state, not a [view](State::view).
pub fn find_append(state: &State, request: &FindAppend) -> AppendFound {
    AppendFound { outcome: state.stored_outcome(&request.unit) }
}

/// Lists the Kafka producers of a topic in the full state, not a [view](State::view). The time depends on the page only.
///
/// # Errors
/// `topic_not_found`, `topic_recreated`.
pub fn list_kafka_producers(
    state: &State,
    request: &ListKafkaProducers,
) -> Result<KafkaProducerPage, Problem> {
    let (topic, _) = state.topics.resolve(&request.topic)?;
    let first = (topic, request.after.unwrap_or(KafkaProducerId(i64::MIN)));
    let from = state.kafka_producers.by_topic().range(first..).take_while(|(of, _)| *of == topic);
    let mut producers = Vec::new();
    for (_, id) in from.filter(|(_, id)| Some(*id) != request.after) {
        if producers.len() >= PAGE_PARTITIONS {
            return Ok(KafkaProducerPage { producers, more: true });
        }
        for mut row in state.kafka_producers.describe(*id, topic) {
            let on = TopicPartition { topic, partition: row.partition };
            row.transaction_start = state.transactions.parts.first_offset(*id, on);
            producers.push(row);
        }
    }
    Ok(KafkaProducerPage { producers, more: false })
}

/// Returns the fencing token of a partition.
///
/// # Errors
/// `topic_not_found`, `topic_recreated`, `partition_not_found`.
pub fn describe_fencing_token(
    state: &State,
    request: &DescribeFencingToken,
) -> Result<PartitionFence, Problem> {
    let (topic_id, topic) = state.topics.resolve(&request.topic)?;
    let partition = topic.partition(request.partition)?;
    let token = partition.fencing_token.clone();
    Ok(PartitionFence { topic_id, token, high_watermark: partition.end })
}

/// Returns the settings that were changed from their defaults.
pub fn describe_settings(state: &State) -> SettingsDescription {
    state.settings.describe()
}
