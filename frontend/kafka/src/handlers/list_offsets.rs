//! ListOffsets: the bounds of partitions, and offsets by time.
//!
//! A forwarding mirror acknowledges records before it has copied them, so its source tells where a partition ends.
//!
//! Design: `docs/dev/design/mirrors.md`.

use std::ops::Range;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::{FoundTopic, Topic, WantedTopic};
use carnax_frontend_log::fetch::resolve::Position;
use carnax_frontend_log::fetch::{FetchRequest, Visibility};
use carnax_kafka::KafkaError;
use carnax_kafka::client::records::WantedOffset;
use carnax_kafka::message::IsolationLevel;
use carnax_kafka::message::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListedOffset, ListedOffsetsTopic,
};
use carnax_rpc::acl::Operation;
use carnax_rpc::{FetchFrom, PlanFetch, TopicRef};
use futures::StreamExt;

use super::repeated::NamedPartitions;
use super::topic_lookup::permitted;
use crate::error;
use crate::server::{KafkaServer, report};

/// Concurrent lookups per request.
pub(crate) const CONCURRENT_LOOKUPS: usize = 8;

/// A valid question for one partition.
struct Lookup {
    topic: TopicRef,
    wanted: ListOffsetsPartition,
}

/// The offsets that the client can read in a partition.
struct Bounds {
    topic: Arc<Topic>,
    offsets: Range<Offset>,
}

/// The answer of this cluster to a lookup.
struct Found {
    bounds: Bounds,
    wanted: ListOffsetsPartition,
    position: Option<Position>,
}

/// The client of a request.
#[derive(Clone, Copy)]
struct Reader<'a> {
    server: &'a KafkaServer,
    caller: &'a Caller,
    version: i16,
    isolation: IsolationLevel,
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

    let mut lookups = Vec::new();
    let mut refusals = Vec::new();
    for topic in &request.topics {
        let found =
            permitted(caller, Operation::Describe, &topic.name).map_err(|problem| reported(server, &problem));
        for wanted in &topic.partitions {
            refusals.push(match &found {
                Err(error @ KafkaError::TopicAuthorizationFailed) => Some(*error),
                _ if version > 0 && named.is_repeated(&topic.name, wanted.partition_index) => {
                    Some(KafkaError::InvalidRequest)
                }
                _ if !ListOffsetsRequest::allows(version, wanted.timestamp) => {
                    Some(KafkaError::UnsupportedVersion)
                }
                Err(error) => Some(*error),
                Ok(topic) => {
                    lookups.push(Lookup { topic: topic.clone(), wanted: *wanted });
                    None
                }
            });
        }
    }

    let reader = Reader { server, caller, version, isolation: request.isolation_level };
    let mut found = Box::pin(reader.find_all(lookups)).await.into_iter();

    let mut results = refusals.into_iter().filter_map(|refusal| refusal.map(Err).or_else(|| found.next()));
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let partitions = topic.partitions.into_iter().zip(results.by_ref()).map(listed).collect();
        topics.push(ListedOffsetsTopic { name: topic.name, partitions });
    }
    ListOffsetsResponse { topics }
}

fn listed((wanted, result): (ListOffsetsPartition, Result<Option<Position>, KafkaError>)) -> ListedOffset {
    let position = result.ok().flatten();
    ListedOffset {
        partition_index: wanted.partition_index,
        error: result.err().unwrap_or(KafkaError::None),
        timestamp: position.and_then(|found| found.timestamp).map_or(-1, Timestamp::millis),
        offset: position.map_or(-1, |found| found.offset.as_i64()),
    }
}

fn reported(server: &KafkaServer, problem: &Problem) -> KafkaError {
    report(server, "ListOffsets", problem);
    error::fetch(problem.code)
}

impl Reader<'_> {
    /// The position for each lookup; `None` if there is none.
    async fn find_all(self, lookups: Vec<Lookup>) -> Vec<Result<Option<Position>, KafkaError>> {
        let bounds = self
            .bounds(&lookups)
            .await
            .unwrap_or_else(|problem| lookups.iter().map(|_| Err(problem.clone())).collect());
        let searches =
            futures::stream::iter(lookups.into_iter().zip(bounds)).map(|(lookup, bounds)| async move {
                let bounds = bounds?;
                let position = find(self, &bounds, lookup.wanted).await?;
                Ok::<_, Problem>(Found { bounds, wanted: lookup.wanted, position })
            });
        let found: Vec<_> = searches.buffered(CONCURRENT_LOOKUPS).boxed().collect().await;

        let uncertain = Vec::from_iter(found.iter().flatten().filter_map(Found::question_for_source));
        let mut answers = self.server.engines.source_offsets(&uncertain, self.isolation).await.into_iter();

        let with_source = |found: Result<Found, Problem>| {
            let found = found?;
            let Some(answer) = found.question_for_source().and_then(|_| answers.next()) else {
                return Ok(found.position);
            };
            let answer = answer?;
            let offset = u64::try_from(answer.offset).ok().map(Offset);
            let timestamp = (answer.timestamp >= 0).then(|| Timestamp::from_millis(answer.timestamp));
            let uncopied = offset.filter(|offset| *offset >= found.bounds.offsets.end);
            Ok(uncopied.map(|offset| Position { offset, timestamp }).or(found.position))
        };
        let positions = found.into_iter().map(with_source);
        positions
            .map(|position| position.map_err(|problem: Problem| reported(self.server, &problem)))
            .collect()
    }

    /// The bounds for each lookup. Their cost does not depend on the size of a topic, because librdkafka sends one request
    /// for each partition.
    async fn bounds(self, lookups: &[Lookup]) -> Result<Vec<Result<Bounds, Problem>>, Problem> {
        let services = &self.server.services;
        let wanted = WantedTopic::by_names(lookups.iter().map(|lookup| &lookup.topic.name));

        // The phase of a mirror must be current, and is read before the bounds: if a topic is promoted by then, its
        // bounds include all forwarded records.
        let mut topics = services.topics.get_all(wanted.clone()).await;
        let follows =
            |topic: &Arc<Topic>| topic.mirror.as_ref().is_some_and(|mirror| !mirror.phase.is_promoted());
        let mut is_fresh = topics.iter().flatten().any(follows);
        loop {
            if is_fresh {
                topics = services.topics.refresh_all(wanted.clone()).await;
            }
            let bounds = self.bounds_in(lookups, std::mem::take(&mut topics)).await?;

            let is_recreated = |bounds: &Result<Bounds, Problem>| {
                bounds.as_ref().is_err_and(|problem| problem.code == ErrorCode::TopicRecreated)
            };
            if is_fresh || !bounds.iter().any(is_recreated) {
                return Ok(bounds);
            }
            is_fresh = true;
        }
    }

    /// The bounds of a partition have the error `topic_recreated` if its topic is outdated.
    async fn bounds_in(
        self,
        lookups: &[Lookup],
        topics: Vec<FoundTopic>,
    ) -> Result<Vec<Result<Bounds, Problem>>, Problem> {
        let existing = lookups.iter().zip(&topics).filter(|(_, topic)| topic.is_ok());
        let queries = Vec::from_iter(existing.map(|(lookup, _)| PlanFetch {
            topic: lookup.topic.clone(),
            partition: index(lookup.wanted),
            from: FetchFrom::Latest,
            max_bytes: 1,
            max_slices: 1,
            takes_inline: true,
        }));

        // Kafka Streams asks for the uncommitted end in order to wait for the transaction of a task's previous owner.
        let uncommitted = self.isolation == IsolationLevel::ReadUncommitted;
        let mut plans = Vec::with_capacity(queries.len());
        for queries in queries.chunks(limits::FETCH_PARTITIONS_MAX) {
            plans.extend(self.server.services.client.plan_fetches(queries, uncommitted).await?);
        }

        let mut plans = plans.into_iter();
        let bounds = topics.into_iter().map(|topic| {
            let topic = topic?;
            let plan = plans.next().expect("each query has a plan")?.plan;
            topic.check_id(Some(plan.topic_id))?;
            Ok(Bounds { topic, offsets: plan.log_start..plan.high_watermark })
        });
        Ok(bounds.collect())
    }
}

impl Found {
    /// The lookup, if forwarded records can change its answer: it asks for the end, or for a time after all copied records.
    fn question_for_source(&self) -> Option<(&Topic, WantedOffset)> {
        let ListOffsetsPartition { partition_index: partition, timestamp, .. } = self.wanted;
        let is_after_copy = timestamp >= 0 && self.position.is_none_or(|found| found.timestamp.is_none());
        let reaches_end = timestamp == ListOffsetsRequest::LATEST || is_after_copy;
        let topic = &*self.bounds.topic;
        (reaches_end && topic.may_lack_forwarded_records())
            .then_some((topic, WantedOffset { partition, current_leader_epoch: -1, timestamp }))
    }
}

fn index(wanted: ListOffsetsPartition) -> PartitionIndex {
    PartitionIndex(u32::try_from(wanted.partition_index).unwrap_or(u32::MAX))
}

/// The requested position among the records of this cluster; `None` if there is none.
async fn find(
    Reader { server, caller, version, isolation }: Reader<'_>,
    Bounds { topic, offsets: bounds }: &Bounds,
    wanted: ListOffsetsPartition,
) -> Result<Option<Position>, Problem> {
    let partition = index(wanted);
    let visibility = match isolation {
        IsolationLevel::ReadCommitted => Visibility::Committed,
        IsolationLevel::ReadUncommitted => Visibility::Uncommitted,
    };
    let position = async |from| {
        let request = FetchRequest {
            visibility,
            token: caller.account().cloned(),
            ..FetchRequest::new(topic.name.clone(), Some(topic.id), partition, from)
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
