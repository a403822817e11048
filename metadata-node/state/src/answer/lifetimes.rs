//! Which slices retention removes at about the same time, so that they can become one slice or page.
//!
//! Retention removes whole slices from the front. A slice therefore stays until it and all earlier ones have expired, and a
//! merge delays only the removal of its first slices. Late records after newer ones wait anyway, and limit no merge.
//!
//! Design: `docs/dev/design/retention.md`.

use std::cell::LazyCell;
use std::time::Duration;

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use crate::State;
use crate::log::partition::Slice;
use crate::log::segment::Moment;
use crate::log::topic::PartitionRef;
use crate::maintenance::merge::RETENTION_FRACTION;
use crate::maintenance::retention::Age;

/// The lifetimes of some slices of a partition.
#[derive(Default)]
pub(super) struct Lifetimes {
    retention: Duration,
    /// In order of offsets; empty if no record expires by age.
    slices: Vec<Lifetime>,
}

struct Lifetime {
    base: Offset,
    age: Age,
    /// The latest expiry of a merged slice that begins with this one.
    expiry_max: Timestamp,
}

impl Lifetimes {
    /// `slices` are in order of offsets.
    pub(super) fn of(state: &State, of: PartitionRef<'_>, slices: &[Slice]) -> Self {
        let config = &of.topic.typed;
        let retention = config.retention.filter(|_| config.cleanup_delete);
        let (Some(retention), Some(first)) = (retention, slices.first()) else { return Self::default() };
        let level = state.served_level();
        let now = state.log_time;
        let holds = LazyCell::new(|| holds(state, of, now));

        // Any earlier slice gives a lower bound for the removal. The previous one is usually merged, and has the newest of
        // many records.
        let previous = Age::at(of.partition, Offset(first.base.0.saturating_sub(1)), &state.segments, level);
        let mut removal = previous.map_or(Timestamp::MIN, |age| age.expiry(retention));

        let mut lifetimes = Vec::with_capacity(slices.len());
        for slice in slices {
            let age = Age::of_slice(of.partition, slice, &state.segments, level);
            let age = age.expect("the segment of a slice is live");
            removal = removal.max(age.expiry(retention));
            let mut expiry_max = removal.saturating_add(retention / RETENTION_FRACTION);

            // Held records can join all others that have expired: the result is due as soon as its hold ends. But a queue's
            // wait counts from the expiry, and grows by the same fraction at most.
            if expiry_max < now {
                let waits = holds.iter().filter(|(from, _)| *from < slice.end()).map(|(_, wait)| *wait);
                let wait = waits.max().unwrap_or_default();
                expiry_max = removal.saturating_add(wait / RETENTION_FRACTION).clamp(expiry_max, now);
            }
            lifetimes.push(Lifetime { base: slice.base, age, expiry_max });
        }
        Self { retention, slices: lifetimes }
    }

    /// The first slices of an adjacent part of the known ones that can be removed together; at least one.
    pub(super) fn together<'a>(&self, slices: &'a [Slice]) -> &'a [Slice] {
        let Some(first) = slices.first() else { return slices };
        let known = &self.slices[self.slices.partition_point(|known| known.base < first.base)..];
        let Some(&Lifetime { expiry_max, .. }) = known.first() else { return slices };

        let mut largest = Timestamp::MIN;
        let fitting = slices.iter().zip(known).take_while(|(slice, Lifetime { age, .. })| {
            largest = largest.max(slice.max_timestamp);
            age.merged_with(largest).expiry(self.retention) <= expiry_max
        });
        &slices[..fitting.count().max(1)]
    }
}

/// The offsets from which on expired records stay, and for how long at most. Queues, tables, mirrors, open transactions and a
/// pause of deletions hold records.
pub(super) fn holds(state: &State, of: PartitionRef<'_>, now: Timestamp) -> Vec<(Offset, Duration)> {
    let level = state.served_level();
    let at =
        Moment { index: state.applied, time: state.retention_time(now, of.topic.typed.retention), level };
    let mut holds = state.groups.queues.holds(&state.topics, at, of.on);
    holds.push((of.partition.stable_offset().min(state.tables.held_from(of)), Duration::MAX));
    if state.deletions_paused_at().is_some() || state.mirrors.leaves_retention_to_source(of, level) {
        holds.push((Offset::ZERO, Duration::MAX));
    }
    holds
}
