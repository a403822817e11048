//! The names that a source table has given to a second column.
//!
//! Only the events between the two columns show this, and compaction or an erasure can remove them before a rebuild.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::marks::Mark;
use crate::limits::COLUMNS_MAX;

/// For each source table and field, the mark below which records have a former column under that name. Source tables have
/// their full names, because a rebuild may meet another one first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReusedNames(BTreeMap<String, BTreeMap<String, Mark>>);

impl ReusedNames {
    /// Notes that a field is another column from `start` on. A rebuild meets earlier uses again, so no mark moves back.
    pub(super) fn note(&mut self, source: &str, field: &str, start: &Mark) {
        let marks = self.0.entry(source.to_owned()).or_default();
        if marks.len() >= COLUMNS_MAX && !marks.contains_key(field) {
            return;
        }

        let mark = marks.entry(field.to_owned()).or_default();
        mark.resize(mark.len().max(start.len()), 0);
        for (offset, start) in mark.iter_mut().zip(start) {
            *offset = (*offset).max(*start);
        }
    }

    /// Returns the reused fields of a source table with their marks.
    pub(super) fn of(&self, source: &str) -> impl Iterator<Item = (&String, &Mark)> {
        self.0.get(source).into_iter().flatten()
    }

    /// Whether any source table has reused the name of a field.
    pub(super) fn has(&self, field: &str) -> bool {
        self.0.values().any(|marks| marks.contains_key(field))
    }
}
