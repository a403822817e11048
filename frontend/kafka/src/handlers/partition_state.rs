//! ElectLeaders and DescribeProducers.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::topics::WantedTopic;
use carnax_kafka::KafkaError;
use carnax_kafka::message::partition_state::{
    ActiveProducer, DescribeProducersRequest, DescribeProducersResponse, ElectLeadersRequest,
    ElectLeadersResponse, PartitionProducers,
};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{ListKafkaProducers, TopicRef};

use super::describe_cluster;
use super::repeated::by_topic;
use super::topic_lookup::existing_partition;
use crate::error;
use crate::server::{KafkaServer, report};

/// Producers per response, counted once for each partition.
const PRODUCERS_MAX: usize = 250_000;

/// The producers of each partition.
type Producers = BTreeMap<i32, Vec<ActiveProducer>>;

/// Every partition always has its preferred leader.
pub(crate) async fn elect_leaders(
    server: &KafkaServer,
    caller: &Caller,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let error = match caller.check(Operation::Alter, Resource::Cluster) {
        Ok(()) if request.has_known_type => KafkaError::None,
        Ok(()) => KafkaError::InvalidRequest,
        Err(problem) => describe_cluster::refused(server, "ElectLeaders", &problem),
    };
    let requested = by_topic(request.topics.unwrap_or_default());
    let names = Vec::from_iter(requested.keys().filter(|_| error == KafkaError::None));
    let counts = partition_counts(server, names).await;

    let mut topics = Vec::new();
    for (name, partitions) in requested {
        let count = match error {
            KafkaError::None => {
                counts.get(&name).copied().unwrap_or(Err(KafkaError::UnknownTopicOrPartition))
            }
            error => Err(error),
        };
        let result = |index| {
            let found = count.and_then(|count| existing_partition(count, index));
            (index, found.err().unwrap_or(KafkaError::ElectionNotNeeded))
        };
        topics.push((name, partitions.into_iter().map(result).collect()));
    }
    ElectLeadersResponse { error, topics }
}

pub(crate) async fn describe_producers(
    server: &KafkaServer,
    caller: &Caller,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let requested = by_topic(request.topics);
    let names =
        Vec::from_iter(requested.keys().filter(|name| caller.may(Operation::Read, Resource::Topic(name))));
    let counts = partition_counts(server, names).await;

    let mut topics = Vec::new();
    let mut left = PRODUCERS_MAX;
    for (name, partitions) in requested {
        let (count, mut producers) = match name.parse::<TopicName>() {
            Err(_) => (Err(KafkaError::InvalidTopic), Producers::new()),
            Ok(_) if caller.check(Operation::Read, Resource::Topic(&name)).is_err() => {
                (Err(KafkaError::TopicAuthorizationFailed), Producers::new())
            }
            Ok(topic) => match producers(server, &topic, &partitions, &mut left).await {
                Ok(producers) => (
                    counts.get(&name).copied().unwrap_or(Err(KafkaError::UnknownTopicOrPartition)),
                    producers,
                ),
                Err(problem) => (Err(refused(server, &problem)), Producers::new()),
            },
        };
        let result = |partition_index| {
            let found = count.and_then(|count| existing_partition(count, partition_index));
            let error = found.err().unwrap_or(KafkaError::None);
            let error_message = (error == KafkaError::InvalidRequest)
                .then_some("too many producers: ask for fewer partitions");
            let active_producers = producers.remove(&partition_index).unwrap_or_default();
            PartitionProducers { partition_index, error, error_message, active_producers }
        };
        topics.push((name, partitions.into_iter().map(result).collect()));
    }
    DescribeProducersResponse { topics }
}

async fn producers(
    server: &KafkaServer,
    topic: &TopicName,
    wanted: &BTreeSet<i32>,
    left: &mut usize,
) -> Result<Producers, Problem> {
    let mut producers = Producers::new();
    let mut query = ListKafkaProducers { topic: TopicRef { name: topic.clone(), id: None }, after: None };
    loop {
        let page = server.services.client.query(query.clone()).await?;
        for one in &page.producers {
            let Some(index) = i32::try_from(one.partition.0).ok().filter(|index| wanted.contains(index))
            else {
                continue;
            };
            let too_many =
                || Problem::new(ErrorCode::TooLarge, format!("too many producers: limit {PRODUCERS_MAX}"));
            *left = left.checked_sub(1).ok_or_else(too_many)?;
            producers.entry(index).or_default().push(ActiveProducer {
                producer_id: one.producer.0,
                producer_epoch: one.epoch,
                last_sequence: one.last_sequence,
                last_timestamp: one.last_seen.millis(),
                current_txn_start_offset: one.transaction_start.map_or(-1, |start| start.as_i64()),
            });
        }
        query.after = page.producers.last().map(|last| last.producer);
        if !page.more {
            return Ok(producers);
        }
    }
}

/// Leaves out invalid names.
async fn partition_counts(
    server: &KafkaServer,
    names: Vec<&String>,
) -> BTreeMap<String, Result<u32, KafkaError>> {
    let names = Vec::from_iter(names.into_iter().filter_map(|name| name.parse::<TopicName>().ok()));
    let found = server.services.topics.refresh_all(WantedTopic::by_names(&names)).await;
    let counts = found
        .into_iter()
        .map(|topic| topic.map(|topic| topic.partition_count).map_err(|problem| refused(server, &problem)));
    names.iter().map(ToString::to_string).zip(counts).collect()
}

fn refused(server: &KafkaServer, problem: &Problem) -> KafkaError {
    report(server, "partitions", problem);
    error::topic(problem.code)
}
