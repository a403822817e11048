//! The owner of a table states what older rows have in a new column, which no event says. A rewrite then stores it.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::lineage::{Lineage, SourceTable};
use super::marks::{Mark, is_within, source_name};
use super::new_column::NewColumn;
use super::shape::Cause;
use crate::columns::Columns;
use crate::limits::{COLUMN_NAME_BYTES_MAX, COLUMNS_MAX, CONFIRMED_COLUMNS_MAX, CONFIRMED_VALUE_BYTES_MAX};
use crate::rewrite_state::{Fill, Filling};
use crate::table::Table;

/// What the rows that are older than a column have in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Confirmation {
    /// The name in queries.
    pub column: String,
    /// Their values in the source.
    pub values: OlderValues,
}

/// The values of older rows in a new column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OlderValues {
    /// All are null.
    Null,
    /// All have this value, as text. A list is JSON.
    Default(String),
    /// They are in the column with this name.
    RenamedFrom(String),
}

/// Why a [`Confirmation`] is not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ConfirmationRefusal {
    #[error("expected 1 to {CONFIRMED_COLUMNS_MAX} different columns")]
    Count,
    #[error("an earlier confirmation is still being applied; repeat the command after its rewrite")]
    Running,
    #[error("column {0:?} is not uncertain")]
    NotInDoubt(String),
    #[error("the rows that are older than column {0:?} are not known; take a snapshot, and repair the table")]
    UnknownRows(String),
    #[error("column {0:?} not found; without schemas, a field gets its column with its first value")]
    NoColumn(String),
    #[error("column {0:?} is uncertain itself; confirm it first")]
    DoubtedOrigin(String),
    #[error(
        "column {column:?} may still have the values of {successor:?}; confirm that column first, or both in one command"
    )]
    OpenSuccessor { column: String, successor: String },
    #[error("value for column {0:?} too long: limit {CONFIRMED_VALUE_BYTES_MAX} bytes")]
    TooLong(String),
    #[error("column {column:?} of type {kind:?} cannot hold these values exactly")]
    Misfit { column: String, kind: String },
    #[error("column {0:?} is NOT NULL in the source, so older rows have values in it")]
    Required(String),
    #[error(
        "the schema of its event gives column {0:?} another default; if the declaration is right, confirm it"
    )]
    OtherDefault(String),
    #[error(
        "table.types has an entry for {0:?}, which was another column; first remove it, or give it the new name of that column"
    )]
    Pinned(String),
    #[error("name of a column too long: limit {COLUMN_NAME_BYTES_MAX} bytes")]
    NameTooLong,
    #[error(
        "the last event already has column {0:?}; if the migration has run, confirm it with `carnax table repair`, and if \
         the name is used again, first change a row of the source"
    )]
    Exists(String),
    #[error("the last event has no column {0:?} to rename; give its name in the source")]
    NotInSource(String),
    #[error("column {0:?} is part of the key, so its rename needs a snapshot and a repair")]
    Key(String),
    #[error(
        "too many declared columns: limit {CONFIRMED_COLUMNS_MAX} that no event has shown, and {COLUMNS_MAX} in all"
    )]
    TooManyDeclared,
}

impl Table {
    /// Returns this table without the doubts about some columns, or with the rewrite that ends them. `declared` are its
    /// columns with the declared types.
    ///
    /// # Errors
    ///
    /// The reason why one of the confirmations cannot be applied.
    pub fn confirming(
        &self,
        confirmations: &[Confirmation],
        declared: &Columns,
    ) -> Result<Self, ConfirmationRefusal> {
        check_limits(confirmations)?;
        let fields: BTreeSet<_> =
            confirmations.iter().map(|own| self.columns().field_of(&own.column)).collect();
        if fields.len() < confirmations.len() {
            return Err(ConfirmationRefusal::Count);
        } else if self.is_confirming() {
            return Err(ConfirmationRefusal::Running);
        }

        let (mut lineage, mut fills) = (self.lineage_or_new(), Vec::new());
        for Confirmation { column, values } in confirmations {
            if let OlderValues::RenamedFrom(name) = values {
                lineage.doubt_reused_name(self.columns().field_of(name), self.columns().field_of(column));
            }
        }
        for confirmation in confirmations {
            let field = self.columns().field_of(&confirmation.column);
            match self.fill_for(&lineage, field, confirmation)? {
                Some(fill) => fills.push(fill),
                None => lineage.tables.values_mut().for_each(|table| table.end_doubt(field)),
            }
            if confirmation.values == OlderValues::Null && fills.iter().all(|fill| fill.field != field) {
                lineage.note_addition(field, None);
            }
        }
        for Fill { field, .. } in &fills {
            if let Some(successor) =
                lineage.tables.values().find_map(|table| table.open_successor(field, &fields))
            {
                let name = |field: &str| self.columns().name_of(field).to_owned();
                return Err(ConfirmationRefusal::OpenSuccessor {
                    column: name(field),
                    successor: name(successor),
                });
            }
        }

        let mut table = self.clone();
        table.set_lineage(lineage);
        if fills.is_empty() { Ok(table) } else { table.rewriting_with(declared, fills) }
    }

    /// Whether a rewrite is storing confirmed values.
    pub fn is_confirming(&self) -> bool {
        self.rewrite().is_some_and(|rewrite| !rewrite.fills.is_empty())
    }

    /// The fields and the rows of all finished confirmations. The values are only in the files.
    pub(crate) fn earlier_fills(&self) -> Vec<Fill> {
        let Some(lineage) = &self.progress.lineage else { return Vec::new() };
        let mut fields = BTreeMap::<String, BTreeMap<String, Mark>>::new();
        for (key, table) in &lineage.tables {
            for (field, mark) in &table.confirmed {
                fields.entry(field.clone()).or_default().insert(key.clone(), mark.clone());
            }
        }
        fields
            .into_iter()
            .map(|(field, marks)| Fill { field, values: Filling::Null, first: lineage.first.clone(), marks })
            .collect()
    }

    /// Ends the doubts about the columns that a rewrite has filled.
    pub(crate) fn note_filled(&mut self, fills: &[Fill]) {
        let Some(lineage) = &mut self.progress.lineage else { return };
        let origins: BTreeMap<_, _> =
            fills.iter().filter_map(|fill| Some((fill.field.as_str(), fill.origin()?))).collect();
        for (key, table) in &mut lineage.tables {
            let shape = table.shape.and_then(|id| lineage.shapes.get(&id));
            if shape
                .zip(table.inserted.as_ref())
                .is_some_and(|(shape, field)| shape.has_reused_name(field, &origins))
            {
                table.end_shift();
            }

            for Fill { field, values, marks, .. } in fills {
                table.end_doubt(field);
                if let Filling::Renamed { field, is_removed: true, .. } = values {
                    table.dropped.remove(field);
                    // The records of older rows still have this name, which a new column can get.
                    table.confirmed.remove(field);
                    marks.get(key).into_iter().for_each(|mark| table.note_outdated(field, mark));
                }
            }
        }

        for Fill { field, values, .. } in fills {
            match values {
                Filling::Null => lineage.note_addition(field, None),
                Filling::Default(text) => lineage.note_addition(field, Some(text)),
                Filling::Renamed { field: old, is_removed: true, .. } => {
                    lineage.declared.forget_addition(old);
                    lineage.declared.renames.insert(old.clone(), field.clone());
                }
                // The statement about the former column does not hold for the one that has its name now.
                Filling::Renamed { field: old, .. } if fills.iter().all(|fill| fill.field != *old) => {
                    lineage.declared.forget_addition(old);
                }
                Filling::Renamed { .. } => {}
            }
        }
    }

    /// `None` if the older rows already have the values.
    fn fill_for(
        &self,
        lineage: &Lineage,
        field: &str,
        Confirmation { column, values }: &Confirmation,
    ) -> Result<Option<Fill>, ConfirmationRefusal> {
        let doubted = || lineage.tables.iter().filter(|(_, table)| table.causes.contains_key(field));
        // With Protobuf, version 0.5 has given a new field the column of a dropped one.
        let has_aliases = self.columns().of_field(field).is_some_and(|own| !own.notes.aliases.is_empty());
        let are_null = !has_aliases && doubted().all(|(_, table)| table.causes[field] == Cause::Added);
        let is_required =
            doubted().any(|(_, table)| table.added.get(field).is_some_and(|own| own.is_required));
        // An event from before an earlier confirmation has come again, and its value is not null.
        let was_confirmed = doubted()
            .any(|(_, table)| table.confirmed.contains_key(field) && !table.added.contains_key(field));
        match values {
            _ if doubted().next().is_none() => return Err(ConfirmationRefusal::NotInDoubt(column.clone())),
            OlderValues::Null if is_required => return Err(ConfirmationRefusal::Required(column.clone())),
            OlderValues::Null if are_null && !was_confirmed => return Ok(None),
            OlderValues::RenamedFrom(old)
                if self.columns().field_of(old) != field
                    && self.columns().is_one_column(self.columns().field_of(old), field) =>
            {
                // The column may have the values of a former one with its name instead.
                if lineage.reused.has(field) {
                    return Err(ConfirmationRefusal::UnknownRows(column.clone()));
                }
                return Ok(None);
            }
            _ => {}
        }

        let marks = doubted().map(|(key, table)| Some((key.clone(), table.added.get(field)?.mark.clone())));
        let marks: Option<BTreeMap<_, _>> = marks.collect();
        let marks = marks.ok_or_else(|| ConfirmationRefusal::UnknownRows(column.clone()))?;

        let values = match values {
            OlderValues::Null => Filling::Null,
            OlderValues::Default(text) => Filling::Default(text.clone()),
            OlderValues::RenamedFrom(name) => {
                let origin = self.columns().field_of(name);
                if doubted().any(|(_, table)| table.added.get(origin).is_some_and(|own| own.follows_doubt)) {
                    return Err(ConfirmationRefusal::UnknownRows(name.clone()));
                }
                if origin == field || !doubted().all(|(key, table)| table.has_values_of(origin, &marks[key]))
                {
                    return Err(ConfirmationRefusal::DoubtedOrigin(name.clone()));
                }
                let is_removed = !lineage.tables.values().any(|table| lineage.has_field(table, origin));
                Filling::Renamed { field: origin.to_owned(), is_removed, copies_nulls: !are_null }
            }
        };
        Ok(Some(Fill { field: field.to_owned(), values, first: lineage.first.clone(), marks }))
    }
}

pub(super) fn check_limits(confirmations: &[Confirmation]) -> Result<(), ConfirmationRefusal> {
    let columns = BTreeSet::from_iter(confirmations.iter().map(|own| &own.column));
    if columns.len() < confirmations.len() || !(1..=CONFIRMED_COLUMNS_MAX).contains(&columns.len()) {
        return Err(ConfirmationRefusal::Count);
    }

    for Confirmation { column, values } in confirmations {
        match values {
            _ if column.len() > COLUMN_NAME_BYTES_MAX => return Err(ConfirmationRefusal::NameTooLong),
            OlderValues::RenamedFrom(old) if old.len() > COLUMN_NAME_BYTES_MAX => {
                return Err(ConfirmationRefusal::NameTooLong);
            }
            OlderValues::Default(text) if text.len() > CONFIRMED_VALUE_BYTES_MAX => {
                return Err(ConfirmationRefusal::TooLong(column.clone()));
            }
            _ => {}
        }
    }
    Ok(())
}

impl Lineage {
    /// If a source table has renamed `origin` to `field` and still sends `origin`, that is a new column. The order of the
    /// columns does not show this if it directly follows the renamed one.
    fn doubt_reused_name(&mut self, origin: &str, field: &str) {
        let is_reused = |table: &SourceTable| {
            !table.causes.contains_key(origin)
                && self.has_field(table, origin)
                && self.has_field(table, field)
        };
        let keys = self.tables.iter().filter(|(_, table)| is_reused(table)).map(|(key, _)| key.clone());
        let keys: Vec<String> = keys.collect();
        for key in keys {
            let table = self.table(&key);
            let Some(mark) = table.added.get(field).map(|own| own.mark.clone()) else { continue };
            table.doubt(origin, Cause::AddedAgain);
            table.added.insert(origin.to_owned(), NewColumn { mark: mark.clone(), ..NewColumn::default() });
            self.reused.note(source_name(&key, &self.first), origin, &mark);
        }
    }

    /// Whether a source table still sends a field.
    fn has_field(&self, table: &SourceTable, field: &str) -> bool {
        let shape = table.shape.and_then(|id| self.shapes.get(&id));
        !table.dropped.contains(field) && shape.is_some_and(|shape| shape.has(field))
    }
}

impl SourceTable {
    /// A field, other than the `confirmed` ones, to which the former column of `field` may have been renamed. A fill of
    /// `field` would overwrite the only copy of its values.
    fn open_successor(&self, field: &str, confirmed: &BTreeSet<&str>) -> Option<&str> {
        let own = self.added.get(field).filter(|_| self.causes.get(field) == Some(&Cause::AddedAgain))?;
        let no_younger = self.added.iter().filter(|(_, other)| is_within(&other.mark, &own.mark));
        no_younger.map(|(name, _)| name.as_str()).find(|name| !confirmed.contains(name))
    }

    /// Whether the rows below a mark have the values that a field had then. A later column with its name changes none.
    fn has_values_of(&self, field: &str, mark: &Mark) -> bool {
        self.causes.get(field).is_none_or(|cause| {
            *cause == Cause::AddedAgain && self.added.get(field).is_some_and(|own| is_within(mark, &own.mark))
        })
    }
}
