//! Decodes keys and values. Only the registry's answer makes a schema unknown: an outage fails the export.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_core::time::Timestamp;
use carnax_core::topic::TableMode;
use carnax_frontend_base::metadata_client::schemas::{Resolved, Schemas, frame, key_frame};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_schema::{Decoded, Format, Frame, KEY_HEADER, Schema, SchemaId, ValueError};
use carnax_table::{Columns, Content, Operation, SourceInfo, Unwrapper};

use super::plan::Plan;
use super::read::LogReader;

/// Records whose schemas are looked up together. Any binary value that starts with a zero byte seems to have an id.
const LOOKAHEAD_RECORDS: usize = 10_000;
const LOOKAHEAD_BYTES: usize = 8 * 1024 * 1024;
/// Up to this many ids stay known after a further lookup.
const KEPT_IDS_MAX: usize = 1_000;

pub(super) struct ValueSchemas<'a> {
    registry: &'a Schemas,
    topic: Topic,
    planned_at: Timestamp,
    is_raw: bool,
    is_cdc: bool,
    /// Whether keys have a schema id as prefix. Binary numbers would seem to have one.
    has_key_prefixes: bool,
    unwraps_payloads: bool,
    /// For values without a schema id.
    latest: Option<Schema>,
    unwrapper: Unwrapper,
    /// The ids of the last lookup.
    ids: BTreeSet<SchemaId>,
    resolved: Resolved,
}

/// The owned form of a [`Content`].
enum Reading {
    Plain,
    Decoded(Decoded),
    Declared(Decoded),
    Error(String),
}

impl<'a> ValueSchemas<'a> {
    pub(super) async fn new(registry: &'a Schemas, plan: &Plan, columns: &Columns) -> Result<Self, Problem> {
        let (is_raw, topic) = (plan.config.mode == TableMode::Raw, &plan.topic.name);
        let latest = if is_raw { None } else { registry.latest(topic).await? };
        Ok(Self {
            registry,
            topic: Topic::from_description(&plan.topic),
            planned_at: plan.log_time,
            is_raw,
            is_cdc: plan.is_cdc,
            has_key_prefixes: !is_raw
                && plan.is_upgraded()
                && (plan.is_cdc || registry.has_key_subject(topic).await?),
            unwraps_payloads: plan.is_cdc || (plan.is_upgraded() && !columns.has_wrapped_payloads()),
            latest: latest
                .map(|latest| latest.schema)
                .filter(|schema| plan.is_upgraded() || schema.format() == Format::Json),
            unwrapper: Unwrapper::default(),
            ids: BTreeSet::new(),
            resolved: Resolved::default(),
        })
    }

    /// Passes a record without its position and headers to `convert`; `None` if a schema needs a [lookup](Self::look_up).
    pub(super) fn decode<T>(
        &mut self,
        record: &Record,
        convert: impl FnOnce(carnax_table::Record<'_>) -> T,
    ) -> Option<T> {
        let mut row = carnax_table::Record {
            timestamp_ms: record.timestamp.millis(),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            operation: if record.value.is_some() { Operation::Upsert } else { Operation::Delete },
            ..Default::default()
        };
        if self.is_raw {
            return Some(convert(row));
        }
        let frames @ [key_frame, value_frame] = self.frames(record);
        if frames.iter().flatten().any(|frame| !self.ids.contains(&frame.id)) {
            return None;
        }
        let key = match key_frame {
            Some(frame) => self.resolved.get(frame.id).map(|found| found.schema.decode(&frame)),
            None => row.key.and_then(|key| self.unwrapper.payload(key)),
        };
        row.decoded_key = key.as_ref().and_then(|key| key.as_ref().ok());
        let Some(value) = row.value else { return Some(convert(self.check_key(row))) };
        row.schema_id = value_frame.and_then(|frame| Some(self.resolved.get(frame.id)?.id));
        let (mut unchanged_fields, mut source) = (Vec::new(), None);
        let reading = match value_frame
            .map(|frame| self.read_frame(&frame))
            .unwrap_or_else(|| self.read_plain(value))
        {
            Reading::Decoded(decoded) | Reading::Declared(decoded) if self.is_cdc => {
                source = SourceInfo::of(&decoded.value);
                let event = self.unwrapper.change_event(decoded);
                (row.operation, row.event_time_us) = (event.operation, event.time_us);
                unchanged_fields = event.unchanged_fields;
                Reading::Decoded(event.row)
            }
            reading if self.is_cdc => {
                row.operation = Operation::Unknown(match (value_frame, row.schema_id) {
                    (None, _) => "it is not a JSON object within the limits, or does not match its schema",
                    (Some(_), None) => "its schema is not in the registry",
                    (Some(_), Some(_)) => "it does not match its schema",
                });
                reading
            }
            reading => reading,
        };
        (row.unchanged_fields, row.source) = (&unchanged_fields, source.as_ref());
        row.content = match &reading {
            Reading::Plain => Content::Plain,
            Reading::Decoded(Decoded { name, kind, value, omission }) => {
                row.type_name = name;
                row.omission = omission.as_deref();
                Content::Decoded { kind, value }
            }
            Reading::Declared(Decoded { kind, value, .. }) => Content::Declared { kind, value },
            Reading::Error(reason) => Content::Error(reason),
        };
        Some(convert(self.check_key(row)))
    }

    /// A change finds its row by the decoded key. If that lacks a part of the key, it could be the row of another one.
    fn check_key<'r>(&self, mut row: carnax_table::Record<'r>) -> carnax_table::Record<'r> {
        let is_partial = row.decoded_key.is_some_and(|key| key.omission.is_some());
        if self.is_cdc && is_partial && matches!(row.operation, Operation::Upsert | Operation::Delete) {
            row.operation =
                Operation::Unknown("its key has an extension, or a field that its schema cannot hold");
        }
        row
    }

    /// Looks up the schemas of the next records of a reader.
    pub(super) async fn look_up(&mut self, mut reader: LogReader<'_>) -> Result<(), Problem> {
        let mut ids = if self.ids.len() > KEPT_IDS_MAX { BTreeSet::new() } else { self.ids.clone() };
        let (mut records, mut bytes) = (0, 0);
        let mut collect = |_, _, record: &Record| {
            ids.extend(self.frames(record).iter().flatten().map(|frame| frame.id));
            records += 1;
            bytes += record.value.as_deref().map_or(0, <[u8]>::len);
            let has_room = records < LOOKAHEAD_RECORDS && bytes < LOOKAHEAD_BYTES;
            Ok(if has_room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        };
        reader.read(&mut collect).await?;
        self.resolved = self.registry.resolve_stored(&self.topic, &ids, self.planned_at).await?;
        // A mirror may have imported the subject meanwhile.
        if self.topic.mirror.is_some() && !self.has_key_prefixes {
            self.has_key_prefixes = self.registry.has_key_subject(&self.topic.name).await?;
        }
        self.ids = ids;
        Ok(())
    }

    pub(super) async fn look_up_all(&mut self, records: &[Record]) -> Result<(), Problem> {
        self.ids =
            records.iter().flat_map(|record| self.frames(record)).flatten().map(|frame| frame.id).collect();
        self.resolved = self.registry.resolve_stored(&self.topic, &self.ids, self.planned_at).await?;
        Ok(())
    }

    /// The frames of the key and of the value.
    fn frames<'r>(&self, record: &'r Record) -> [Option<Frame<'r>>; 2] {
        let has_header = record.headers.iter().any(|header| header.key == KEY_HEADER);
        let key = record.key.as_ref().filter(|_| self.has_key_prefixes || has_header);
        [
            key.and_then(|key| key_frame(key, &record.headers)),
            record.value.as_ref().and_then(|value| frame(value, &record.headers)),
        ]
    }

    fn read_frame(&self, frame: &Frame<'_>) -> Reading {
        match (self.resolved.get(frame.id), frame.id) {
            (Some(found), _) => found.schema.decode_row(frame).map_or_else(Reading::from, Reading::Decoded),
            (None, SchemaId::Id(id)) => Reading::Error(format!("schema not found: id {id}")),
            (None, SchemaId::Guid(guid)) => {
                Reading::Error(format!("schema not found: GUID {:032x}", u128::from_be_bytes(guid)))
            }
        }
    }

    fn read_plain(&mut self, value: &[u8]) -> Reading {
        if self.unwraps_payloads
            && let Some(payload) = self.unwrapper.payload(value)
        {
            return payload.map_or_else(Reading::from, Reading::Decoded);
        }
        match &self.latest {
            Some(schema) if schema.format() == Format::Json => {
                schema.decode_plain(value).map_or_else(Reading::from, Reading::Declared)
            }
            Some(schema) if schema.format() == Format::Protobuf && Unwrapper::object(value).is_none() => {
                schema.decode_plain(value).map_or_else(Reading::from, Reading::Decoded)
            }
            _ if self.is_cdc => Unwrapper::object(value).map_or(Reading::Plain, Reading::Decoded),
            _ => Reading::Plain,
        }
    }
}

impl From<ValueError> for Reading {
    fn from(error: ValueError) -> Self {
        Self::Error(error.to_string())
    }
}
