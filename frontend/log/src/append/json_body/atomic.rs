//! Parses the JSON body of an atomic append.

use carnax_core::id::TopicId;
use carnax_core::json_record::JsonRecord;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;

use super::envelope::{self, Envelope};
use super::{RequestRecord, decode, malformed};

/// A record with its topic.
#[derive(Debug)]
pub struct AtomicRecord {
    pub topic: TopicName,
    /// The topic id that the client expects.
    pub topic_id: Option<TopicId>,
    pub record: RequestRecord,
}

/// Parses `{"records":[…],"conditions":[…],"group":{…},"ack":[…]}`. Each record contains its topic.
///
/// # Errors
/// `malformed` with the position, `too_large` above the limits of records and headers.
pub fn parse_atomic(body: &[u8], encoding: RecordEncoding) -> Result<Envelope<AtomicRecord>, Problem> {
    envelope::parse(body, &["records", "conditions", "group", "ack"], |record| {
        decode_with_topic(record, encoding)
    })
}

fn decode_with_topic(record: JsonRecord<'_>, encoding: RecordEncoding) -> Result<AtomicRecord, Problem> {
    let name = record.topic.as_deref().ok_or_else(|| malformed("missing field `topic`"))?;
    let topic = name.parse::<TopicName>().map_err(malformed)?;
    let topic_id = record.topic_id.as_deref().map(str::parse::<TopicId>).transpose().map_err(malformed)?;
    Ok(AtomicRecord { topic, topic_id, record: decode(record, encoding)? })
}
