//! Tables: the rows and files of each load. The checker of transactions finds rows that are not committed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::transactions::writes;
use super::{Breach, Promise, lost_at};
use crate::history::pipeline::{Isolation, Log, PipelineHistory, Position, Record};
use crate::history::tables::{Event, Load, TableHistory};
use crate::history::{History, Value};
use crate::scenario::tables::{EVENTS, GRACE};

/// A committed record below the stable offset, and the request by which a client knew that.
#[derive(Debug, Clone, Copy)]
struct Known {
    position: Position,
    key: u8,
    /// None for a tombstone.
    value: Option<Value>,
    /// Whether the request was a load.
    is_row: bool,
    started: Duration,
    ended: Duration,
}

pub(super) fn check(history: &History, breaches: &mut Vec<Breach>) {
    let tables = &history.tables;
    let archived_until = history.restore.as_ref().map_or(Duration::MAX, |restore| restore.archived_until);
    let lost_at = lost_at(history);
    let known = known_records(history);
    let erasable = erasable_values(&history.pipeline);
    for load in &tables.loads {
        let may_be_lost =
            |it: &Known| load.ended > lost_at && it.ended >= archived_until && it.started <= lost_at;
        let expected = known.iter().filter(|it| it.position.log.topic == load.topic && !may_be_lost(it));
        let is_erasing = history.pipeline.erasure.is_some_and(|erasure| erasure.requested < load.ended);
        let may_be_erased =
            |it: &Known| is_erasing && it.value.is_some_and(|value| erasable.contains(&value));
        let missing: Vec<_> =
            expected.filter(|it| !reflects(load, it, tables) && !may_be_erased(it)).collect();
        let skipped = missing
            .iter()
            .find(|it| rows(load, it.position.log).any(|(offset, _)| offset > it.position.offset));
        let lost = missing.iter().find(|it| it.is_row && it.ended < load.started);
        let late = missing.iter().find(|it| load.is_current && it.ended < load.started);
        let findings = [
            (Promise::TableRows, duplicate_row(load)),
            (Promise::TableRows, unsent_event(load, tables)),
            (Promise::TableRows, skipped.map(|it| format!("skips {}", it.position))),
            (Promise::TableRows, lost.map(|it| format!("has lost {}, read at {:?}", it.position, it.ended))),
            (Promise::TableCurrent, late.map(|it| format!("lacks {}, known at {:?}", it.position, it.ended))),
            (Promise::TableAtomic, partial_append(load, tables)),
            (Promise::TableFiles, missing_file(load, history)),
        ];
        breaches.extend(findings.into_iter().filter_map(|(promise, finding)| {
            let evidence =
                format!("table {} ({:?} to {:?}) {}", load.topic, load.started, load.ended, finding?);
            Some(Breach { promise, evidence })
        }));
    }
}

pub(crate) fn count_table_events(history: &History) -> [(&'static str, usize); 5] {
    let tables = &history.tables;
    let acknowledged =
        || tables.appends.iter().flat_map(|append| &append.events).filter(|it| it.offset.is_some());
    [
        ("events for tables", acknowledged().count()),
        ("tombstones for tables", acknowledged().filter(|event| event.value.is_none()).count()),
        ("table rows read", tables.loads.iter().map(|load| load.rows.len()).sum()),
        ("position deletes read", tables.loads.iter().map(|load| load.deletes.len()).sum()),
        ("table files deleted", tables.files.keys().filter(|key| history.deleted.contains_key(*key)).count()),
    ]
}

/// From acknowledgements, fetches and loads.
fn known_records(history: &History) -> Vec<Known> {
    let mut known = Vec::new();
    let mut add = |position, key, value, started, ended| {
        known.push(Known { position, key, value, is_row: false, started, ended })
    };
    for append in &history.tables.appends {
        for event in &append.events {
            if let Some(offset) = event.offset {
                add(event.log.at(offset), event.key, event.value, append.sent, append.ended);
            }
        }
    }
    for read in history.pipeline.reads.iter().filter(|read| read.isolation != Isolation::ReadUncommitted) {
        for (offset, record) in &read.records {
            add(read.from.log.at(*offset), record.key, Some(record.value), read.started, read.ended);
        }
    }
    for load in &history.tables.loads {
        for (position, record) in &load.rows {
            let Load { started, ended, .. } = *load;
            let (key, value) = (record.key, Some(record.value));
            known.push(Known { position: *position, key, value, is_row: true, started, ended });
        }
    }
    known
}

fn erasable_values(pipeline: &PipelineHistory) -> BTreeSet<Value> {
    let records = writes(pipeline).flat_map(|(_, write)| write.records.iter().map(move |it| (write, it)));
    records.filter(|(write, it)| pipeline.may_be_erased(write, it.key)).map(|(_, it)| it.value).collect()
}

/// Whether a record is a row. In a compacted table, a later row or tombstone of its key can replace it.
fn reflects(load: &Load, known: &Known, tables: &TableHistory) -> bool {
    let Position { log, offset } = known.position;
    if !load.is_compacted {
        return rows(load, log).any(|(other, _)| other == offset);
    }
    if let Some((newest, _)) = rows(load, log).find(|(_, record)| record.key == known.key) {
        return newest >= offset;
    }
    let sent = tables.appends.iter().filter(|append| append.sent <= load.ended);
    sent.flat_map(|append| &append.events).any(|event| {
        (event.log, event.key, event.value) == (log, known.key, None)
            && event.offset.is_none_or(|at| at >= offset)
    })
}

fn duplicate_row(load: &Load) -> Option<String> {
    let mut seen = BTreeSet::new();
    let (position, _) = load.rows.iter().find(|(position, record)| {
        !seen.insert((position.log, if load.is_compacted { record.key.into() } else { record.value }))
    })?;
    Some(format!("has a second row for {position}"))
}

fn unsent_event(load: &Load, tables: &TableHistory) -> Option<String> {
    let is_sent =
        |row| tables.appends.iter().flat_map(|append| &append.events).any(|event| is_row_of(event, row));
    let row = load.rows.iter().find(|row| load.topic == EVENTS[0].topic && !is_sent(**row))?;
    Some(format!("has a row that was not written: {row:?}"))
}

/// The backlogs of a seed are small, so each export catches up.
fn partial_append(load: &Load, tables: &TableHistory) -> Option<String> {
    let has = |event: &Event| load.rows.iter().any(|row| is_row_of(event, *row));
    let mut appends = tables.appends.iter().filter(|_| !load.is_compacted);
    let partial = appends.find(|append| append.events.iter().any(has) && !append.events.iter().all(has))?;
    Some(format!("has a part of {partial:?}"))
}

/// The version was not yet replaced when the load started.
fn missing_file(load: &Load, history: &History) -> Option<String> {
    load.files.iter().find_map(|key| {
        let (stored, deleted) = (history.stored.get(key), history.deleted.get(key));
        let exists = stored.is_some_and(|at| *at <= load.ended)
            && deleted.is_none_or(|at| *at >= load.started + GRACE);
        (!exists).then(|| format!("needs {key}, stored at {stored:?}, deleted at {deleted:?}"))
    })
}

fn is_row_of(event: &Event, (position, record): (Position, Record)) -> bool {
    (event.value, event.key) == (Some(record.value), record.key)
        && event.log.at(event.offset.unwrap_or(position.offset)) == position
}

fn rows(load: &Load, log: Log) -> impl Iterator<Item = (u64, Record)> {
    load.rows
        .iter()
        .filter(move |(position, _)| position.log == log)
        .map(|(position, record)| (position.offset, *record))
}
