//! Schemas of the bodies with records. `carnax_core::json_record` parses and writes these bodies without the types below.
#![expect(dead_code, reason = "the types only describe JSON; no value is ever created")]

use carnax_core::http::{AppendCondition, AppendGroupOffsets, ReceiptResult};
use carnax_core::id::TopicId;
use carnax_core::offset::Offset;
use carnax_core::problem::ProblemDocument;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::Serialize;
use serde_json::Value;
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

/// The JSON body of an append to a topic or a partition.
#[derive(ToSchema)]
pub(crate) struct AppendRequest {
    /// 1 to 100,000 records. All of them are stored, or none.
    records: Vec<NewRecord>,
}

/// A record to append. `value` or `value_base64` is required.
#[derive(Serialize, ToSchema)]
pub(crate) struct NewRecord {
    /// Records with the same key go to the same partition.
    key: Option<String>,
    /// The key in base64, instead of `key`.
    #[schema(value_type = String, required = false)]
    key_base64: Option<String>,
    /// A string, or any JSON value with `encoding=json` or `schema`; `null` is a tombstone.
    #[schema(required = false)]
    value: Value,
    /// The value in base64, instead of `value`.
    #[schema(value_type = String, required = false)]
    value_base64: Option<String>,
    /// Headers in order; names may repeat. An object of names and values is accepted, too.
    #[schema(required = false)]
    headers: Vec<RecordHeader>,
    /// Milliseconds since 1970 (default: the time of the request). A string in ISO 8601 is accepted, too.
    timestamp: Option<i64>,
    /// No queue delivers the record before this time, up to 366 days ahead; in the forms of `timestamp`. Sets the header `carnax-deliver-at`.
    deliver_at: Option<i64>,
    /// The partition, which takes precedence over the key.
    partition: Option<u32>,
    /// Ignored, so that fetched records can be appended unchanged.
    offset: Option<Offset>,
    /// Ignored: `encoding=schema` uses the latest schema.
    schema_id: Option<u32>,
}

/// The JSON body of an atomic append.
#[derive(ToSchema)]
pub(crate) struct AtomicAppendRequest {
    /// Up to 100,000 records for up to 1,000 partitions. All of them are stored, or none.
    records: Vec<NewTopicRecord>,
    /// All conditions must hold.
    #[schema(required = false)]
    conditions: Vec<AppendCondition>,
    /// Group offsets to commit with the records.
    group: Option<AppendGroupOffsets>,
    /// Receipts of up to 1,000 messages of one queue, which are acknowledged with the records. If one of their leases is
    /// lost, nothing is stored.
    #[schema(required = false)]
    ack: Vec<String>,
}

/// A record to append, with its topic.
#[derive(Serialize, ToSchema)]
pub(crate) struct NewTopicRecord {
    /// The topic name.
    topic: TopicName,
    /// The topic id that the client expects.
    topic_id: Option<TopicId>,
    #[serde(flatten)]
    record: NewRecord,
}

/// Records of a partition.
#[derive(ToSchema)]
pub(crate) struct FetchResponse {
    /// Records by ascending offset.
    records: Vec<Record>,
    /// The offset at which to continue.
    next_offset: Offset,
    /// One past the last committed offset.
    high_watermark: Offset,
    /// The first readable offset.
    log_start_offset: Offset,
    /// Whether the response reaches the high watermark.
    caught_up: bool,
    /// The topic id.
    topic_id: TopicId,
}

/// Records of one key.
#[derive(ToSchema)]
pub(crate) struct FetchKeyResponse {
    /// Records by ascending offset.
    records: Vec<Record>,
    /// The partition of the key.
    partition: u32,
    /// With `at=latest` and without `partition`: the offsets of other partitions that may have a value of the key.
    other_partitions: Option<Vec<OtherPartition>>,
    /// With `other_partitions`: the records of the key's partition from this offset on are newer than all of theirs.
    newest_from: Option<Offset>,
    /// The offset in the partition at which to continue.
    next_offset: Offset,
    /// One past the last committed offset.
    high_watermark: Offset,
    /// The first readable offset.
    log_start_offset: Offset,
    /// Whether the response reaches the high watermark.
    caught_up: bool,
    /// The topic id.
    topic_id: TopicId,
}

/// Offsets of a partition that may have a value of a key that belongs into another one.
#[derive(ToSchema)]
pub(crate) struct OtherPartition {
    /// The partition.
    partition: u32,
    /// The first offset.
    from: Offset,
    /// One past the last offset.
    until: Offset,
}

/// Records of several partitions.
#[derive(ToSchema)]
pub(crate) struct FetchPartitionsResponse {
    /// An entry for each partition, in the order of the request.
    partitions: Vec<FetchedPartition>,
}

/// Records of one of several partitions, or `error`. The other fields are those of a fetch from one partition.
#[derive(ToSchema)]
pub(crate) struct FetchedPartition {
    topic: TopicName,
    partition: u32,
    #[schema(required = false)]
    records: Vec<Record>,
    #[schema(required = false)]
    next_offset: Offset,
    #[schema(required = false)]
    high_watermark: Offset,
    #[schema(required = false)]
    log_start_offset: Offset,
    #[schema(required = false)]
    caught_up: bool,
    #[schema(required = false)]
    topic_id: TopicId,
    #[schema(required = false)]
    error: ProblemDocument,
}

/// Messages of a queue.
#[derive(ToSchema)]
pub(crate) struct ReceiveResponse {
    /// The leased messages; those of one partition by ascending offset.
    messages: Vec<Message>,
    /// Duration of their leases.
    lease_ms: u64,
    /// One result per receipt in `ack`.
    results: Vec<ReceiptResult>,
}

/// A leased message.
#[derive(Serialize, ToSchema)]
pub(crate) struct Message {
    /// The id of the message.
    id: String,
    /// The receipt with which this delivery is settled.
    receipt: String,
    /// How often the message was delivered, including this time.
    deliveries: u32,
    topic: TopicName,
    partition: u32,
    #[serde(flatten)]
    record: Record,
}

/// A stored record.
#[derive(Serialize, ToSchema)]
pub(crate) struct Record {
    /// The position in the partition.
    offset: Offset,
    /// Milliseconds since 1970.
    timestamp: Timestamp,
    /// The key; `null` if the record has none. Absent if `key_base64` is present.
    key: Option<String>,
    /// The key in base64, if it does not fit the encoding.
    #[schema(value_type = String, required = false)]
    key_base64: Option<String>,
    /// A string, or any JSON value with `encoding=json` or `schema`; `null` is a tombstone. Absent if `value_base64` is present.
    #[schema(required = false)]
    value: Value,
    /// The value in base64, if it does not fit the encoding.
    #[schema(value_type = String, required = false)]
    value_base64: Option<String>,
    /// With `encoding=schema`: the registered schema that has decoded the value, if any.
    #[schema(required = false)]
    schema_id: u32,
    /// Headers in order; names may repeat.
    headers: Vec<RecordHeader>,
}

/// `[name, value]`. Each is a string, or an object with `base64` if it does not fit the encoding.
#[derive(Serialize)]
pub(crate) struct RecordHeader(String, Option<String>);

/// Bytes that do not fit the encoding.
#[derive(ToSchema)]
pub(crate) struct EncodedBytes {
    /// The bytes in base64.
    base64: String,
}

impl PartialSchema for RecordHeader {
    fn schema() -> RefOr<Schema> {
        // Not imported, because the code that `ToSchema` generates uses their full paths.
        let one_of = utoipa::openapi::OneOfBuilder::new;
        let bytes = || utoipa::openapi::Ref::from_schema_name(EncodedBytes::name());
        let name = one_of().item(ObjectBuilder::new().schema_type(Type::String)).item(bytes());
        let value_types = || SchemaType::from_iter([Type::String, Type::Null]);
        let value = || one_of().item(ObjectBuilder::new().schema_type(value_types())).item(bytes());
        let pair = ArrayBuilder::new().prefix_items([name, value()]).items(value());
        let pair = pair.min_items(Some(2)).max_items(Some(2));
        pair.description(Some("`[name, value]`; the value can be `null`.")).into()
    }
}

impl ToSchema for RecordHeader {
    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((EncodedBytes::name().into_owned(), EncodedBytes::schema()));
    }
}

/// Kafka record batches, concatenated for one partition; with a frame per partition for a whole topic.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
pub(crate) struct RecordBatches(Vec<u8>);
