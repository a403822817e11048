//! What the metadata of a table stores about a rewrite between its steps.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::columns::Columns;

/// A rewrite in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrite {
    /// The new columns, still with the ids of the old ones.
    pub(crate) wanted: Columns,
    /// A requested rewrite also joins split columns, and forgets empty ones.
    pub is_requested: bool,
    /// The confirmed values that it stores.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fills: Vec<Fill>,
    /// Whether exports wait for its end.
    pub holds_exports: bool,
    /// The sequence number at its start.
    pub(crate) started: i64,
    /// The number of old files that were copied.
    pub files: usize,
    /// The paths of the manifests with the new files.
    pub staged: Vec<String>,
    /// The ids of the columns that have a value in these files.
    pub(crate) filled: BTreeSet<i32>,
}

/// The values of a top-level column in older rows. It has a primitive type, or is a list of one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fill {
    pub field: String,
    pub values: Filling,
    /// The name of the source table whose key in `marks` is empty.
    pub first: String,
    /// The rows of these source tables are older if they are below an offset for each partition.
    pub marks: BTreeMap<String, Vec<u64>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Filling {
    Null,
    Default(String),
    Renamed {
        field: String,
        /// Whether the column of that field leaves the table.
        is_removed: bool,
        /// False keeps what an earlier confirmation has moved, for a source table that was migrated only after it.
        copies_nulls: bool,
    },
}

impl Rewrite {
    /// What remains of it after the snapshot `sequence`, which has the same columns.
    pub(crate) fn after(self, sequence: i64, is_append: bool) -> Self {
        if is_append && !self.holds_exports {
            return self;
        }
        Self { started: sequence, files: 0, staged: Vec::new(), filled: BTreeSet::new(), ..self }
    }
}
