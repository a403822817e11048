//! Goal: expired records are merged while something holds them, and leave when the hold ends.

use carnax_core::offset::Offset;
use carnax_metadata_state::Command;
use carnax_rpc::schedule::{DeliveryTime, ScheduleBlock};
use carnax_rpc::{DeleteQueue, UnitExtension};

use super::{Workers, name, on};
use crate::maintenance::retention::{DAY, MINUTE, alter};
use crate::maintenance::timestamps::{Merger, retain, slice_count};
use crate::support::{slice, topic_id, unit};
use crate::writer::at;

const RECORDS: usize = 1_000;

/// A queue on a topic with a retention of a second.
fn start(config: &[(&str, &str)]) -> Workers {
    let mut workers = Workers::new(1, config);
    workers.checks_entries = false;
    workers.apply(alter("t", "retention.ms", Some("1000"))).unwrap();
    workers
}

/// Appends records at an interval, with all due merges and retention. Returns the most rewrites of a record.
fn write(workers: &mut Workers, interval: i64) -> u32 {
    let mut merger = Merger::default();
    for number in 1..=RECORDS {
        let slice = slice(topic_id(1), 0, 0, 100, 1, workers.now().millis());
        workers.commit(unit(vec![slice]), UnitExtension::default());
        workers.wait(interval);
        if number % 10 == 0 {
            merger.work(&mut workers.writer.cluster);
            retain(&mut workers.writer.cluster);
        }
    }
    merger.rewrites_max()
}

fn delete_queue(workers: &mut Workers) {
    workers.apply(Command::DeleteQueue(DeleteQueue { queue: name() })).unwrap();
}

#[test]
fn held_records_are_merged_and_go_when_the_hold_ends() {
    type Step = fn(&mut Workers);
    let holds: [(&str, Step, Step); 5] = [
        ("queue", |_| {}, delete_queue),
        ("scheduled job", schedule, delete_queue),
        ("transaction", |workers| workers.append_open(0, 1), |workers| workers.end_transaction(true)),
        ("table", |workers| set_table_mode(workers, "raw"), |workers| set_table_mode(workers, "off")),
        ("pause", |workers| pause(workers, workers.now().millis()), |workers| pause(workers, 0)),
    ];
    for (holder, begin, end) in holds {
        let mut workers = start(if holder == "queue" { &[] } else { &[("retention.wait.ms", "0")] });
        begin(&mut workers);
        let rewrites = write(&mut workers, 2_000);
        let slices = slice_count(&workers.writer.cluster);
        assert!(slices < 64 && rewrites <= 2, "{holder}: {slices} slices, {rewrites} rewrites");
        assert_eq!(retain(&mut workers.writer.cluster), 0, "{holder}");

        end(&mut workers);
        workers.wait(2_000);
        retain(&mut workers.writer.cluster);
        assert_eq!(slice_count(&workers.writer.cluster), 0, "{holder}");
    }
}

#[test]
fn records_that_a_queue_holds_beyond_the_retained_bytes_are_merged() {
    let mut workers = start(&[]);
    workers.apply(alter("t", "retention.ms", Some("-1"))).unwrap();
    workers.apply(alter("t", "retention.bytes", Some("40000"))).unwrap();
    write(&mut workers, 100);
    let slices = slice_count(&workers.writer.cluster);
    assert!(slices < 64, "{slices} slices");
}

#[test]
fn a_merge_extends_the_wait_of_a_queue_by_at_most_an_eighth() {
    let mut workers = start(&[("retention.wait.ms", &DAY.to_string())]);
    let first = workers.now().millis();
    assert!(write(&mut workers, MINUTE) > 0);
    workers.writer.cluster.now = first + DAY;
    assert_eq!(retain(&mut workers.writer.cluster), 0);
    workers.wait(DAY / 8 + 2_000);
    assert!(retain(&mut workers.writer.cluster) > 0);
}

#[test]
fn records_are_not_merged_for_a_queue_that_waits_only_briefly() {
    assert_eq!(write(&mut start(&[("retention.wait.ms", "60000")]), 100), 0);
}

fn schedule(workers: &mut Workers) {
    let now = workers.now().millis();
    let time = DeliveryTime { time: at(now + 90 * DAY), offset: Offset::ZERO, key: None };
    let mut block = ScheduleBlock::new(Offset::ZERO, vec![time], 0);
    block.keep_times(block.capacity());
    let mut unit = unit(vec![slice(topic_id(1), 0, 0, 100, 1, now)]);
    unit.scheduled.push((on(0), block));
    workers.commit(unit, UnitExtension::default());
}

fn set_table_mode(workers: &mut Workers, mode: &str) {
    workers.apply(alter("t", "table.mode", Some(mode))).unwrap();
}

fn pause(workers: &mut Workers, at_ms: i64) {
    workers.writer.alter_settings(&[("delete.paused.at.ms", Some(&at_ms.to_string()))]).unwrap();
}
