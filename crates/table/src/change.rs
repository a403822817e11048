//! What a commit adds to a table and removes from it.

use std::slice::from_ref;

use crate::columns::Columns;
use crate::iceberg::manifest_list::Manifest;
use crate::limits::MANIFEST_FILES_MAX;
use crate::merge::Merge;
use crate::run::{Contents, Run};

/// The difference between two versions. Runs without rows are ignored.
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant, reason = "there is one for each commit")]
pub enum Change {
    /// Adds rows.
    Append {
        /// The result of the last survey.
        columns: Columns,
        /// The new files.
        runs: Vec<Run>,
        /// The number of offsets before these runs that the log no longer had.
        skipped: u64,
    },
    /// Replaces open runs by one with the same rows.
    Merge {
        /// The plan, which may be that of an earlier version.
        merge: Merge,
        /// Without a run that [matches](Merge::matches), the sources are closed as they are.
        run: Option<Run>,
    },
    /// Removes the files whose records are all old.
    Expire {
        /// Exclusive.
        before_ms: i64,
    },
    /// Replaces all rows of some partitions of a compacted topic.
    Rewrite {
        /// The result of the last survey.
        columns: Columns,
        /// The partitions whose files are removed.
        partitions: Vec<u32>,
        /// The new files, each with rows of one partition.
        runs: Vec<Run>,
    },
}

/// The manifests of a table after a change. Those of merged runs are in neither list.
#[derive(Debug)]
pub(crate) struct Remaining<'a> {
    pub kept: Vec<&'a Manifest>,
    /// Their remaining files move to a new manifest of closed runs.
    pub combined: Vec<&'a Manifest>,
}

impl Change {
    /// The new runs, with the level of those that are open.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (&Run, Option<u8>)> {
        let (runs, level) = match self {
            Self::Append { runs, .. } => (&runs[..], Some(0)),
            Self::Rewrite { runs, .. } => (&runs[..], None),
            Self::Merge { merge, run: Some(run) } if merge.matches(run) => (from_ref(run), merge.level),
            Self::Merge { .. } | Self::Expire { .. } => (&[][..], None),
        };
        runs.iter()
            .filter(|run| run.totals().rows > 0)
            .map(move |run| (run, level.filter(|_| !run.totals().is_full())))
    }

    pub(crate) fn remaining<'a>(&self, manifests: &'a [Manifest]) -> Remaining<'a> {
        let (merged, closed): (&[String], &[String]) = match self {
            Self::Merge { merge, run: Some(run) } if merge.matches(run) => (&merge.sources, &[]),
            Self::Merge { merge, .. } => (&[], &merge.sources),
            _ => (&[], &[]),
        };
        let closes_runs = !closed.is_empty() || self.runs().any(|(_, level)| level.is_none());
        let (combined, kept) = manifests.iter().filter(|old| !merged.contains(&old.path)).partition(|old| {
            let has_room = old.open.is_none() && old.contents.totals.files < MANIFEST_FILES_MAX as u64;
            closed.contains(&old.path) || self.removes(&old.contents) || (closes_runs && has_room)
        });
        Remaining { kept, combined }
    }

    /// Whether it removes this file, or may remove one of these files.
    pub(crate) fn removes(&self, files: &Contents) -> bool {
        match self {
            Self::Append { .. } | Self::Merge { .. } => false,
            Self::Expire { before_ms } => files.retained_from_ms < *before_ms,
            Self::Rewrite { partitions, .. } => partitions.iter().any(|index| files.may_have(*index)),
        }
    }

    pub(crate) fn operation(&self) -> &'static str {
        match self {
            Self::Append { .. } => "append",
            Self::Merge { .. } => "replace",
            Self::Expire { .. } => "delete",
            Self::Rewrite { .. } => "overwrite",
        }
    }
}
