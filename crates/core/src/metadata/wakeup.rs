//! Wake-ups: messages to a queue about new records in a topic, used to start a consumer that is not running.

use serde::{Deserialize, Serialize};

use super::fetch::TopicRef;
use crate::id::{LogIndex, PartitionIndex, TopicId};
use crate::limits;
use crate::name::WakeupName;
use crate::offset::Offset;
use crate::time::Timestamp;
use crate::topic::TopicName;

/// Creates or changes a wake-up, which notifies a queue of commits to a topic. Idempotent.
///
/// Commits that were not announced before a change are announced after it.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutWakeup {
    /// The topic.
    pub topic: TopicRef,
    /// The name of the wake-up.
    pub name: WakeupName,
    /// The URL of the queue.
    pub queue: String,
    /// Milliseconds over which commits are combined into one event.
    pub window_ms: u32,
}

/// Deletes a wake-up. Pending commits are no longer announced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteWakeup {
    /// The topic.
    pub topic: TopicRef,
    /// The name of the wake-up.
    pub name: WakeupName,
}

/// The reply to [`DeleteWakeup`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedWakeup {
    /// The topic id.
    pub topic_id: TopicId,
}

/// Lists the wake-ups of a topic (linearizable read).
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListWakeups {
    /// The topic.
    pub topic: TopicRef,
}

/// The wake-ups of a topic.
///
/// Frozen: servers use its successor in `carnax-rpc`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakeupList {
    /// The topic id.
    pub topic_id: TopicId,
    /// Wake-ups in order of their names.
    pub wakeups: Vec<WakeupDescription>,
}

/// The properties of a wake-up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WakeupDescription {
    /// The name, unique per topic.
    pub name: WakeupName,
    /// The URL of the queue.
    pub queue: String,
    /// Milliseconds over which commits are combined into one event.
    pub window_ms: u32,
    /// Log time of creation.
    pub created: Timestamp,
    /// Number of committed records that were not announced yet.
    pub pending_records: u64,
}

/// The body of the message to the queue: the committed offsets per partition. JSON; fields are only ever added.
///
/// Delivered at least once: ranges can be repeated and can overlap, but no offset is skipped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitEvent {
    /// The topic name.
    pub topic: TopicName,
    /// The topic id; a topic that is created again under the same name has another id.
    pub topic_id: TopicId,
    /// The name of the wake-up.
    pub wakeup: WakeupName,
    /// The Raft log index up to which the event covers commits; increases with each event of a wake-up under the same
    /// leader.
    pub log_index: LogIndex,
    /// The committed ranges in partition order; 1 to [`EVENT_PARTITIONS_MAX`](limits::EVENT_PARTITIONS_MAX).
    pub partitions: Vec<CommittedRange>,
}

/// Committed offsets of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedRange {
    /// The partition index.
    pub partition: PartitionIndex,
    /// The first offset.
    pub from: Offset,
    /// One past the last offset.
    pub to: Offset,
}

/// Validates a wake-up.
///
/// # Errors
/// A description of the invalid value.
pub fn check_wakeup(request: &PutWakeup) -> Result<(), String> {
    let queue = &request.queue;
    let is_url = queue.starts_with("https://") || queue.starts_with("http://");
    if !is_url || queue.len() > limits::WAKEUP_QUEUE_BYTES_MAX || !queue.bytes().all(|b| b.is_ascii_graphic())
    {
        let max = limits::WAKEUP_QUEUE_BYTES_MAX;
        return Err(format!(
            "invalid queue: expected an http or https URL of at most {max} visible ASCII characters"
        ));
    }
    let max = limits::WAKEUP_WINDOW_MAX.as_millis();
    if u128::from(request.window_ms) > max {
        return Err(format!("invalid window: {} ms, limit {max} ms", request.window_ms));
    }
    Ok(())
}
