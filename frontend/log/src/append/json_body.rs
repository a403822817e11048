//! Parses the JSON and NDJSON bodies of appends. Each record is decoded and packed before the next one is parsed.

pub mod atomic;
mod envelope;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::json_record::{JsonRecord, ParsedRecord};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;

use crate::append::packed_headers::PackedHeaders;

/// A record of a request, as a [`ParsedRecord`] in less memory.
#[derive(Debug)]
pub struct RequestRecord {
    pub partition: Option<PartitionIndex>,
    pub timestamp: Option<Timestamp>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub kind: ValueKind,
    pub headers: PackedHeaders,
}

/// How the schemas of a topic apply to a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// It is stored as it is, and validated if the topic demands that.
    Bytes,
    /// It is JSON that the latest schema encodes.
    ToEncode,
    /// It is never validated: a refusal would keep the message in its queue forever.
    DeadLetter,
}

impl From<ParsedRecord> for RequestRecord {
    fn from(ParsedRecord { partition, timestamp, key, value, headers }: ParsedRecord) -> Self {
        Self {
            partition,
            timestamp,
            key,
            value,
            kind: ValueKind::Bytes,
            headers: PackedHeaders::new(&headers),
        }
    }
}

impl RequestRecord {
    /// The size of key, value and headers.
    pub fn bytes(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        length(&self.key) + length(&self.value) + self.headers.bytes()
    }
}

/// Parses `{"records":[…]}`.
///
/// # Errors
/// `malformed` with the position, `too_large` above the limits of records and headers, `invalid_value` without records.
pub(crate) fn parse_json(body: &[u8], encoding: RecordEncoding) -> Result<Vec<RequestRecord>, Problem> {
    not_empty(envelope::parse(body, &["records"], |record| decode_plain(record, encoding))?.records)
}

/// Parses one record per line. Empty lines are ignored.
///
/// # Errors
/// As [`parse_json`].
pub(crate) fn parse_ndjson(body: &[u8], encoding: RecordEncoding) -> Result<Vec<RequestRecord>, Problem> {
    let mut records = Vec::new();
    for (index, line) in body.split(|byte| *byte == b'\n').enumerate() {
        if line.iter().all(u8::is_ascii_whitespace) {
            continue;
        }
        if records.len() == limits::REQUEST_RECORDS_MAX {
            return Err(too_many_records());
        }
        let record = serde_json::from_slice(line).map_err(malformed);
        let record = record.and_then(|record| decode_plain(record, encoding));
        records.push(record.map_err(|problem| located("line", index + 1, problem))?);
    }
    not_empty(records)
}

fn not_empty(records: Vec<RequestRecord>) -> Result<Vec<RequestRecord>, Problem> {
    if records.is_empty() {
        return Err(Problem::new(ErrorCode::InvalidValue, "append without records"));
    }
    Ok(records)
}

fn too_many_records() -> Problem {
    let limit = limits::REQUEST_RECORDS_MAX as u64;
    Problem::new(ErrorCode::TooLarge, format!("too many records in one append: limit {limit}"))
        .with(|facts| facts.limit = Some(limit))
}

fn malformed(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::Malformed, detail)
}

/// Adds the number of the line or the record to the detail.
pub(crate) fn located(unit: &str, number: usize, problem: Problem) -> Problem {
    let detail = format!("{unit} {number}: {}", problem.detail);
    problem.with_detail(detail)
}

/// Decodes a record of a request whose path contains the topic.
fn decode_plain(record: JsonRecord<'_>, encoding: RecordEncoding) -> Result<RequestRecord, Problem> {
    if record.topic.is_some() || record.topic_id.is_some() {
        return Err(malformed(
            "topic and topic_id are only allowed in POST /v1/append; here, the topic is in the path",
        ));
    }
    decode(record, encoding)
}

fn decode(record: JsonRecord<'_>, encoding: RecordEncoding) -> Result<RequestRecord, Problem> {
    if record.has_too_many_headers() {
        let limit = limits::RECORD_HEADERS_MAX as u64;
        let problem = Problem::new(ErrorCode::TooLarge, format!("too many record headers: limit {limit}"));
        return Err(problem.with(|facts| facts.limit = Some(limit)));
    }
    let is_encoded = encoding == RecordEncoding::Schema && !record.has_raw_value();
    let kind = if is_encoded { ValueKind::ToEncode } else { ValueKind::Bytes };
    Ok(RequestRecord { kind, ..record.decode(encoding.base()).map_err(malformed)?.into() })
}
