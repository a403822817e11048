//! ListOffsets: the bounds of partitions, and offsets by time.

use std::collections::BTreeMap;
use std::ops::Range;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::fetch::resolve::Position;
use carnax_frontend_log::fetch::{FetchRequest, Visibility};
use carnax_kafka::KafkaError;
use carnax_kafka::message::IsolationLevel;
use carnax_kafka::message::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic, ListedOffset,
    ListedOffsetsTopic,
};
use carnax_rpc::acl::Operation;
use carnax_rpc::{FetchFrom, PlanFetch, TopicDescription};
use futures::StreamExt;

use super::repeated::NamedPartitions;
use super::topic_lookup::permitted;
use crate::error;
use crate::server::{KafkaServer, report};

/// Concurrent lookups per request.
pub(crate) const CONCURRENT_LOOKUPS: usize = 8;

/// A topic, and the offsets that the client can read in at least the requested partitions that it has.
struct Bounds {
    name: TopicName,
    topic_id: TopicId,
    visibility: Visibility,
    partitions: BTreeMap<PartitionIndex, Range<Offset>>,
}

pub(crate) async fn list(
    server: &KafkaServer,
    caller: &Caller,
    version: i16,
    mut request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let mut named = NamedPartitions::default();
    request
        .topics
        .retain_mut(|topic| named.retain_new(&topic.name, &mut topic.partitions, |one| one.partition_index));
    // Kafka Streams asks for the end in order to wait for the transaction of a task's previous owner.
    let visibility = match request.isolation_level {
        IsolationLevel::ReadCommitted => Visibility::Committed,
        IsolationLevel::ReadUncommitted => Visibility::Uncommitted,
    };
    let topics = request
        .topics
        .into_iter()
        .map(|topic| list_topic(server, caller, version, visibility, topic, &named));
    let topics = futures::stream::iter(topics).buffered(CONCURRENT_LOOKUPS).boxed();
    ListOffsetsResponse { topics: topics.collect().await }
}

async fn list_topic(
    server: &KafkaServer,
    caller: &Caller,
    version: i16,
    visibility: Visibility,
    topic: ListOffsetsTopic,
    named: &NamedPartitions,
) -> ListedOffsetsTopic {
    let ListOffsetsTopic { name, partitions } = topic;
    let reported = |problem: Problem| {
        report(server, "ListOffsets", &problem);
        error::fetch(problem.code)
    };
    let described = bounds(server, caller, visibility, &name, &partitions).await.map_err(reported);
    let lookups = partitions.into_iter().map(async |partition: ListOffsetsPartition| {
        let found = match &described {
            Err(error @ KafkaError::TopicAuthorizationFailed) => Err(*error),
            _ if version > 0 && named.is_repeated(&name, partition.partition_index) => {
                Err(KafkaError::InvalidRequest)
            }
            _ if !ListOffsetsRequest::allows(version, partition.timestamp) => {
                Err(KafkaError::UnsupportedVersion)
            }
            Err(error) => Err(*error),
            Ok(topic) => find(server, caller, version, topic, partition).await.map_err(reported),
        };
        let (error, position) = (found.err().unwrap_or(KafkaError::None), found.ok().flatten());
        ListedOffset {
            partition_index: partition.partition_index,
            error,
            timestamp: position.and_then(|found| found.timestamp).map_or(-1, Timestamp::millis),
            offset: position.map_or(-1, |found| found.offset.as_i64()),
        }
    });
    let lookups = futures::stream::iter(lookups).buffered(CONCURRENT_LOOKUPS).boxed();
    let partitions = lookups.collect().await;
    ListedOffsetsTopic { name, partitions }
}

/// librdkafka sends one request for each partition, so such a request must not cost as much as the whole topic.
async fn bounds(
    server: &KafkaServer,
    caller: &Caller,
    visibility: Visibility,
    name: &str,
    wanted: &[ListOffsetsPartition],
) -> Result<Bounds, Problem> {
    let uncommitted = visibility == Visibility::Uncommitted;
    let [wanted] = wanted else {
        let topic = describe(server, caller, name).await?;
        let bounds = topic.offsets.iter().zip(topic.ends);
        let bounds = bounds
            .map(|(offsets, end)| offsets.log_start..if uncommitted { end } else { offsets.high_watermark });
        let partitions = (0..).map(PartitionIndex).zip(bounds).collect();
        return Ok(Bounds { name: topic.name, topic_id: topic.topic_id, visibility, partitions });
    };
    let (topic, partition) = (permitted(caller, Operation::Describe, name)?, index(wanted));
    let name = topic.name.clone();
    let query = PlanFetch {
        topic,
        partition,
        from: FetchFrom::Latest,
        max_bytes: 1,
        max_slices: 1,
        takes_inline: true,
    };
    let plan = server.services.client.plan_fetches(&[query], uncommitted).await?.remove(0)?.plan;
    let partitions = [(partition, plan.log_start..plan.high_watermark)].into();
    Ok(Bounds { name, topic_id: plan.topic_id, visibility, partitions })
}

/// A topic with the bounds of its partitions.
pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    name: &str,
) -> Result<TopicDescription, Problem> {
    server.services.client.topic_ends(permitted(caller, Operation::Describe, name)?).await
}

fn index(wanted: &ListOffsetsPartition) -> PartitionIndex {
    PartitionIndex(u32::try_from(wanted.partition_index).unwrap_or(u32::MAX))
}

/// The requested position; `None` if there is none.
async fn find(
    server: &KafkaServer,
    caller: &Caller,
    version: i16,
    topic: &Bounds,
    wanted: ListOffsetsPartition,
) -> Result<Option<Position>, Problem> {
    let partition = index(&wanted);
    let Some(bounds) = topic.partitions.get(&partition) else {
        let detail = format!("partition {} of topic {} not found", wanted.partition_index, topic.name);
        return Err(Problem::new(ErrorCode::PartitionNotFound, detail));
    };
    let position = async |from| {
        let request = FetchRequest {
            visibility: topic.visibility,
            token: caller.account().cloned(),
            ..FetchRequest::new(topic.name.clone(), Some(topic.topic_id), partition, from)
        };
        server.services.fetch.position(request).await.map(|found| found.timestamp.map(|time| (found, time)))
    };
    let without_time = |offset| Some(Position { offset, timestamp: None });
    match wanted.timestamp {
        ListOffsetsRequest::LATEST => Ok(without_time(bounds.end)),
        // There is no second storage.
        ListOffsetsRequest::EARLIEST | ListOffsetsRequest::EARLIEST_LOCAL => Ok(without_time(bounds.start)),
        ListOffsetsRequest::LATEST_TIERED | ListOffsetsRequest::EARLIEST_PENDING_UPLOAD => Ok(None),
        ListOffsetsRequest::MAX_TIMESTAMP => {
            if bounds.start >= bounds.end {
                return Ok(None);
            }
            let last = Offset(bounds.end.0 - 1);
            let known = match position(FetchFrom::Offset(last)).await? {
                // The partition ends with a hole.
                None => position(FetchFrom::Earliest).await?,
                last => last,
            };
            let Some((_, time)) = known else { return Ok(None) };
            let mut search = LargestTimestamp::new(time);
            while let Some(time) = search.next() {
                let later = position(FetchFrom::Timestamp(time)).await?;
                search.add(time, later.map(|(_, time)| time));
            }
            // An earlier record can have the same time as the last one. If there is none, all have expired.
            let first = position(FetchFrom::Timestamp(search.largest)).await?;
            Ok(first.map(|(position, _)| position))
        }
        time => {
            let found = position(FetchFrom::Timestamp(Timestamp::from_millis(time))).await?;
            // Clients of version 0 take a response without an offset for an error.
            let end = without_time(bounds.end).filter(|_| version == 0);
            Ok(found.map(|(position, _)| position).or(end))
        }
    }
}

/// Searches the largest timestamp of a partition by asking for records at or after a time.
///
/// Usually the last record has it, which takes one question. Otherwise the steps double until no record is as late, and
/// then the interval is halved.
#[derive(Debug)]
struct LargestTimestamp {
    /// The largest known timestamp.
    largest: Timestamp,
    /// No record is as late.
    end: Option<i64>,
    step: i64,
}

impl LargestTimestamp {
    fn new(known: Timestamp) -> Self {
        Self { largest: known, end: None, step: 1 }
    }

    /// The next time to ask for; `None` at the end of the search.
    fn next(&self) -> Option<Timestamp> {
        let largest = self.largest.millis();
        let time = match self.end {
            Some(end) => largest + end.saturating_sub(largest) / 2,
            None => largest.saturating_add(self.step),
        };
        (time > largest).then(|| Timestamp::from_millis(time))
    }

    /// Adds the timestamp of the first record at or after a time.
    fn add(&mut self, time: Timestamp, found: Option<Timestamp>) {
        match found {
            Some(found) => {
                self.largest = found;
                self.step = self.step.saturating_mul(2);
            }
            None => self.end = Some(time.millis()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_timestamp_is_found_in_few_steps() {
        for (times, steps_max) in [
            (vec![5], 1),
            ((0..100_000).collect(), 1),
            ((0..100_000).chain([0]).collect(), 40),
            (vec![100, 400, 250], 20),
            (vec![i64::MAX, 0], 130),
            (vec![-3, -5, -9], 10),
            (vec![i64::MAX], 0),
        ] {
            let mut search = LargestTimestamp::new(Timestamp::from_millis(*times.last().unwrap()));
            let mut steps = 0;
            while let Some(time) = search.next() {
                let found = times.iter().find(|found| **found >= time.millis());
                search.add(time, found.map(|found| Timestamp::from_millis(*found)));
                steps += 1;
            }
            assert_eq!(search.largest.millis(), *times.iter().max().unwrap());
            assert!(steps <= steps_max, "{steps} steps, at most {steps_max}");
        }
    }
}
