//! The way back from a repair that has removed rows: the table returns to its version before the removal, and the records since
//! then are exported again.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use carnax_core::id::Incarnation;
use carnax_core::metadata::TableVersion;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::table::Table;

/// The version before the last removal of rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    /// A restore or a promotion does not keep the files of earlier versions.
    pub incarnation: Incarnation,
    /// Its metadata file.
    pub version: TableVersion,
    /// Its exported offsets.
    pub offsets: Vec<Offset>,
    /// A time at which it was still current.
    pub current_at: Timestamp,
    /// Its files may be deleted from this time on.
    pub expires: Timestamp,
}

impl Table {
    /// Returns this table with the way back from the removal that it begins.
    pub fn with_undo(&self, undo: Undo) -> Self {
        self.with_lineage(|lineage| lineage.undo = Some(undo))
    }

    /// The way back from the last repair. An erasure and a rebuild end it.
    pub fn undo(&self) -> Option<&Undo> {
        self.progress.lineage.as_ref()?.undo.as_ref()
    }

    /// How many repairs were undone. A copy of rows that began before an undo lacks the rows that came back.
    pub fn undone_repairs(&self) -> u64 {
        self.progress.lineage.as_ref().map_or(0, |lineage| lineage.undone)
    }

    /// Returns `earlier` as the version after this one; none if the columns have changed or are changing.
    pub fn returning_to(&self, earlier: &Self) -> Option<Self> {
        if self.rewrite().is_some() || self.metadata.schema().schema_id != earlier.metadata.schema().schema_id
        {
            return None;
        }
        let mut table = earlier
            .with_lineage(|lineage| (lineage.undo, lineage.undone) = (None, self.undone_repairs() + 1));
        table.metadata.last_sequence_number = self.metadata.last_sequence_number;
        table.metadata.last_updated_ms = self.metadata.last_updated_ms;
        Some(table)
    }
}
