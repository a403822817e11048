//! Calls about single messages of a queue, which their ids name.

use std::time::Duration;

use carnax_core::id::MessageId;
use carnax_core::name::GroupName;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use super::messages::MessageHistory;

/// Bitmaps of cancelled and other ended messages in one queue. Each covers 1,024 offsets.
pub const QUEUE_BITMAPS_MAX: u64 = 20_000;
/// The same in all queues.
pub const ALL_BITMAPS_MAX: u64 = 200_000;
/// Rescheduled messages that wait in one queue.
pub const QUEUE_RESCHEDULED_MAX: u64 = 100_000;
/// Dead letters and redriven records whose jobs one queue remembers.
pub const QUEUE_COPIES_MAX: u64 = 100_000;
/// The same in all queues.
pub const ALL_COPIES_MAX: u64 = 400_000;
/// For how long a queue keeps its progress in a topic that was removed from it.
pub const REMOVED_TOPIC_PERIOD: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The state of one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageStatus {
    /// In an open transaction.
    Uncommitted,
    Scheduled,
    Waiting,
    Leased,
    Dead,
    /// Acknowledged, unless it has no record.
    Done,
    /// Cancelled while no worker had it.
    Cancelled,
    /// Cancelled while a worker had it.
    Interrupted,
    /// Copied to the dead-letter topic.
    DeadLettered,
    /// Dead, and then discarded or forgotten.
    Discarded,
    /// It will not be delivered, and the reason is not known.
    Finished,
}

/// Returns the states of messages and dead letters (linearizable read). Fails with the reason `foreign_message`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindMessages {
    pub queue: GroupName,
    /// At most `RECEIVE_MESSAGES_MAX`.
    pub ids: Vec<MessageId>,
}

/// The reply to [`FindMessages`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessagesFound {
    /// One for each id.
    pub messages: Vec<FoundMessage>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundMessage {
    /// The id of the job, if the request has named a copy of its record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<MessageId>,
    /// The record that the other fields describe, if a redrive has given the job a newer one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<MessageId>,
    /// Its dead letter, if that is known and in the list of dead messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub letter: Option<MessageId>,
    pub topic: TopicName,
    /// `None` if no record has had its position.
    pub status: Option<MessageStatus>,
    /// Whether its offset is between the log start and the stable offset.
    pub is_readable: bool,
    pub history: MessageHistory,
    pub error: Option<String>,
}

/// Finds the job that holds a once key (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindOnceKey {
    pub queue: GroupName,
    /// The topics to search. Those that the queue does not have are ignored.
    pub topics: Vec<TopicName>,
    /// As in [`OnceKey`](crate::OnceKey).
    pub digest: u128,
}

/// The reply to [`FindOnceKey`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnceKeyFound {
    /// If several topics have the key, a job that is pending in the queue takes precedence.
    pub job: Option<MessageId>,
}

/// Changes the messages to which a change applies. Idempotent.
///
/// Fails without effect for the reasons `foreign_message`, `unknown_message` and `queue_full`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeMessages {
    pub queue: GroupName,
    /// At most `RECEIVE_MESSAGES_MAX`.
    #[serde(with = "by_partition")]
    pub ids: Vec<MessageId>,
    pub change: MessageChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageChange {
    Cancel,
    Reschedule {
        /// At most `AHEAD_MAX` from now. A past time means now.
        time: Timestamp,
        /// The hash of the key of each message.
        keys: Vec<Option<u64>>,
    },
    Discard,
}

/// The reply to [`ChangeMessages`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessagesChanged {
    /// One for each id.
    pub results: Vec<ChangeResult>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeResult {
    /// After the change.
    pub status: MessageStatus,
    pub changed: bool,
}

calls! {
    made by Frontends:
    FindMessages => MessagesFound;
    FindOnceKey => OnceKeyFound;
    ChangeMessages => MessagesChanged;
}

impl MessageStatus {
    /// Whether a worker has the message, or will get it.
    pub fn is_unfinished(self) -> bool {
        matches!(self, Self::Scheduled | Self::Waiting | Self::Leased)
    }
}

impl MessageChange {
    /// Whether it can change a message in this state.
    pub fn applies_to(&self, status: MessageStatus) -> bool {
        match self {
            Self::Cancel => status.is_unfinished(),
            Self::Reschedule { .. } => matches!(status, MessageStatus::Scheduled | MessageStatus::Waiting),
            Self::Discard => status == MessageStatus::Dead,
        }
    }
}

/// The refusal of a foreign or unknown id.
pub fn refused_id(reason: Reason, id: MessageId) -> Problem {
    Problem::because(reason).with(|facts| facts.actual = Some(id.to_string()))
}

/// Names the partition of adjacent ids once. Nodes keep recent log entries in memory, where the text of each id would take far
/// more than its bit in the state.
mod by_partition {
    use carnax_core::id::{MessageId, TopicPartition};
    use carnax_core::offset::Offset;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    type Groups = Vec<(TopicPartition, Vec<Offset>)>;

    pub(super) fn serialize<S: Serializer>(ids: &[MessageId], serializer: S) -> Result<S::Ok, S::Error> {
        let group = |ids: &[MessageId]| (ids[0].on, ids.iter().map(|id| id.offset).collect());
        ids.chunk_by(|a, b| a.on == b.on).map(group).collect::<Groups>().serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<MessageId>, D::Error> {
        let groups = Groups::deserialize(deserializer)?.into_iter();
        Ok(groups
            .flat_map(|(on, offsets)| offsets.into_iter().map(move |offset| MessageId::new(on, offset)))
            .collect())
    }
}
