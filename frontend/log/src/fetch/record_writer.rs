//! Writes records as JSON in the requested encoding. For `encoding=schema`, their schemas are resolved first.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::json_record::{Encoding, StoredRecord};
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_frontend_base::cpu_bound::{Budget, with_all_records, with_records};
use carnax_frontend_base::metadata_client::schemas::{RecordEncoding, Resolved, frame, key_frame};
use carnax_frontend_base::metadata_client::topics::WantedTopic;
use carnax_schema::{Frame, SchemaId};

use super::Fetch;

/// The bytes of records that are searched for schema ids: several times what the largest response contains.
const SEARCHED_BYTES_MAX: usize = 256 * 1024 * 1024;

#[derive(Debug)]
pub struct RecordWriter {
    encoding: Encoding,
    decodes_keys: bool,
    schemas: Resolved,
}

/// The schema ids in the records of a response.
#[derive(Debug, Default)]
pub struct UsedSchemas {
    ids: BTreeSet<SchemaId>,
    topics: BTreeSet<TopicId>,
    decodes_keys: bool,
    bytes: usize,
}

impl RecordWriter {
    /// If schemas are needed, calls `search` to add the records that may be written. It can ignore damaged batches, which
    /// are reported when they are written.
    ///
    /// # Errors
    /// `no_quorum` if the schemas are unavailable.
    pub async fn new(
        encoding: RecordEncoding,
        fetch: &Fetch,
        search: impl Fn(&mut Budget, &mut UsedSchemas),
    ) -> Result<Self, Problem> {
        let decodes_keys = encoding == RecordEncoding::SchemaAndKeys;
        let mut writer = Self { encoding: encoding.base(), decodes_keys, schemas: Resolved::default() };
        if encoding == RecordEncoding::Schema || decodes_keys {
            let UsedSchemas { mut ids, topics, .. } = with_records(|budget| {
                let mut used = UsedSchemas { decodes_keys, ..UsedSchemas::default() };
                search(budget, &mut used);
                used
            });
            let wanted = Vec::from_iter(topics.into_iter().map(WantedTopic::Id));
            for found in fetch.topics.get_all(wanted).await {
                match found {
                    Err(problem) if problem.code == ErrorCode::TopicNotFound => {}
                    topic => fetch.schemas.remove_foreign(&*topic?, &mut ids).await?,
                }
            }
            writer.schemas = fetch.schemas.resolve(&ids).await?;
        }
        Ok(writer)
    }

    /// As [`with_records`]. Decoding always gets a blocking task, because a small value can decode to many bytes.
    pub fn with_records<T>(&self, work: impl FnMut(&mut Budget) -> T) -> T {
        if self.schemas.is_empty() { with_records(work) } else { with_all_records(work) }
    }

    pub fn write(&self, out: &mut Vec<u8>, record: &StoredRecord<'_>) {
        if self.schemas.is_empty() {
            return record.write(out, self.encoding);
        }
        let key = record.key.filter(|_| self.decodes_keys);
        let key = key.and_then(|key| self.decode(key_frame(key, record.headers)?));
        let record =
            StoredRecord { key: key.as_ref().map(|(_, json)| json.as_bytes()).or(record.key), ..*record };
        match record.value.and_then(|value| self.decode(frame(value, record.headers)?)) {
            Some((id, json)) => record.write_decoded(out, id, &json),
            None => record.write(out, self.encoding),
        }
    }

    fn decode(&self, frame: Frame<'_>) -> Option<(u32, String)> {
        let registered = self.schemas.get(frame.id)?;
        Some((registered.id, registered.schema.to_json(&frame).ok()?))
    }
}

impl UsedSchemas {
    /// Returns whether the search goes on.
    pub fn add(&mut self, topic: TopicId, Record { key, value, headers, .. }: &Record) -> bool {
        self.ids.extend(value.as_ref().and_then(|value| frame(value, headers)).map(|frame| frame.id));
        if self.decodes_keys {
            self.ids.extend(key.as_ref().and_then(|key| key_frame(key, headers)).map(|frame| frame.id));
        }
        self.topics.extend((!self.ids.is_empty()).then_some(topic));
        let in_headers = headers.iter().flat_map(|header| header.value.iter().chain([&header.key]));
        self.bytes += key.iter().chain(value).chain(in_headers).map(|field| 1 + field.len()).sum::<usize>();
        self.bytes < SEARCHED_BYTES_MAX
    }
}
