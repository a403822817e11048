//! The slices of the plans that workers are executing.

use std::collections::BTreeMap;
use std::ops::Range;

use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::offset::Offset;

use super::run::Run;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::partition::Slice;
use crate::log::segment::SegmentNumber;

/// At most one plan per lease.
#[derive(Debug, Clone, Default)]
pub(super) struct Claims {
    /// The leases with a plan, and the first segment of the plan if it is a round.
    leases: BTreeMap<LogIndex, Option<SegmentNumber>>,
    offsets: BTreeMap<TopicPartition, Vec<(LogIndex, Range<Offset>)>>,
}

impl Claims {
    pub(super) fn plans(&self) -> usize {
        self.leases.len()
    }

    /// Returns a test for whether a slice of a partition is in a plan.
    pub(super) fn of(&self, on: TopicPartition) -> impl Fn(&Slice) -> bool {
        let claimed = self.offsets.get(&on).filter(|_| !deliberate_bugs::makes(DeliberateBug::MergeTwice));
        move |slice: &Slice| {
            claimed.is_some_and(|claimed| claimed.iter().any(|(_, offsets)| offsets.contains(&slice.base)))
        }
    }

    pub(super) fn add(&mut self, lease: LogIndex, round: Option<SegmentNumber>, runs: &[Run<'_>]) {
        self.leases.insert(lease, round);
        for run in runs {
            let (Some(first), Some(last)) = (run.slices.first(), run.slices.last()) else { continue };
            let claimed = self.offsets.entry(run.on).or_default();
            if carnax_rpc::DELIBERATE_BUGS
                && claimed.iter().any(|(_, other)| run.slices.iter().any(|slice| other.contains(&slice.base)))
            {
                crate::invariant::merged_twice(run.on);
            }
            claimed.push((lease, first.base..last.end()));
        }
    }

    /// Removes the plans of some leases. Returns the first segment of the rounds among them.
    pub(super) fn release(&mut self, has_ended: impl Fn(LogIndex) -> bool) -> Option<SegmentNumber> {
        let ended: Vec<LogIndex> = self.leases.keys().copied().filter(|lease| has_ended(*lease)).collect();
        if !ended.is_empty() {
            self.offsets.retain(|_, claimed| {
                claimed.retain(|(lease, _)| !ended.contains(lease));
                !claimed.is_empty()
            });
        }
        ended.iter().filter_map(|lease| self.leases.remove(lease).flatten()).min()
    }
}
