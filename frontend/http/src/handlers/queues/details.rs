//! The description of a queue in responses.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{QueuePartitionResponse, QueueResponse};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_services::Services;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{FindWorkers, QueueConfig, QueueCounts, QueueDescription, QueuePartition};
use serde::Serialize;
use utoipa::ToSchema;

/// A queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QueueDetails {
    #[serde(flatten)]
    queue: QueueResponse,
    /// The topic for new jobs. It stays the same until it is removed from the queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    default_topic: Option<TopicName>,
    pub(super) counts: MessageCounts,
    status: QueueStatus,
    /// Whether deliveries are stopped.
    paused: bool,
    /// Dead messages that have no dead letter, but can be listed and redriven.
    kept: u64,
    /// Kept messages and dead letters that were removed before a redrive, since the creation of the queue.
    forgotten: u64,
    /// Cancelled and purged messages, since the creation of the queue.
    cancelled: u64,
    /// Dead messages and dead letters that were discarded or purged, since the creation of the queue.
    discarded: u64,
    /// At most this many messages and dead letters were lost to key compaction or an erasure, since the creation of the queue.
    /// They are counted when a receive or a redrive reaches them.
    skipped: u64,
    /// Messages whose delivery time has not come.
    scheduled: u64,
    /// How long records have been kept beyond `retention.ms` because their partitions have scheduled messages.
    retention_overdue_ms: u64,
    /// Why dead messages wait: the principal that has set the dead-letter topic has lost a permission or its credential.
    #[serde(skip_serializing_if = "Option::is_none")]
    dead_letters_stopped: Option<String>,
    /// The name of a setting that holds back messages that are due, such as `rate.max` or `queue.unfinished.max`.
    #[serde(skip_serializing_if = "Option::is_none")]
    limited_by: Option<String>,
    /// After a purge or reset: a consequence that is easy to miss; for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    warning: Option<&'static str>,
}

/// The number of messages in each state in which they can be listed. Each is an upper bound, because it includes the records
/// that key compaction or an erasure has removed until the queue reaches them.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct MessageCounts {
    pub(super) waiting: u64,
    pub(super) scheduled: u64,
    pub(super) leased: u64,
    /// Kept, not copied yet, or in the dead-letter topic and neither sent back nor discarded.
    pub(super) dead: u64,
}

#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum QueueStatus {
    Paused,
    /// A worker has called in the last minute, holds a lease, or is a member.
    Running,
    NoWorkers,
    /// The leader did not answer.
    Unknown,
}

impl QueueDetails {
    pub(super) async fn of(
        services: &Services,
        queue: QueueDescription,
        caller: &Caller,
    ) -> Result<Self, Problem> {
        Ok(Self::of_all(services, vec![queue], caller).await?.remove(0))
    }

    pub(super) fn with_warning(self, warning: Option<&'static str>) -> Self {
        Self { warning, ..self }
    }

    pub(super) async fn of_all(
        services: &Services,
        queues: Vec<QueueDescription>,
        caller: &Caller,
    ) -> Result<Vec<Self>, Problem> {
        let evident = |queue: &QueueDescription| match queue.paused {
            true => Some(QueueStatus::Paused),
            false => (queue.counts.leased > 0 || queue.member_count > 0).then_some(QueueStatus::Running),
        };
        let idle: Vec<_> =
            queues.iter().filter(|queue| evident(queue).is_none()).map(|queue| queue.queue.clone()).collect();
        let found = match idle.is_empty() {
            true => None,
            // Without an answer of the leader, the status is unknown.
            false => Box::pin(services.client.idempotent_command(FindWorkers { queues: idle })).await.ok(),
        };
        let details = |queue: QueueDescription| {
            let status = evident(&queue).unwrap_or_else(|| match &found {
                Some(found) if found.queues.contains(&queue.queue) => QueueStatus::Running,
                Some(_) => QueueStatus::NoWorkers,
                None => QueueStatus::Unknown,
            });
            response(queue, status, caller)
        };
        queues.into_iter().map(details).collect()
    }
}

/// It has the offsets only of the topics that the caller may describe.
fn response(
    description: QueueDescription,
    status: QueueStatus,
    caller: &Caller,
) -> Result<QueueDetails, Problem> {
    let QueueDescription {
        queue,
        topics,
        config,
        counts,
        partitions,
        paused,
        kept,
        forgotten,
        scheduled,
        ..
    } = description;
    let config =
        QueueConfig::from_entries(&config).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    let visible =
        topics.iter().filter(|topic| caller.may(Operation::Describe, Resource::Topic(topic.name.as_str())));
    let names: BTreeMap<_, _> = visible.filter_map(|topic| Some((topic.id?, &topic.name))).collect();
    let partition = |QueuePartition { on, start, next, high_watermark, .. }| {
        let topic = (*names.get(&on.topic)?).clone();
        Some(QueuePartitionResponse {
            topic,
            partition: on.partition,
            start_offset: start,
            next_offset: next,
            high_watermark,
        })
    };
    let mut partitions: Vec<QueuePartitionResponse> = partitions.into_iter().filter_map(partition).collect();
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let QueueCounts { backlog, delayed, leased, dead, oldest_age_ms, totals } = counts;
    let queue = QueueResponse {
        name: queue,
        topics: topics.into_iter().map(|topic| topic.name).collect(),
        config: config.to_entries(),
        backlog: backlog.saturating_sub(delayed),
        leased,
        waiting: delayed,
        dead,
        oldest_age_ms: (backlog > 0 || leased > 0).then_some(oldest_age_ms),
        totals,
        partitions,
    };
    Ok(QueueDetails {
        queue,
        default_topic: description.default_topic,
        counts: MessageCounts {
            waiting: backlog,
            scheduled,
            leased,
            dead: dead + kept + description.dead_letters,
        },
        status,
        cancelled: description.cancelled,
        discarded: description.discarded,
        skipped: description.skipped,
        paused,
        kept,
        forgotten,
        scheduled,
        retention_overdue_ms: description.retention_overdue_ms,
        dead_letters_stopped: description.dead_letters_stopped,
        limited_by: description.limited_by,
        warning: None,
    })
}
