//! Checks of retention, key compaction and the deletion of objects.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use carnax_core::record::BATCH_HEADER_BYTES;

use super::{Breach, Promise, lost_at};
use crate::history::{
    CleanupAppend, CleanupFetch, CleanupTopic, FetchResponse, FetchedRecords, History, KeyedRecord, Retention,
};
use crate::scenario::CLEANUP_TOPICS;

/// P8: objects are not deleted while the metadata refers to them, nor in the grace period after that.
pub(super) fn check_deleted_objects(history: &History, breaches: &mut Vec<Breach>) {
    let rules = &history.rules;
    for (object, last) in &history.references {
        let Some(deleted) = history.deleted.get(object) else { continue };
        // Log time is never ahead of right clocks.
        let is_in_grace_period =
            rules.clocks_are_right && *deleted < last.log_time.saturating_add(rules.grace);
        if *deleted < last.requested || is_in_grace_period {
            let evidence = format!("{object} was deleted at {deleted:?}, last referenced at {last:?}");
            breaches.push(Breach { promise: Promise::Deletion, evidence });
        }
    }
}

/// P1, P2 and P6: the record at an offset never changes, and rejected records are not stored.
pub(super) fn check_final_records(history: &History, breaches: &mut Vec<Breach>) {
    let mut known: BTreeMap<(CleanupTopic, u64), KeyedRecord> = BTreeMap::new();
    let mut add = |promise, evidence| breaches.push(Breach { promise, evidence });
    for AcknowledgedRecord { offset, record, append } in acknowledged_records(history) {
        let topic = append.topic;
        if let Some(other) = known.insert((topic, offset), record).filter(|other| *other != record) {
            add(
                Promise::Offsets,
                format!("{topic:?}/{offset} was assigned to {other:x?} and to {record:x?}"),
            );
        }
    }
    for (fetch, response) in record_responses(history) {
        for (offset, record) in &response.records {
            let first = *known.entry((fetch.topic, *offset)).or_insert(*record);
            if first != *record {
                let position = format!("{:?}/{offset}", fetch.topic);
                let evidence = format!("{position} was {first:x?}, and {record:x?} at {:?}", fetch.ended);
                add(Promise::Committed, evidence);
            }
        }
    }
    let rejected = history.cleanup_appends.iter().filter(|append| append.rejected);
    for value in rejected.flat_map(|append| &append.records).filter_map(|record| record.value) {
        if let Some((position, _)) = known.iter().find(|(_, record)| record.value == Some(value)) {
            add(Promise::Committed, format!("{value:x} was rejected, but is stored at {position:?}"));
        }
    }
}

/// The timestamp of a record never changes, also after its topic was configured differently, merged or compacted.
pub(super) fn check_timestamps(history: &History, breaches: &mut Vec<Breach>) {
    let mut known = BTreeMap::new();
    for fetch in all_fetches(history) {
        for (offset, timestamp) in &fetch.timestamps {
            let first = *known.entry((fetch.topic, *offset)).or_insert(*timestamp);
            if first != *timestamp {
                let position = format!("{:?}/{offset}", fetch.topic);
                let evidence =
                    format!("timestamp of {position} was {first}, and {timestamp} at {:?}", fetch.ended);
                breaches.push(Breach { promise: Promise::Timestamps, evidence });
            }
        }
    }
}

/// P1 and P2: a fetch returns ascending offsets, and only compacted records are missing.
pub(super) fn check_missing_records(history: &History, breaches: &mut Vec<Breach>) {
    let known = known_records(history);
    for (fetch, response) in record_responses(history) {
        let FetchedRecords { log_start, high_watermark, next_offset, records } = response;
        let mut add = |promise, problem: String| {
            let position = format!("{:?}/{}", fetch.topic, fetch.from);
            let evidence = format!("fetch from {position} at {:?}: {problem}", fetch.ended);
            breaches.push(Breach { promise, evidence });
        };
        let is_ascending = records.is_sorted_by(|(one, _), (next, _)| one < next);
        let is_in_range = records.iter().all(|(offset, _)| (fetch.from..*next_offset).contains(offset));
        if !is_ascending || !is_in_range {
            add(Promise::Offsets, format!("wrong offsets before {next_offset}: {records:x?}"));
        }
        if next_offset <= &fetch.from && fetch.from < *high_watermark {
            add(Promise::Offsets, format!("no progress, high watermark {high_watermark}"));
        }
        let skipped = skipped_offsets(history, fetch);
        let mut returned = records.iter().map(|(offset, _)| *offset).peekable();
        // Records below the log start offset need not be returned.
        for offset in (fetch.from.max(*log_start)..*next_offset).filter(|offset| !skipped.contains(offset)) {
            let found = returned.next_if(|found| *found <= offset);
            if found != Some(offset) && !may_be_compacted(history, &known, fetch, offset) {
                let record = known.get(&(fetch.topic, offset));
                add(Promise::Durable, format!("missing offset {offset}: {record:x?}"));
            }
        }
    }
}

/// P3: the high watermark is above all acknowledged records, and the log start offset never decreases.
pub(super) fn check_bounds(history: &History, breaches: &mut Vec<Breach>) {
    for (fetch, response) in record_responses(history) {
        let FetchedRecords { high_watermark, log_start, .. } = response;
        let acknowledged = acknowledged_records(history)
            .filter(|record| record.append.topic == fetch.topic && record.append.ended < fetch.started);
        let end = acknowledged.map(|record| record.offset + 1).max();
        if let Some(end) = end.filter(|end| end > high_watermark) {
            let evidence = format!(
                "{:?}: high watermark {high_watermark}, but appends were acknowledged up to {end}",
                fetch.topic
            );
            breaches.push(Breach { promise: Promise::Linearizable, evidence });
        }
        let earlier = record_responses(history).filter(|(other, _)| {
            // Log start offsets that were not archived are lost. Responses of the former cluster may arrive late.
            let is_same_cluster = other.started > lost_at(history) || fetch.ended <= lost_at(history);
            other.topic == fetch.topic && other.ended < fetch.started && is_same_cluster
        });
        let earlier_start = earlier.map(|(_, response)| response.log_start).max();
        if let Some(earlier) = earlier_start.filter(|earlier| earlier > log_start) {
            let evidence = format!("{:?}: log start offset {log_start}, earlier {earlier}", fetch.topic);
            breaches.push(Breach { promise: Promise::Linearizable, evidence });
        }
    }
}

/// The log start offset does not increase before the retention allows it.
pub(super) fn check_retention(history: &History, breaches: &mut Vec<Breach>) {
    let known = known_records(history);
    for fetch in all_fetches(history) {
        let log_start = match &fetch.response {
            FetchResponse::BelowLogStart => fetch.from + 1,
            FetchResponse::Records(records) => records.log_start,
        };
        let Some(last_removed) = log_start.checked_sub(1) else { continue };
        let is_allowed = match (fetch.topic, history.rules.retention) {
            (CleanupTopic::Compacted, _) => false,
            (CleanupTopic::Expiring, Retention::Trims) => {
                history.trims.iter().any(|trim| trim.started <= fetch.ended && trim.before >= log_start)
            }
            (CleanupTopic::Expiring, Retention::Age(age)) => {
                let is_expired = |append: &CleanupAppend| append.started.saturating_add(age) < fetch.ended;
                // Skipped offsets are as old as the end of the archive.
                let skipped = skipped_offsets(history, fetch);
                let removed = (0..log_start).filter(|offset| !skipped.contains(offset));
                let mut removed = removed.filter_map(|offset| known.get(&(fetch.topic, offset)));
                !history.rules.knows_ages() || removed.all(|known| known.append.is_none_or(is_expired))
            }
            (CleanupTopic::Expiring, Retention::Bytes(retained)) => {
                // Skipped offsets are a batch without records, which counts like any other.
                let has_skipped = !skipped_offsets(history, fetch).is_empty();
                let skipped_bytes = if has_skipped { BATCH_HEADER_BYTES as u64 } else { 0 };
                bytes_after(history, &known, last_removed, fetch.ended) + skipped_bytes >= retained
            }
        };
        if !is_allowed {
            let last = known.get(&(fetch.topic, last_removed)).and_then(|known| known.append);
            let appended = last.map(|append| append.started..append.ended);
            let evidence = format!(
                "{:?}: log start offset {log_start} at {:?} is too high, the record before it was appended in {appended:?}",
                fetch.topic, fetch.ended
            );
            breaches.push(Breach { promise: Promise::Retention, evidence });
        }
    }
}

/// The number of records that key compaction has removed.
pub(crate) fn count_compacted(history: &History) -> usize {
    let last = history.final_cleanup_fetches.get(&CleanupTopic::Compacted);
    let Some(left) = last.and_then(CleanupFetch::records) else { return 0 };
    let known = known_records(history);
    let all = known.keys().filter(|(topic, _)| *topic == CleanupTopic::Compacted).count();
    all.saturating_sub(left.records.len())
}

/// The maximum size of the batches after an offset at a time. Includes appends whose offsets are unknown.
fn bytes_after(history: &History, known: &KnownRecords<'_>, offset: u64, at: Duration) -> u64 {
    let first_offset = |append: &CleanupAppend| {
        let mut records =
            known.iter().filter(|(_, known)| known.append.is_some_and(|other| std::ptr::eq(other, append)));
        records.next().map(|((_, offset), _)| *offset)
    };
    let appends = history.cleanup_appends.iter();
    let stored = appends
        .filter(|append| append.topic == CleanupTopic::Expiring && !append.rejected && append.started <= at);
    let after = stored.filter(|append| first_offset(append).is_none_or(|first| first > offset));
    after.map(|append| append.bytes).sum()
}

/// The offsets that a restore had skipped at the response. A fetch that started before the loss may be served by the
/// new cluster.
fn skipped_offsets(history: &History, fetch: &CleanupFetch) -> Range<u64> {
    let restore = history.restore.as_ref().filter(|restore| fetch.ended > restore.lost_at);
    let topic = CLEANUP_TOPICS.iter().find(|(topic, _)| *topic == fetch.topic).map_or("", |(_, name)| name);
    restore.map_or(0..0, |restore| restore.skipped_in(topic, 0))
}

/// A record whose offset is known.
#[derive(Debug, Clone, Copy)]
struct KnownRecord<'a> {
    record: KeyedRecord,
    /// `None` if it cannot be identified, because the record has no value.
    append: Option<&'a CleanupAppend>,
}

type KnownRecords<'a> = BTreeMap<(CleanupTopic, u64), KnownRecord<'a>>;

fn known_records(history: &History) -> KnownRecords<'_> {
    let mut by_value: BTreeMap<u64, &CleanupAppend> = BTreeMap::new();
    for append in &history.cleanup_appends {
        by_value.extend(append.records.iter().filter_map(|record| Some((record.value?, append))));
    }
    let mut known = KnownRecords::new();
    for (fetch, response) in record_responses(history) {
        for (offset, record) in &response.records {
            let append = record.value.and_then(|value| by_value.get(&value).copied());
            known.insert((fetch.topic, *offset), KnownRecord { record: *record, append });
        }
    }
    for AcknowledgedRecord { offset, record, append } in acknowledged_records(history) {
        known.insert((append.topic, offset), KnownRecord { record, append: Some(append) });
    }
    known
}

/// Whether key compaction may have removed a record before a response: there was a newer record with its key, or it was
/// a tombstone whose retention had ended.
fn may_be_compacted(history: &History, known: &KnownRecords<'_>, fetch: &CleanupFetch, offset: u64) -> bool {
    if fetch.topic != CleanupTopic::Compacted {
        return false;
    }
    let Some(KnownRecord { record, append }) = known.get(&(fetch.topic, offset)) else { return true };
    let was_sent = |append: &CleanupAppend| append.started <= fetch.ended;
    let mut later =
        known.range((fetch.topic, offset + 1)..).take_while(|((topic, _), _)| *topic == fetch.topic);
    let has_newer_record =
        later.any(|(_, later)| later.record.key == record.key && later.append.is_none_or(was_sent));
    // Appends with an unknown outcome may be stored, and compacted as well.
    let unknown = history.cleanup_appends.iter().filter(|append| append.base_offset.is_none());
    let mut unknown =
        unknown.filter(|append| !append.rejected && was_sent(append)).flat_map(|append| &append.records);
    let rules = &history.rules;
    let is_over = |append: &CleanupAppend| append.started.saturating_add(rules.tombstones) < fetch.ended;
    let is_old_tombstone = record.value.is_none() && (!rules.knows_ages() || append.is_none_or(is_over));
    has_newer_record || is_old_tombstone || unknown.any(|unknown| unknown.key == record.key)
}

fn all_fetches(history: &History) -> impl Iterator<Item = &CleanupFetch> {
    history.cleanup_fetches.iter().chain(history.final_cleanup_fetches.values())
}

/// All fetches that have returned records.
fn record_responses(history: &History) -> impl Iterator<Item = (&CleanupFetch, &FetchedRecords)> {
    all_fetches(history).filter_map(|fetch| Some((fetch, fetch.records()?)))
}

struct AcknowledgedRecord<'a> {
    offset: u64,
    record: KeyedRecord,
    append: &'a CleanupAppend,
}

fn acknowledged_records(history: &History) -> impl Iterator<Item = AcknowledgedRecord<'_>> {
    history.cleanup_appends.iter().flat_map(|append| {
        append.base_offset.into_iter().flat_map(move |base_offset| {
            let records = (base_offset..).zip(&append.records);
            records.map(move |(offset, record)| AcknowledgedRecord { offset, record: *record, append })
        })
    })
}
