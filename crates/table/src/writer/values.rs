//! Fills the value columns of a row.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_schema::{Type, Value};

use super::envelope;
use super::group::{RowGroup, TOP_LEVEL, with_leaves};
use super::typed::{Place, Route, routes};
use crate::columns::{Column, Kind};
use crate::json;
use crate::limits::{COLUMN_NAME_BYTES_MAX, COLUMNS_MAX, JSON_FIELDS_MAX};
use crate::lookup::{ByName, ByType};
use crate::record::{Content, ROOT_FIELD, Record};
use crate::scalar::Scalar;

#[derive(Debug)]
pub(super) struct ValueColumns {
    columns: Vec<Column>,
    fields: Fields,
    routes: ByType<ByName<Route>>,
}

/// The top-level fields that have columns.
#[derive(Debug)]
struct Fields {
    by_name: ByName<Field>,
    /// The number of the current record, from 1.
    record: u64,
}

#[derive(Debug, Default)]
struct Field {
    /// Its primitive columns. JSON without a declared type goes to the first that holds it.
    leaves: Vec<usize>,
    last_record: u64,
}

impl ValueColumns {
    pub(super) fn new(columns: &[Column]) -> Self {
        let mut by_name = ByName::new();
        for (column, leaves) in with_leaves(columns, envelope::LEAVES) {
            let field = by_name.get_or_insert(column.field(), Field::default());
            if let Kind::Primitive(_) = column.kind {
                field.leaves.push(leaves.start);
            }
        }
        Self { columns: columns.to_vec(), fields: Fields { by_name, record: 0 }, routes: ByType::new() }
    }

    pub(super) fn write(&mut self, group: &mut RowGroup, record: &Record<'_>) {
        self.fields.record += 1;
        match record.effective_content() {
            Content::Raw => {}
            Content::Error(reason) => group.fail(reason),
            Content::Plain => match json::fields(record.value.unwrap_or_default()) {
                Ok(fields) => self.write_plain(group, &fields),
                Err(reason) => group.fail(reason),
            },
            Content::Decoded { kind, value } => self.write_typed(group, kind, value, None),
            Content::Declared { kind, value } => self.write_typed(group, kind, value, record.value),
        }
    }

    fn write_plain(&mut self, group: &mut RowGroup, fields: &[(&str, &str)]) {
        if fields.len() > JSON_FIELDS_MAX {
            group.fail(format_args!("too many fields: limit {JSON_FIELDS_MAX}"));
        }
        // The last of duplicate fields counts, as in most JSON parsers.
        for &(name, value) in fields.iter().rev() {
            let Some(name) = json::string(name) else {
                group.fail_field("lone surrogate in field name", name);
                continue;
            };
            if let Some(field) = self.fields.claim(group, &name, value == "null") {
                field.write_json(group, &name, value);
            }
        }
    }

    fn write_typed(&mut self, group: &mut RowGroup, kind: &Arc<Type>, value: &Value, plain: Option<&[u8]>) {
        let original = LazyCell::new(|| {
            let fields = plain.and_then(|plain| json::fields(plain).ok()).unwrap_or_default();
            BTreeMap::from_iter(
                fields.into_iter().filter_map(|(name, json)| Some((json::string(name)?, json))),
            )
        });
        let routes = self.routes.get_or_insert_with(kind, || routes(kind, &self.columns, envelope::LEAVES));
        let mut write = |name: &str, value: &Value| {
            let Some(field) = self.fields.claim(group, name, *value == Value::Null) else { return };
            let route = routes.get(name);
            // Text columns keep the spelling of plain JSON, such as the zone of a time.
            let is_respelled =
                !matches!(value, Value::String(_)) && route.as_ref().is_none_or(|route| route.is_text(group));
            if is_respelled && let Some(json) = original.get(name) {
                return field.write_json(group, name, json);
            }
            match route {
                Some(route) => route.write(group, name, value, Place::default()),
                None => field.write_json(group, name, &value.to_json()),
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
    }
}

impl Fields {
    /// Returns the field if there is a value to write, at most once per record.
    fn claim(&mut self, group: &mut RowGroup, name: &str, is_null: bool) -> Option<&Field> {
        match self.by_name.get(name) {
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
    fn write_json(&self, group: &mut RowGroup, name: &str, json: &str) {
        for &leaf in &self.leaves {
            if let Some(scalar) = Scalar::from_json(json, group.leaves[leaf].kind) {
                return group.push(leaf, TOP_LEVEL, &scalar);
            }
        }
        let is_invalid = json.starts_with('"') && json::string(json).is_none();
        group.fail_field(
            if is_invalid { "lone surrogate in field" } else { "value does not fit its column" },
            name,
        );
    }
}
