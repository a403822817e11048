//! Key compaction: which partitions need it, and the plan of a round.
//!
//! Design: `docs/dev/design/key-compaction.md`.

pub(super) mod planner;

use std::ops::ControlFlow;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::{CompactionRound, SourceSlice, TopicConfig, TopicSearch};

use super::planned;
use super::timestamp_type::CommonTimestampType;
use crate::State;
use crate::log::partition::{Partition, Slice};
use crate::log::segment::Moment;
use crate::log::topic::{PartitionRef, Topic};
use crate::maintenance::compact::{Compaction, compactable_end};
use crate::maintenance::merge::RETENTION_FRACTION;

/// A partition that needs a round of key compaction.
pub(super) struct CompactionCandidate {
    on: TopicPartition,
    pub(super) due_since: Timestamp,
    /// The size of the partition.
    bytes: u64,
    known: Compaction,
    tombstones_until: Offset,
    /// The round ends before this offset.
    until: Offset,
}

/// The round that a partition needs, if any.
pub(super) fn compaction_candidate(
    state: &State,
    PartitionRef { on, topic, partition }: PartitionRef<'_>,
    now: Timestamp,
) -> Option<CompactionCandidate> {
    let config = &topic.typed;
    if !config.cleanup_compact {
        return None;
    }
    let mut known = state.compactions.get(on);
    if state.tables.needs_tombstones(PartitionRef { on, topic, partition }, &known) {
        known.mark = None;
    }
    let (due_since, until) = range_to_compact(state, PartitionRef { on, topic, partition }, &known, now)?;
    let time = state.retention_time(now, Some(config.delete_retention));
    let removable = known.removable_tombstones(partition, config.delete_retention, time);
    let tombstones_until = removable.map_or(Offset::ZERO, |(until, _)| until);
    let bytes = partition.slices.summary().bytes;
    Some(CompactionCandidate { on, due_since, bytes, known, tombstones_until, until })
}

/// Since when a partition needs a round, and the offset at which that round ends; none if it needs no round.
///
/// A round is due when `min.cleanable.dirty.ratio` of the compactable bytes are new, when a new record is older than
/// `max.compaction.lag.ms`, or when tombstones can be removed. It waits for `compact.interval.ms` after the last round, or
/// for that lag if it is shorter, unless many new bytes have arrived.
///
/// A round ends at the exported offset of a table. For the lag, it passes that offset with records that are older than the
/// plan of any export that can still commit. Until that lag, it also ends where a queue still needs the records.
fn range_to_compact(
    state: &State,
    of @ PartitionRef { topic, partition, .. }: PartitionRef<'_>,
    known: &Compaction,
    now: Timestamp,
) -> Option<(Timestamp, Offset)> {
    let config = &topic.typed;
    let slices = &partition.slices;
    // This applies even if everything below the mark was trimmed: the round sets the next mark.
    let removable = known
        .removable_tombstones(
            partition,
            config.delete_retention,
            state.retention_time(now, Some(config.delete_retention)),
        )
        .filter(|_| has_clean_slices(partition, known));
    let all_new = slices.bytes_from(known.clean_until);
    if all_new == 0 && removable.is_none() {
        return None;
    }
    let next_round = next_round(state, config, known);
    if next_round > now && all_new < limits::COMPACT_BYTES_ENOUGH {
        return None;
    }
    if !one_plan_covers(partition, known.clean_until) {
        return None;
    }
    let clean_bytes = slices.summary().bytes.saturating_sub(all_new);
    let is_overdue = is_overdue(state, of, now);
    let enough = |new: u64| {
        new > 0 && (is_overdue || config.min_cleanable_ratio.is_reached(new, clean_bytes.saturating_add(new)))
    };
    let mut since = removable.map(|(_, since)| since);
    let mut new_bytes = 0_u64;
    let mut until = known.clean_until;
    if removable.is_some() || enough(all_new) {
        let mut first = None;
        let mut seen = 0;
        let end = compactable_end(partition);
        let exported = state.tables.held_from(of);
        let at = Moment { index: state.applied, time: state.deletion_time(now), level: state.served_level() };
        let holds = state.groups.queues.compaction_holds(&state.topics, at, of.on);
        slices.visit_from(known.clean_until, &mut |slice| {
            let is_held =
                slice.end() > exported && !(is_overdue && is_past_commit_deadline(state, slice, now));
            if seen >= limits::COMPACT_SLICES_MAX
                || slice.end() > end
                || is_held
                || (!is_overdue && waits_for_queue(state, partition, slice, &holds, at))
                || is_too_young(state, config, slice, now)
            {
                return ControlFlow::Break(());
            }
            first = first.or_else(|| Some(state.segments.get(slice.segment)?.append_time));
            new_bytes = new_bytes.saturating_add(u64::from(slice.length));
            until = slice.end();
            seen += 1;
            ControlFlow::Continue(())
        });
        since = since.or(first.filter(|_| enough(new_bytes)).map(|first| first.max(next_round)));
    }
    Some((since?.min(now), until))
}

/// A lower bound of the time at which [`compaction_candidate`] finds a round in a partition that does not change, whatever its
/// table does.
pub(super) fn earliest_compaction(
    state: &State,
    PartitionRef { on, topic, partition }: PartitionRef<'_>,
) -> Option<Timestamp> {
    let config = &topic.typed;
    if !config.cleanup_compact {
        return None;
    }
    let known = state.compactions.get(on);

    let removable =
        known.removable_tombstones(partition, config.delete_retention, Timestamp::from_millis(i64::MAX));
    let by_tombstones = removable.filter(|_| has_clean_slices(partition, &known)).map(|(_, since)| since);
    let due =
        by_tombstones.into_iter().chain(earliest_for_new_records(state, topic, partition, &known)).min()?;

    let waits = partition.slices.bytes_from(known.clean_until) < limits::COMPACT_BYTES_ENOUGH;
    Some(if waits { due.max(next_round(state, config, &known)) } else { due })
}

/// When the new records are enough for a round, and the first of them is old enough.
fn earliest_for_new_records(
    state: &State,
    topic: &Topic,
    partition: &Partition,
    known: &Compaction,
) -> Option<Timestamp> {
    let config = &topic.typed;
    let first = partition.slices.some_from(known.clean_until, 1).pop()?;

    let new_bytes = partition.slices.bytes_from(known.clean_until);
    let enough = if config.min_cleanable_ratio.is_reached(new_bytes, partition.slices.summary().bytes) {
        Timestamp::MIN
    } else {
        oldest_new_record(state, topic, partition, known)?.saturating_add(config.max_compaction_lag?)
    };

    let lag = config.min_compaction_lag;
    if lag.is_zero() {
        return Some(enough);
    }
    Some(enough.max(first.append_time(&state.segments)?.saturating_add(lag)))
}

/// The end of the pause after the last round.
fn next_round(state: &State, config: &TopicConfig, known: &Compaction) -> Timestamp {
    let interval = state.settings.typed.compact_interval;
    let pause = config.max_compaction_lag.map_or(interval, |lag| lag.min(interval));
    known.finished.1.saturating_add(pause)
}

/// Whether a record that is not compacted yet is older than `max.compaction.lag.ms`.
fn is_overdue(
    state: &State,
    PartitionRef { on, topic, partition }: PartitionRef<'_>,
    now: Timestamp,
) -> bool {
    topic.typed.max_compaction_lag.is_some_and(|lag| {
        let oldest = oldest_new_record(state, topic, partition, &state.compactions.get(on));
        oldest.is_some_and(|oldest| now.since(oldest) >= lag)
    })
}

/// Whether a slice could replace a job or a dead letter for which the wait has not ended.
fn waits_for_queue(
    state: &State,
    partition: &Partition,
    slice: &Slice,
    holds: &[(Offset, Duration)],
    at: Moment,
) -> bool {
    let Some(wait) = holds.iter().filter(|(from, _)| *from < slice.end()).map(|(_, wait)| *wait).max() else {
        return false;
    };
    let appended = slice.append_time(&state.segments).unwrap_or(at.time);
    let released = partition.releases.last_below(slice.end());
    at.time.since(released.map_or(appended, |released| released.max(appended))) < wait
}

fn is_past_commit_deadline(state: &State, slice: &Slice, now: Timestamp) -> bool {
    let deadline = state.settings.typed.commit_deadline;
    state.segments.get(slice.segment).is_some_and(|segment| now.since(segment.append_time) > deadline)
}

/// Whether the clean part is more than trimmed offsets and a hole.
fn has_clean_slices(partition: &Partition, known: &Compaction) -> bool {
    let first = partition.slices.some_from(partition.log_start, 1).pop();
    first.is_some_and(|first| known.clean_until > first.base.max(partition.log_start))
}

/// The append time of the first record that is not compacted yet, or an earlier one.
fn oldest_new_record(
    state: &State,
    topic: &Topic,
    partition: &Partition,
    known: &Compaction,
) -> Option<Timestamp> {
    let first = partition.slices.some_from(known.clean_until, 1).pop()?;
    let latest = first.append_time(&state.segments)?;
    if !state.segments.rewritten().contains_key(&first.segment) {
        return Some(latest);
    }
    // A merge keeps only the time of the newest record. The oldest one may have just missed the last round.
    let missed = known.finished.1.saturating_sub(topic.typed.min_compaction_lag);
    Some(latest.min(missed.max(topic.created)))
}

/// Whether one plan reaches beyond the part that is already clean.
fn one_plan_covers(partition: &Partition, clean_until: Offset) -> bool {
    let slices = &partition.slices;
    if slices.summary().slices <= limits::COMPACT_SLICES_MAX as u64 {
        return true;
    }
    let planned = slices.some_from(partition.log_start, limits::COMPACT_SLICES_MAX);
    planned.last().is_some_and(|last| last.end() > clean_until)
}

/// A slice is not compacted until it is in the object store, and until `min.compaction.lag.ms` after the append of its
/// newest record.
fn is_too_young(state: &State, config: &TopicConfig, slice: &Slice, now: Timestamp) -> bool {
    if state.segments.inline().contains(slice.segment) {
        return true;
    }
    let lag = config.min_compaction_lag;
    if lag.is_zero() {
        return false;
    }
    slice.append_time(&state.segments).unwrap_or(now).saturating_add(lag) > now
}

fn plan_round(state: &State, candidate: &CompactionCandidate) -> Option<CompactionRound> {
    let CompactionCandidate { on, known, tombstones_until, mut until, .. } = *candidate;
    let topic = state.topics.get(on.topic)?;
    let partition = topic.partition(on.partition).ok()?;
    let mut slices: Vec<SourceSlice> = Vec::new();
    let mut types = CommonTimestampType::default();
    let mut boundaries = Vec::new();
    let mut last_period = None;
    partition.slices.visit_from(partition.log_start, &mut |slice| {
        if slice.base >= until || slices.len() >= limits::COMPACT_SLICES_MAX {
            return ControlFlow::Break(());
        }
        if !types.accepts(state, topic, slice) || state.segments.inline().contains(slice.segment) {
            // The next round continues here. A hole must not look like progress.
            until = slices.last().map_or(slice.base, |last| last.slice.end_offset);
            return ControlFlow::Break(());
        }

        let period = retention_period(state, &topic.typed, slice);
        if period > last_period {
            boundaries.extend(last_period.map(|_| slice.base));
            last_period = period;
        }

        let source = planned(state, topic, slice)
            .map(|planned| SourceSlice { segment: slice.segment, slice: planned });
        slices.extend(source);
        ControlFlow::Continue(())
    });
    let clean_since = known.mark.map(|(_, since)| since);
    let mirror = state.mirrors.following(on.topic).filter(|_| topic.partition_count() > 1);
    let awaits_mirror = clean_since.filter(|_| mirror.is_some_and(|row| row.topic.complete_at < clean_since));
    let needs_search =
        tombstones_until > Offset::ZERO && (topic.may_have_strays() || awaits_mirror.is_some());
    let search = needs_search.then(|| TopicSearch {
        name: topic.name.clone(),
        partition_count: topic.partition_count(),
        modulus: topic.key_modulus(),
        awaits_mirror,
    });
    (!slices.is_empty()).then_some(CompactionRound {
        on,
        stamp: types.stamps_append_time(),
        follows: known.finished.0,
        clean_until: known.clean_until,
        until,
        tombstones_until,
        search,
        boundaries,
        slices,
    })
}

/// The number of the period in which a slice was appended; `None` if no record expires by age.
///
/// A rewritten slice gets the newest append time of its sources. The periods are fixed, so repeated rounds cannot renew it
/// beyond its own. Each ends at a whole second, to which that time is rounded up.
fn retention_period(state: &State, config: &TopicConfig, slice: &Slice) -> Option<u128> {
    let retention = config.retention.filter(|_| config.cleanup_delete)?;
    let length = Duration::from_secs((retention / RETENTION_FRACTION).as_secs().max(1));
    let appended = slice.append_time(&state.segments)?.since(Timestamp::EPOCH);
    Some(appended.as_millis().div_ceil(length.as_millis()))
}
