//! Counts the records that a change of a topic removes.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::holes::count_records;
use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::TableMode;
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_frontend_tables::table::Tables;
use carnax_rpc::{
    AUDIT_TOPIC, AlterTopic, DescribeHoles, FindUnexpired, PartitionOffsets, TopicConfig, TopicDescription,
    TopicRef, TrimPartition, audit_topic_id,
};

use crate::dry_run::DryRun;
use crate::handlers::queues;
use crate::parameters;

/// Maximum number of queues that a note names.
const NAMED_QUEUES_MAX: usize = 10;
const KEYS_MOVE: &str = "added partitions move keys: once a moved key is written again, reads of that key fail, and so do all \
                         queries of the topic's table, unless it has table.mode=cdc";

pub(super) async fn by_deletion(
    services: &Services,
    tables: &Tables,
    topic: &TopicRef,
    caller: &Caller,
) -> Result<DryRun, Problem> {
    let described = describe(services, topic.clone()).await?;
    let bytes = described.offsets.iter().map(|bounds| bounds.bytes).sum();
    let rows = table_rows(tables, topic).await?.map(|rows| ("rows", rows));
    let mut counts = vec![("records", records(&described)), ("bytes", bytes)];
    counts.extend(rows);

    let mut note = None;
    let affected = queues::removal::messages_in(services, &described.name, caller).await?;
    if !affected.is_empty() {
        let records = records(&described);
        counts.push(("messages_of_queues", affected.iter().map(|(_, count)| records.min(*count)).sum()));
        let names: Vec<_> = affected.iter().take(NAMED_QUEUES_MAX).map(|(name, _)| name.as_str()).collect();
        let others = if affected.len() > names.len() { ", and others" } else { "" };
        note = Some(format!("these queues lose their messages in the topic: {}{others}", names.join(", ")));
    }
    Ok(DryRun::removing(counts).with_note(note))
}

pub(super) async fn by_trimming(services: &Services, command: TrimPartition) -> Result<DryRun, Problem> {
    let TrimPartition { topic, partition, before } = command;
    let described = describe(services, topic).await?;
    let bounds = described.offsets.get(partition.0 as usize).ok_or_else(|| {
        parameters::invalid(&format!("no partition {partition}: the topic has {}", described.partition_count))
    })?;
    let removed = bounds.log_start..before.min(bounds.high_watermark);
    Ok(DryRun::removing([("records", count_records(described.holes_of(partition), removed))]))
}

/// Counts only for the entries that become stricter, so a change that removes nothing has no counts.
pub(super) async fn by_alteration(
    services: &Services,
    tables: &Tables,
    command: AlterTopic,
) -> Result<DryRun, Problem> {
    let AlterTopic { topic, config: changes, partitions } = command;
    let described = describe(services, topic.clone()).await?;
    let mut entries = described.config.clone();
    for (name, value) in changes {
        match value {
            Some(value) => entries.insert(name, value),
            None => entries.remove(&name),
        };
    }
    let [old, new] = [&described.config, &entries].map(TopicConfig::from_known_entries);

    let mut counts = Vec::new();
    let retention = |config: &TopicConfig| config.retention.filter(|_| config.cleanup_delete);
    if let Some(retention) = stricter(retention(&old), retention(&new)) {
        counts.push(("records", expired(services, &described, retention).await?));
    }
    let size = |config: &TopicConfig| config.retention_bytes.filter(|_| config.cleanup_delete);
    if let Some(size) = stricter(size(&old), size(&new)) {
        counts
            .push(("bytes", described.offsets.iter().map(|bounds| bounds.bytes.saturating_sub(size)).sum()));
    }
    if new.cleanup_compact && (!old.cleanup_compact || new.min_compaction_lag < old.min_compaction_lag) {
        counts.push(("records_if_keys_repeat", records(&described)));
    }
    if stricter(old.table.retention, new.table.retention).is_some() {
        counts.extend(table_rows(tables, &topic).await?.map(|rows| ("rows_if_older", rows)));
    }

    let grows = partitions.is_some_and(|count| count > described.partition_count);
    let has_keys = records(&described) > 0 || new.table.mode != TableMode::Off;
    let moves_keys = grows && new.cleanup_compact && has_keys;
    if moves_keys && counts.is_empty() {
        // A note without counts would mean that they are unknown.
        counts.push(("records", 0));
    }
    Ok(DryRun::removing(counts).with_note(moves_keys.then_some(KEYS_MOVE)))
}

/// The audit records that are older than `retention`.
pub(crate) async fn expired_audit_records(services: &Services, retention: Duration) -> Result<u64, Problem> {
    let name = parameters::topic(AUDIT_TOPIC)?;
    match describe(services, TopicRef { name, id: None }).await {
        Ok(described) if described.topic_id == audit_topic_id() => {
            expired(services, &described, retention).await
        }
        Err(problem) if problem.code != ErrorCode::TopicNotFound => Err(problem),
        _ => Ok(0),
    }
}

/// The records that were appended longer ago than `retention`.
async fn expired(services: &Services, topic: &TopicDescription, retention: Duration) -> Result<u64, Problem> {
    let query = FindUnexpired {
        topic: TopicRef { name: topic.name.clone(), id: Some(topic.topic_id) },
        retention_ms: u64::try_from(retention.as_millis()).unwrap_or(u64::MAX),
        time: log_time(services),
    };
    let kept = services.client.query(query).await?;
    let expired = ends(topic).zip(kept).map(|((partition, bounds, _), kept)| {
        count_records(topic.holes_of(partition), bounds.log_start..kept.max(bounds.log_start))
    });
    Ok(expired.sum())
}

/// The clock by which records and deleted topics expire.
pub(super) fn log_time(services: &Services) -> Timestamp {
    services.accept.context.log_time().unwrap_or_else(|| services.clock.wall())
}

/// The new limit, if it is lower. None stands for no limit.
fn stricter<T: Ord>(old: Option<T>, new: Option<T>) -> Option<T> {
    new.filter(|new| old.is_none_or(|old| *new < old))
}

async fn describe(services: &Services, topic: TopicRef) -> Result<TopicDescription, Problem> {
    services.client.query(DescribeHoles { topic }).await
}

fn records(topic: &TopicDescription) -> u64 {
    ends(topic)
        .map(|(partition, bounds, end)| count_records(topic.holes_of(partition), bounds.log_start..end))
        .sum()
}

/// The partitions with their ends, which are beyond the high watermark while a transaction is open.
fn ends(topic: &TopicDescription) -> impl Iterator<Item = (PartitionIndex, &PartitionOffsets, Offset)> {
    let partitions = (0..).map(PartitionIndex).zip(&topic.offsets).zip(&topic.ends);
    partitions.map(|((partition, bounds), end)| (partition, bounds, *end))
}

/// None without a table, or if its metadata is lost.
async fn table_rows(tables: &Tables, topic: &TopicRef) -> Result<Option<u64>, Problem> {
    let counting = async {
        let plan = tables.plan(topic).await?;
        Ok::<_, Problem>(tables.metadata(&plan, plan.table.published).await?.visible_totals().rows)
    };
    match counting.await {
        Err(problem) if matches!(problem.code, ErrorCode::TableNotFound | ErrorCode::DamagedBatch) => {
            Ok(None)
        }
        rows => rows.map(Some),
    }
}
