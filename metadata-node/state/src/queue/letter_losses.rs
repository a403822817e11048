//! Finds and counts the dead letters that leave the list of a queue without a redrive.
//!
//! Only the letters that the queue has noted count here. Other records of a shared dead-letter topic neither delay its
//! retention nor count as losses.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

use std::time::Duration;

use carnax_core::holes::HoleSpan;
use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_rpc::MessageRange;

use super::{Queue, Queues, partition_of};
use crate::feature_level::FeatureLevel;
use crate::log::topic::Topics;

/// Partitions of its dead-letter topic in which a queue knows its own letters.
pub(super) const LETTER_PARTITIONS_MAX: usize = 1_000;

impl Queues {
    /// The queues that have noted letters in a topic.
    pub(crate) fn with_letters_in(&self, topic: TopicId) -> impl Iterator<Item = &GroupName> {
        self.by_letter_topic.get(&topic).into_iter().flatten()
    }

    /// For each queue with listed letters in a partition: the first one, and how long retention and compaction wait for it.
    pub(crate) fn letter_holds(
        &self,
        topics: &Topics,
        level: FeatureLevel,
        on: TopicPartition,
    ) -> Vec<(Offset, Duration)> {
        let hold = |name: &GroupName| {
            let queue = self.by_name.get(name)?;
            let listed = self.listed_below(topics, name, on, Offset::MAX);
            let spans = queue.letter_spans(on);
            let first = spans.iter().find_map(|span| overlaps(span, &listed).next())?;
            Some((first.from, queue.retention_wait()))
        };
        let names = self.with_letters_in(on.topic).filter(|_| level >= FeatureLevel::COUNTED_LOSSES);
        names.filter_map(hold).collect()
    }

    /// Counts the listed letters below an offset as forgotten. The partition must still have them.
    pub(crate) fn forget_letters(&mut self, topics: &Topics, on: TopicPartition, before: Offset) {
        for name in self.with_letters_in(on.topic).cloned().collect::<Vec<_>>() {
            let listed = self.listed_below(topics, &name, on, before);
            let count = self.by_name[&name].count_own_letters(on, &listed);
            if count > 0 {
                self.change_known(&name, |queue| queue.forgotten = queue.forgotten.saturating_add(count));
            }
        }
    }

    /// Counts the letters that a command on a whole queue has discarded since `before`.
    pub(crate) fn count_discarded_letters(&mut self, before: &Self, topics: &Topics, name: &GroupName) {
        let Some((former, queue)) = before.by_name.get(name).zip(self.by_name.get(name)) else { return };
        if former.floor == queue.floor && former.noted_letter_topic() == queue.noted_letter_topic() {
            return;
        }

        let count = before.count_noted_letters(topics, name);
        self.change_known(name, |queue| queue.discarded = queue.discarded.saturating_add(count));
    }

    /// Counts the letters that the progress of a queue has finished without sending them back.
    pub(crate) fn count_unsent_letters(
        &mut self,
        progress: &GroupName,
        discarded: &[MessageRange],
        skipped: &[MessageRange],
    ) {
        let Some(source) = self.source_of(progress) else { return };
        self.change_known(&source, |queue| {
            let count = |ranges: &[MessageRange]| -> u64 {
                let partitions = ranges.chunk_by(|a, b| a.on == b.on);
                partitions.map(|parts| queue.count_own_letters(parts[0].on, parts)).sum()
            };
            let [discarded, skipped] = [discarded, skipped].map(count);

            queue.discarded = queue.discarded.saturating_add(discarded);
            queue.skipped = queue.skipped.saturating_add(skipped);
        });
    }

    /// The listed letters of a queue in the topic of its notes, which may be deleted or renamed; never too few.
    pub(super) fn count_noted_letters(&self, topics: &Topics, name: &GroupName) -> u64 {
        let Some(queue) = self.by_name.get(name) else { return 0 };
        let Some((id, topic)) = queue.noted_letter_topic().and_then(|id| Some((id, topics.get(id)?))) else {
            return 0;
        };

        let count = |on| queue.count_own_letters(on, &self.listed_below(topics, name, on, Offset::MAX));
        if queue.notes_all_partitions() {
            return queue.letters.0.keys().copied().map(count).sum();
        }
        topic.partition_refs(id).map(|known| known.on).map(count).sum()
    }

    /// Moves a queue in the index by the topic of its letters.
    pub(super) fn index_letters(
        &mut self,
        name: &GroupName,
        before: Option<TopicId>,
        after: Option<TopicId>,
    ) {
        if before == after {
            return;
        }

        if let Some(topic) = before {
            let others = self.by_letter_topic.remove(&topic).unwrap_or_default().without(name);
            if !others.is_empty() {
                self.by_letter_topic.insert(topic, others);
            }
        }
        if let Some(topic) = after {
            self.by_letter_topic.entry(topic).or_default().insert(name.clone());
        }
    }

    fn listed_below(
        &self,
        topics: &Topics,
        name: &GroupName,
        on: TopicPartition,
        before: Offset,
    ) -> Vec<MessageRange> {
        let Some(partition) = partition_of(topics, on) else { return Vec::new() };
        let range = MessageRange { on, from: partition.log_start, to: before.min(partition.end) };
        self.unfinished_letters(topics, name, range).collect()
    }
}

impl Queue {
    /// The topic that has got its last letters.
    pub(super) fn noted_letter_topic(&self) -> Option<TopicId> {
        self.letters.0.get_min().map(|(on, _)| on.topic)
    }

    /// The value of `retention.wait.ms`.
    pub(super) fn retention_wait(&self) -> Duration {
        Duration::from_millis(self.config.retention_wait_ms.into())
    }

    fn notes_all_partitions(&self) -> bool {
        self.letters.0.len() < LETTER_PARTITIONS_MAX
    }

    /// The spans of its letters. Beyond the limit of partitions, any record can be one.
    fn letter_spans(&self, on: TopicPartition) -> Vec<HoleSpan> {
        let spans = self.letters.of(on);
        if spans.is_empty() && !self.notes_all_partitions() {
            return vec![HoleSpan { from: Offset::ZERO, to: Offset::MAX, empty: Offset::MAX.0 }];
        }
        spans.to_vec()
    }

    /// The number of its letters in some parts of a partition; never too few.
    fn count_own_letters(&self, on: TopicPartition, parts: &[MessageRange]) -> u64 {
        let count = |span: &HoleSpan| {
            let offsets: u64 = overlaps(span, parts).map(|part| part.count()).sum();
            if offsets == 0 || span.records() == 0 {
                return offsets;
            }

            // A joined span also has records of other writers. The links show which of its letters lie outside the parts.
            let linked = self.copies.count_letters(MessageRange { on, from: span.from, to: span.to });
            let inside: u64 = overlaps(span, parts).map(|part| self.copies.count_letters(part)).sum();
            offsets.min(span.empty.saturating_sub(linked.saturating_sub(inside)))
        };
        self.letter_spans(on).iter().map(count).sum()
    }
}

/// The offsets of some parts that lie in a span.
fn overlaps(span: &HoleSpan, parts: &[MessageRange]) -> impl Iterator<Item = MessageRange> {
    let cut = |part: &MessageRange| MessageRange {
        on: part.on,
        from: part.from.max(span.from),
        to: part.to.min(span.to),
    };
    parts.iter().map(cut).filter(|part| part.from < part.to)
}
