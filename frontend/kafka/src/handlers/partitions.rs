//! CreatePartitions and DeleteRecords.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_kafka::KafkaError;
use carnax_kafka::message::partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, DeleteRecordsRequest, DeleteRecordsResponse,
    DeletedRecords, PartitionsResult,
};
use carnax_kafka::message::replicas::{Replicas, WithReplicas};
use carnax_rpc::acl::Operation;
use carnax_rpc::{
    AlterTopic, CheckCommand, DescribeTopic, TopicConfig, TopicDescription, TopicRef, TrimPartition,
};
use serde_json::json;

use super::repeated::{self, NamedPartitions};
use super::topic_lookup::permitted;
use super::{replicas, topics};
use crate::error::{self, Refusal};
use crate::server::{KafkaServer, report};

/// In place of an offset: the high watermark.
const ALL_RECORDS: i64 = -1;

pub(crate) async fn create(
    server: &KafkaServer,
    caller: &Caller,
    WithReplicas { request, replicas }: WithReplicas<CreatePartitionsRequest>,
) -> CreatePartitionsResponse {
    let mut wanted: Vec<_> = request.topics.into_iter().zip(replicas).collect();
    let repeated = repeated::remove(&mut wanted, |((name, _), _)| name.clone());
    let mut results = Vec::with_capacity(wanted.len());
    for ((name, count), replicas) in wanted {
        let result = match repeated.contains(&name) {
            true => Err(Refusal::new(KafkaError::InvalidRequest, repeated::TOPIC_REPEATED)),
            false => add_partitions(server, caller, &name, count, replicas, request.validate_only).await,
        };
        let (error, error_message) = match result {
            Ok(()) => (KafkaError::None, None),
            Err(Refusal { error, message }) => (error, Some(message)),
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
    replicas: Replicas,
    validate_only: bool,
) -> Result<(), Refusal> {
    let refused = |problem: Problem| {
        report(server, "CreatePartitions", &problem);
        let error = match problem.code {
            ErrorCode::InvalidValue | ErrorCode::TooLarge => KafkaError::InvalidPartitions,
            code => error::topic(code),
        };
        Refusal { error, message: problem.detail }
    };
    let topic = find(server, caller, Operation::Alter, name, false).await.map_err(refused)?;
    let partitions = topics::check_partition_count(count)?;
    let added = partitions.saturating_sub(topic.partition_count);
    if added == 0 {
        let reason =
            format!("topic {name} already has {} partitions, requested {count}", topic.partition_count);
        return Err(Refusal::new(KafkaError::InvalidPartitions, &reason));
    }
    if let Some(assigned) = replicas.assigned {
        if assigned.len() != added as usize {
            return Err(replicas::invalid(&format!(
                "expected {added} partitions, actual {}",
                assigned.len()
            )));
        }
        replicas::check(&assigned)?;
    }

    let topic = TopicRef { name: topic.name, id: Some(topic.topic_id) };
    let command = AlterTopic { topic, partitions: Some(partitions), config: BTreeMap::new() };
    if validate_only {
        return server.services.client.query(CheckCommand::from(command)).await.map(drop).map_err(refused);
    }

    let change =
        Change::new("topic.alter", format_args!("topic/{name}")).with(json!({"partitions": partitions}));
    let altered = server
        .services
        .change(caller, change, server.services.client.command(command))
        .await
        .map_err(CommandError::into_problem);
    server.services.topics.insert(&altered.map_err(refused)?);
    Ok(())
}

pub(crate) async fn delete_records(
    server: &KafkaServer,
    caller: &Caller,
    mut request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let refused = |problem: &Problem| {
        report(server, "DeleteRecords", problem);
        error::topic(problem.code)
    };
    let mut named = NamedPartitions::default();
    request.topics.retain_mut(|(name, partitions)| named.retain_new(name, partitions, |(index, _)| *index));
    let mut topics = Vec::with_capacity(request.topics.len());
    for (name, partitions) in request.topics {
        let topic = find(server, caller, Operation::Delete, &name, true).await;
        let offsets: BTreeMap<i32, i64> = partitions.iter().copied().collect();
        let change =
            Change::new("topic.trim", format_args!("topic/{name}")).with(json!({"offsets": offsets}));
        let attempt = match &topic {
            Ok(_) => server.services.attempt(caller, change).await,
            Err(problem) => Err(problem.clone()),
        };
        let topic = attempt.as_ref().and(topic.as_ref());
        let only_compacts = topic
            .map(|topic| TopicConfig::from_known_entries(&topic.config))
            .is_ok_and(|config| config.cleanup_compact && !config.cleanup_delete);
        let mut results = Vec::with_capacity(partitions.len());
        for (partition_index, offset) in partitions {
            let trimmed = match &topic {
                Ok(_) if named.is_repeated(&name, partition_index) => Err(KafkaError::InvalidRequest),
                Ok(topic) if !has_partition(topic, partition_index) => {
                    Err(KafkaError::UnknownTopicOrPartition)
                }
                Ok(_) if only_compacts => Err(KafkaError::PolicyViolation),
                Ok(topic) => {
                    let partition = PartitionIndex(partition_index.unsigned_abs());
                    trim(server, topic, partition, offset).await.map_err(|problem| refused(&problem))
                }
                Err(problem) => Err(refused(problem)),
            };
            let (low_watermark, error) = match trimmed {
                Ok(log_start) => (log_start.as_i64(), KafkaError::None),
                Err(error) => (-1, error),
            };
            results.push(DeletedRecords { partition_index, low_watermark, error });
        }
        error::conclude(attempt.unwrap_or_default(), results.iter().map(|result| result.error));
        topics.push((name, results));
    }
    if topics.iter().flat_map(|(_, results)| results).any(|result| result.error == KafkaError::None) {
        server.services.client.wait_for_backup().await;
    }
    DeleteRecordsResponse { topics }
}

pub(crate) fn has_partition(topic: &TopicDescription, index: i32) -> bool {
    u32::try_from(index).is_ok_and(|index| index < topic.partition_count)
}

async fn trim(
    server: &KafkaServer,
    topic: &TopicDescription,
    partition: PartitionIndex,
    offset: i64,
) -> Result<Offset, Problem> {
    let before = match offset {
        ALL_RECORDS => {
            topic.offsets.get(partition.0 as usize).map_or(Offset(0), |bounds| bounds.high_watermark)
        }
        offset => u64::try_from(offset)
            .map(Offset)
            .map_err(|_| Problem::new(ErrorCode::OffsetBelowLogStart, format!("invalid offset {offset}")))?,
    };
    let topic = TopicRef { name: topic.name.clone(), id: Some(topic.topic_id) };
    let command = TrimPartition { topic, partition, before };
    let trimmed = server.engines.trim(command).await?;
    Ok(trimmed.log_start)
}

async fn find(
    server: &KafkaServer,
    caller: &Caller,
    operation: Operation,
    name: &str,
    with_offsets: bool,
) -> Result<TopicDescription, Problem> {
    let topic = permitted(caller, operation, name)?;
    server.services.client.query(DescribeTopic { topic, with_offsets }).await
}
