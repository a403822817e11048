//! Lists the messages of a queue, and sends dead ones back.

use bytes::Bytes;
use carnax_core::http::ReceivedMessage;
use carnax_core::id::{MessageId, PartitionIndex};
use carnax_core::offset::Offset;
use carnax_core::record::Header;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use http::Method;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value, json};

use super::Admin;
use super::queue::{MESSAGES_RESPONSE_BYTES_MAX, queue_request};
use crate::error::RequestError;
use crate::transport::percent_encoded;

/// The state of a message that is not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageState {
    /// It waits for a worker, or for the end of a delay.
    Waiting,
    /// Its time of delivery has not come.
    Scheduled,
    /// A worker has it.
    Leased,
    /// It gets no more deliveries, unless it is [sent back](Admin::redrive).
    Dead,
}

/// Where a message or its dead letter is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MessagePosition {
    /// The topic name.
    pub topic: TopicName,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The position in the partition.
    pub offset: Offset,
}

/// A page of [`Admin::list_messages`].
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct MessagePage {
    /// May be empty although another page follows.
    pub messages: Vec<ListedMessage>,
    /// The value of `after` for the next page, if there is one.
    pub next_after: Option<String>,
}

/// A message with its state.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedMessage {
    /// Its id.
    pub id: MessageId,
    /// Names it in a redrive.
    pub position: MessagePosition,
    /// The timestamp of the record.
    pub timestamp: Timestamp,
    /// The key, if there is one.
    pub key: Option<Bytes>,
    /// The value, or none for a tombstone.
    pub value: Option<Bytes>,
    /// The headers in order.
    pub headers: Vec<Header>,
    /// How often it was delivered; 0 if that is no longer known.
    pub deliveries: u32,
    /// The end of its delay or lease.
    pub due_at: Option<Timestamp>,
    /// When it died, or when its last error was reported.
    pub failed_at: Option<Timestamp>,
    /// Why it is dead.
    pub reason: Option<String>,
    /// The text of its last failure.
    pub error: Option<String>,
    /// Why its contents are missing: `too_large` or `damaged`.
    pub omitted: Option<String>,
}

/// The result of [`Admin::redrive`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redriven {
    /// The number of messages that were sent back, at most: it includes those without a dead letter whose record is gone.
    pub redriven: u64,
    /// The others.
    pub skipped: Vec<SkippedMessage>,
}

#[derive(Deserialize)]
struct RedrivenPage {
    redriven: u64,
    skipped: Vec<SkippedMessage>,
    more: bool,
    next_after: Option<String>,
}

/// A message that was not sent back.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct SkippedMessage {
    /// The message.
    #[serde(flatten)]
    pub position: MessagePosition,
    /// Why it was skipped.
    pub reason: String,
    /// Whether that is because its dead letter does not contain it.
    #[serde(default)]
    pub incomplete: bool,
}

impl Admin {
    /// Lists a page of the messages of a queue, without leasing them.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn list_messages(
        &self,
        queue: &str,
        state: MessageState,
        after: Option<&str>,
    ) -> Result<MessagePage, RequestError> {
        let state = match state {
            MessageState::Waiting => "waiting",
            MessageState::Scheduled => "scheduled",
            MessageState::Leased => "leased",
            MessageState::Dead => "dead",
        };
        let after = after.map(|after| format!("&after={}", percent_encoded(after))).unwrap_or_default();
        let mut request =
            queue_request(Method::GET, queue, &format!("/messages?encoding=base64&state={state}{after}"))?;
        request.response_bytes_max = MESSAGES_RESPONSE_BYTES_MAX;
        self.send(&request, true).await?.json()
    }

    /// Sends all dead messages back, or up to 1,000 chosen ones. If a request is repeated, the result does not count those
    /// that an earlier attempt has sent.
    ///
    /// # Errors
    /// `queue_not_found`; any other [`RequestError`].
    pub async fn redrive(
        &self,
        queue: &str,
        messages: Option<&[MessagePosition]>,
    ) -> Result<Redriven, RequestError> {
        let body = match messages {
            None => json!({ "all": true }),
            Some([]) => return Ok(Redriven::default()),
            Some(messages) => json!({ "messages": messages }),
        };
        self.redrive_pages(queue, body).await
    }

    pub(super) async fn redrive_pages(&self, queue: &str, mut body: Value) -> Result<Redriven, RequestError> {
        let mut total = Redriven::default();
        loop {
            let request = queue_request(Method::POST, queue, "/redrive")?.json(&body)?;
            let page: RedrivenPage = self.send(&request, true).await?.json()?;
            total.redriven += page.redriven;
            total.skipped.extend(page.skipped);
            if !page.more {
                return Ok(total);
            }
            body["after"] = page.next_after.into();
        }
    }
}

impl MessagePosition {
    /// Names the record at an offset.
    pub fn new(topic: TopicName, partition: PartitionIndex, offset: Offset) -> Self {
        Self { topic, partition, offset }
    }
}

impl<'de> Deserialize<'de> for ListedMessage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Fields {
            id: MessageId,
            failed_at: Option<Timestamp>,
            due_at: Option<Timestamp>,
            reason: Option<String>,
            error: Option<String>,
            omitted: Option<String>,
            #[serde(flatten)]
            others: Map<String, Value>,
        }
        let Fields { id, failed_at, due_at, reason, error, omitted, mut others } =
            Fields::deserialize(deserializer)?;
        // Except for the receipt, they are those of a received message.
        others.insert("receipt".to_owned(), "".into());
        others.entry("deliveries").or_insert_with(|| 0.into());
        let ReceivedMessage { topic, partition, offset, timestamp, key, value, headers, deliveries, .. } =
            serde_json::from_value(others.into()).map_err(D::Error::custom)?;
        let position = MessagePosition { topic, partition, offset };
        Ok(Self {
            id,
            position,
            timestamp,
            key,
            value,
            headers,
            deliveries,
            due_at,
            failed_at,
            reason,
            error,
            omitted,
        })
    }
}
