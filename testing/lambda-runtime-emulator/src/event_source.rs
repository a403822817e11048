//! An SQS queue as event source: Lambda's *event source mapping* with `ReportBatchItemFailures`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use carnax_sqs::{Attribute, AttributeValue, MessageQueue, QueueError, Receipt, Receive, ReceivedMessage};
use serde_json::{Map, Value, json};

use crate::function::{Function, InvokeError};

/// Invokes functions with the messages of a queue, and deletes the messages that the function does not report as
/// failed.
///
/// Failed messages are visible again at once, so that tests do not have to wait; with Lambda, they stay hidden until
/// their visibility timeout. Several functions can be invoked concurrently.
#[derive(Debug, Clone)]
pub struct EventSource {
    queue: Arc<dyn MessageQueue>,
    arn: String,
    /// Maximum number of messages per event, 1 to 10.
    pub messages_max: usize,
    /// The visibility timeout of received messages. It must be longer than an invocation.
    pub visibility: Duration,
}

/// The result of one event.
#[derive(Debug)]
pub struct Delivery {
    pub messages: usize,
    /// Messages that had been delivered before.
    pub redelivered: usize,
    /// Messages returned to the queue.
    pub returned: usize,
    /// The response of the function.
    pub response: Result<Value, InvokeError>,
}

impl EventSource {
    /// An event source with up to ten messages per event and a visibility timeout of one hour.
    pub fn new(queue: Arc<dyn MessageQueue>, arn: impl Into<String>) -> Self {
        Self { queue, arn: arn.into(), messages_max: 10, visibility: Duration::from_secs(3_600) }
    }

    /// Receives messages, invokes the function with them and deletes or returns them. Returns `None` if there are no
    /// messages within `wait`.
    ///
    /// # Errors
    /// The error of the queue. Received messages may stay hidden until their visibility timeout.
    pub async fn deliver(&self, function: &Function, wait: Duration) -> Result<Option<Delivery>, QueueError> {
        let messages = self.receive(wait).await?;
        if messages.is_empty() {
            return Ok(None);
        }
        let response = function.invoke(&self.event(&messages)).await;
        self.settle(&messages, response).await.map(Some)
    }

    /// The first step of [`deliver`](Self::deliver): receives messages. Returns an empty list if there are none within
    /// `wait`.
    ///
    /// # Errors
    /// The error of the queue.
    pub async fn receive(&self, wait: Duration) -> Result<Vec<ReceivedMessage>, QueueError> {
        let request = Receive { messages_max: self.messages_max, wait, visibility: self.visibility };
        self.queue.receive(request).await
    }

    /// The second step of [`deliver`](Self::deliver): creates the event for the function.
    pub fn event(&self, messages: &[ReceivedMessage]) -> Value {
        json!({ "Records": messages.iter().map(|message| self.record(message)).collect::<Vec<_>>() })
    }

    /// The last step of [`deliver`](Self::deliver): deletes the processed messages and returns the failed ones to the
    /// queue. If `response` is an error, all messages are returned.
    ///
    /// # Errors
    /// The error of the queue.
    pub async fn settle(
        &self,
        messages: &[ReceivedMessage],
        response: Result<Value, InvokeError>,
    ) -> Result<Delivery, QueueError> {
        let failed_ids = response.as_ref().ok().and_then(|response| failed_ids(response, messages));
        let has_failed = |message: &&ReceivedMessage| {
            failed_ids.as_ref().is_none_or(|failed| failed.contains(message.id.as_str()))
        };
        let (failed, processed): (Vec<_>, Vec<_>) = messages.iter().partition(has_failed);
        if !processed.is_empty() {
            let receipts: Vec<Receipt> = processed.iter().map(|message| message.receipt.clone()).collect();
            self.queue.delete(&receipts).await?;
        }
        if !failed.is_empty() {
            let receipts = failed.iter().map(|message| (message.receipt.clone(), Duration::ZERO));
            self.queue.extend(&receipts.collect::<Vec<_>>()).await?;
        }
        let redelivered = messages.iter().filter(|message| message.receive_count > 1).count();
        Ok(Delivery { messages: messages.len(), redelivered, returned: failed.len(), response })
    }

    fn record(&self, message: &ReceivedMessage) -> Value {
        let mut system_attributes = Map::new();
        let mut add =
            |name: &str, value: String| drop(system_attributes.insert(name.to_owned(), value.into()));
        add("ApproximateReceiveCount", message.receive_count.to_string());
        add("SentTimestamp", message.sent.millis().to_string());
        if let Some(sequence) = message.sequence {
            add("SequenceNumber", sequence.to_string());
        }
        if let Some(group) = &message.group {
            add("MessageGroupId", group.clone());
        }
        if let Some(header) = &message.trace_header {
            add("AWSTraceHeader", header.clone());
        }
        let attribute = |(name, Attribute { data_type, value }): (&String, &Attribute)| {
            let fields = match value {
                AttributeValue::Text(text) => json!({ "stringValue": text, "dataType": data_type }),
                AttributeValue::Binary(bytes) => {
                    json!({ "binaryValue": STANDARD.encode(bytes), "dataType": data_type })
                }
            };
            (name.clone(), fields)
        };
        let message_attributes: Map<String, Value> = message.attributes.iter().map(attribute).collect();
        json!({
            "messageId": message.id,
            "receiptHandle": message.receipt.as_str(),
            "body": message.body,
            "attributes": system_attributes,
            "messageAttributes": message_attributes,
            "md5OfBody": "",
            "eventSource": "aws:sqs",
            "eventSourceARN": self.arn,
            "awsRegion": self.arn.split(':').nth(3).unwrap_or_default(),
        })
    }
}

/// The ids of the failed messages in a response.
///
/// Returns `None` if all messages have failed. By Lambda's rules, this is also the case if the response is invalid or
/// contains the id of a message that is not in the batch.
fn failed_ids<'a>(response: &'a Value, messages: &[ReceivedMessage]) -> Option<BTreeSet<&'a str>> {
    let failures = match response {
        Value::Null => return Some(BTreeSet::new()),
        Value::Object(fields) => fields.get("batchItemFailures").unwrap_or(&Value::Null),
        _ => return None,
    };
    if failures.is_null() {
        return Some(BTreeSet::new());
    }
    let sent: BTreeSet<&str> = messages.iter().map(|message| message.id.as_str()).collect();
    let failed_id =
        |failure: &'a Value| failure.get("itemIdentifier")?.as_str().filter(|id| sent.contains(id));
    failures.as_array()?.iter().map(failed_id).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use carnax_core::time::Timestamp;

    use super::*;

    fn message(id: &str) -> ReceivedMessage {
        ReceivedMessage {
            id: id.to_owned(),
            receipt: Receipt::new("r"),
            body: String::new(),
            attributes: BTreeMap::new(),
            trace_header: None,
            group: None,
            sequence: None,
            sent: Timestamp::EPOCH,
            receive_count: 1,
        }
    }

    #[test]
    fn an_invalid_response_means_that_all_messages_have_failed() {
        let messages = [message("a"), message("b")];
        let failed = |response: Value| {
            failed_ids(&response, &messages).map(|ids| ids.into_iter().map(str::to_owned).collect::<Vec<_>>())
        };
        for without_failures in
            [json!(null), json!({}), json!({"batchItemFailures": null}), json!({"batchItemFailures": []})]
        {
            assert_eq!(failed(without_failures), Some(vec![]));
        }
        assert_eq!(
            failed(json!({"batchItemFailures": [{"itemIdentifier": "b"}]})),
            Some(vec!["b".to_owned()])
        );
        let invalid = [
            json!("done"),
            json!({"batchItemFailures": "b"}),
            json!({"batchItemFailures": [{"itemIdentifier": ""}]}),
            json!({"batchItemFailures": [{"id": "b"}]}),
            json!({"batchItemFailures": [{"itemIdentifier": "a"}, {"itemIdentifier": "c"}]}),
        ];
        for response in invalid {
            assert_eq!(failed(response.clone()), None, "{response}");
        }
    }
}
