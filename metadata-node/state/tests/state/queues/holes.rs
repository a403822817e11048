//! Transactions, key compaction, manifest pages and retention below a queue.

use carnax_core::error_code::ErrorCode;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_rpc::SettleAction::{Acknowledge, Reject, Skip};
use carnax_rpc::UnsettledReason::Finished;
use carnax_rpc::{BatchStamp, UnitCommit, UnitExtension, UnitTransaction};

use super::{WITH_DEAD_LETTERS, Workers, acknowledging, leased, put, range};
use crate::maintenance::retention::{DAY, Log};
use crate::support::{START, refusal, topic_id, trim};
use crate::writer::records;

#[test]
fn only_committed_records_are_delivered() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 1);
    workers.append_open(0, 2);
    workers.append(0, 1);
    workers.append_open(0, 2);
    assert_eq!(workers.receive(1, 10), [(0, 0..1, 1)]);
    let index = workers.writer.cluster.index;
    assert_eq!((workers.receive(2, 10), workers.writer.cluster.index), (vec![], index));
    workers.end_transaction(false);
    workers.append_open(0, 2);
    assert_eq!(workers.receive(2, 10), [(0, 3..4, 1)]);
    assert_eq!((workers.describe().partitions[0].next.0, workers.counts().backlog), (6, 0));
    workers.end_transaction(true);
    assert_eq!(workers.receive(3, 10), [(0, 6..8, 1)]);
}

#[test]
fn a_hole_at_the_end_is_no_backlog_and_costs_one_command() {
    let mut workers = Workers::new(1, &[]);
    workers.append_open(0, 5);
    workers.end_transaction(false);
    workers.wait(1_000);
    assert_eq!((workers.counts().backlog, workers.counts().oldest_age_ms), (0, 0));
    let index = workers.writer.cluster.index;
    assert_eq!([workers.receive(1, 10), workers.receive(2, 10)], [vec![], vec![]]);
    assert_eq!(workers.writer.cluster.index, index + 1);
}

#[test]
fn a_unit_of_a_transaction_acknowledges_nothing() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 1);
    workers.receive(1, 1);
    workers.append_open(0, 1);
    let (pair, _) = workers.transaction.unwrap();
    let batch = Some(BatchStamp { producer: pair.producer, epoch: pair.epoch, sequence: 0 });
    let transaction = Some(UnitTransaction { id: "tx".parse().unwrap(), adds: true });
    let extension = UnitExtension { transaction, ..acknowledging(1, range(0, 0..1)) };
    let outcome = workers.commit(UnitCommit { batch, ..records(topic_id(2), &[0]) }, extension);
    assert_eq!(refusal(&outcome), ErrorCode::InvalidValue);
}

#[test]
fn one_skip_passes_a_hole_inside_a_slice_but_not_the_stable_offset() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 100_000);
    workers.append_open(0, 5);
    workers.receive(1, 10);
    assert_eq!(workers.settle(7, 20..50, Skip), [], "the offsets before it are not delivered");
    assert_eq!(workers.settle(1, 1..99_999, Skip), []);
    assert_eq!((workers.counts().leased, workers.receive(2, 10)), (1, vec![(0, 99_999..100_000, 1)]));
    workers.settle(7, 100_000..u64::MAX, Skip);
    workers.end_transaction(true);
    assert_eq!(workers.receive(3, 10), [(0, 100_000..100_005, 1)]);
}

#[test]
fn a_skip_leaves_the_valid_leases_of_other_workers() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 10);
    workers.receive(1, 2);
    workers.receive(2, 2);
    workers.settle(1, 0..9, Skip);
    assert_eq!(workers.counts().leased, 2);
    assert_eq!(workers.settle(2, 2..3, Acknowledge), []);
    workers.wait(3_600_000);
    workers.settle(1, 0..9, Skip);
    assert_eq!(workers.receive(3, 10), [(0, 9..10, 1)], "an expired lease does not keep a hole");
}

#[test]
fn messages_in_manifest_pages_are_delivered_and_keep_their_age() {
    let mut log = Log::new(12, &[]);
    log.writer.cluster.apply(Command::PutQueue(put(Some(&["t"]), &[]))).unwrap();
    log.append(&[START, START]);
    log.writer.wait(60_000);
    log.merge(0, START);
    log.page_out(0);
    log.append(&[START]);
    let mut workers = Workers::of(log.writer);
    assert_eq!(workers.counts().oldest_age_ms, 60_000);
    let request = workers.request(1, 10);
    let received = workers.call(&request).unwrap();
    assert_eq!(leased(&received), [(0, 0..3, 1)]);
    assert!(received.leased[0].messages.plan.as_ref().unwrap().page.is_some());
    let mut log = Log { writer: workers.writer };
    assert_eq!(log.start_after(8 * DAY), 3);
    let counts = Workers::of(log.writer).counts();
    assert_eq!((counts.backlog, counts.oldest_age_ms, counts.totals.expired), (0, 0, 3));
}

#[test]
fn a_trim_removes_and_counts_unfinished_messages() {
    let mut workers = Workers::new(1, &[WITH_DEAD_LETTERS]);
    workers.append(0, 10);
    workers.receive(1, 5);
    workers.settle(1, 0..1, Acknowledge);
    workers.settle(1, 1..2, Reject);
    workers.apply(trim("t", 0, 3)).unwrap();
    assert_eq!(workers.settle(1, 2..4, Acknowledge), [(2..3, Finished)]);
    workers.apply(trim("t", 0, 8)).unwrap();
    assert_eq!((workers.counts().totals.expired, workers.receive(2, 10)), (6, vec![(0, 8..10, 1)]));
}

#[test]
fn aborted_offsets_are_no_backlog_and_do_not_expire() {
    for (level, messages) in [(FeatureLevel::V0_3, 300), (FeatureLevel::V0_4, 100)] {
        let mut workers = Workers::of_level(level, 1, &[]);
        for _ in 0..50 {
            workers.append(0, 2);
            workers.append_open(0, 4);
            workers.end_transaction(false);
        }
        workers.reload();
        assert_eq!((workers.counts().backlog, workers.describe().partitions[0].lag), (messages, messages));
        for before in [7, 100, 300] {
            workers.apply(trim("t", 0, before)).unwrap();
        }
        assert_eq!(workers.counts().totals.expired, messages);
    }
}
