//! The commit feed of a frontend.
//!
//! ```text
//! frontend ──▶ WatchPartitions                the first request opens the feed
//!          ◀── FeedNotice { no partitions }   the answer: the request is in effect
//!          ◀── FeedNotice { partitions }      watched partitions have new records
//! ```
//!
//! Each request gets one answer, in order. Every notice brings all tails to one state of the node.
//!
//! Design: `docs/dev/design/commit-feed.md`.

use std::collections::BTreeSet;

use carnax_core::id::{LogIndex, PartitionIndex, TopicId};
use carnax_core::limits;
use carnax_core::offset::Offset;
use serde::{Deserialize, Serialize};

use crate::{BidirectionalCall, Callers, TailChanges};

/// A notification of new commits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitNotice {
    /// The Raft log index of the commit; never decreases within a stream. The first notice has no partitions and
    /// contains the index at which the stream starts.
    pub applied: LogIndex,
    /// Whether earlier notices were dropped: any partition may have new records.
    #[serde(default)]
    pub lagged: bool,
    /// The partitions with new records.
    pub partitions: Vec<PartitionNotice>,
}

/// A partition with new records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionNotice {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The end of the partition, including open transactions. It is reported again when one of them ends.
    pub high_watermark: Offset,
}

/// Changes the partitions that a commit feed reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchPartitions {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<WatchedSubject>,
    /// Subjects to remove; applied before the additions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<WatchedSubject>,
    /// Whether the added partitions get tails. Whole topics never do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tails: bool,
    /// Whether the answer must include everything that was acknowledged before this request (read index).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirm: bool,
}

impl BidirectionalCall for WatchPartitions {
    const NAME: &'static str = "WatchPartitions";
    const CALLERS: Callers = Callers::Frontends;
    type Request = Self;
    type Reply = FeedNotice;
}

/// A partition or a whole topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WatchedSubject {
    pub topic: TopicId,
    /// The partition index; `None` for all partitions of the topic, including future ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<PartitionIndex>,
}

/// The subjects of a commit feed.
///
/// A feed with more than [`WATCHED_SUBJECTS_MAX`](limits::WATCHED_SUBJECTS_MAX) subjects reports all commits until it
/// ends. This bounds its memory without missing commits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchedSubjects {
    subjects: BTreeSet<WatchedSubject>,
    everything: bool,
}

impl WatchedSubjects {
    /// Applies a change.
    pub fn change(&mut self, change: &WatchPartitions) {
        if self.everything {
            return;
        }
        for removed in &change.remove {
            self.subjects.remove(removed);
        }
        for added in &change.add {
            self.subjects.insert(*added);
            if self.subjects.len() > limits::WATCHED_SUBJECTS_MAX {
                *self = Self { subjects: BTreeSet::new(), everything: true };
                return;
            }
        }
    }

    /// Whether the feed reports no partition.
    pub fn is_empty(&self) -> bool {
        !self.everything && self.subjects.is_empty()
    }

    /// Whether the feed reports new records of the partition.
    pub fn include(&self, grown: &PartitionNotice) -> bool {
        let PartitionNotice { topic, partition, .. } = *grown;
        self.everything
            || [Some(partition), None]
                .into_iter()
                .any(|partition| self.subjects.contains(&WatchedSubject { topic, partition }))
    }
}

/// What has changed since the previous notice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedNotice {
    /// The last entry that the notice includes.
    pub applied: LogIndex,
    /// Whether earlier notices of grown partitions were dropped. No change of a tail ever is.
    #[serde(default)]
    pub lagged: bool,
    /// The partitions with new records.
    pub partitions: Vec<PartitionNotice>,
    #[serde(default, skip_serializing_if = "TailChanges::is_empty")]
    pub tails: TailChanges,
}

impl FeedNotice {
    /// Whether it answers a request.
    pub fn is_answer(&self) -> bool {
        self.partitions.is_empty() && !self.lagged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subject(topic: u8, partition: Option<u32>) -> WatchedSubject {
        WatchedSubject { topic: TopicId::from_bytes([topic; 16]), partition: partition.map(PartitionIndex) }
    }

    fn change(add: Vec<WatchedSubject>, remove: Vec<WatchedSubject>) -> WatchPartitions {
        WatchPartitions { add, remove, ..WatchPartitions::default() }
    }

    fn reported(watched: &WatchedSubjects) -> Vec<(u8, u32)> {
        let partitions = (1..=2).flat_map(|topic| (0..2).map(move |partition| (topic, partition)));
        let grown = |(topic, partition)| PartitionNotice {
            topic: TopicId::from_bytes([topic; 16]),
            partition: PartitionIndex(partition),
            high_watermark: Offset(1),
        };
        partitions.filter(|on| watched.include(&grown(*on))).collect()
    }

    #[test]
    fn a_feed_reports_watched_partitions_and_all_commits_beyond_its_limit() {
        let mut watched = WatchedSubjects::default();
        assert!(reported(&watched).is_empty());
        watched.change(&change(vec![subject(1, Some(1)), subject(2, None)], vec![]));
        assert_eq!(reported(&watched), [(1, 1), (2, 0), (2, 1)]);
        let both = vec![subject(2, None)];
        watched.change(&change(both.clone(), both));
        assert_eq!(reported(&watched), [(1, 1), (2, 0), (2, 1)], "removals come first");
        watched.change(&change(vec![], vec![subject(2, None), subject(2, Some(0))]));
        assert_eq!(reported(&watched), [(1, 1)]);

        let many = (0..).take(limits::WATCHED_SUBJECTS_MAX).map(|partition| subject(3, Some(partition)));
        watched.change(&change(many.collect(), vec![subject(1, Some(1))]));
        assert!(reported(&watched).is_empty());
        watched.change(&change(vec![subject(1, Some(1))], vec![]));
        assert_eq!(reported(&watched), [(1, 0), (1, 1), (2, 0), (2, 1)]);
    }
}
