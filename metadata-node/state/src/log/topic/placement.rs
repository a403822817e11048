//! Follows where the keys of a topic are, through appends and added partitions.
//!
//! Design: `docs/dev/design/key-reads.md`.

use std::sync::Arc;

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_rpc::keys::KeyModulus;

use super::Topic;
use crate::feature_level::FeatureLevel;
use crate::log::partition::LostStrays;
use crate::log::segment::{Moment, Segments};

impl Topic {
    /// Notes the keys of the records that a partition gets next.
    pub(crate) fn note_keys(&mut self, index: PartitionIndex, modulus: KeyModulus, is_conditional: bool) {
        let count = self.partition_count();
        // A single partition has no strays. Its default is also what they are after a growth.
        if count == 1 {
            return;
        }

        let stray_appends = self.stray_appends;
        let partition = self.partition_mut(index).expect("the caller has found the partition");
        let strays = &mut partition.strays;
        if !modulus.fits(count) {
            strays.extend(partition.log_start..partition.end, modulus);
            self.stray_appends = stray_appends.saturating_add(1);
            return;
        }

        strays.until = strays.until.min(partition.end);
        // A condition covers only this partition. If the record counted as the newest one, it would hide a stray value that
        // has arrived between the writer's read and its append.
        let may_be_overtaken = is_conditional && stray_appends > 0;
        if !may_be_overtaken && strays.newer.is_none_or(|(appends, _)| appends != stray_appends) {
            strays.newer = Some((stray_appends, partition.end));
        }
    }

    /// Whether a record may be outside the partition of its key.
    pub(crate) fn may_have_strays(&self) -> bool {
        let mut ranges = self.partitions.iter().map(|own| own.strays.within(own.log_start..own.end));
        self.partition_count() > 1 && ranges.any(|range| !range.is_empty())
    }

    /// The modulus of the keys of all records.
    pub(crate) fn key_modulus(&self) -> KeyModulus {
        let with_strays =
            self.partitions.iter().filter(|own| !own.strays.within(own.log_start..own.end).is_empty());
        with_strays.fold(KeyModulus(self.partition_count()), |modulus, own| modulus.and(own.strays.modulus))
    }

    /// Notes the stray values that a partition is about to lose with its records below an offset.
    pub(crate) fn note_trim(
        &mut self,
        at: Moment,
        index: PartitionIndex,
        before: Offset,
        segments: &Segments,
    ) {
        if at.level < FeatureLevel::LOST_STRAYS || self.partition_count() == 1 {
            return;
        }

        let partition = self.partition_mut(index).expect("the caller has found the partition");
        let lost = partition.strays.within(partition.log_start..before);
        if lost.is_empty() {
            return;
        }

        let last = Offset(lost.end.0.saturating_sub(1));
        let appended = match partition.pages.first_ending_after(last) {
            Some(page) => Some(page.append_time()),
            None => partition.slices.some_from(last, 1).pop().and_then(|slice| slice.append_time(segments)),
        };
        let lost = LostStrays { appended: appended.unwrap_or(at.time), modulus: partition.strays.modulus };
        partition.lost_strays = Some(lost.and(partition.lost_strays));
    }

    /// Notes that partitions are about to be added. That can move a key to one of its stray values, although the deleted
    /// records of its former partition were newer.
    pub(super) fn note_growth(&mut self, at: Moment) {
        if at.level < FeatureLevel::LOST_STRAYS || !self.may_have_strays() {
            return;
        }

        let lost = LostStrays { appended: at.time, modulus: KeyModulus(self.partition_count()) };
        for partition in self.partitions.iter_mut().filter(|partition| partition.log_start > Offset::ZERO) {
            let all = lost.and(partition.lost_strays);
            Arc::make_mut(partition).lost_strays = Some(all);
        }
    }

    /// Adds empty partitions, which moves most keys.
    pub(super) fn add_partitions(&mut self, added: u32) {
        if added == 0 {
            return;
        }

        let former_count = self.partition_count();
        for partition in self.partitions.iter_mut() {
            let strays = partition.strays.after_growth(partition.log_start..partition.end, former_count);
            if strays != partition.strays {
                Arc::make_mut(partition).strays = strays;
            }
        }
        self.partitions.extend((0..added).map(|_| Arc::default()));
    }
}
