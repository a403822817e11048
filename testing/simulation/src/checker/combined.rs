//! Where features meet: erasure, access, recreated topics, and service beside a greedy client.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::transactions::writes;
use super::{Breach, Promise};
use crate::history::pipeline::{ErasedKey, Lease, PipelineHistory, Position};
use crate::history::{History, Value};
use crate::scenario::WAIT_MAX;
use crate::scenario::pipeline::TABLE;

const LATENESS_MAX: Duration = Duration::from_secs(2);

pub(super) fn check(history: &History, breaches: &mut Vec<Breach>) {
    let combined = &history.combined;
    let mut report = |promise, evidence| breaches.push(Breach { promise, evidence });
    if combined.is_erasure_due {
        for (key, value) in remains(history) {
            report(
                Promise::Erasure,
                format!("{key}, stored at {:?}, contains {value}", history.stored.get(key)),
            );
        }
    }
    for fault in &combined.key_erasure.faults {
        report(Promise::Erasure, format!("erasure of a key: {fault}"));
    }
    for (source, position) in reads_of_erased_key(history) {
        report(Promise::Erasure, format!("{source} has {position} after {:?}", history.pipeline.erasure));
    }
    for fault in &combined.mirror_faults {
        report(Promise::Mirrors, fault.clone());
    }
    for read in combined.guest_reads.iter().filter(|read| !combined.guest_values.contains(&read.value)) {
        report(Promise::Access, format!("the guest has received {read:?}"));
    }
    for read in &combined.recreated_reads {
        if let Some(deleted) = deleted_at(history, read.value).filter(|deleted| *deleted < read.requested) {
            report(Promise::DeletedTopics, format!("{read:?} was deleted at {deleted:?}"));
        }
    }
    for job in &combined.jobs {
        let fault = match job.received {
            Some(received) if received < job.due => "early",
            Some(received) if job.is_after_recovery && received > job.due + LATENESS_MAX => "late",
            None if job.append.as_ref().is_some_and(|append| is_kept(history, append)) => "lost",
            _ => continue,
        };
        report(Promise::Messages, format!("a scheduled job is {fault}: {job:?}"));
    }
    for wait in combined.modest_waits.iter().filter(|wait| wait.duration > WAIT_MAX) {
        report(Promise::Limits, format!("not served beside a greedy client: {wait:?}"));
    }
}

pub(crate) fn count_combined_events(history: &History) -> [(&'static str, usize); 9] {
    let combined = &history.combined;
    let was_found = |value: &&Value| combined.contents.values().any(|values| values.contains(*value));
    let erased = if combined.is_erasure_due { erased_values(history) } else { BTreeSet::new() };
    let leases = history.pipeline.queue.leases.iter();
    let is_scheduled = |lease: &&Lease| lease.record.due(history.pipeline.last_due).is_some();
    [
        ("values erased", erased.iter().filter(was_found).count()),
        ("values of erased keys", combined.key_erasure.erased.iter().filter(was_found).count()),
        ("records read by the guest", combined.guest_reads.len()),
        ("values of erased keys on crowded topics", of_erased_key(&history.pipeline).len()),
        ("scheduled deliveries on crowded topics", leases.filter(is_scheduled).count()),
        ("audit records", combined.audit_log.as_ref().map_or(0, Vec::len)),
        ("topics deleted", combined.deletions.len()),
        ("records of recreated topics", combined.recreated_reads.len()),
        ("operations beside a greedy client", combined.modest_waits.len()),
    ]
}

pub(crate) fn copies_of_erased_key(history: &History) -> Vec<String> {
    let existing = history.combined.contents.iter().filter(|(key, _)| !history.deleted.contains_key(*key));
    let copies = existing.filter(|(_, values)| !values.is_disjoint(&history.combined.key_erasure.erased));
    copies.map(|(key, _)| format!("{key}, stored at {:?}, contains it", history.stored.get(key))).collect()
}

/// The values that the erasure of a key on the crowded topic must remove.
fn of_erased_key(pipeline: &PipelineHistory) -> BTreeSet<Value> {
    let Some(ErasedKey { log, key, requested, .. }) = pipeline.erasure else { return BTreeSet::new() };
    let earlier =
        writes(pipeline).filter(|(_, it)| it.log == log && it.acknowledged.is_some_and(|at| at < requested));
    earlier.flat_map(|(_, write)| &write.records).filter(|it| it.key == key).map(|it| it.value).collect()
}

/// Where those values were returned, although the erasure had reported them as unreadable.
fn reads_of_erased_key(history: &History) -> Vec<(&'static str, Position)> {
    let pipeline = &history.pipeline;
    let Some(ErasedKey { log, unreadable, .. }) = pipeline.erasure else { return Vec::new() };
    let reads = pipeline.reads.iter().filter(|read| read.started > unreadable);
    let fetched =
        reads.flat_map(|read| read.records.iter().map(|(at, record)| (read.from.log.at(*at), *record)));
    let stored = pipeline.stored.get(&log).into_iter().flatten().map(|(at, record)| (log.at(*at), *record));
    let leases = pipeline.queue.leases.iter().filter(|lease| lease.requested > unreadable);
    let loads = history.tables.loads.iter().filter(|load| load.started > unreadable);
    let found = (fetched.chain(stored).map(|it| ("a fetch", it)))
        .chain(leases.map(|lease| ("the queue", (lease.message, lease.record))))
        .chain(loads.flat_map(|load| &load.rows).map(|row| ("the table", *row)));
    let erased = of_erased_key(pipeline);
    found
        .filter_map(|(source, (at, record))| erased.contains(&record.value).then_some((source, at)))
        .collect()
}

/// The existing objects that contain an erased value, each with one of them.
pub(crate) fn remains(history: &History) -> Vec<(&String, Value)> {
    let erased = erased_values(history);
    // Rows outlive the retention of their records. The checker of tables decides whether these are the right ones.
    let mut topics = BTreeSet::new();
    let last_loads = history.tables.loads.iter().rev().filter(|load| topics.insert(load.topic));
    let rows: BTreeSet<Value> =
        last_loads.flat_map(|load| &load.rows).map(|(_, record)| record.value).collect();
    // A restore leaves the objects that it has lost to the operator, including the files of lost tables.
    let has_restore = history.restore.is_some();
    let may_stay = |key: &String, value: &Value| {
        if history.tables.files.contains_key(key) {
            rows.contains(value) || (has_restore && history.combined.recreated_values.contains_key(value))
        } else {
            has_restore && key.starts_with("1/")
        }
    };
    let existing = history.combined.contents.iter().filter(|(key, _)| !history.deleted.contains_key(*key));
    existing
        .filter_map(|(key, values)| {
            Some((key, *values.intersection(&erased).find(|value| !may_stay(key, value))?))
        })
        .collect()
}

/// The values that are aborted, replaced, expiring or in a deleted topic at the end. Appends without a response may
/// still arrive, and a dead letter is a record of its own.
fn erased_values(history: &History) -> BTreeSet<Value> {
    let pipeline = &history.pipeline;
    let ended =
        writes(pipeline).filter(|(transaction, write)| transaction.is_some() || write.acknowledged.is_some());
    let mut erased: BTreeSet<Value> =
        ended.flat_map(|(_, write)| &write.records).map(|it| it.value).collect();
    for (log, records) in &pipeline.stored {
        let mut keys = BTreeSet::new();
        for record in records.values().rev() {
            if *log != TABLE || (pipeline.retention.is_none() && keys.insert(record.key)) {
                erased.remove(&record.value);
            }
        }
    }
    for letter in pipeline.queue.outputs.iter().flat_map(|outputs| &outputs.dead_letters) {
        erased.remove(&letter.record.value);
    }
    // Events are sent in order, and either key compaction or retention removes those that have a successor.
    let mut keys = BTreeSet::new();
    for append in history.tables.appends.iter().rev().filter(|it| is_kept(history, &(it.sent..it.ended))) {
        let replaced =
            append.events.iter().filter(|it| it.offset.is_some() && !keys.insert((it.log, it.key)));
        erased.extend(replaced.filter_map(|event| event.value));
    }
    erased.extend(history.combined.recreated_values.keys().filter(|it| deleted_at(history, **it).is_some()));
    erased
}

/// Since when a value of the recreated topic is known to be deleted.
fn deleted_at(history: &History, value: Value) -> Option<Duration> {
    let acknowledged = *history.combined.recreated_values.get(&value)?;
    let mut deletions = history.combined.deletions.iter();
    deletions.find(|it| acknowledged <= it.start && is_kept(history, it)).map(|it| it.end)
}

/// Whether no restore can have undone a request.
pub(super) fn is_kept(history: &History, request: &Range<Duration>) -> bool {
    history.restore.as_ref().is_none_or(|it| request.end < it.archived_until || request.start > it.lost_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Restore;
    use crate::history::combined::Sighting;
    use crate::history::pipeline::{Record, Write};

    #[test]
    fn an_erasure_removes_the_earlier_records_of_its_key_and_no_others() {
        let second = Duration::from_secs;
        let broken = |stored: &[u64]| {
            let mut history = History::default();
            let (requested, started) = (second(2), second(3));
            history.pipeline.erasure =
                Some(ErasedKey { log: TABLE, key: 1, requested, started, unreadable: second(5) });
            let records = [(1, 1), (2, 1), (1, 4)].into_iter().zip(0..).map(|((key, sent), value)| {
                let write = Write::new(TABLE, vec![Record { key, value }], second(sent));
                history.pipeline.plain_writes.push(Write {
                    acknowledged: Some(write.sent),
                    base_offset: Some(value),
                    ..write
                });
                (value, Record { key, value })
            });
            let records = records.filter(|(offset, _)| stored.contains(offset)).collect();
            history.pipeline.stored.insert(TABLE, records);
            crate::checker::check(&history).iter().map(|breach| breach.promise).collect::<Vec<_>>()
        };
        assert_eq!(broken(&[1, 2]), []);
        assert_eq!(broken(&[0, 1, 2]), [Promise::Erasure]);
        assert_eq!(broken(&[2]), [Promise::Compaction]);
        assert_eq!(broken(&[1]), [Promise::Compaction]);
    }

    #[test]
    fn a_value_of_a_deleted_topic_is_neither_read_nor_stored_unless_a_restore_undoes_the_deletion() {
        let second = Duration::from_secs;
        let broken = |history: &History| {
            let mut breaches = Vec::new();
            check(history, &mut breaches);
            breaches.iter().map(|breach| breach.promise).collect::<Vec<_>>()
        };
        let mut history = History::default();
        history.combined.recreated_values.insert(7, second(1));
        history.combined.deletions.push(second(2)..second(4));
        history.combined.contents.insert("2/segments/a".to_owned(), [7].into());
        history.combined.recreated_reads.extend(Sighting::all(vec![7], "fetch", second(3)));
        assert_eq!(broken(&history), []);
        history.combined.recreated_reads.extend(Sighting::all(vec![7], "fetch", second(9)));
        history.combined.is_erasure_due = true;
        assert_eq!(broken(&history), [Promise::Erasure, Promise::DeletedTopics]);
        history.restore =
            Some(Restore { lost_at: second(5), archived_until: second(3), ..Restore::default() });
        assert_eq!(broken(&history), []);
    }
}
