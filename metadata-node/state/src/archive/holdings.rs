//! The archive and snapshots of one incarnation in the object store: what a restore would use, and what can be deleted.

use std::collections::BTreeSet;

use carnax_core::id::LogIndex;

use super::{ArchiveRange, chain};

/// The complete snapshots, and the ranges of the archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Holdings {
    /// By the last entry that they contain.
    pub snapshots: BTreeSet<LogIndex>,
    /// May overlap.
    pub ranges: BTreeSet<ArchiveRange>,
}

/// Objects that can be deleted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Superseded {
    /// Snapshots, by their last entry.
    pub snapshots: Vec<LogIndex>,
    pub ranges: Vec<ArchiveRange>,
    /// Parts of snapshots that end before this entry, complete or not; none if no parts can be deleted.
    pub parts_before: Option<LogIndex>,
}

impl Holdings {
    /// The newest complete snapshot; 0, the empty state, if there is none.
    pub fn base(&self) -> LogIndex {
        self.snapshots.last().copied().unwrap_or(LogIndex(0))
    }

    /// The last entry that a restore recovers; 0 if there is nothing to restore.
    pub fn end(&self) -> LogIndex {
        let base = self.base();
        chain(base, self.ranges.iter().copied().collect()).last().map_or(base, |range| range.last)
    }

    /// Objects that are covered by two later complete snapshots. If the newest snapshot is damaged, the previous one
    /// and the archive after it are still available.
    pub fn superseded(&self) -> Superseded {
        self.second_newest().map(|kept| self.before(kept)).unwrap_or_default()
    }

    /// The snapshot before the newest one.
    pub fn second_newest(&self) -> Option<LogIndex> {
        self.snapshots.iter().rev().nth(1).copied()
    }

    /// Objects that a restore from the snapshot `kept` or a later one does not read.
    pub fn before(&self, kept: LogIndex) -> Superseded {
        Superseded {
            snapshots: self.snapshots.range(..kept).copied().collect(),
            ranges: self.ranges.iter().copied().filter(|range| range.last <= kept).collect(),
            parts_before: Some(kept),
        }
    }
}
