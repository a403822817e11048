//! Wake-ups that start the workers of a queue.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::metadata::fetch::TopicRef;
use crate::metadata::wakeup::{PutWakeup, WakeupList};
use crate::name::{GroupName, WakeupName};

/// Creates or changes a wake-up that announces commits, and also the messages of its topic that a queue can deliver.
/// A later [`PutWakeup`] removes the queue from it.
///
/// Such messages are announced when they become due, and again, at most once a second and once per window, while workers
/// receive messages but leave some. The events are [`CommitEvent`](crate::metadata::CommitEvent)s whose ranges start at
/// the first unfinished offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct PutQueueWakeup {
    pub wakeup: PutWakeup,
    /// The queue; `queue_not_found` if it does not exist, and `invalid_value` if it does not have the topic.
    pub queue: GroupName,
}

/// Lists the wake-ups of a topic with their queues (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct ListQueueWakeups {
    pub topic: TopicRef,
}

/// The reply to [`ListQueueWakeups`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[deprecated(note = "a message between servers of version 0.3")]
pub struct QueueWakeupList {
    /// All wake-ups of the topic.
    pub list: WakeupList,
    /// The queue of each wake-up that names one.
    pub queues: BTreeMap<WakeupName, GroupName>,
}
