//! Fills the value columns of a row.

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_schema::{Decoded, Type, Value};

use super::envelope;
use super::group::{RowGroup, TOP_LEVEL, with_leaves};
use super::typed::{Place, Route, refuse, routes};
use crate::columns::{Column, KEY_FIELD, Kind, Primitive, SCHEMA_ID_FIELD, SOURCE_FIELD, TYPE_FIELD};
use crate::failure::Cause;
use crate::json::{self, Member, Positions, Token};
use crate::limits::{COLUMN_NAME_BYTES_MAX, COLUMNS_MAX, JSON_FIELDS_MAX};
use crate::lookup::{ByName, ByType};
use crate::record::{Content, ROOT_FIELD, Record, root_fields};
use crate::scalar::{Scalar, Target};

#[derive(Debug)]
pub(super) struct ValueColumns {
    columns: Vec<Column>,
    fields: Fields,
    members: Positions,
    types: ByType<KnownType>,
    key_routes: ByType<ByName<Route>>,
}

#[derive(Debug)]
struct KnownType {
    routes: ByName<Route>,
    /// The positions of the columns with a default whose fields the type lacks.
    defaults: Vec<usize>,
}

/// The top-level fields that have columns.
#[derive(Debug)]
struct Fields {
    all: Vec<Field>,
    /// A renamed field has several names.
    positions: ByName<usize>,
    /// The number of the current record, from 1.
    record: u64,
}

#[derive(Debug, Default)]
struct Field {
    /// Its primitive columns. JSON without a declared type goes to the first that holds it.
    leaves: Vec<(usize, Target)>,
    /// Whether its first column takes numbers as they are, and not as times.
    is_literal: bool,
    last_record: u64,
}

impl ValueColumns {
    pub(super) fn new(columns: &[Column]) -> Self {
        let mut fields = Fields { all: Vec::new(), positions: ByName::new(), record: 0 };
        for (column, leaves) in with_leaves(columns, envelope::LEAVES) {
            let position = *fields.positions.get_or_insert(column.field(), fields.all.len());
            if position == fields.all.len() {
                fields.all.push(Field::default());
            }
            for alias in &column.notes.aliases {
                fields.positions.get_or_insert(alias, position);
            }
            if let Kind::Primitive(_) = column.kind {
                let field = &mut fields.all[position];
                field.is_literal |= field.leaves.is_empty() && column.notes.numbers.is_none();
                field.leaves.push((leaves.start, column.target()));
            }
        }
        Self {
            columns: columns.to_vec(),
            fields,
            members: Positions::default(),
            types: ByType::new(),
            key_routes: ByType::new(),
        }
    }

    pub(super) fn write(&mut self, group: &mut RowGroup, record: &Record<'_>) {
        self.fields.record += 1;
        self.write_origin(group, record);
        group.row.is_rounded |= record.is_ambiguous;
        if let Some(omission) = record.omission {
            group.fail(omission);
        }
        match record.effective_content() {
            Content::Raw => {}
            Content::Error(reason) => group.fail(reason),
            Content::Plain => self.write_plain(group, record),
            Content::Decoded { kind, value } | Content::Declared { kind, value } => {
                self.write_typed(group, record, kind, value)
            }
        }
        record.inherited.iter().for_each(|value| value.write(group));
        let is_missing = |field: &&String| record.inherited.iter().all(|value| value.field != **field);
        for field in record.unchanged_fields.iter().filter(is_missing) {
            group.fail_value(Cause::Missing, field);
        }
    }

    /// Fills `_type`, `_schema_id`, `_source` and `_decoded_key`, if the table has them.
    fn write_origin(&mut self, group: &mut RowGroup, record: &Record<'_>) {
        if !record.type_name.is_empty()
            && let Some(field) = self.fields.claim_unused(TYPE_FIELD)
        {
            field.write_value(group, &Value::String(record.type_name.to_owned()));
        }
        if let Some(id) = record.schema_id
            && let Some(field) = self.fields.claim_unused(SCHEMA_ID_FIELD)
        {
            field.write_value(group, &Value::Long(id.into()));
        }
        if let Some(source) = record.source.filter(|source| !source.table.is_empty())
            && let Some(field) = self.fields.claim_unused(SOURCE_FIELD)
        {
            field.write_value(group, &Value::String(source.table.clone()));
        }
        if let Some(Decoded { kind, value, .. }) = record.decoded_key
            && self.fields.claim_unused(KEY_FIELD).is_some()
        {
            let routes = self.key_routes.get_or_insert_with(kind, || {
                routes(
                    &[carnax_schema::Field::new(KEY_FIELD, Type::clone(kind))],
                    &self.columns,
                    envelope::LEAVES,
                )
            });
            if let Some(route) = routes.get(KEY_FIELD) {
                route.write(group, value, Place::default());
            }
        }
        // They say nothing about whether the value is in its columns.
        group.row.cells = 0;
    }

    fn write_plain(&mut self, group: &mut RowGroup, record: &Record<'_>) {
        let members = record.members();
        self.members.start(&members);
        let members = match members.iter(record.value.unwrap_or_default()) {
            Ok(members) => members,
            Err(reason) => return group.fail(reason),
        };
        if members.len() > JSON_FIELDS_MAX {
            group.fail(format_args!("too many fields: limit {JSON_FIELDS_MAX}"));
        }

        // The last of duplicate fields counts, as in most JSON parsers.
        for member in members.rev() {
            let is_null = matches!(member.token(), Token::Null);
            let position = self.members.get(&member, &mut self.fields.positions).copied();
            if let Some(field) = position.and_then(|position| self.fields.claim_at(position)) {
                field.write_member(group, &member);
            } else if let Some(name) = member.name() {
                if let Some(field) = self.fields.claim(group, &name, is_null) {
                    field.write_member(group, &member);
                }
            } else {
                group.fail_field("lone surrogate in field name", member.json_name());
            }
        }
    }

    fn write_typed(&mut self, group: &mut RowGroup, record: &Record<'_>, kind: &Arc<Type>, value: &Value) {
        let plain = record.value.filter(|_| matches!(record.content, Content::Declared { .. }));
        let original = LazyCell::new(|| {
            let fields = plain.and_then(|plain| json::fields(plain).ok()).unwrap_or_default();
            BTreeMap::from_iter(
                fields.into_iter().filter_map(|(name, json)| Some((json::string(name)?, json))),
            )
        });
        let KnownType { routes, defaults } =
            self.types.get_or_insert_with(kind, || KnownType::new(record.type_name, kind, &self.columns));
        let mut write = |name: &str, value: &Value| {
            let Some(field) = self.fields.claim(group, name, *value == Value::Null) else { return };
            let route = routes.get(name);
            // Text columns keep the spelling of plain JSON, such as the zone of a time.
            let is_respelled =
                !matches!(value, Value::String(_)) && route.as_ref().is_none_or(|route| route.is_text());
            if is_respelled && let Some(json) = original.get(name) {
                return field.write_json(group, name, json);
            }
            match route {
                Some(route) => route.write(group, value, Place::default()),
                // Only CSV writes a null as empty text, and it is always plain.
                None if plain.is_none() && field.refuses_empty(value) => {
                    group.fail_value(Cause::Misfit, name)
                }
                None => field.write_json(group, name, &json::text(value)),
            }
        };
        match (&**kind, value) {
            (Type::Struct(_), Value::Struct(fields)) => {
                fields.iter().for_each(|(name, value)| write(name, value))
            }
            (_, Value::Null) => {}
            (Type::Struct(_), _) => group.fail("value is not a JSON object"),
            _ => write(ROOT_FIELD, value),
        }
        for column in defaults.iter().map(|position| &self.columns[*position]) {
            if let (Some(json), Some(field)) =
                (&column.notes.default, self.fields.claim_unused(column.field()))
            {
                field.write_json(group, column.field(), json);
            }
        }
    }
}

impl KnownType {
    fn new(name: &str, kind: &Type, columns: &[Column]) -> Self {
        let mut routes = routes(&root_fields(kind), columns, envelope::LEAVES);
        let mut needs_default = |column: &Column| {
            column.default_value().is_some_and(|(owner, _)| !name.is_empty() && owner == name)
                && column.fields().all(|field| routes.get(field).is_none())
        };
        let defaults = (0..columns.len()).filter(|position| needs_default(&columns[*position])).collect();
        Self { routes, defaults }
    }
}

impl Fields {
    /// Returns the field unless it has no column, or a value in this record.
    fn claim_unused(&mut self, name: &str) -> Option<&Field> {
        let position = *self.positions.get(name)?;
        self.claim_at(position)
    }

    #[inline]
    fn claim_at(&mut self, position: usize) -> Option<&Field> {
        let field = &mut self.all[position];
        (std::mem::replace(&mut field.last_record, self.record) != self.record).then_some(field)
    }

    /// Returns the field if there is a value to write, at most once per record.
    #[inline]
    fn claim(&mut self, group: &mut RowGroup, name: &str, is_null: bool) -> Option<&Field> {
        match self.positions.get(name).map(|position| &mut self.all[*position]) {
            Some(field) if field.last_record != self.record => {
                field.last_record = self.record;
                return (!is_null).then_some(field);
            }
            Some(_) => group.fail_field("duplicate field", name),
            None if is_null => {}
            None if name.len() > COLUMN_NAME_BYTES_MAX => {
                group.fail_field(format_args!("field name longer than {COLUMN_NAME_BYTES_MAX} bytes"), name);
            }
            None => group.fail_field(format_args!("field beyond the limit of {COLUMNS_MAX} columns"), name),
        }
        None
    }
}

impl Field {
    /// As [`Self::write_json`], without a conversion for a value that has the type of its column.
    #[inline(always)]
    fn write_member(&self, group: &mut RowGroup, member: &Member<'_>) {
        match (self.leaves.first().filter(|_| self.is_literal), member.token()) {
            (_, Token::Null) => {}
            (Some((leaf, Target { kind: Primitive::Long, .. })), Token::Integer(number))
            | (
                Some((leaf, Target { kind: Primitive::Timestamp { .. }, .. })),
                Token::Time { micros: number, .. },
            ) => {
                group.push(*leaf, TOP_LEVEL, &Scalar::Integer(number));
            }
            (Some((leaf, Target { kind: Primitive::String, .. })), Token::Text | Token::Time { .. }) => {
                group.push(*leaf, TOP_LEVEL, &Scalar::Bytes(member.content()));
            }
            _ => self.convert(group, member.json(), || member.name().unwrap_or_default()),
        }
    }

    fn write_json(&self, group: &mut RowGroup, name: &str, json: &str) {
        self.convert(group, json, || name.into());
    }

    /// Converts a JSON value for its column. It calls `name` only after a failure.
    fn convert<'a>(&self, group: &mut RowGroup, json: &str, name: impl FnOnce() -> Cow<'a, str>) {
        for &(leaf, target) in &self.leaves {
            let unwrapped = target.unwrapped(json);
            let (scalar, is_rounded) = match &unwrapped {
                Some((value, target)) => (Scalar::from_value(value, *target), target.rounds(value)),
                None if target.changes_text(json) => continue,
                None => (Scalar::from_json(json, target), target.rounds_text(json) || target.respells(json)),
            };
            if let Some(scalar) = scalar {
                group.row.is_rounded |= is_rounded;
                return group.push(leaf, TOP_LEVEL, &scalar);
            }
        }

        let name = name();
        if json.starts_with('"') && json::string(json).is_none() {
            group.fail_field("lone surrogate in field", &name);
        }
        refuse(group, &name, json == r#""""#);
    }

    fn refuses_empty(&self, value: &Value) -> bool {
        matches!(value, Value::String(text) if text.is_empty())
            && self.leaves.iter().all(|(_, target)| Scalar::from_value(value, *target).is_none())
    }

    fn write_value(&self, group: &mut RowGroup, value: &Value) {
        if let Some(&(leaf, target)) = self.leaves.first()
            && let Some(scalar) = Scalar::from_value(value, target)
        {
            group.push(leaf, TOP_LEVEL, &scalar);
        }
    }
}
