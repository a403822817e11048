//! Decodes values with their schemas. Only the registry's answer makes a schema unknown: an outage fails the export.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_core::topic::TableMode;
use carnax_schema::{Decoded, Format, Schema, SchemaId};
use carnax_table::Content;

use super::plan::Plan;
use super::read::LogReader;
use crate::metadata_client::schemas::{Resolved, Schemas, frame};

/// Records whose schemas are looked up together. Any binary value that starts with a zero byte seems to have an id.
const LOOKAHEAD_RECORDS: usize = 10_000;
const LOOKAHEAD_BYTES: usize = 8 * 1024 * 1024;
/// Up to this many ids stay known after a further lookup.
const KEPT_IDS_MAX: usize = 1_000;

pub(super) struct ValueSchemas<'a> {
    registry: &'a Schemas,
    is_raw: bool,
    /// Declares the types of plain JSON.
    json: Option<Schema>,
    /// The ids of the last lookup.
    ids: BTreeSet<SchemaId>,
    resolved: Resolved,
}

impl<'a> ValueSchemas<'a> {
    pub(super) async fn new(registry: &'a Schemas, plan: &Plan) -> Result<Self, Problem> {
        let is_raw = plan.config.mode == TableMode::Raw;
        let latest = if is_raw { None } else { registry.latest(&plan.topic.name).await? };
        let json = latest.map(|latest| latest.schema).filter(|schema| schema.format() == Format::Json);
        Ok(Self { registry, is_raw, json, ids: BTreeSet::new(), resolved: Resolved::default() })
    }

    /// Passes the value of a record to `convert`; `None` if its schema needs a [lookup](Self::look_up).
    pub(super) fn decode<T>(&self, record: &Record, convert: impl FnOnce(Content<'_>) -> T) -> Option<T> {
        let Some(bytes) = record.value.as_ref().filter(|_| !self.is_raw) else {
            return Some(convert(Content::Raw));
        };
        let Some(frame) = frame(bytes, &record.headers) else {
            return Some(match &self.json.as_ref().map(|schema| schema.decode_plain(bytes)) {
                Some(Ok(Decoded { kind, value })) => convert(Content::Declared { kind, value }),
                Some(Err(error)) => convert(Content::Error(&error.to_string())),
                None => convert(Content::Plain),
            });
        };
        let error = match (&self.resolved.get(frame.id).map(|found| found.schema.decode(&frame)), frame.id) {
            (Some(Ok(Decoded { kind, value })), _) => return Some(convert(Content::Decoded { kind, value })),
            (Some(Err(error)), _) => error.to_string(),
            (None, id) if !self.ids.contains(&id) => return None,
            (None, SchemaId::Id(id)) => format!("schema not found: id {id}"),
            (None, SchemaId::Guid(guid)) => {
                format!("schema not found: GUID {:032x}", u128::from_be_bytes(guid))
            }
        };
        Some(convert(Content::Error(&error)))
    }

    /// Looks up the schemas of the next records of a reader.
    pub(super) async fn look_up(&mut self, mut reader: LogReader<'_>) -> Result<(), Problem> {
        let mut ids = if self.ids.len() > KEPT_IDS_MAX { BTreeSet::new() } else { self.ids.clone() };
        let (mut records, mut bytes) = (0, 0);
        let mut collect = |_, _, record: &Record| {
            ids.extend(record.value.as_ref().and_then(|value| Some(frame(value, &record.headers)?.id)));
            records += 1;
            bytes += record.value.as_deref().map_or(0, <[u8]>::len);
            let has_room = records < LOOKAHEAD_RECORDS && bytes < LOOKAHEAD_BYTES;
            Ok(if has_room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        };
        reader.read(&mut collect).await?;
        self.resolved = self.registry.resolve(&ids).await?;
        self.ids = ids;
        Ok(())
    }
}
