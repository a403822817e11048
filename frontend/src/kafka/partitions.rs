//! CreatePartitions and DeleteRecords.

use std::collections::BTreeMap;

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::metadata::{AlterTopic, DescribeTopic, TopicDescription, TopicRef, TrimPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_kafka::KafkaError;
use carnax_kafka::message::partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, DeleteRecordsRequest, DeleteRecordsResponse,
    DeletedRecords, PartitionsResult,
};

use super::error;
use super::repeated::{self, NamedPartitions};
use super::server::{KafkaServer, report};
use crate::access::Caller;
use crate::metadata_client::CommandError;

/// In place of an offset: the high watermark.
const ALL_RECORDS: i64 = -1;

pub(super) async fn create(
    server: &KafkaServer,
    caller: &Caller,
    mut request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let repeated = repeated::remove(&mut request.topics, |(name, _)| name.clone());
    let mut results = Vec::with_capacity(request.topics.len());
    for (name, count) in request.topics {
        let result = match repeated.contains(&name) {
            true => Err(Problem::new(ErrorCode::Malformed, repeated::TOPIC_REPEATED)),
            false => add_partitions(server, caller, &name, count, request.validate_only).await,
        };
        let (error, error_message) = match result {
            Ok(()) => (KafkaError::None, None),
            Err(problem) => {
                report(server, "CreatePartitions", &problem);
                let error = match problem.code {
                    ErrorCode::InvalidValue | ErrorCode::TooLarge => KafkaError::InvalidPartitions,
                    code => error::topic(code),
                };
                (error, Some(problem.detail))
            }
        };
        results.push(PartitionsResult { name, error, error_message });
    }
    CreatePartitionsResponse { results }
}

async fn add_partitions(
    server: &KafkaServer,
    caller: &Caller,
    name: &str,
    count: i32,
    validate_only: bool,
) -> Result<(), Problem> {
    let topic = find(server, caller, name, false).await?;
    let partitions = u32::try_from(count).unwrap_or(0);
    if partitions <= topic.partition_count {
        let detail = format!("topic {name} has {} partitions, requested {count}", topic.partition_count);
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    if validate_only {
        return Ok(());
    }
    let topic = TopicRef { name: topic.name, id: Some(topic.topic_id) };
    let command = AlterTopic { topic, partitions: Some(partitions), config: BTreeMap::new() };
    let altered = server.api.client.command(command).await.map_err(CommandError::into_problem)?;
    server.api.topics.insert(&altered);
    Ok(())
}

pub(super) async fn delete_records(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let mut named = NamedPartitions::default();
    request.topics.retain_mut(|(name, partitions)| named.retain_new(name, partitions, |(index, _)| *index));
    let mut topics = Vec::with_capacity(request.topics.len());
    for (name, partitions) in request.topics {
        let topic = find(server, caller, &name, true).await;
        let mut results = Vec::with_capacity(partitions.len());
        for (partition_index, offset) in partitions {
            let trimmed = match &topic {
                Ok(_) if named.is_repeated(&name, partition_index) => {
                    Err(Problem::new(ErrorCode::Malformed, "partition named more than once"))
                }
                Ok(topic) => trim(server, topic, partition_index, offset).await,
                Err(problem) => Err(problem.clone()),
            };
            let (low_watermark, error) = match trimmed {
                Ok(log_start) => (log_start.as_i64(), KafkaError::None),
                Err(problem) => {
                    report(server, "DeleteRecords", &problem);
                    (-1, error::topic(problem.code))
                }
            };
            results.push(DeletedRecords { partition_index, low_watermark, error });
        }
        topics.push((name, results));
    }
    DeleteRecordsResponse { topics }
}

async fn trim(
    server: &KafkaServer,
    topic: &TopicDescription,
    partition: i32,
    offset: i64,
) -> Result<Offset, Problem> {
    let bounds = usize::try_from(partition).ok().and_then(|partition| topic.offsets.get(partition));
    let Some(bounds) = bounds else {
        let detail = format!("partition {partition} of topic {} not found", topic.name);
        return Err(Problem::new(ErrorCode::PartitionNotFound, detail));
    };
    let before = match offset {
        ALL_RECORDS => bounds.high_watermark,
        offset => u64::try_from(offset)
            .map(Offset)
            .map_err(|_| Problem::new(ErrorCode::OffsetBelowLogStart, format!("invalid offset {offset}")))?,
    };
    let topic = TopicRef { name: topic.name.clone(), id: Some(topic.topic_id) };
    let partition = PartitionIndex(u32::try_from(partition).unwrap_or(u32::MAX));
    let command = TrimPartition { topic, partition, before };
    let trimmed = server.api.client.command(command).await.map_err(CommandError::into_problem)?;
    Ok(trimmed.log_start)
}

async fn find(
    server: &KafkaServer,
    caller: &Caller,
    name: &str,
    with_offsets: bool,
) -> Result<TopicDescription, Problem> {
    caller.check(Operation::Alter, Resource::Topic(name))?;
    let name: TopicName = name.parse().map_err(|error| Problem::new(ErrorCode::TopicNotFound, error))?;
    server.api.client.query(DescribeTopic { topic: TopicRef { name, id: None }, with_offsets }).await
}
