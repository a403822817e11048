//! What a commit adds to a table and removes from it.

use std::collections::BTreeSet;

use crate::columns::Columns;
use crate::error::Error;
use crate::iceberg::manifest::Entry;
use crate::iceberg::manifest_list::Manifest;
use crate::limits::MANIFEST_FILES_MAX;
use crate::merge::{Merge, level_of_size};
use crate::rewrite_state::Rewrite;
use crate::run::{Contents, Run, Totals};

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
    /// Replaces open runs by fewer ones with the same rows.
    Merge {
        /// The plan, which may be that of an earlier version.
        merge: Merge,
        /// The new files. With `None`, the sources are closed as they are.
        runs: Option<Vec<Run>>,
    },
    /// Removes the files whose rows were all exported before a time.
    Expire {
        /// Exclusive.
        before_ms: i64,
    },
    /// Replaces single files.
    Replace {
        /// The columns of the new files. Only an export changes those of the table.
        columns: Columns,
        /// Files from the manifests of this or an earlier version.
        removed: Vec<Run>,
        /// The new files.
        runs: Vec<Run>,
        /// How the rows change.
        reason: Reason,
    },
    /// A step of a rewrite, other than the last. It makes no snapshot.
    Stage {
        /// The rewrite before the step.
        from: Rewrite,
        /// The number of old files that it has copied.
        files: usize,
        /// The new files.
        runs: Vec<Run>,
    },
    /// Stores the start or the end of a rewrite, without a snapshot.
    Progress,
}

/// Why files are replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// New records change rows. The new runs are open.
    Export,
    /// The rows stay the same.
    Compaction,
    /// Rows are removed, also from the history: all snapshots that have more rows than the new one are dropped.
    Erasure,
    /// No file changes, but the table has lost columns. All earlier snapshots and manifests name them, and are dropped.
    DroppedColumns,
}

/// The manifests of a table after a change.
#[derive(Debug, Default)]
pub(crate) struct Remaining<'a> {
    pub kept: Vec<&'a Manifest>,
    /// Their remaining files move to a new manifest of closed runs.
    pub combined: Vec<&'a Manifest>,
    /// All their files are removed.
    pub dropped: Vec<&'a Manifest>,
}

impl Change {
    /// The new runs, with the level of those that are open.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (&Run, Option<u8>)> {
        let (runs, level) = match self {
            Self::Append { runs, .. } | Self::Replace { runs, reason: Reason::Export, .. } => {
                (&runs[..], Some(0))
            }
            Self::Replace { runs, .. } => (&runs[..], None),
            Self::Merge { merge, runs: Some(runs) } => (&runs[..], merge.level),
            Self::Merge { .. } | Self::Expire { .. } | Self::Stage { .. } | Self::Progress => (&[][..], None),
        };
        let small: Totals = runs.iter().map(Run::totals).filter(|totals| !totals.is_full()).sum();
        // Runs with keys shrink, so their size decides.
        let has_keys = runs.iter().any(|run| run.file.contents.key_index.is_some());
        let level = if has_keys { Some(level_of_size(small)) } else { level };
        runs.iter()
            .filter(|run| run.totals().rows > 0)
            .map(move |run| (run, level.filter(|_| !run.totals().is_full() && !small.is_full())))
    }

    pub(crate) fn remaining<'a>(&self, manifests: &'a [Manifest]) -> Remaining<'a> {
        let (merged, closed): (&[String], &[String]) = match self {
            Self::Merge { merge, runs: Some(_) } => (&merge.sources, &[]),
            Self::Merge { merge, .. } => (&[], &merge.sources),
            _ => (&[], &[]),
        };
        let closes_runs = !closed.is_empty() || self.runs().any(|(_, level)| level.is_none());
        let mut remaining = Remaining::default();
        for old in manifests {
            let has_room = old.open.is_none() && old.contents.totals.files < MANIFEST_FILES_MAX as u64;
            let sequences = old.sequence_min..=old.origin.sequence;
            let may_lose_files = self.drops_columns()
                || self.removes(&old.contents)
                || self.replaced().iter().any(|run| sequences.contains(&run.sequence));
            if merged.contains(&old.path) {
                remaining.dropped.push(old);
            } else if closed.contains(&old.path) || may_lose_files || (closes_runs && has_room) {
                remaining.combined.push(old);
            } else {
                remaining.kept.push(old);
            }
        }
        remaining
    }

    /// Takes the files that it removes from those of the combined manifests.
    pub(crate) fn take_removed(&self, entries: &mut Vec<Entry>) -> Result<Vec<Entry>, Error> {
        let mut replaced: BTreeSet<_> = self.replaced().iter().map(Run::path).collect();
        let is_removed =
            |Entry { file, .. }: &mut Entry| replaced.remove(&*file.path) || self.removes(&file.contents);
        let removed = entries.extract_if(.., is_removed).collect();
        if replaced.is_empty() { Ok(removed) } else { Err(Error::Stale) }
    }

    /// Whether it makes a snapshot. Streams stop at one that may remove rows.
    pub(crate) fn is_visible(&self) -> bool {
        match self {
            Self::Stage { .. } | Self::Progress => false,
            Self::Replace { reason: Reason::Erasure, removed, .. } => !removed.is_empty(),
            _ => true,
        }
    }

    pub(crate) fn drops_columns(&self) -> bool {
        matches!(self, Self::Replace { reason: Reason::DroppedColumns, .. })
    }

    pub(crate) fn operation(&self) -> &'static str {
        match self {
            Self::Append { .. } | Self::Stage { .. } | Self::Progress => "append",
            Self::Merge { .. } | Self::Replace { reason: Reason::Compaction, .. } => "replace",
            Self::Expire { .. } => "delete",
            Self::Replace { .. } => "overwrite",
        }
    }

    fn replaced(&self) -> &[Run] {
        if let Self::Replace { removed, .. } = self { removed } else { &[] }
    }

    /// Whether it removes a file for its contents, or may remove one of several files.
    fn removes(&self, files: &Contents) -> bool {
        matches!(self, Self::Expire { before_ms } if files.retained_from_ms < *before_ms)
    }
}
