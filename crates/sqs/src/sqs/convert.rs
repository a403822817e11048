//! Converts between the types of this crate and those of the SDK.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_sdk_sqs::primitives::Blob;
use aws_sdk_sqs::types::{
    BatchResultErrorEntry, ChangeMessageVisibilityBatchRequestEntry, DeleteMessageBatchRequestEntry, Message,
    MessageAttributeValue, MessageSystemAttributeName, MessageSystemAttributeNameForSends,
    MessageSystemAttributeValue, SendMessageBatchRequestEntry, SendMessageBatchResultEntry,
};
use carnax_core::time::Timestamp;

use super::classify;
use crate::attribute::{Attribute, AttributeValue};
use crate::error::Failure;
use crate::limits::whole_seconds;
use crate::message::{OutgoingMessage, Receipt, ReceivedMessage, Sent};

const FIELDS_GIVEN: &str = "all required fields are set";

pub(super) fn outgoing(message: &OutgoingMessage) -> SendMessageBatchRequestEntry {
    let attributes = message.attributes.iter().map(|(name, attribute)| {
        let typed = MessageAttributeValue::builder().data_type(&attribute.data_type);
        let value = match &attribute.value {
            AttributeValue::Text(text) => typed.string_value(text),
            AttributeValue::Binary(bytes) => typed.binary_value(Blob::new(bytes.clone())),
        };
        (name.clone(), value.build().expect(FIELDS_GIVEN))
    });
    let system_attributes = message.trace_header.as_ref().map(|header| {
        let value = MessageSystemAttributeValue::builder().data_type("String").string_value(header).build();
        [(MessageSystemAttributeNameForSends::AwsTraceHeader, value.expect(FIELDS_GIVEN))].into()
    });
    SendMessageBatchRequestEntry::builder()
        .id(&message.id)
        .message_body(&message.body)
        .set_message_group_id(message.group.clone())
        .set_message_deduplication_id(message.deduplication.clone())
        .set_message_attributes((!message.attributes.is_empty()).then(|| attributes.collect()))
        .set_message_system_attributes(system_attributes)
        .build()
        .expect(FIELDS_GIVEN)
}

pub(super) fn sent(entry: &SendMessageBatchResultEntry) -> Result<Sent, Failure> {
    let sequence = entry.sequence_number().map(str::parse).transpose();
    let sequence = sequence.map_err(|_| Failure::outcome_unknown("invalid sequence number in response"))?;
    Ok(Sent { message_id: entry.message_id().to_owned(), sequence })
}

pub(super) fn deletion(index: usize, receipt: &Receipt) -> DeleteMessageBatchRequestEntry {
    let entry = DeleteMessageBatchRequestEntry::builder().id(index.to_string());
    entry.receipt_handle(receipt.as_str()).build().expect(FIELDS_GIVEN)
}

pub(super) fn extension(
    index: usize,
    receipt: &Receipt,
    visibility: Duration,
) -> ChangeMessageVisibilityBatchRequestEntry {
    let entry = ChangeMessageVisibilityBatchRequestEntry::builder().id(index.to_string());
    let entry = entry.receipt_handle(receipt.as_str()).visibility_timeout(seconds(visibility));
    entry.build().expect(FIELDS_GIVEN)
}

/// The ids of batch entries that have no id of their own.
pub(super) fn entry_ids(count: usize) -> Vec<String> {
    (0..count).map(|index| index.to_string()).collect()
}

/// Returns one result per id, in the order of `ids`.
pub(super) fn in_order<'a, T>(
    ids: impl Iterator<Item = &'a str>,
    done: impl Iterator<Item = (&'a str, Result<T, Failure>)>,
    failed: &'a [BatchResultErrorEntry],
) -> Vec<Result<T, Failure>> {
    let failed = failed.iter().map(|entry| (entry.id(), Err(classify::entry(entry))));
    let mut answers: BTreeMap<&str, Result<T, Failure>> = done.chain(failed).collect();
    let missing = || Err(Failure::outcome_unknown("response does not contain this entry"));
    ids.map(|id| answers.remove(id).unwrap_or_else(missing)).collect()
}

pub(super) fn received(message: Message) -> Result<ReceivedMessage, Failure> {
    let missing = |what: &str| Failure::outcome_unknown(format!("received message without {what}"));
    let facts = message.attributes.unwrap_or_default();
    let fact = |name| facts.get(&name).map(String::as_str);
    let sent = fact(MessageSystemAttributeName::SentTimestamp).and_then(|text| text.parse().ok());
    let receive_count =
        fact(MessageSystemAttributeName::ApproximateReceiveCount).and_then(|text| text.parse().ok());
    let sequence = fact(MessageSystemAttributeName::SequenceNumber).map(str::parse).transpose();
    let attributes = message.message_attributes.unwrap_or_default().into_iter();
    let attributes = attributes.filter_map(|(name, value)| {
        let binary = value.binary_value.map(Blob::into_inner);
        Some((name, Attribute::from_fields(value.data_type, value.string_value, binary)?))
    });
    Ok(ReceivedMessage {
        id: message.message_id.ok_or_else(|| missing("an id"))?,
        receipt: Receipt::new(message.receipt_handle.ok_or_else(|| missing("a receipt"))?),
        body: message.body.ok_or_else(|| missing("a body"))?,
        attributes: attributes.collect(),
        trace_header: fact(MessageSystemAttributeName::AwsTraceHeader).map(str::to_owned),
        group: fact(MessageSystemAttributeName::MessageGroupId).map(str::to_owned),
        sequence: sequence.map_err(|_| missing("a valid sequence number"))?,
        sent: Timestamp::from_millis(sent.ok_or_else(|| missing("a timestamp"))?),
        receive_count: receive_count.ok_or_else(|| missing("a receive count"))?,
    })
}

/// The value fits, because limits are checked before.
pub(super) fn seconds(duration: Duration) -> i32 {
    i32::try_from(whole_seconds(duration)).unwrap_or(i32::MAX)
}

/// The value fits, because limits are checked before.
pub(super) fn count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
