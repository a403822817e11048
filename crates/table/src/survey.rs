//! The first pass over a run, which finds its columns.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_schema::{Type, Value};

use crate::columns::{Columns, Evolution, Kind, Primitive, Stage};
use crate::json;
use crate::limits::RUN_RECORD_BYTES_MAX;
use crate::lookup::{ByName, ByType};
use crate::record::{Content, Record, root_fields};
use crate::scalar::exact_double;

/// Extends the columns of a table, so that they hold the records of a run.
#[derive(Debug)]
pub struct Survey {
    draft: Draft,
    /// The top-level fields of each type that already has its columns.
    types: ByType<ByName<()>>,
    record_bytes: u64,
}

#[derive(Debug)]
struct Draft {
    columns: Columns,
    evolution: Evolution,
    /// For each field with a column, a bit for each [`Inferred`] type that it had.
    seen: ByName<u8>,
    /// In a rebuild, the fields that no record had so far.
    replaceable: BTreeSet<String>,
}

/// The type of a JSON value without a declaration.
#[derive(Debug, Clone, Copy)]
enum Inferred {
    Boolean,
    Long,
    /// No double has this value.
    LargeLong,
    Double,
    Text,
}

impl Survey {
    /// Starts from the columns of the table, or from the result of the previous run's survey.
    pub fn new(columns: &Columns) -> Self {
        let last_written_id = if columns.stage == Stage::Written { columns.last_id() } else { 0 };
        let mut draft = Draft {
            columns: columns.written(),
            evolution: Evolution::new(&columns.values, columns.last_id(), last_written_id),
            seen: ByName::new(),
            replaceable: BTreeSet::new(),
        };
        for column in &columns.values {
            draft.seen.get_or_insert(column.field(), 0);
            if columns.stage == Stage::Restarted {
                draft.replaceable.insert(column.field().to_owned());
            }
        }
        Self { draft, types: ByType::new(), record_bytes: 0 }
    }

    /// Adds the columns that `record` needs.
    pub fn add(&mut self, record: &Record<'_>) {
        self.record_bytes += record.bytes() as u64;
        match record.effective_content() {
            Content::Raw | Content::Error(_) => {}
            Content::Plain => {
                for (name, value) in json::fields(record.value.unwrap_or_default()).unwrap_or_default() {
                    if let Some(name) = json::string(name) {
                        self.draft.infer(&name, value);
                    }
                }
            }
            Content::Decoded { kind, value } => self.add_typed(kind, value, Draft::require),
            Content::Declared { kind, value } => self.add_typed(kind, value, Draft::declare),
        }
    }

    /// Whether the run has reached its limit. The [`Writer`](crate::Writer) may be full earlier.
    pub fn is_full(&self) -> bool {
        self.record_bytes >= RUN_RECORD_BYTES_MAX
    }

    /// Returns the columns for the run.
    pub fn finish(self) -> Columns {
        let Draft { mut columns, mut evolution, seen, .. } = self.draft;
        // Only now is it certain whether large longs would share a column with doubles.
        for (field, _) in seen.iter().filter(|(_, seen)| *seen & Inferred::LargeLong.bit() != 0) {
            let long = Kind::Primitive(Primitive::Long);
            if !columns.values.iter().any(|column| column.field() == field && column.kind == long) {
                evolution.require(&mut columns.values, field, &Kind::Primitive(Primitive::String));
            }
        }
        columns
    }

    fn add_typed(&mut self, kind: &Arc<Type>, value: &Value, add_field: fn(&mut Draft, &str, &Kind)) {
        let declared = self.types.get_or_insert_with(kind, || {
            let mut declared = ByName::new();
            for (field, kind) in root_fields(kind) {
                add_field(&mut self.draft, field, &Kind::of(kind));
                if self.draft.seen.get(field).is_some() {
                    declared.get_or_insert(field, ());
                }
            }
            declared
        });
        if let (Type::Struct(_), Value::Struct(fields)) = (&**kind, value) {
            for (field, value) in fields.iter().filter(|(field, _)| declared.get(field).is_none()) {
                self.draft.infer(field, &value.to_json());
            }
        }
    }
}

impl Draft {
    fn infer(&mut self, field: &str, json: &str) {
        let Some(inferred) = Inferred::of(json) else { return };
        let is_new = match self.seen.get(field) {
            Some(seen) => *seen & inferred.bit() == 0,
            None => self.evolution.has_room_for(field),
        };
        if is_new {
            self.require(field, &Kind::Primitive(inferred.primitive()));
            *self.seen.get_or_insert(field, 0) |= inferred.bit();
        }
    }

    fn declare(&mut self, field: &str, kind: &Kind) {
        if self.replaceable.contains(field) {
            self.evolution.replace(&mut self.columns.values, field, kind);
        }
        self.require(field, kind);
    }

    fn require(&mut self, field: &str, kind: &Kind) {
        self.replaceable.remove(field);
        self.evolution.require(&mut self.columns.values, field, kind);
        if let Some(newest) = self.columns.values.last() {
            self.seen.get_or_insert(newest.field(), 0);
        }
    }
}

impl Inferred {
    fn of(json: &str) -> Option<Self> {
        Some(match json.as_bytes().first()? {
            b'n' => return None,
            b't' | b'f' => Self::Boolean,
            b'"' | b'{' | b'[' => Self::Text,
            _ => match json.parse() {
                Ok(long) => exact_double(long).map_or(Self::LargeLong, |_| Self::Long),
                Err(_) => json::double(json).map_or(Self::Text, |_| Self::Double),
            },
        })
    }

    fn bit(self) -> u8 {
        1 << self as u8
    }

    fn primitive(self) -> Primitive {
        match self {
            Self::Boolean => Primitive::Boolean,
            Self::Long | Self::LargeLong => Primitive::Long,
            Self::Double => Primitive::Double,
            Self::Text => Primitive::String,
        }
    }
}
