//! Drops the inferred columns that no row fills. Their names have come from records, which an erasure may have removed.

use std::collections::BTreeSet;

use crate::columns::{Column, Columns, KEY_FIELD, SCHEMA_ID_FIELD, TYPE_FIELD};
use crate::limits::BOUNDED_COLUMNS_MAX;
use crate::run::Run;
use crate::table::Table;

impl Columns {
    /// The ids of the columns that neither a schema nor `table.types` has declared.
    pub fn inferred_ids(&self) -> BTreeSet<i32> {
        let is_inferred = |column: &&Column| {
            column.notes.source.is_none()
                && !column.notes.is_pinned
                && column.kind.children().is_empty()
                && ![KEY_FIELD, SCHEMA_ID_FIELD, TYPE_FIELD].contains(&column.field())
        };
        self.values.iter().filter(is_inferred).map(|column| column.id).collect()
    }

    fn remove(&mut self, ids: &BTreeSet<i32>) {
        self.values.retain(|column| !ids.contains(&column.id));
        self.history.retired.retain(|old| !ids.contains(&old.successor));
    }
}

impl Run {
    /// Whether it has a value in a top-level primitive column; `None` if only its file can tell.
    pub fn fills(&self, column: i32) -> Option<bool> {
        let nulls = &self.file.statistics.nulls;
        match nulls.iter().find(|(id, _)| *id == column) {
            Some((_, nulls)) => Some(*nulls < self.totals().rows),
            None => (nulls.len() < BOUNDED_COLUMNS_MAX).then_some(false),
        }
    }
}

impl Table {
    /// Returns this table without some empty columns, for a change with [`Reason::DroppedColumns`](crate::Reason).
    pub fn without_columns(&self, ids: &BTreeSet<i32>) -> Self {
        let (mut table, mut columns) = (self.clone(), self.columns().clone());
        columns.history.last_id = columns.last_id();
        columns.remove(ids);
        table.metadata.set_columns(columns);
        if let Some(rewrite) = &mut table.progress.rewrite {
            rewrite.wanted.remove(ids);
        }
        table
    }
}
