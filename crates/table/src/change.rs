//! What a commit adds to a table and removes from it.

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

/// What a change does with a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Keep,
    Drop,
    /// Its remaining files move to a new manifest of closed runs.
    Combine,
}

impl Change {
    /// The new runs, with the level of those that are open.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (&Run, Option<u8>)> {
        let (runs, level) = match self {
            Self::Append { runs, .. } => (&runs[..], Some(0)),
            Self::Rewrite { runs, .. } => (&runs[..], None),
            Self::Merge { merge, run: Some(run) } if merge.matches(run) => {
                (std::slice::from_ref(run), merge.level)
            }
            Self::Merge { .. } | Self::Expire { .. } => (&[][..], None),
        };
        runs.iter()
            .filter(|run| run.totals().rows > 0)
            .map(move |run| (run, level.filter(|_| !run.totals().is_full())))
    }

    pub(crate) fn action(&self, manifest: &Manifest) -> Action {
        let closes_sources = matches!(self, Self::Merge { .. }) && self.runs().next().is_none();
        if matches!(self, Self::Merge { merge, .. } if merge.sources.contains(&manifest.path)) {
            return if closes_sources { Action::Combine } else { Action::Drop };
        }
        let closes_runs = closes_sources || self.runs().any(|(_, level)| level.is_none());
        let has_room = manifest.open.is_none() && manifest.contents.totals.files < MANIFEST_FILES_MAX as u64;
        if self.removes(&manifest.contents) || (closes_runs && has_room) {
            Action::Combine
        } else {
            Action::Keep
        }
    }

    /// Whether it removes this file, or may remove one of these files.
    pub(crate) fn removes(&self, files: &Contents) -> bool {
        match self {
            Self::Append { .. } | Self::Merge { .. } => false,
            Self::Expire { before_ms } => files.retained_from_ms < *before_ms,
            Self::Rewrite { partitions, .. } => partitions
                .iter()
                .any(|partition| (files.partition_min..=files.partition_max).contains(partition)),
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
