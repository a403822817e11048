//! Wake-ups: messages to a queue about new records in a topic, used to start a consumer that is not running.

use std::collections::BTreeMap;

use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::name::{GroupName, TokenId, WakeupName};
use serde::{Deserialize, Serialize};

use crate::{TopicRef, WakeupDescription};

/// Creates or changes a wake-up, which notifies a queue of commits to a topic. Idempotent.
///
/// Commits that were not announced before a change are announced after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutWakeup {
    pub topic: TopicRef,
    pub name: WakeupName,
    pub queue: String,
    /// Milliseconds over which commits are combined into one event.
    pub window_ms: u32,
    /// A queue of the topic whose due messages are announced as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_queue: Option<GroupName>,
    /// The account of the caller, in whose name the events are sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListWakeups {
    pub topic: TopicRef,
}

/// The wake-ups of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakeupList {
    pub topic_id: TopicId,
    /// Wake-ups in order of their names.
    pub wakeups: Vec<WakeupDescription>,
    /// The `for_queue` of each wake-up that has one.
    pub queues: Option<BTreeMap<WakeupName, GroupName>>,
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

calls! {
    made by Frontends:
    PutWakeup => WakeupDescription;
    DeleteWakeup => DeletedWakeup;
    ListWakeups => WakeupList;
}
