//! Erasure: copies of records that would outlast their deletion are removed `erase.delay.ms` after they arise.
//!
//! | copy | noted in | removed by |
//! |---|---|---|
//! | dead bytes in an object with live slices | `Segments::partly_dead` | a merge of the live slices |
//! | records below the log start in a manifest page | `trimmed_pages` | paging in, then the same |
//! | small appends and erased error texts in the Raft log, its snapshots and the backup | `logged_since` | new snapshots at a [`LogCut`] |
//!
//! Design: `docs/dev/design/erasure.md`.

use std::time::Duration;

use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::time::Timestamp;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::key_erasure::KeyErasures;
use super::letter_topics::LetterTopics;

/// Empty below feature level 13.
#[derive(Debug, Clone, Default)]
pub(crate) struct Erasure {
    /// The partitions whose first page begins below the log start, with the time since when.
    pub(crate) trimmed_pages: OrdMap<TopicPartition, Timestamp>,
    /// Since when there are records in entries or snapshots that the last cut does not remove.
    pub(crate) logged_since: Option<Timestamp>,
    pub(crate) cut: Option<LogCut>,
    pub(crate) keys: KeyErasures,
    pub(crate) letter_topics: LetterTopics,
}

/// An entry of the Raft log. Nodes and the backup remove all entries and snapshots before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogCut {
    /// The index of the entry.
    pub index: LogIndex,
    /// Its log time.
    pub time: Timestamp,
}

impl Erasure {
    pub(crate) fn is_cut_due(&self, delay: Duration, now: Timestamp) -> bool {
        self.logged_since.is_some_and(|since| now.since(since) >= delay)
    }

    /// The backup of the former cluster may contain records; the next cut removes it. The delay starts again, which leaves
    /// time to examine it.
    pub(crate) fn cluster_restored(&mut self, has_small_appends: bool, now: Timestamp) {
        self.keys.cluster_restored(now);
        if self.cut.take().is_some() || self.logged_since.is_some() || has_small_appends {
            self.logged_since = Some(now);
        }
    }
}
