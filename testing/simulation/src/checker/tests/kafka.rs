//! Batches, committed offsets, deliveries, waits and the backlog.

use super::{broken_promises, correct, second};
use crate::checker::Promise::{self, Committed, CommittedOffsets, Durable, Offsets, Retries, Service};
use crate::history::{
    Backlog, BatchOutcome, Delivery, History, KafkaBatch, OffsetCommit, OffsetRead, Restore, Subscription,
    Value, Wait,
};
use crate::scenario::KAFKA_TOPIC;

/// Three batches, sent in the seconds 0, 10 and 20. The producer has given up the second one.
fn produced() -> History {
    let batch = |number: u64, outcome| KafkaBatch {
        producer: 1,
        partition: 0,
        number,
        values: vec![number],
        outcome,
        started: second(10 * number),
        ended: second(10 * number + 5),
    };
    let at = |offset| BatchOutcome::Acknowledged { base_offset: Some(offset) };
    let mut history = History::default();
    history.kafka.batches = vec![batch(0, at(0)), batch(1, BatchOutcome::Unknown), batch(2, at(2))];
    store(&mut history, &[0, 1, 2]);
    history
}

fn store(history: &mut History, values: &[Value]) {
    history.kafka.stored = [(0, (0..).zip(values.iter().copied()).collect())].into();
}

/// The disks are lost in second 12.
fn restore(history: &mut History, archived_until: u64) {
    let skipped = [((KAFKA_TOPIC.to_owned(), 0), 10..20)].into();
    history.restore = Some(Restore { lost_at: second(12), archived_until: second(archived_until), skipped });
}

#[test]
fn lost_repeated_and_reordered_batches_are_detected() {
    let broken = |change: fn(&mut History)| broken_promises(produced(), change);
    assert_eq!(broken(|_| ()), []);
    assert_eq!(broken(|history| store(history, &[0, 1])), [Durable]);
    assert_eq!(broken(|history| store(history, &[0, 1, 2, 1])), [Retries]);
    assert_eq!(broken(|history| store(history, &[0, 9, 2, 1])), [Retries]);
    assert_eq!(broken(|history| history.kafka.batches[1].outcome = BatchOutcome::OutOfOrder), [Retries]);
    assert_eq!(broken(|history| history.kafka.fatal_errors.push(String::new())), [Service]);
}

#[test]
fn a_restore_excuses_only_the_order_of_the_batches_around_it() {
    let broken = |values: &[Value]| {
        broken_promises(produced(), |history| {
            restore(history, 8);
            store(history, values);
        })
    };
    assert_eq!(broken(&[0, 9, 2, 1]), []);
    assert_eq!(broken(&[0, 1, 2, 1]), [Retries]);
    assert_eq!(broken(&[0, 1, 2, 0]), [Retries]);
    assert_eq!(broken(&[9, 1, 2]), [Durable]);
}

/// Commits 5, abandons 10, commits 50 in second 11, and reads in second 20.
fn read_offset(offset: Option<u64>, change: fn(&mut History)) -> Vec<Promise> {
    let mut history = History::default();
    history.kafka.offset_commits = vec![commit(5, 1, true), commit(10, 3, false), commit(50, 10, true)];
    let read = OffsetRead { group: "g", partition: 0, offset, started: second(20), ended: second(21) };
    history.kafka.offset_reads.push(read);
    broken_promises(history, change)
}

fn commit(offset: u64, sent: u64, is_acknowledged: bool) -> OffsetCommit {
    let acknowledged = is_acknowledged.then(|| second(sent + 1));
    OffsetCommit { group: "g", partition: 0, offset, is_reset: false, sent: second(sent), acknowledged }
}

#[test]
fn offsets_go_back_only_after_a_reset_or_a_restore() {
    assert_eq!(read_offset(Some(50), |_| ()), []);
    for wrong in [None, Some(10), Some(51)] {
        assert_eq!(read_offset(wrong, |_| ()), [CommittedOffsets], "{wrong:?}");
    }
    let reset = |history: &mut History| {
        history.kafka.offset_commits.push(OffsetCommit { is_reset: true, ..commit(7, 15, true) });
    };
    assert_eq!(read_offset(Some(7), reset), []);
    assert_eq!(read_offset(Some(50), reset), [CommittedOffsets]);
    let open_reset = |history: &mut History| {
        history.kafka.offset_commits.push(OffsetCommit { is_reset: true, ..commit(7, 15, false) });
    };
    assert_eq!(read_offset(Some(7), open_reset), []);
    assert_eq!(read_offset(Some(50), open_reset), []);
    assert_eq!(read_offset(Some(5), |history| restore(history, 8)), []);
    assert_eq!(read_offset(Some(5), |history| restore(history, 11)), [CommittedOffsets]);
}

/// The appends were acknowledged in the seconds 2 and 5.
fn streamed() -> History {
    let delivered = (0..3).map(|offset| Delivery { offset, value: offset + 1, at: second(6) }).collect();
    let streams = vec![Subscription { partition: 0, delivered, ended: second(30) }];
    History { streams, must_always_serve: true, ..correct() }
}

#[test]
fn wrong_and_late_deliveries_are_detected() {
    let broken = |change: fn(&mut Vec<Delivery>)| {
        broken_promises(streamed(), |history| change(&mut history.streams[0].delivered))
    };
    assert_eq!(broken(|_| ()), []);
    assert_eq!(broken(|delivered| delivered.retain(|delivery| delivery.offset != 1)), [Offsets]);
    assert_eq!(broken(|delivered| delivered.push(delivered[2])), [Offsets]);
    assert_eq!(broken(|delivered| delivered[1].value = 7), [Committed]);
    assert_eq!(broken(|delivered| delivered[2].at = second(20)), []);
    assert_eq!(broken(|delivered| delivered[2].at = second(21)), [Service]);
    assert_eq!(broken(|delivered| delivered.truncate(2)), [Service]);
}

#[test]
fn long_waits_in_a_healthy_cluster_and_a_remaining_backlog_are_detected() {
    let waited = |seconds, must_always_serve| {
        let waits = vec![Wait { client: "client", from: second(1), duration: second(seconds) }];
        broken_promises(History { waits, must_always_serve, ..correct() }, |_| ())
    };
    assert_eq!((waited(15, true), waited(16, true), waited(16, false)), (vec![], vec![Service], vec![]));
    for (bytes, expected) in
        [(Some(0), None), (Some(1), Some(Promise::Backlog)), (None, Some(Promise::Backlog))]
    {
        let backlog = Some(Backlog { last_append: second(1), measured: second(91), bytes });
        assert_eq!(broken_promises(History { backlog, ..correct() }, |_| ()).pop(), expected);
    }
}
