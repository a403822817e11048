//! Pairs, repeated and delayed requests, timeouts and restores.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, LogIndex};
use carnax_core::limits;
use carnax_metadata_state::{Command, Entry, Reply, answer, restore};
use carnax_rpc::{
    AbortTransaction, EndTransaction, OpenTransactionalProducer, ProducerPair, TransactionNumber,
    TransactionState, UnitExtension,
};

use super::{Batch, Fixture, Producer, TIMEOUT, on, records};
use crate::support::{code, refusal};

fn next_epoch(pair: ProducerPair) -> ProducerPair {
    ProducerPair { epoch: pair.epoch + 1, ..pair }
}

fn one_record(producer: &mut Producer, adds: bool) -> Batch {
    producer.batch(records(on(0), 1, 5), adds)
}

#[test]
fn a_new_producer_aborts_the_transaction_of_its_id_and_fences_the_old_one() {
    let mut fixture = Fixture::new();
    let mut old = fixture.start("a");
    assert_eq!(old.pair.epoch, 0);
    fixture.produce(&mut old, 0, 3);
    let mut new = fixture.start("a");
    assert_eq!(new.pair, next_epoch(old.pair));
    assert_eq!((fixture.bounds(0), fixture.slices(0, true)), ((3, 3), vec![]));
    assert_eq!(fixture.describe("a").unwrap().summary.state, TransactionState::Empty);

    assert_eq!(fixture.produce(&mut new, 0, 1), 3, "the epoch starts at sequence 0");
    assert_eq!(code(fixture.send(one_record(&mut old, true))), ErrorCode::Fenced);
    assert_eq!(code(fixture.status(old.add(&[on(1)], None))), ErrorCode::Fenced);
    assert_eq!(code(fixture.status(Command::StageOffsets(old.offsets(&[(0, 1)])))), ErrorCode::Fenced);
    assert_eq!(code(fixture.open("a", Some(old.pair))), ErrorCode::Fenced);
    for request in [old.end_v1(true), old.end_v1(false), old.end_v2(true), old.end_v2(false)] {
        assert_eq!(code(fixture.end(request)), ErrorCode::Fenced);
    }
    assert_eq!(fixture.bounds(0), (3, 4));
}

#[test]
fn a_repeated_start_raises_the_epoch_once() {
    let mut fixture = Fixture::new();
    let request = Command::OpenTransactionalProducer(fixture.opening("a", None));
    let first = fixture.status(request.clone()).unwrap();
    let mut producer = Producer::new("a", first);
    fixture.produce(&mut producer, 0, 1);
    assert_eq!(fixture.status(request).unwrap().pair, first.pair, "the same attempt");
    assert_eq!(fixture.bounds(0), (0, 1));

    for _ in 0..2 {
        assert_eq!(fixture.open("a", Some(first.pair)).unwrap().pair, next_epoch(first.pair), "KIP-360");
    }
    assert_eq!(fixture.bounds(0), (1, 1));
    assert_eq!(fixture.open("expired", Some(first.pair)).unwrap().pair.epoch, 0);
}

#[test]
fn an_unknown_id_and_another_producer_id_are_not_found() {
    let mut fixture = Fixture::new();
    let (known, other) = (fixture.start("a"), fixture.start("b"));
    let unknown = Producer { id: "c".parse().unwrap(), ..known.clone() };
    let foreign = Producer { pair: other.pair, ..known.clone() };
    let invented = Producer { pair: ProducerPair { producer: KafkaProducerId(7), epoch: 0 }, ..known };
    for mut producer in [unknown, foreign, invented] {
        assert_eq!(code(fixture.status(producer.add(&[on(0)], None))), ErrorCode::TransactionNotFound);
        assert_eq!(code(fixture.send(one_record(&mut producer, true))), ErrorCode::TransactionNotFound);
        assert_eq!(code(fixture.end(producer.end_v1(true))), ErrorCode::TransactionNotFound);
    }
}

#[test]
fn a_batch_needs_its_partition_in_the_open_transaction() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    let batch = one_record(&mut producer, false);
    assert_eq!(code(fixture.send(batch.clone())), ErrorCode::InvalidTransactionState, "no transaction");
    assert_eq!(code(fixture.status(producer.add(&[on(0), on(3)], None))), ErrorCode::PartitionNotFound);
    producer.learn(fixture.status(producer.add(&[on(1)], None)).unwrap());
    assert_eq!(code(fixture.send(batch.clone())), ErrorCode::InvalidTransactionState, "another partition");
    fixture.status(producer.add(&[on(0)], None)).unwrap();
    let outside = Batch { transaction: None, ..batch.clone() };
    assert_eq!(code(fixture.send(outside)), ErrorCode::InvalidTransactionState);
    let mut unstamped = batch.clone();
    unstamped.unit.batch = None;
    assert_eq!(code(fixture.send(unstamped)), ErrorCode::InvalidValue);

    let second = one_record(&mut producer, false);
    assert_eq!(code(fixture.send(second.clone())), ErrorCode::SequenceGap);
    assert_eq!([batch.clone(), second, batch.clone()].map(|batch| fixture.send(batch).unwrap()), [0, 1, 0]);
    fixture.finish(&producer, true);
    assert_eq!(fixture.send(batch), Ok(0), "a retry after the commit");
    assert_eq!(code(fixture.send(one_record(&mut producer, false))), ErrorCode::InvalidTransactionState);
    assert_eq!(fixture.bounds(0), (2, 2));
}

#[test]
fn only_an_accepted_batch_begins_a_transaction() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    let [first, second] = [(); 2].map(|()| one_record(&mut producer, true));
    assert_eq!(refusal(&fixture.commit(&[second])[0]), ErrorCode::SequenceGap);
    assert_eq!(fixture.describe("a").unwrap().summary.state, TransactionState::Empty);
    assert_eq!(fixture.send(first), Ok(0));
    assert_eq!(fixture.describe("a").unwrap().summary.state, TransactionState::Ongoing);
}

#[test]
fn extensions_reach_their_units_and_must_be_in_order() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    let batches = [super::plain(records(on(1), 1, 5)), one_record(&mut producer, true)];
    let mut request = fixture.commit_request(fixture.segment(&batches), &batches);
    let mut before =
        fixture.segment(&[super::plain(records(on(2), 1, 5)), super::plain(records(on(2), 1, 5))]);
    before.segment = fixture.cluster.segment(1);
    request.commit.segments.insert(0, before);
    let at = |segment, unit| UnitExtension { segment, unit, ..request.extensions[0].clone() };
    let (invalid, valid) = ([vec![at(2, 0)], vec![at(1, 2)], vec![at(1, 1), at(1, 1)]], vec![at(1, 1)]);
    for extensions in invalid {
        request.extensions = extensions;
        let outcome = fixture.cluster.apply(Command::CommitExtendedSegments(request.clone()));
        assert_eq!(code(outcome), ErrorCode::InvalidValue);
    }
    request.extensions = valid;
    let first = fixture.cluster.apply(Command::CommitExtendedSegments(request.clone())).unwrap();
    assert_eq!(fixture.cluster.apply(Command::CommitExtendedSegments(request)), Ok(first), "a retry");
    assert_eq!([0, 1, 2].map(|partition| fixture.bounds(partition)), [(0, 1), (1, 1), (2, 2)]);
}

#[test]
fn an_end_is_repeated_only_with_the_same_outcome() {
    for commit in [true, false] {
        let mut fixture = Fixture::new();
        let mut producer = fixture.start("a");
        assert_eq!(code(fixture.end(producer.end_v1(commit))), ErrorCode::InvalidTransactionState);
        fixture.produce(&mut producer, 0, 1);
        let ended = fixture.end(producer.end_v1(commit)).unwrap();
        assert_eq!((ended.status.pair, ended.released.len()), (producer.pair, 1));
        let from_new_process = EndTransaction { transaction: None, ..producer.end_v1(commit) };
        let repeated = fixture.end(from_new_process).unwrap();
        assert_eq!((repeated.status, repeated.must_repeat), (ended.status, false));
        assert_eq!(code(fixture.end(producer.end_v1(!commit))), ErrorCode::InvalidTransactionState);

        fixture.produce(&mut producer, 0, 1);
        let raised = fixture.end(producer.end_v2(commit)).unwrap().status;
        assert_eq!(raised.pair, next_epoch(producer.pair));
        for request in [producer.end_v2(commit), producer.end_v1(commit)] {
            assert_eq!(fixture.end(request).unwrap().status, raised, "the previous pair");
        }
        assert_eq!(code(fixture.end(producer.end_v2(!commit))), ErrorCode::Fenced);
        assert_eq!(fixture.slices(0, false).len(), if commit { 2 } else { 0 });
    }
}

#[test]
fn version_5_aborts_but_does_not_commit_without_a_transaction() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    for epoch in [1, 2] {
        assert_eq!(code(fixture.end(producer.end_v2(true))), ErrorCode::InvalidTransactionState);
        let raised = fixture.end(producer.end_v2(false)).unwrap().status;
        assert_eq!((raised.pair.epoch, fixture.end(producer.end_v2(false)).unwrap().status), (epoch, raised));
        producer.learn(raised);
    }
}

#[test]
fn a_delayed_end_never_ends_a_later_transaction() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    fixture.produce(&mut producer, 0, 1);
    let delayed = producer.end_v1(true);
    fixture.finish(&producer, true);
    fixture.produce(&mut producer, 0, 1);
    for request in [delayed, EndTransaction { transaction: None, ..producer.end_v1(true) }] {
        let reply = fixture.end(request).unwrap();
        assert_eq!((reply.must_repeat, reply.status.transaction), (true, TransactionNumber(2)));
    }
    assert_eq!(fixture.bounds(0), (1, 2));

    let delayed = producer.end_v2(true);
    producer.learn(fixture.end(delayed.clone()).unwrap().status);
    fixture.produce(&mut producer, 0, 1);
    assert_eq!(code(fixture.end(delayed)), ErrorCode::Fenced);
    assert_eq!(fixture.bounds(0), (2, 3));
}

#[test]
fn only_the_expiry_aborts_an_overdue_transaction() {
    let mut fixture = Fixture::new();
    let [mut late, mut lost, mut young] = ["late", "lost", "young"].map(|id| fixture.start(id));
    fixture.produce(&mut late, 0, 1);
    fixture.produce(&mut lost, 1, 1);
    fixture.cluster.now += TIMEOUT - 1;
    fixture.produce(&mut lost, 1, 1);
    fixture.produce(&mut young, 2, 1);
    assert!(!answer::has_overdue_transaction(&fixture.cluster.state, fixture.now()));
    assert!(fixture.expire().is_empty());
    fixture.cluster.now += 1;
    assert!(answer::has_overdue_transaction(&fixture.cluster.state, fixture.now()));
    fixture.finish(&late, true);
    assert_eq!(fixture.expire(), ["lost"]);
    assert_eq!([0, 1, 2].map(|partition| fixture.slices(partition, true).len()), [1, 0, 1]);

    assert_eq!(code(fixture.end(lost.end_v1(true))), ErrorCode::Fenced);
    assert_eq!(code(fixture.send(one_record(&mut lost, true))), ErrorCode::Fenced);
    assert_eq!(fixture.end(lost.end_v1(false)).unwrap().status.pair, next_epoch(lost.pair));
    let timed_out = lost.clone();
    lost.learn(fixture.open("lost", Some(lost.pair)).unwrap());
    assert_eq!(lost.pair, next_epoch(timed_out.pair));
    fixture.produce(&mut lost, 1, 1);
    fixture.finish(&lost, true);
    assert_eq!(
        code(fixture.end(timed_out.end_v1(true))),
        ErrorCode::Fenced,
        "not the outcome of a later one"
    );
}

#[test]
fn one_expiry_aborts_a_limited_number_of_transactions() {
    let mut fixture = Fixture::new();
    for number in 0..=limits::EXPIRE_TRANSACTIONS_MAX {
        let producer = fixture.start(&number.to_string());
        fixture.status(producer.add(&[on(0)], None)).unwrap();
    }
    fixture.cluster.now += TIMEOUT;
    assert_eq!([(); 3].map(|()| fixture.expire().len()), [limits::EXPIRE_TRANSACTIONS_MAX, 1, 0]);
}

#[test]
fn an_operator_aborts_like_a_timeout() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    fixture.produce(&mut producer, 0, 1);
    let mut abort = |id: &str, number: Option<u64>| {
        let request =
            AbortTransaction { id: id.parse().unwrap(), transaction: number.map(TransactionNumber) };
        let reply = fixture.cluster.apply(Command::AbortTransaction(request));
        reply.map(|reply| matches!(reply, Reply::TransactionAborted(reply) if reply.aborted))
    };
    assert_eq!(code(abort("b", None)), ErrorCode::TransactionNotFound);
    assert_eq!([Some(2), Some(1), None].map(|number| abort("a", number).unwrap()), [false, true, false]);
    assert_eq!(code(fixture.end(producer.end_v1(true))), ErrorCode::Fenced);
    assert_eq!((fixture.bounds(0), fixture.slices(0, true)), ((1, 1), vec![]));
}

#[test]
fn the_last_epoch_is_followed_by_a_new_producer_id() {
    let mut fixture = Fixture::new();
    let first = fixture.start("a");
    let request = fixture.opening("a", None);
    let raise = |attempt| {
        Command::OpenTransactionalProducer(OpenTransactionalProducer { attempt, ..request.clone() })
    };
    let entry = Entry {
        level: fixture.cluster.level,
        log_time: fixture.now(),
        commands: (100..32_865).map(raise).collect(),
    };
    fixture.cluster.index += 1;
    fixture.cluster.state.apply(LogIndex(fixture.cluster.index), &entry);
    let mut producer = fixture.start("a");
    assert_eq!(producer.pair, ProducerPair { epoch: 32_766, ..first.pair });

    fixture.produce(&mut producer, 0, 1);
    let status = fixture.end(producer.end_v2(true)).unwrap().status;
    assert!(status.pair.producer > first.pair.producer && status.pair.epoch == 0, "{status:?}");
    assert_eq!(fixture.end(producer.end_v2(true)).unwrap().status, status);
    assert_eq!(code(fixture.send(one_record(&mut producer, true))), ErrorCode::Fenced);
    producer.learn(status);
    assert_eq!(fixture.produce(&mut producer, 0, 1), 1);
}

#[test]
fn a_restore_aborts_all_transactions_and_fences_their_producers() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.start("a");
    fixture.produce(&mut producer, 0, 2);
    fixture.stage(&mut producer, &[(0, 1)]);
    fixture.append(0, 1);
    assert_eq!(restore::open_records(&fixture.cluster.state), 2);
    fixture.restore();
    assert_eq!((fixture.bounds(0), fixture.slices(0, true)), ((3, 3), vec![(2, 3)]));
    assert_eq!(fixture.group_offsets(), (vec![], vec![]));
    for _ in 0..2 {
        assert_eq!(code(fixture.end(producer.end_v1(true))), ErrorCode::Fenced);
        assert_eq!(code(fixture.send(one_record(&mut producer, true))), ErrorCode::Fenced);
        assert_eq!(code(fixture.open("a", Some(producer.pair))), ErrorCode::Fenced);
        assert!(fixture.start("a").pair.producer > producer.pair.producer);
    }
}
