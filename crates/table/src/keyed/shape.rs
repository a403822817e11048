//! The columns of a source table as one event shows them. A migration sends no event, so it is the difference between two
//! shapes, and the values that it has left in older rows are unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_schema::{Field, Meaning, Type, Value};
use serde::{Deserialize, Serialize};

use super::info::{Database, short_hash};
use crate::columns::Primitive;
use crate::limits::{COLUMN_DEPTH_MAX, COLUMN_NAME_BYTES_MAX, COLUMNS_MAX};
use crate::lookup::ByType;
use crate::record::{Content, Operation, Record};

/// In the order of the source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shape(Vec<SourceColumn>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct SourceColumn {
    name: String,
    /// Empty without a schema.
    #[serde(rename = "type")]
    kind: String,
    /// See [`Field::source_type`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    source_type: Option<String>,
}

/// The shape of an event.
#[derive(Debug)]
pub(super) struct EventShape {
    pub id: u64,
    pub shape: Shape,
    /// Empty without a schema.
    pub fields: Vec<Field>,
}

/// Why the older rows of a column are in doubt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Cause {
    Added,
    Dropped,
    AddedAgain,
    Retyped,
    Moved,
    /// Version 0.4 has given them the default of a new column.
    Defaulted,
}

/// Shares the shapes of similar events.
#[derive(Debug)]
pub(super) struct Shapes {
    declared: ByType<Arc<EventShape>>,
    last_undeclared: Option<Arc<EventShape>>,
}

impl Shapes {
    pub(super) fn new() -> Self {
        Self { declared: ByType::new(), last_undeclared: None }
    }

    /// `None` unless the record has all columns of a relational table.
    pub(super) fn of(&mut self, record: &Record<'_>) -> Option<Arc<EventShape>> {
        let Content::Decoded { kind, value } = record.content else { return None };
        let Type::Struct(fields) = &**kind else { return None };
        // Without its envelope, only the name of its type shows that a row is from Debezium.
        let is_relational = record
            .source
            .map_or(record.type_name.ends_with(".Value"), |info| info.facts.database != Database::Documents);
        if !is_relational {
            return None;
        }
        if !fields.is_empty() {
            let declared = || EventShape::new(fields.iter().map(SourceColumn::of), fields.clone());
            return Some(Arc::clone(self.declared.get_or_insert_with(kind, declared)));
        }
        let Value::Struct(values) = value else { return None };
        if record.operation != Operation::Upsert || record.source?.table.is_empty() {
            return None;
        }
        let names = || values.iter().map(|(name, _)| &**name);
        if self.last_undeclared.as_ref().is_none_or(|last| !last.shape.names().eq(names())) {
            let column =
                |name: &str| SourceColumn { name: name.to_owned(), kind: String::new(), source_type: None };
            self.last_undeclared = Some(EventShape::new(names().map(column), Vec::new()));
        }
        self.last_undeclared.clone()
    }
}

impl EventShape {
    fn new(columns: impl Iterator<Item = SourceColumn>, fields: Vec<Field>) -> Arc<Self> {
        let columns = columns.filter(|column| column.name.len() <= COLUMN_NAME_BYTES_MAX);
        let shape = Shape(columns.take(COLUMNS_MAX).collect());
        Arc::new(Self { id: short_hash(serde_json::json!(shape).to_string().as_bytes()), shape, fields })
    }

    /// About its size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.shape.names().map(|name| size_of::<(SourceColumn, Field)>() + name.len()).sum()
    }

    pub(super) fn kind(&self, name: &str) -> Option<&Type> {
        self.fields.iter().find(|field| *field.name == *name).map(|field| &field.kind)
    }
}

impl Shape {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|column| &*column.name)
    }

    /// Whether keys still find their rows after a column has got its type in `new`: it has stayed an integer.
    pub(super) fn keeps_keys(&self, new: &Self, name: &str) -> bool {
        let is_integer =
            |column: &SourceColumn| column.name == name && matches!(&*column.kind, "int" | "long");
        self.0.iter().any(is_integer) && new.0.iter().any(is_integer)
    }

    /// The columns that a migration to `new` may have changed.
    pub(super) fn compare(&self, new: &Self, database: Database) -> BTreeMap<String, Cause> {
        let positions: BTreeMap<_, _> = self.names().zip(0..).collect();
        // The old and the new position of each column that has stayed, in the new order.
        let common: Vec<(usize, usize)> =
            new.names().zip(0..).filter_map(|(name, now)| Some((*positions.get(name)?, now))).collect();
        let mut causes: BTreeMap<_, _> = new.names().map(|name| (name, Cause::Added)).collect();
        causes.extend(self.names().map(|name| (name, Cause::Dropped)));

        // In PostgreSQL, the new names before a column can only be those of renamed columns.
        let (mut next_old, mut next_new) = (0, 0);
        let in_place = common.iter().take_while(|&&(old, now)| {
            let fits =
                old >= next_old && (database != Database::Postgres || now - next_new <= old - next_old);
            (next_old, next_new) = (old + 1, now + 1);
            fits
        });
        let in_place = in_place.count();
        let are_appended = database == Database::Postgres || in_place + 1 == common.len();
        let old_order: BTreeSet<_> = common.iter().map(|(old, _)| *old).collect();
        for (rank, (&(old, now), expected)) in common.iter().zip(old_order).enumerate() {
            let is_moved = match are_appended {
                // Two columns may have exchanged their names.
                true => old != now && common.contains(&(now, old)),
                false => old != expected,
            };
            let name = &*new.0[now].name;
            if are_appended && rank >= in_place {
                causes.insert(name, Cause::AddedAgain);
            } else if self.0[old].has_other_type(&new.0[now]) {
                causes.insert(name, Cause::Retyped);
            } else if is_moved {
                causes.insert(name, Cause::Moved);
            } else {
                causes.remove(name);
            }
        }
        causes.into_iter().map(|(name, cause)| (name.to_owned(), cause)).collect()
    }
}

impl SourceColumn {
    fn of(field: &Field) -> Self {
        // A snapshot and the log describe the same number differently, and the type of a number shows all its changes.
        let is_number = Primitive::of(&field.kind).is_number();
        let source_type = field.source_type.clone().filter(|_| !is_number);
        Self { name: field.name.to_string(), kind: describe(&field.kind, 0), source_type }
    }

    fn has_other_type(&self, other: &Self) -> bool {
        let differ = |own: &str, other: &str| !own.is_empty() && !other.is_empty() && own != other;
        let source_types = [self, other].map(|column| column.source_type.as_deref().unwrap_or_default());
        differ(&self.kind, &other.kind) || differ(source_types[0], source_types[1])
    }
}

/// The text is stored, so it must stay the same.
fn describe(kind: &Type, depth: usize) -> String {
    match kind {
        Type::List(item) if depth < COLUMN_DEPTH_MAX => format!("list<{}>", describe(item, depth + 1)),
        Type::Map(value) if depth < COLUMN_DEPTH_MAX => format!("map<{}>", describe(value, depth + 1)),
        Type::Struct(_) => "struct".to_owned(),
        Type::VariableDecimal | Type::Logical { meaning: Meaning::VariableDecimal, .. } => {
            "decimal".to_owned()
        }
        Type::Logical { meaning: Meaning::Decimal { precision, scale }, .. } => {
            format!("decimal({precision}, {scale})")
        }
        Type::Logical { meaning: Meaning::Time { unit } | Meaning::Timestamp { unit, .. }, .. } => {
            format!("{}({unit})", Primitive::of(kind))
        }
        _ => Primitive::of(kind).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a column, and a capital one has another type.
    fn compare(old: &str, new: &str, database: Database) -> String {
        let column = |letter: char| SourceColumn {
            name: letter.to_lowercase().to_string(),
            kind: letter.is_uppercase().to_string(),
            source_type: None,
        };
        let [old, new] = [old, new].map(|letters| Shape(letters.chars().map(column).collect()));
        let causes = old.compare(&new, database).into_iter().map(|(name, cause)| format!("{name} {cause:?}"));
        causes.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn the_order_of_columns_shows_which_were_added_again() {
        for (old, new, postgres, other) in [
            ("abc", "abc", "", ""),
            ("abc", "abcd", "d Added", "d Added"),
            ("abc", "aBc", "b Retyped", "b Retyped"),
            ("abc", "axc", "b Dropped, x Added", "b Dropped, x Added"),
            ("abcd", "acdb", "b AddedAgain", "b AddedAgain"),
            ("abc", "acb", "b AddedAgain, c Moved", "b AddedAgain, c Moved"),
            ("ab", "axb", "b AddedAgain, x Added", "x Added"),
            ("abc", "axcb", "b AddedAgain, x Added", "b AddedAgain, x Added"),
            ("abcd", "adbc", "b AddedAgain, c AddedAgain", "b Moved, c Moved, d Moved"),
        ] {
            assert_eq!(compare(old, new, Database::Postgres), postgres, "{old} to {new}");
            assert_eq!(compare(old, new, Database::Other), other, "{old} to {new}");
        }
    }
}
