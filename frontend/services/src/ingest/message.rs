//! A queue message and its conversion to an append.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::json_record::ParsedRecord;
use carnax_core::problem::Problem;
use carnax_core::record::Header;
use carnax_core::request_hash::message_hash;
use carnax_core::time::Timestamp;
use carnax_frontend_base::config::ingest_rules::{IngestRule, KeySource, is_fifo};
use carnax_frontend_log::append::accept::atomic::AtomicAppend;
use carnax_frontend_log::append::accept::bulk::BulkAppend;
use carnax_frontend_log::append::accept::deduplication::Deduplication;
use carnax_frontend_log::append::json_body::atomic::AtomicRecord;
use carnax_rpc::{IdempotencyStamp, ProducerStamp, SequenceMode};
use carnax_sqs::{Attribute, OutgoingMessage};
use serde_json::Value;

/// Estimated memory of a message besides its strings.
const OVERHEAD_BYTES: usize = 512;
/// Precedes the name of an attribute in the header with its type. The names of attributes cannot contain a colon.
const TYPE_HEADER_PREFIX: &str = "carnax-type:";

/// A received message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngestMessage {
    /// The message id, which is the same in each delivery.
    pub id: String,
    /// The ARN of the queue.
    pub queue: String,
    pub body: String,
    pub attributes: BTreeMap<String, Attribute>,
    /// The X-Ray trace header, which a dead letter keeps.
    pub trace_header: Option<String>,
    /// The message group id (FIFO queues only).
    pub group: Option<String>,
    /// The sequence number within the group (FIFO queues only); may exceed 64 bits.
    pub sequence: Option<u128>,
    /// When the message was sent, by the clock of the queue.
    pub sent: Timestamp,
}

/// A message with invalid system attributes, which SQS never sends.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("message {id:?} of queue {queue}: {reason}")]
pub struct InvalidMessage {
    id: String,
    queue: String,
    reason: &'static str,
}

impl IngestMessage {
    /// Creates a message from the SQS system attributes `MessageGroupId`, `SequenceNumber`, `SentTimestamp` and
    /// `AWSTraceHeader`.
    ///
    /// # Errors
    /// If a system attribute is missing or invalid.
    pub fn new(
        id: String,
        queue: String,
        body: String,
        attributes: BTreeMap<String, Attribute>,
        system: &BTreeMap<String, String>,
    ) -> Result<Self, InvalidMessage> {
        let invalid = |reason| InvalidMessage { id: id.clone(), queue: queue.clone(), reason };
        let text = |name: &str| system.get(name).map(String::as_str);
        let sequence = text("SequenceNumber").map(str::parse::<u128>).transpose();
        let sequence = sequence.map_err(|_| invalid("SequenceNumber is not a number of up to 128 bits"))?;
        let sent = text("SentTimestamp").and_then(|millis| millis.parse().ok()).map(Timestamp::from_millis);
        let sent = sent.ok_or_else(|| invalid("SentTimestamp is missing or not a number"))?;
        let group = text("MessageGroupId").map(str::to_owned);
        if is_fifo(&queue) && (group.is_none() || sequence.is_none()) {
            return Err(invalid("MessageGroupId or SequenceNumber missing in a message of a FIFO queue"));
        }
        let trace_header = text("AWSTraceHeader").map(str::to_owned);
        Ok(Self { id, queue, body, attributes, trace_header, group, sequence, sent })
    }

    /// The approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        let attributes = self.attributes.iter().map(|(name, attribute)| name.len() + attribute.size());
        OVERHEAD_BYTES + self.body.len() + attributes.sum::<usize>()
    }

    /// The queue and message group, within which messages must stay in order; `None` for standard queues.
    pub(super) fn order_key(&self) -> Option<Arc<str>> {
        let group = self.group.as_ref().filter(|_| is_fifo(&self.queue))?;
        Some(format!("{}/{group}", self.queue).into())
    }

    /// Converts the message to an append. `arrived` is the log time at which it was received.
    pub(super) fn to_append(
        &self,
        rule: &IngestRule,
        arrived: Option<Timestamp>,
    ) -> Result<BulkAppend, Problem> {
        let deduplication = self.deduplication(arrived)?;
        let key = self.key(&rule.key)?;
        let record = ParsedRecord {
            partition: None,
            timestamp: Some(self.sent),
            key,
            value: Some(Bytes::from(self.body.clone())),
            headers: self.headers(),
        };
        let records = vec![AtomicRecord { topic: rule.topic.clone(), topic_id: None, record: record.into() }];
        let records = AtomicAppend::of_records(records, Vec::new(), None)?;
        Ok(BulkAppend { records, deduplication, order_key: self.order_key() })
    }

    /// Converts the message to one for the dead-letter queue, with further string attributes.
    pub(super) fn to_dead_letter(&self, queue: &str, added: &[(&str, &str)]) -> OutgoingMessage {
        let fifo = is_fifo(queue);
        let mut attributes = self.attributes.clone();
        attributes.extend(added.iter().map(|(name, text)| ((*name).to_owned(), Attribute::string(*text))));
        // SQS would refuse the whole message.
        attributes.retain(|_, attribute| !attribute.as_bytes().is_empty());
        OutgoingMessage {
            id: "dead-letter".to_owned(),
            body: self.body.clone(),
            group: self.group.clone().filter(|_| fifo),
            // Avoids a duplicate if the response is lost and the message is sent again.
            deduplication: fifo.then(|| self.id.clone()),
            attributes,
            trace_header: self.trace_header.clone(),
        }
    }

    /// The values of all attributes, and then the types other than `String`.
    fn headers(&self) -> Vec<Header> {
        let header = |key: String, value: &[u8]| Header {
            key: key.into(),
            value: Some(Bytes::copy_from_slice(value)),
        };
        let values =
            self.attributes.iter().map(|(name, attribute)| header(name.clone(), attribute.as_bytes()));
        let typed = self.attributes.iter().filter(|(_, attribute)| !attribute.is_plain_string());
        let types = typed.map(|(name, attribute)| {
            header(format!("{TYPE_HEADER_PREFIX}{name}"), attribute.data_type.as_bytes())
        });
        values.chain(types).collect()
    }

    /// Omits types and binary attributes. Stored hashes lack them, and a repeated message must have the same hash.
    fn hash(&self) -> [u8; 16] {
        let texts = self.attributes.iter();
        let texts = texts.filter_map(|(name, attribute)| Some((name.clone(), attribute.text()?.to_owned())));
        message_hash(&self.body, &texts.collect())
    }

    fn deduplication(&self, arrived: Option<Timestamp>) -> Result<Deduplication, Problem> {
        let body_hash = self.hash();
        let Some(order_key) = self.order_key() else {
            let key = self.id.parse().map_err(|_| self.invalid("id is not a valid idempotency key"))?;
            return Ok(Deduplication::Key(IdempotencyStamp {
                principal: self.queue.clone(),
                key,
                body_hash,
                arrived,
            }));
        };
        let producer =
            order_key.parse().map_err(|_| self.invalid("queue and group do not form a valid producer id"))?;
        let sequence = self.sequence.ok_or_else(|| self.invalid("no sequence number"))?;
        let mode = SequenceMode::Increasing;
        Ok(Deduplication::Producer(ProducerStamp { producer, epoch: 0, sequence, mode, body_hash }))
    }

    fn key(&self, source: &KeySource) -> Result<Option<Bytes>, Problem> {
        let text = match source {
            KeySource::None => return Ok(None),
            KeySource::Group => {
                self.group.clone().ok_or_else(|| self.invalid("no message group for the key"))?
            }
            KeySource::Attribute(name) => {
                let attribute = self.attributes.get(name);
                let attribute =
                    attribute.ok_or_else(|| self.invalid(&format!("no attribute {name:?} for the key")))?;
                return Ok(Some(Bytes::copy_from_slice(attribute.as_bytes())));
            }
            KeySource::Json(pointer) => {
                let body: Value = serde_json::from_str(&self.body)
                    .map_err(|error| self.invalid(&format!("body is not JSON: {error}")))?;
                match body.pointer(pointer) {
                    Some(Value::String(text)) => text.clone(),
                    Some(scalar @ (Value::Number(_) | Value::Bool(_))) => scalar.to_string(),
                    _ => {
                        let reason =
                            format!("no string, number or boolean at {pointer} in the body for the key");
                        return Err(self.invalid(&reason));
                    }
                }
            }
        };
        Ok(Some(Bytes::from(text)))
    }

    fn invalid(&self, reason: &str) -> Problem {
        Problem::new(ErrorCode::InvalidValue, format!("invalid message {}: {reason}", self.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn system(entries: &[(&str, &str)]) -> BTreeMap<String, String> {
        entries.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn message(queue: &str, body: &str, entries: &[(&str, &str)]) -> Result<IngestMessage, InvalidMessage> {
        let attributes = BTreeMap::from([("customer".to_owned(), Attribute::string("7"))]);
        IngestMessage::new("id".to_owned(), queue.to_owned(), body.to_owned(), attributes, &system(entries))
    }

    #[test]
    fn messages_of_fifo_queues_require_a_group_and_a_sequence_of_up_to_128_bits() {
        let huge = "18850000000000000000000";
        let sent = ("SentTimestamp", "1700000000000");
        let whole = [sent, ("MessageGroupId", "UA"), ("SequenceNumber", huge)];
        let good = message("arn:q.fifo", "x", &whole).unwrap();
        assert_eq!(good.sequence, huge.parse().ok());
        assert_eq!(good.order_key().as_deref(), Some("arn:q.fifo/UA"));
        assert!(message("arn:q.fifo", "x", &whole[..2]).is_err() && message("arn:q.fifo", "x", &[]).is_err());
        assert!(message("arn:q", "x", &[sent, ("SequenceNumber", "-1")]).is_err());
        assert_eq!(message("arn:q", "x", &[sent]).unwrap().order_key(), None);
    }

    #[test]
    fn a_binary_attribute_can_be_the_key_and_changes_no_hash() {
        let mut message = message("arn:q", "x", &[("SentTimestamp", "1")]).unwrap();
        let number = Attribute::from_fields("Number".to_owned(), Some("7".to_owned()), None).unwrap();
        let binary = Attribute::from_fields("Binary".to_owned(), None, Some(vec![0, 255])).unwrap();
        message.attributes = [("customer".to_owned(), number), ("id".to_owned(), binary)].into();
        assert_eq!(message.hash(), message_hash("x", &system(&[("customer", "7")])));
        assert_eq!(message.key(&"attribute:id".parse().unwrap()).unwrap().unwrap(), [0, 255][..]);
    }

    #[test]
    fn the_rule_selects_the_key_and_a_message_without_it_is_invalid() {
        let sent = [("SentTimestamp", "1"), ("MessageGroupId", "UA"), ("SequenceNumber", "1")];
        let body = r#"{"a": {"id": 7, "name": "x", "more": []}, "b": null}"#;
        let good = message("arn:q.fifo", body, &sent).unwrap();
        let key = |source: &str| {
            good.key(&source.parse().unwrap())
                .map(|key| key.map(|key| String::from_utf8(key.to_vec()).unwrap()))
        };
        assert_eq!(key("none").unwrap(), None);
        for (source, expected) in
            [("group", "UA"), ("attribute:customer", "7"), ("json:/a/id", "7"), ("json:/a/name", "x")]
        {
            assert_eq!(key(source).unwrap().as_deref(), Some(expected), "{source}");
        }
        for source in ["attribute:none", "json:/a/more", "json:/b", "json:/none"] {
            assert_eq!(key(source).unwrap_err().code, ErrorCode::InvalidValue, "{source}");
        }
        let no_json = message("arn:q", "x", &sent).unwrap();
        assert!(no_json.key(&KeySource::Json("/a".to_owned())).is_err());
    }
}
