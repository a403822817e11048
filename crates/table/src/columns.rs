//! The columns of a table: the envelope, and those of the values.

mod column;
mod evolution;
mod names;
mod primitive;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub(crate) use column::{Column, Kind, envelope};
pub(crate) use evolution::Evolution;
pub(crate) use primitive::Primitive;

/// The columns of a table. The default has only the envelope.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<Column>", try_from = "Vec<Column>")]
pub struct Columns {
    pub(crate) values: Vec<Column>,
    pub(crate) stage: Stage,
}

/// How freely the next survey can change the existing columns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Files use them, so only Iceberg's promotions are possible.
    #[default]
    Written,
    /// No file uses them, so they can take any wider type.
    Widened,
    /// The user asked for a rebuild, so they can also take a declared type.
    Restarted,
}

impl Columns {
    /// The name and the Iceberg type of each top-level column, starting with the envelope.
    pub fn describe(&self) -> Vec<(String, String)> {
        self.all().into_iter().map(|column| (column.name, column.kind.to_string())).collect()
    }

    /// For each column of [`Columns::describe`], the name of its field in records, if that differs.
    pub fn fields(&self) -> Vec<Option<String>> {
        self.all().into_iter().map(|column| column.doc).collect()
    }

    /// Returns one column for each field, with a type that holds the values of all its columns.
    ///
    /// The columns have new ids, so they suit only a [restarted](crate::Table::restarted) table.
    pub fn widened(&self) -> Self {
        let mut values = Vec::new();
        let mut evolution = Evolution::new(&values, self.last_id(), self.last_id());
        for column in &self.values {
            evolution.require(&mut values, column.field(), &column.kind);
        }
        Self { values, stage: Stage::Widened }
    }

    pub(crate) fn written(&self) -> Self {
        Self { values: self.values.clone(), stage: Stage::Written }
    }

    pub(crate) fn all(&self) -> Vec<Column> {
        [&envelope()[..], &self.values].concat()
    }

    pub(crate) fn last_id(&self) -> i32 {
        envelope().iter().chain(&self.values).map(Column::last_id).fold(0, i32::max)
    }

    /// The number of columns that were added for a type conflict.
    pub(crate) fn conflicts(&self) -> usize {
        conflicts(&self.values)
    }
}

fn conflicts(siblings: &[Column]) -> usize {
    let fields: BTreeSet<_> = siblings.iter().map(Column::field).collect();
    siblings.len() - fields.len()
        + siblings.iter().map(|column| conflicts(column.kind.children())).sum::<usize>()
}

impl From<Columns> for Vec<Column> {
    fn from(columns: Columns) -> Self {
        columns.all()
    }
}

impl TryFrom<Vec<Column>> for Columns {
    type Error = &'static str;

    fn try_from(all: Vec<Column>) -> Result<Self, Self::Error> {
        let values = all.strip_prefix(&envelope()).ok_or("unknown envelope columns")?;
        if !values.iter().all(Column::is_writable) {
            return Err("required column or empty struct");
        }
        Ok(Self { values: values.to_vec(), stage: Stage::Written })
    }
}
