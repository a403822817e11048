//! Notes what [erasure](crate::maintenance::erasure) has to remove.

use carnax_core::id::TopicPartition;
use carnax_core::time::Timestamp;

use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::maintenance::erasure::LogCut;
use crate::state::State;

impl State {
    /// Depends on the level of the cluster, not of an entry, which may have been proposed just before the level was raised.
    pub(crate) fn erases(&self) -> bool {
        self.feature_level() >= Some(FeatureLevel::ERASURE)
    }

    /// Earlier levels did not note dead bytes, so every object that may have had several slices counts as partly dead.
    pub(super) fn begin_erasure(&mut self, at: Moment) {
        self.segments.mark_shared_partly_dead(at.time);
        let topics = self.topics.clone();
        for known in topics.partition_refs().filter(|known| known.partition.log_start.0 > 0) {
            self.note_trimmed(known.on, at.time);
        }
        let had_small_appends = self.inline_window.assigned > 0 || self.topics.quorum_count > 0;
        self.erasure.logged_since = had_small_appends.then_some(at.time);
    }

    /// Notes that the first page or slice of a partition has contained deleted records since a time, if it begins below the
    /// log start.
    pub(super) fn note_trimmed(&mut self, on: TopicPartition, since: Timestamp) {
        let partition = self.topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok());
        let Some(partition) = partition.filter(|_| self.erases()) else { return };
        if partition.has_trimmed_page() {
            self.erasure.trimmed_pages.entry(on).or_insert(since);
        } else if let Some(first) = partition.trimmed_slice() {
            self.segments.mark_partly_dead(first.segment, since);
        }
    }

    /// Runs before the commands of each entry.
    pub(super) fn cut_log_if_due(&mut self, at: Moment) {
        if self.erasure.is_cut_due(self.settings.typed.erase_delay, at.time) {
            self.erasure.cut = Some(LogCut { index: at.index, time: at.time });
            // The snapshots that replace the log contain the inline segments.
            self.erasure.logged_since = (self.segments.inline().len() > 0).then_some(at.time);
        }
    }
}
