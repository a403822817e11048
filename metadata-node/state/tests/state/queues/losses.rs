//! Goal: retention and key compaction wait for jobs and dead letters, and a counter shows each one that is removed.

use carnax_core::id::{MessageId, PartitionIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::SettleAction::{self, Acknowledge, Reject, Skip};
use carnax_rpc::{
    ClaimMessages, KeyHashes, LeaseId, MessageRange, PlanCompaction, PutQueue, ReceiveMessages,
    SettleMessages, UnitCommit, UnitExtension, redrive_queue,
};

use super::{WITH_DEAD_LETTERS, Workers, acknowledging, name, on, put, range, settlement};
use crate::maintenance::retention::{DAY, alter};
use crate::support::{delete, purge, slice, topic_id, trim, unit};

impl Workers {
    /// Appends a job, rejects it, and copies it to the topic with an id.
    pub(super) fn add_letter(&mut self, topic: u128) {
        self.append(0, 1);
        let offsets = self.receive(1, 1).remove(0).1;
        self.settle(1, offsets.clone(), Reject);
        self.take_dead_letters(9, 1).unwrap();

        let extension = acknowledging(9, range(0, offsets.clone()));
        let copy = UnitCommit {
            settlement: extension.settlement.clone(),
            originals: vec![Some(MessageId::new(on(0), Offset(offsets.start)))],
            ..unit(vec![slice(topic_id(topic), 0, 0, 10, 1, 5)])
        };
        self.commit(copy, extension);
    }

    /// Ends a letter in the progress of the queue, as a discard or a redrive does.
    pub(super) fn end_letter(&mut self, offset: u64, action: SettleAction) {
        let queue = redrive_queue(&name());
        let on = TopicPartition { topic: topic_id(2), partition: PartitionIndex(0) };
        let letter = MessageRange { on, from: Offset(offset), to: Offset(offset + 1) };

        let progress = PutQueue { queue: queue.clone(), ..put(Some(&["dead"]), &[("order", "partition")]) };
        self.apply(Command::PutQueue(progress)).unwrap();
        let claim = ClaimMessages { queue: queue.clone(), lease: LeaseId(9), ranges: vec![letter] };
        self.apply(Command::ClaimMessages(claim)).unwrap();
        let settlements = vec![settlement(9, letter, action)];
        self.apply(Command::SettleMessages(SettleMessages { queue, settlements, release: None })).unwrap();
    }

    fn add_foreign_record(&mut self) {
        self.commit(unit(vec![slice(topic_id(2), 0, 0, 10, 1, 5)]), UnitExtension::default());
    }

    fn retain_after(&mut self, millis: i64) {
        self.wait(millis);
        let partitions = answer::due_retention(&self.writer.cluster.state, self.now(), 10);
        self.apply(Command::Retain { partitions }).unwrap();
    }

    /// The listed and the forgotten letters.
    fn letters(&self) -> (u64, u64) {
        let queue = self.describe();
        (queue.dead_letters, queue.forgotten)
    }

    /// The end of the round of key compaction that is due.
    fn compactable(&self) -> Option<u64> {
        let plan =
            answer::plan_compaction(&self.writer.cluster.state, &PlanCompaction::default(), self.now());
        plan.unwrap().round.map(|round| round.until.0)
    }
}

fn with_letters(level: FeatureLevel, count: usize) -> Workers {
    let mut workers = Workers::of_level(level, 1, &[WITH_DEAD_LETTERS]);
    for _ in 0..count {
        workers.add_letter(2);
    }
    workers
}

#[test]
fn retention_waits_for_dead_letters_up_to_the_bound_and_counts_them() {
    let mut workers = with_letters(FeatureLevel::CURRENT, 3);
    workers.end_letter(0, Acknowledge);
    workers.reload();

    workers.retain_after(13 * DAY);
    assert_eq!(workers.letters(), (2, 0));
    workers.retain_after(2 * DAY);
    assert_eq!((workers.letters(), workers.describe().discarded), ((0, 2), 1));

    let mut released = with_letters(FeatureLevel::V0_7, 3);
    released.retain_after(8 * DAY);
    assert_eq!(released.letters(), (0, 0));
}

#[test]
fn retention_by_size_waits_for_dead_letters_too() {
    let mut workers = with_letters(FeatureLevel::CURRENT, 3);
    workers.apply(alter("dead", "retention.ms", Some("-1"))).unwrap();
    workers.apply(alter("dead", "retention.bytes", Some("1"))).unwrap();

    workers.retain_after(6 * DAY);
    assert_eq!(workers.letters(), (3, 0));
    workers.retain_after(2 * DAY);
    assert_eq!(workers.letters(), (1, 2));
}

#[test]
fn other_records_of_a_dead_letter_topic_are_neither_held_nor_counted() {
    let mut workers = with_letters(FeatureLevel::CURRENT, 0);
    workers.add_foreign_record();
    workers.retain_after(8 * DAY);
    assert_eq!(workers.letters(), (0, 0));

    // More letters than spans, so that some spans also have other records.
    workers.writer.renew_session();
    for _ in 0..40 {
        workers.add_letter(2);
        workers.add_foreign_record();
    }
    for before in (5..=81).step_by(4) {
        workers.apply(trim("dead", 0, before)).unwrap();
        assert_eq!(workers.describe().forgotten, before / 2);
    }
}

#[test]
fn each_way_to_remove_dead_letters_counts_them_once() {
    type Step = fn(&mut Workers);
    let purge_topic: Step = |workers| {
        workers.apply(delete("dead")).unwrap();
        assert_eq!(workers.describe().forgotten, 0, "the topic can return");
        workers.apply(purge("dead", topic_id(2))).unwrap();
    };
    let replace_topic: Step = |workers| {
        workers.apply(delete("dead")).unwrap();
        workers.writer.cluster.create("dead", 3, 1);
        workers.add_letter(3);
        workers.apply(purge("dead", topic_id(2))).unwrap();
    };
    let ways: [(Step, [u64; 3]); 6] = [
        (|workers| drop(workers.apply(trim("dead", 0, 1))), [1, 0, 0]),
        (purge_topic, [2, 0, 0]),
        (replace_topic, [2, 0, 0]),
        (Workers::purge, [0, 2, 0]),
        (|workers| workers.end_letter(1, Acknowledge), [0, 1, 0]),
        (|workers| workers.end_letter(1, Skip), [0, 0, 1]),
    ];

    for (index, (remove, expected)) in ways.into_iter().enumerate() {
        let mut workers = with_letters(FeatureLevel::CURRENT, 2);
        remove(&mut workers);
        workers.reload();

        let queue = workers.describe();
        assert_eq!([queue.forgotten, queue.discarded, queue.skipped], expected, "way {index}");
        assert_eq!(queue.dead_letters + expected.iter().sum::<u64>(), queue.counts.totals.dead_lettered);
    }
}

#[test]
fn the_purge_of_a_topic_counts_its_jobs() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 6);
    workers.receive(1, 3);
    workers.settle(1, 0..1, Acknowledge);
    workers.settle(1, 1..2, Reject);

    workers.apply(delete("t")).unwrap();
    workers.apply(purge("t", topic_id(1))).unwrap();
    assert_eq!(
        (workers.counts().totals.expired, workers.describe().forgotten, workers.accounted()),
        (4, 1, 6)
    );
}

#[test]
fn key_compaction_waits_for_unfinished_and_kept_jobs_up_to_the_bound() {
    for action in [SettleAction::Return, Reject] {
        let mut workers = Workers::new(1, &[]);
        workers.apply(alter("t", "cleanup.policy", Some("compact"))).unwrap();
        (0..3).for_each(|_| workers.append(0, 1));
        assert_eq!(workers.compactable(), None);

        workers.receive(1, 3);
        workers.settle(1, 0..1, Acknowledge);
        workers.settle(1, 1..2, action);
        workers.settle(1, 2..3, Acknowledge);
        workers.wait(6 * DAY);
        assert_eq!(workers.compactable(), Some(1));
        workers.wait(2 * DAY);
        assert_eq!(workers.compactable(), Some(3));
    }
}

#[test]
fn key_compaction_waits_for_dead_letters_but_not_beyond_its_lag() {
    let mut workers = with_letters(FeatureLevel::CURRENT, 2);
    workers.apply(alter("dead", "cleanup.policy", Some("compact"))).unwrap();
    workers.wait(2 * DAY);
    assert_eq!(workers.compactable(), None);

    workers.apply(alter("dead", "max.compaction.lag.ms", Some("86400000"))).unwrap();
    assert_eq!(workers.compactable(), Some(2));
}

#[test]
fn jobs_without_records_count_as_skipped_and_not_as_deliveries() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 10);
    workers.receive(1, 4);
    workers.settle(1, 1..9, Skip);
    workers.reload();

    let queue = workers.describe();
    assert_eq!((queue.skipped, queue.counts.totals.delivered, queue.counts.backlog), (8, 1, 1));
}

#[test]
fn a_read_ahead_counts_the_missing_jobs_but_no_aborted_records() {
    let mut workers = Workers::new(1, &[("order", "key")]);
    workers.append_open(0, 3);
    workers.end_transaction(false);
    workers.append(0, 5);

    let keys = vec![KeyHashes { range: range(0, 0..8), records: vec![(Offset(5), None)] }];
    workers.call(&ReceiveMessages { keys, ..workers.request(1, 10) }).unwrap();
    assert_eq!((workers.describe().skipped, workers.counts().totals.delivered), (4, 1));
}
