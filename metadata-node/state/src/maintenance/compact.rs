//! Key compaction: the progress of each partition, and when its tombstones can be removed.
//!
//! ```text
//!  log start     removable tombstones     clean until                      stable offset
//!      │  no tombstones  │  one record a key  │  new: the next round reads it │
//!      │  from here …    │  tombstones stay   │  … up to the compaction lag   │
//! ```
//!
//! A tombstone can be removed after it has been in the clean part for `delete.retention.ms`: a reader that started
//! since then finds no older record of its key. One mark per partition is enough for this: an offset, and the time
//! since which everything below it has been clean. When the tombstones below the mark are removed, the next mark is set
//! at the current end of the clean part.
//!
//! A topic that had no key compaction before may have manifest pages. Tombstones are kept as long as pages exist, since
//! these may contain older records of their keys. The leader pages them in, after which the whole partition counts as new.
//!
//! Design: `docs/dev/design/key-compaction.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::FinishCompaction;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::partition::Partition;
use crate::log::segment::Moment;
use crate::log::topic::Topics;

/// The progress of key compaction in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compaction {
    /// Log index and time at which the last round finished. Paging in changes the index, too.
    pub(crate) finished: (LogIndex, Timestamp),
    /// Below this offset, each key has one record.
    pub(crate) clean_until: Offset,
    /// Tombstones may exist below this offset, and everything below it has been clean since this time.
    pub(crate) mark: Option<(Offset, Timestamp)>,
}

/// All partitions that were ever compacted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Compactions(OrdMap<TopicPartition, Compaction>);

impl Default for Compaction {
    fn default() -> Self {
        let finished = (LogIndex(0), Timestamp::EPOCH);
        Self { finished, clean_until: Offset::ZERO, mark: None }
    }
}

impl Compaction {
    /// The offset below which tombstones can be removed, and since when; none if there are none.
    ///
    /// The last record of a partition stays until another one follows, as in Kafka's active segment: readers such as Goka
    /// load a partition until they have received the record before its end.
    pub(crate) fn removable_tombstones(
        &self,
        partition: &Partition,
        delete_retention: Duration,
        now: Timestamp,
    ) -> Option<(Offset, Timestamp)> {
        let (until, clean_since) = self.mark.filter(|_| partition.pages.all().is_empty())?;
        let due_since = clean_since.saturating_add(delete_retention);
        if until < partition.stable_offset() {
            return (due_since <= now).then_some((until, due_since));
        }

        // Nothing was appended since the mark was set, so a later round can only have removed the other tombstones.
        // It keeps the mark if the last record is one.
        let is_done = self.finished.1 > clean_since;
        (due_since <= now && !is_done).then_some((Offset(until.0.saturating_sub(1)), due_since))
    }
}

impl Compactions {
    pub(crate) fn get(&self, on: TopicPartition) -> Compaction {
        self.0.get(&on).copied().unwrap_or_default()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &Compaction)> {
        self.0.iter()
    }

    /// The partitions whose progress differs in another version of the table. The time depends only on the rows that the
    /// versions do not share.
    pub(crate) fn changed_since(&self, former: &Self) -> impl Iterator<Item = TopicPartition> {
        let differences = (!former.0.ptr_eq(&self.0)).then(|| former.0.diff(&self.0));
        differences.into_iter().flatten().map(|difference| {
            let (DiffItem::Add(on, _) | DiffItem::Remove(on, _) | DiffItem::Update { new: (on, _), .. }) =
                difference;
            *on
        })
    }

    /// The partition whose round has finished last.
    pub(crate) fn last_finished(&self) -> Option<TopicPartition> {
        // The time comes first, because paging in changes the index.
        self.0.iter().max_by_key(|(_, known)| (known.finished.1, known.finished.0)).map(|(on, _)| *on)
    }

    /// Records a finished round if it follows the last one; returns whether it does.
    pub(crate) fn finish(
        &mut self,
        topics: &Topics,
        at: Moment,
        request: &FinishCompaction,
    ) -> Result<bool, Problem> {
        let FinishCompaction { on, follows, clean_until, tombstones_until, tombstones_left, .. } = *request;
        let partition = topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok());
        let known = self.get(on);

        // The result is valid only for the progress that its plan saw. In particular, paging in adds older
        // records that the round has not read. Calling these clean would let a later round remove a tombstone
        // and keep its value.
        let Some(partition) = partition.filter(|_| known.finished.0 == follows) else { return Ok(false) };

        let bounds = known.clean_until..=compactable_end(partition);
        if !bounds.contains(&clean_until) || tombstones_until > known.clean_until {
            let detail = format_args!("invalid end of the clean part of {on}: {clean_until}");
            return Err(Problem::new(ErrorCode::InvalidValue, detail));
        }

        // The mark stays until a round has removed the tombstones below it. Moving it with each round would
        // restart its time, so a busy partition would keep all tombstones. A new mark starts now, because
        // readers could see older values until this round. With pages there is none: they may still have such
        // values.
        let mark = known.mark.filter(|(until, _)| *until > tombstones_until);
        let has_pages = !partition.pages.all().is_empty();
        let mark = (tombstones_left && !has_pages).then(|| mark.unwrap_or((clean_until, at.time)));

        self.0.insert(on, Compaction { finished: (at.index, at.time), clean_until, mark });
        Ok(true)
    }

    /// Makes the whole partition new, after older records were added to its slices. Rounds that were planned without them
    /// cannot finish.
    pub(crate) fn start_over(&mut self, on: TopicPartition, at: Moment) {
        let finished = (at.index, self.get(on).finished.1);
        self.0.insert(on, Compaction { finished, ..Compaction::default() });
    }

    pub(crate) fn topic_deleted(&mut self, topic: TopicId) {
        let on = |partition| TopicPartition { topic, partition: PartitionIndex(partition) };
        let gone: Vec<_> = self.0.range(on(0)..=on(u32::MAX)).map(|(on, _)| *on).collect();
        for on in gone {
            self.0.remove(&on);
        }
    }

    /// Adds a row from a snapshot; returns whether it is in order.
    pub(crate) fn restore(&mut self, on: TopicPartition, compaction: Compaction) -> bool {
        let in_order = self.0.get_max().is_none_or(|(last, _)| *last < on);
        self.0.insert(on, compaction);
        in_order
    }
}

/// Rounds end at the stable offset. Otherwise, a record that is not readable yet, or never, could replace one that is.
pub(crate) fn compactable_end(partition: &Partition) -> Offset {
    if deliberate_bugs::makes(DeliberateBug::CompactPastStable) {
        partition.end
    } else {
        partition.stable_offset()
    }
}
