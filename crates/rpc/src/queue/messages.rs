//! Lists of the messages of a queue, and redrives of dead ones.

use carnax_core::id::{MessageId, PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use ring::digest;
use serde::{Deserialize, Serialize};

use crate::{DeadReason, LeaseId, MessageRange, ReadableRange};

/// The header of a dead letter with the last error text of its message.
pub const DEAD_LETTER_ERROR: &str = "carnax-dead-error";

/// The end of the name of a [`redrive_queue`].
pub const REDRIVE_SUFFIX: &str = ".redrive";

/// The part of a long name that leaves room for `~`, a hash of 16 digits and the suffix.
const KEPT_NAME_BYTES_MAX: usize = limits::GROUP_NAME_BYTES_MAX - 17 - REDRIVE_SUFFIX.len();

/// Dead messages that one queue keeps.
pub const QUEUE_KEPT_MAX: u64 = 100_000;

/// Dead messages that all queues keep.
pub const ALL_KEPT_MAX: u64 = 1_000_000;

/// Memory for the error texts of one queue, in bytes.
pub const QUEUE_ERRORS_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Memory for the error texts of all queues, in bytes.
pub const ALL_ERRORS_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The queue on the dead-letter topic of a queue that records which dead letters were sent back. If the name
/// would be too long, a hash replaces the end of the queue's name.
pub fn redrive_queue(queue: &GroupName) -> GroupName {
    format!("{queue}{REDRIVE_SUFFIX}").parse().unwrap_or_else(|_| {
        let name = queue.as_str();
        let kept = name.floor_char_boundary(KEPT_NAME_BYTES_MAX);
        let hash = digest::digest(&digest::SHA256, name.as_bytes());
        let hash = u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"));
        format!("{}~{hash:016x}{REDRIVE_SUFFIX}", &name[..kept])
            .parse()
            .expect("the name was shortened to the limit")
    })
}

/// The start of the queue's name, if this can be the shortened name of its [`redrive_queue`].
pub fn redriven_prefix(name: &GroupName) -> Option<&str> {
    let (prefix, _) = name.as_str().strip_suffix(REDRIVE_SUFFIX)?.rsplit_once('~')?;
    (prefix.len() + size_of::<char>() > KEPT_NAME_BYTES_MAX).then_some(prefix)
}

/// Lists messages in order of their positions (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListMessages {
    pub queue: GroupName,
    pub state: MessageState,
    /// The topics to list, sorted: those of the queue and its dead-letter topic. Others are ignored.
    pub topics: Vec<TopicName>,
    pub selection: MessageSelection,
    /// Page size, 1 to `RECEIVE_MESSAGES_MAX`.
    pub max: u32,
    /// The number of scheduled messages to list, of those that are due first.
    #[serde(default)]
    pub soonest: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageState {
    /// New, released, postponed, or with an expired lease.
    Waiting,
    /// Its delivery time has not come.
    Scheduled,
    Leased,
    /// Kept, not copied yet, or in the dead-letter topic and not sent back.
    Dead,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageSelection {
    /// The messages after this one; `None`: all.
    After(Option<MessagePosition>),
    /// These messages, ascending.
    Only(Vec<MessagePosition>),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MessagePosition {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

/// The reply to [`ListMessages`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessagePage {
    pub ranges: Vec<ListedRange>,
    pub errors: ErrorTexts,
    #[serde(default, skip_serializing_if = "JobIds::is_empty")]
    pub jobs: JobIds,
    pub more: bool,
    /// With `soonest`: the list has gaps after this time, so later messages must be dropped.
    #[serde(default)]
    pub due_until: Option<Timestamp>,
    /// Present if keys were erased from the dead-letter topic. From feature level 17 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<LetterErasure>,
}

/// The state of the erasures in a dead-letter topic when its letters were listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterErasure {
    /// The number of the newest erasure. A redrive uses it as its lease, which a later erasure makes invalid.
    pub number: u64,
    /// Whether an erasure has yet to remove letters, so that none can be sent back.
    pub is_searching: bool,
}

/// The ids of the jobs of dead letters and redriven records, sorted by the ids of these records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobIds(pub Vec<(MessageId, MessageId)>);

impl JobIds {
    /// The job of a record, unless it has the id of that record.
    pub fn get(&self, record: MessageId) -> Option<MessageId> {
        self.0.binary_search_by_key(&record, |(record, _)| *record).ok().map(|index| self.0[index].1)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Messages with the same history. Some offsets may have no record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedRange {
    pub messages: ReadableRange,
    pub history: MessageHistory,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageHistory {
    pub deliveries: u32,
    /// The end of the lease or delay, unless it has passed.
    pub due: Option<Timestamp>,
    pub reason: Option<DeadReason>,
    /// Whether these are records of the dead-letter topic, whose headers have the history.
    pub is_letter: bool,
    /// The log time, if the state of each message depends on the delivery time in its header.
    pub as_of: Option<Timestamp>,
    /// When it died, or when its last error was reported.
    #[serde(default)]
    pub failed_at: Option<Timestamp>,
}

/// The error texts of messages, sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorTexts(pub Vec<(TopicPartition, Offset, String)>);

impl ErrorTexts {
    pub fn get(&self, partition: TopicPartition, offset: Offset) -> Option<&str> {
        let index = self.0.binary_search_by_key(&(partition, offset), |entry| (entry.0, entry.1)).ok()?;
        Some(&self.0[index].2)
    }
}

/// Makes dead messages due again, without deliveries. Other offsets are ignored.
///
/// Fails with `too_many_requests`, and has no effect, if the queue has no room for them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveMessages {
    pub queue: GroupName,
    /// At most `RECEIVE_MESSAGES_MAX` offsets.
    pub ranges: Vec<MessageRange>,
}

/// Leases the unfinished messages among some offsets of a [`redrive_queue`], out of order, and ends all other leases in
/// their partitions. Idempotent. Fails like [`RedriveMessages`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimMessages {
    pub queue: GroupName,
    pub lease: LeaseId,
    /// At most `RECEIVE_MESSAGES_MAX` offsets.
    pub ranges: Vec<MessageRange>,
}

/// The messages that a command has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedMessages {
    pub ranges: Vec<MessageRange>,
}

calls! {
    made by Frontends:
    ListMessages => MessagePage;
    RedriveMessages => ChangedMessages;
    ClaimMessages => ChangedMessages;
}
