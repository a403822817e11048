//! OffsetForLeaderEpoch. Partitions have no leader epochs, but an application may bring one with an offset from Kafka.
//! Records are never replaced, so every epoch ends where the partition does.

use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, PartitionEpoch,
};
use carnax_rpc::TopicDescription;
use carnax_rpc::acl::Operation;
use futures::StreamExt;

use super::list_offsets::CONCURRENT_LOOKUPS;
use super::topic_lookup::permitted;
use crate::error;
use crate::server::{KafkaServer, report};

pub(crate) async fn end_offsets(
    server: &KafkaServer,
    caller: &Caller,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.into_iter().map(|(name, wanted)| in_topic(server, caller, name, wanted));
    let topics = futures::stream::iter(topics).buffered(CONCURRENT_LOOKUPS).boxed();
    OffsetForLeaderEpochResponse { topics: topics.collect().await }
}

async fn in_topic(
    server: &KafkaServer,
    caller: &Caller,
    name: String,
    wanted: Vec<PartitionEpoch>,
) -> (String, Vec<EpochEndOffset>) {
    let topic = describe(server, caller, &name).await.map_err(|problem| {
        report(server, "OffsetForLeaderEpoch", &problem);
        error::fetch(problem.code)
    });
    (name, wanted.into_iter().map(|wanted| end_offset(&topic, wanted)).collect())
}

async fn describe(server: &KafkaServer, caller: &Caller, name: &str) -> Result<TopicDescription, Problem> {
    server.services.client.topic_ends(permitted(caller, Operation::Describe, name)?).await
}

fn end_offset(topic: &Result<TopicDescription, KafkaError>, wanted: PartitionEpoch) -> EpochEndOffset {
    let PartitionEpoch { partition, leader_epoch } = wanted;
    let unknown = |error| EpochEndOffset { error, partition, leader_epoch: -1, end_offset: -1 };
    let index = usize::try_from(partition).unwrap_or(usize::MAX);
    match topic.as_ref().map(|topic| topic.ends.get(index)) {
        Err(error) => unknown(*error),
        Ok(None) => unknown(KafkaError::UnknownTopicOrPartition),
        Ok(Some(_)) if leader_epoch < 0 => unknown(KafkaError::None),
        Ok(Some(end)) => {
            // A client that is ahead of a mirror's copy would take its end for a truncation, and go back.
            let mirror = topic.as_ref().ok().and_then(|topic| topic.mirror.as_ref());
            let follows = mirror.is_some_and(|mirror| !mirror.phase.is_promoted());
            let end_offset = if follows { i64::MAX } else { end.as_i64() };
            EpochEndOffset { error: KafkaError::None, partition, leader_epoch, end_offset }
        }
    }
}
