//! Finds the columns of a run.
//!
//! Schemas change the columns at once. Fields without a declaration are only counted until the end, so their types never
//! replace a declared one.
//!
//! Design: `docs/dev/design/table-columns.md`.

mod digits;
mod tally;

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_schema::{Decoded, Field, Type, Value};

use self::digits::VariableFields;
use self::tally::Tally;
use crate::columns::{
    Columns, Evidence, Evolution, KEY_FIELD, Pin, SCHEMA_ID_FIELD, Source, Stage, TYPE_FIELD,
};
use crate::json::{self, Positions, Token};
use crate::limits::{COLUMN_NAME_BYTES_MAX, COLUMNS_MAX, RUN_RECORD_BYTES_MAX};
use crate::lookup::{ByName, ByType};
use crate::record::{Content, ROOT_FIELD, Record, root_fields};

/// Extends the columns of a table, so that they hold the records of a run.
#[derive(Debug, Clone)]
pub struct Survey {
    pins: Vec<Pin>,
    columns: Columns,
    evolution: Evolution,
    /// In a rebuild, the fields that a schema has declared so far.
    replaced: Option<BTreeSet<Arc<str>>>,
    types: ByType<KnownType>,
    key_types: ByType<VariableFields>,
    tallies: Tallies,
    record_bytes: u64,
}

/// The top-level fields of a type that already has its columns.
#[derive(Debug, Clone)]
struct KnownType {
    names: ByName<()>,
    decimals: VariableFields,
    /// Whether a record has named its schema.
    has_id: bool,
}

#[derive(Debug, Clone)]
struct Tallies {
    /// `None` until the field has a value.
    by_field: ByName<Option<Tally>>,
    positions: Positions,
    new_fields: usize,
}

impl Survey {
    /// Starts from the columns of the table, or from the result of the previous run's survey.
    /// `pins` are the entries of `table.types`, and apply also without records.
    pub fn new(columns: &Columns, pins: &[Pin]) -> Self {
        let mut evolution = Evolution::new(&columns.values, columns.last_id());
        let mut all = columns.written();
        evolution.dormant = all.include_dormant();
        let mut by_field = ByName::new();
        for field in all.values.iter().flat_map(|column| column.fields()) {
            by_field.get_or_insert(field, None);
        }
        let mut survey = Self {
            columns: all,
            evolution,
            replaced: (columns.stage == Stage::Restarted).then(BTreeSet::new),
            types: ByType::new(),
            key_types: ByType::new(),
            tallies: Tallies { by_field, positions: Positions::default(), new_fields: 0 },
            record_bytes: 0,
            pins: pins.to_vec(),
        };
        survey.apply_pins();
        survey
    }

    /// Adds the columns that `record` needs.
    pub fn add(&mut self, record: &Record<'_>) {
        self.record_bytes += record.bytes() as u64;
        match record.effective_content() {
            Content::Raw | Content::Error(_) => {}
            Content::Plain => self.add_plain(record),
            Content::Decoded { kind, value } | Content::Declared { kind, value } => {
                self.add_typed(record, kind, value);
            }
        }
        if let Some(key) = record.decoded_key {
            self.add_key(key);
        }
    }

    /// Whether the run has reached its limit. The [`Writer`](crate::Writer) may be full earlier.
    pub fn is_full(&self) -> bool {
        self.record_bytes >= RUN_RECORD_BYTES_MAX
    }

    /// Returns the columns for the run. Existing ones keep their ids, but may [need a rewrite](Columns::needs_rewrite).
    pub fn finish(mut self) -> Columns {
        let columns = &mut self.columns.values;
        // Former columns have the first claim to the limit.
        for (field, _) in self.tallies.by_field.iter().filter(|(_, tally)| tally.is_some()) {
            self.evolution.wake(columns, field);
        }
        for (field, tally) in self.tallies.by_field.iter() {
            let Some(tally) = tally else { continue };
            if !columns.iter().any(|column| column.takes(field))
                && let Some(new) = self.evolution.require(columns, &Field::new(field, Type::String), 0)
            {
                columns[new].notes.inferred_from = Some(Evidence::Placeholders);
            }
            // A field that version 0.3 has split keeps its columns.
            let mut own = columns.iter_mut().filter(|column| column.takes(field));
            if let (Some(column), None) = (own.next(), own.next()) {
                if self.replaced.is_some() {
                    tally.reopen(column);
                }
                let was_undecided = column.is_undecided();
                tally.apply(column);
                column.notes.unwraps |= was_undecided && !column.is_undecided() && column.is_text();
            }
        }
        self.apply_pins();
        self.columns.make_dormant(&self.evolution.dormant);
        self.columns
    }

    fn apply_pins(&mut self) {
        self.pins.iter().for_each(|pin| pin.apply(&mut self.columns.values));
    }

    fn add_plain(&mut self, record: &Record<'_>) {
        let members = record.members();
        let tallies = &mut self.tallies;
        tallies.positions.start(&members);
        let Ok(members) = members.iter(record.value.unwrap_or_default()) else { return };

        for member in members.filter(|member| !matches!(member.token(), Token::Null)) {
            if let Some(tally) = tallies.positions.get(&member, &mut tallies.by_field) {
                tally.get_or_insert_default().add_member(&member);
            } else if let Some(name) = member.name() {
                tallies.update(&name, |tally| tally.add_member(&member));
            }
        }
    }

    fn add_typed(&mut self, record: &Record<'_>, kind: &Arc<Type>, value: &Value) {
        let Self { pins, evolution, columns: Columns { values: columns, .. }, .. } = self;
        let known = self.types.get_or_insert_with(kind, || {
            let (fields, mut names) = (root_fields(kind), ByName::new());
            evolution.source =
                Source { id: record.schema_id.unwrap_or(0), name: record.type_name.to_owned() };
            for field in fields.iter() {
                names.get_or_insert(&field.name, ());
                for alias in field.aliases.iter() {
                    evolution.wake(columns, alias);
                }
                if evolution.wake(columns, &field.name)
                    && self.replaced.as_mut().is_some_and(|replaced| replaced.insert(field.name.clone()))
                {
                    evolution.replace(columns, field);
                }
            }
            evolution.declare(columns, &fields, 0);
            if !record.type_name.is_empty() {
                evolution.require(columns, &Field::new(TYPE_FIELD, Type::String), 0);
            }
            pins.iter().for_each(|pin| pin.apply(columns));
            KnownType { names, decimals: VariableFields::new(&fields, columns), has_id: false }
        });
        if record.schema_id.is_some() && !std::mem::replace(&mut known.has_id, true) {
            evolution.require(columns, &Field::new(SCHEMA_ID_FIELD, Type::Long), 0);
        }
        let (Type::Struct(_), Value::Struct(fields)) = (&**kind, value) else {
            return known.decimals.widen(columns, ROOT_FIELD, value);
        };
        let is_document = matches!(record.content, Content::Decoded { .. });
        for (field, value) in fields {
            match known.names.get(field) {
                Some(()) => known.decimals.widen(columns, field, value),
                // In a document, empty text is a value, which only a text column can hold.
                None if is_document && matches!(value, Value::String(text) if text.is_empty()) => {
                    self.tallies.update(field, Tally::count_text);
                }
                None => self.tallies.add(field, &json::text(value)),
            }
        }
    }

    fn add_key(&mut self, Decoded { name, kind, value, .. }: &Decoded) {
        let columns = &mut self.columns.values;
        let decimals = self.key_types.get_or_insert_with(kind, || {
            let field = Field::new(KEY_FIELD, Type::clone(kind));
            self.evolution.source = Source { id: 0, name: name.to_string() };
            self.evolution.require(columns, &field, 0);
            VariableFields::new(&[field], columns)
        });
        decimals.widen(columns, KEY_FIELD, value);
    }
}

impl Tallies {
    fn add(&mut self, field: &str, json: &str) {
        if json != "null" {
            self.update(field, |tally| tally.add(json));
        }
    }

    fn update(&mut self, field: &str, count: impl FnOnce(&mut Tally)) {
        if let Some(tally) = self.by_field.get(field) {
            count(tally.get_or_insert_default());
        } else if self.new_fields < COLUMNS_MAX && field.len() <= COLUMN_NAME_BYTES_MAX {
            self.new_fields += 1;
            count(self.by_field.get_or_insert(field, None).get_or_insert_default());
        }
    }
}
