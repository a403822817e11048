//! Checks a history for broken promises.

mod audit;
mod cleanup;
mod combined;
mod guarantees;
mod kafka;
mod leases;
mod offsets;
mod placement;
pub(crate) mod progress;
mod service;
mod tables;
#[cfg(test)]
mod tests;
mod transactions;

pub(crate) use cleanup::count_compacted;
pub(crate) use combined::{copies_of_erased_key, count_combined_events, remains};
pub(crate) use leases::count_queue_events;
pub(crate) use service::longest_waits;
pub(crate) use tables::count_table_events;
pub(crate) use transactions::{count_open_at_restore, writes};

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::history::{Append, AppendOutcome, Fetch, History, Output, Partition, Value};
use crate::scenario::topic_partition;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Breach {
    pub(crate) promise: Promise,
    pub(crate) evidence: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Promise {
    /// P1: acknowledged records are durable.
    Durable,
    /// P2: offsets are dense and final.
    Offsets,
    /// P3: reads are linearizable, and the high watermark never decreases.
    Linearizable,
    /// P4: a unit is stored completely or not at all, and only if its conditions hold.
    Atomic,
    /// P5: a unit that is sent again is stored once and gets the first response.
    Retries,
    /// P6: uncommitted data is never returned, and rejected units are not stored.
    Committed,
    /// P8: only unreferenced objects are deleted.
    Deletion,
    /// Records are not removed too early.
    Retention,
    /// Timestamps of records never change.
    Timestamps,
    /// A partition has at most one owner in a group.
    Ownership,
    /// Outputs cover every input record once.
    ExactlyOnce,
    /// A message becomes one record, in order, and every record has an event.
    Queues,
    /// Committed offsets never go back without a reset.
    CommittedOffsets,
    /// Clients are served in time while a majority of the nodes and one frontend are healthy, and can retry all errors.
    Service,
    /// Small appends are moved to the object store in time.
    Backlog,
    /// A transaction is stored whole or not at all, as its producer was told, and a fenced producer writes nothing.
    Transactions,
    /// Readers of committed records receive all of them, and no others.
    Isolation,
    /// Each key keeps its last committed value.
    Compaction,
    /// The metadata names each offset at which a key is outside its partition.
    Placement,
    /// A message has at most one valid lease, and none after it is finished.
    Leases,
    /// A message is not delivered before the older ones of its key or partition are finished.
    Order,
    /// A message ends acknowledged or as one dead letter.
    Messages,
    /// T1: each committed record is exactly one row.
    TableRows,
    /// T2: a current read has every record below the stable offsets at its start.
    TableCurrent,
    /// T3: a table has an atomic append whole or not at all.
    TableAtomic,
    /// T4: the files of a version exist until the grace period after it was replaced.
    TableFiles,
    /// After its deadline, no object contains an erased value.
    Erasure,
    /// A token receives only records that it may read.
    Access,
    /// The records of a deleted topic are never returned, although another topic has its name.
    DeletedTopics,
    /// A promoted topic has each acknowledged record once, at its offset, and its groups have their positions.
    Mirrors,
    /// A client is served beside one that is at its quotas and limits.
    Limits,
    /// Each change has an attempt in the audit log, and no outcome that contradicts its response.
    Audit,
    /// A connected majority keeps working and answers an operator truthfully, however long the other faults last.
    Progress,
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let promise = match self.promise {
            Promise::Durable => "P1",
            Promise::Offsets => "P2",
            Promise::Linearizable => "P3",
            Promise::Atomic => "P4",
            Promise::Retries => "P5",
            Promise::Committed => "P6",
            Promise::Deletion => "P8",
            Promise::Retention => "retention",
            Promise::Timestamps => "timestamps",
            Promise::Ownership => "groups",
            Promise::ExactlyOnce => "exactly once",
            Promise::Queues => "queues",
            Promise::CommittedOffsets => "committed offsets",
            Promise::Service => "service",
            Promise::Backlog => "backlog",
            Promise::Transactions => "transactions",
            Promise::Isolation => "isolation",
            Promise::Compaction => "compaction",
            Promise::Placement => "placement",
            Promise::Leases => "leases",
            Promise::Order => "order",
            Promise::Messages => "messages",
            Promise::TableRows => "T1",
            Promise::TableCurrent => "T2",
            Promise::TableAtomic => "T3",
            Promise::TableFiles => "T4",
            Promise::Erasure => "erasure",
            Promise::Access => "access",
            Promise::Mirrors => "mirrors",
            Promise::DeletedTopics => "deleted topics",
            Promise::Limits => "limits",
            Promise::Audit => "audit",
            Promise::Progress => "progress",
        };
        write!(f, "{promise}: {}", self.evidence)
    }
}

/// All breaches in the order of their promises.
pub(crate) fn check(history: &History) -> Vec<Breach> {
    let mut breaches = Vec::new();
    check_dense_offsets(history, &mut breaches);
    check_duplicate_values(history, &mut breaches);
    // A stalled cluster may not serve the final reads.
    if history.progress.faults_start.is_none() || !history.final_records.is_empty() {
        check_acknowledged_values(history, &mut breaches);
        check_fetched_values(history, &mut breaches);
    }
    check_rejected_values(history, &mut breaches);
    check_reads_after_appends(history, &mut breaches);
    check_high_watermarks(history, &mut breaches);
    guarantees::check_acknowledged_without_offsets(history, &mut breaches);
    guarantees::check_complete_units(history, &mut breaches);
    guarantees::check_atomic_visibility(history, &mut breaches);
    guarantees::check_conditions(history, &mut breaches);
    guarantees::check_responses_to_retries(history, &mut breaches);
    guarantees::check_forgotten_producers(history, &mut breaches);
    guarantees::check_sequences(history, &mut breaches);
    guarantees::check_ownership(history, &mut breaches);
    guarantees::check_outputs(history, &mut breaches);
    cleanup::check_deleted_objects(history, &mut breaches);
    cleanup::check_final_records(history, &mut breaches);
    cleanup::check_timestamps(history, &mut breaches);
    cleanup::check_missing_records(history, &mut breaches);
    cleanup::check_bounds(history, &mut breaches);
    cleanup::check_retention(history, &mut breaches);
    check_queues(history, &mut breaches);
    kafka::check(history, &mut breaches);
    offsets::check(history, &mut breaches);
    service::check(history, &mut breaches);
    transactions::check(history, &mut breaches);
    placement::check(&history.pipeline, &mut breaches);
    leases::check(history, &mut breaches);
    tables::check(history, &mut breaches);
    combined::check(history, &mut breaches);
    audit::check(history, &mut breaches);
    progress::check(&history.progress, &mut breaches);
    breaches.sort_by_key(|breach| breach.promise);
    breaches
}

/// P2: every partition has the offsets 0, 1, 2 … at the end, except for skipped ones.
fn check_dense_offsets(history: &History, breaches: &mut Vec<Breach>) {
    for (partition, records) in &history.final_records {
        let skipped = skipped_offsets(history, *partition);
        let expected = (0_u64..).filter(|offset| !skipped.contains(offset));
        for (expected, (actual, _)) in expected.zip(records) {
            if expected != *actual {
                let evidence = format!("partition {partition}: expected offset {expected}, actual {actual}");
                return breaches.push(Breach { promise: Promise::Offsets, evidence });
            }
        }
    }
}

/// Every value was sent in one unit, so it must be stored at most once (P2, or P5 if retries can be identified).
/// Outputs are checked in [`guarantees::check_outputs`].
fn check_duplicate_values(history: &History, breaches: &mut Vec<Breach>) {
    let identified = history.appends.iter().filter(|append| append.identity.is_some());
    let identified: BTreeSet<Value> =
        identified.flat_map(|append| append.parts.values().flatten()).copied().collect();
    let mut positions: BTreeMap<Value, (Partition, u64)> = BTreeMap::new();
    for (partition, records) in &history.final_records {
        for (offset, value) in
            records.iter().filter(|(_, value)| Output::decode(*partition, *value).is_none())
        {
            if let Some((other_partition, other_offset)) = positions.insert(*value, (*partition, *offset)) {
                let evidence = format!(
                    "{value:x} is stored at {other_partition}/{other_offset} and at {partition}/{offset}"
                );
                let is_retry = identified.contains(value);
                let promise = if is_retry { Promise::Retries } else { Promise::Offsets };
                breaches.push(Breach { promise, evidence });
            }
        }
    }
}

/// P1 and P2: acknowledged values are stored at their offsets.
fn check_acknowledged_values(history: &History, breaches: &mut Vec<Breach>) {
    for append in &history.appends {
        for part in acknowledged_parts(append) {
            let AcknowledgedPart { partition, base_offset, values } = part;
            let records = final_records(history, partition);
            for (offset, value) in (base_offset..).zip(values) {
                let found = value_at(records, offset);
                if found != Some(*value) && !may_be_lost(history, partition, offset, append.ended, found) {
                    let evidence =
                        format!("{value:x} was acknowledged at {partition}/{offset}, found {found:x?}");
                    breaches.push(Breach { promise: Promise::Durable, evidence });
                    break;
                }
            }
        }
    }
}

/// P6: values of rejected appends are not stored.
fn check_rejected_values(history: &History, breaches: &mut Vec<Breach>) {
    for append in history.appends.iter().filter(|append| append.outcome == AppendOutcome::Rejected) {
        for (partition, values) in &append.parts {
            let records = final_records(history, *partition);
            if let Some((offset, value)) = records.iter().find(|(_, value)| values.contains(value)) {
                let evidence = format!("{value:x} was rejected, but is stored at {partition}/{offset}");
                breaches.push(Breach { promise: Promise::Committed, evidence });
            }
        }
    }
}

/// P6: fetched values are stored at their offsets at the end. P2: a fetch returns dense offsets.
fn check_fetched_values(history: &History, breaches: &mut Vec<Breach>) {
    for fetch in &history.fetches {
        let records = final_records(history, fetch.partition);
        let skipped = skipped_offsets(history, fetch.partition);
        // The former cluster has used the skipped offsets. While the cluster is restored, either cluster may respond.
        let is_from_former_cluster = fetch.started <= lost_at(history)
            && (fetch.ended <= lost_at(history)
                || fetch.records.iter().any(|(offset, _)| skipped.contains(offset)));
        let expected = (fetch.from..).filter(|offset| !skipped.contains(offset) || is_from_former_cluster);
        for (expected, (offset, value)) in expected.zip(&fetch.records) {
            if expected != *offset {
                let evidence = format!("{}: expected offset {expected}, actual {offset}", describe(fetch));
                breaches.push(Breach { promise: Promise::Offsets, evidence });
                break;
            }
            let found = value_at(records, *offset);
            if found != Some(*value) && !may_be_lost(history, fetch.partition, *offset, fetch.ended, found) {
                let evidence =
                    format!("{} returned {value:x} at {offset}, at the end {found:x?}", describe(fetch));
                breaches.push(Breach { promise: Promise::Committed, evidence });
                break;
            }
        }
    }
}

/// P3: a fetch that starts after an append was acknowledged has a high watermark above it.
fn check_reads_after_appends(history: &History, breaches: &mut Vec<Breach>) {
    let ends = history.appends.iter().flat_map(|append| {
        acknowledged_parts(append).map(move |part| {
            let end = part.base_offset.saturating_add(part.values.len() as u64);
            (part.partition, KnownEnd { since: append.ended, end })
        })
    });
    let known = highest_by_time(ends);
    for fetch in &history.fetches {
        let end = known.get(&fetch.partition).and_then(|ends| end_before(ends, fetch.started));
        if end.is_some_and(|end| fetch.high_watermark < end) {
            let evidence = format!("{}; appends were acknowledged up to {end:?}", describe(fetch));
            breaches.push(Breach { promise: Promise::Linearizable, evidence });
        }
    }
}

/// P3: a fetch that starts after another one has ended has at least its high watermark.
fn check_high_watermarks(history: &History, breaches: &mut Vec<Breach>) {
    let ends = history
        .fetches
        .iter()
        .map(|fetch| (fetch.partition, KnownEnd { since: fetch.ended, end: fetch.high_watermark }));
    let known = highest_by_time(ends);
    for fetch in &history.fetches {
        let end = known.get(&fetch.partition).and_then(|ends| end_before(ends, fetch.started));
        if end.is_some_and(|end| fetch.high_watermark < end) {
            let evidence = format!("{}; an earlier fetch had {end:?}", describe(fetch));
            breaches.push(Breach { promise: Promise::Linearizable, evidence });
        }
    }
}

fn check_queues(history: &History, breaches: &mut Vec<Breach>) {
    let missing = history.queues.first_missing_event();
    let missing =
        missing.map(|(partition, offset)| format!("no event for partition {partition}, offset {offset}"));
    for evidence in history.queues.first_difference().into_iter().chain(missing) {
        breaches.push(Breach { promise: Promise::Queues, evidence });
    }
}

struct AcknowledgedPart<'a> {
    partition: Partition,
    base_offset: u64,
    values: &'a Vec<Value>,
}

/// The parts of a unit that were acknowledged with offsets.
fn acknowledged_parts(append: &Append) -> impl Iterator<Item = AcknowledgedPart<'_>> {
    let base_offsets = match &append.outcome {
        AppendOutcome::Acknowledged { base_offsets } => Some(base_offsets),
        AppendOutcome::Rejected | AppendOutcome::Unknown => None,
    };
    base_offsets.into_iter().flatten().filter_map(|(partition, base_offset)| {
        let values = append.parts.get(partition)?;
        Some(AcknowledgedPart { partition: *partition, base_offset: *base_offset, values })
    })
}

fn final_records(history: &History, partition: Partition) -> &[(u64, Value)] {
    history.final_records.get(&partition).map_or(&[], Vec::as_slice)
}

fn value_at(records: &[(u64, Value)], offset: u64) -> Option<Value> {
    let index = records.binary_search_by_key(&offset, |(offset, _)| *offset).ok()?;
    Some(records[index].1)
}

/// The offsets that a restore has skipped.
fn skipped_offsets(history: &History, partition: Partition) -> Range<u64> {
    let (topic, index) = topic_partition(partition);
    history.restore.as_ref().map_or(0..0, |restore| restore.skipped_in(topic, index.0))
}

/// When all metadata disks were lost, or the end of time.
fn lost_at(history: &History) -> Duration {
    history.restore.as_ref().map_or(Duration::MAX, |restore| restore.lost_at)
}

/// Whether a restore may have lost a record that was known at a time: it was not archived before, and its offset is not
/// used.
fn may_be_lost(
    history: &History,
    partition: Partition,
    offset: u64,
    known_at: Duration,
    found: Option<Value>,
) -> bool {
    let Some(restore) = &history.restore else { return false };
    found.is_none()
        && restore.archived_until < known_at
        && skipped_offsets(history, partition).contains(&offset)
}

/// A lower bound of the end of a partition, which clients know since a time.
#[derive(Debug, Clone, Copy)]
struct KnownEnd {
    since: Duration,
    end: u64,
}

/// For each partition, the highest known end at each time.
fn highest_by_time(ends: impl Iterator<Item = (Partition, KnownEnd)>) -> BTreeMap<Partition, Vec<KnownEnd>> {
    let mut known: BTreeMap<Partition, Vec<KnownEnd>> = BTreeMap::new();
    for (partition, end) in ends {
        known.entry(partition).or_default().push(end);
    }
    for ends in known.values_mut() {
        ends.sort_unstable_by_key(|known| (known.since, known.end));
        let mut highest = 0;
        for known in ends {
            highest = highest.max(known.end);
            known.end = highest;
        }
    }
    known
}

/// The highest end that was known strictly before a time: events at the same simulated time have no order.
fn end_before(ends: &[KnownEnd], time: Duration) -> Option<u64> {
    let earlier = ends.partition_point(|known| known.since < time);
    ends[..earlier].last().map(|known| known.end)
}

fn describe(fetch: &Fetch) -> String {
    let Fetch { partition, from, started, ended, high_watermark, .. } = fetch;
    format!("fetch from {partition}/{from} ({started:?} to {ended:?}, high watermark {high_watermark})")
}
