//! Feature level 13: transactions cannot use up the slices, and their end takes bounded work.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, FeatureLevel, answer, due};
use carnax_rpc::UnitOutcome;

use super::{Fixture, TIMEOUT, on, plain, records};
use crate::support::{code, delete, reason, refusal};
use crate::writer::alter_settings;

fn fixture(level: FeatureLevel) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.cluster.apply(Command::RaiseLevel { to: level }).unwrap();
    fixture.cluster.level = level;
    fixture
}

#[test]
fn interleaved_transactions_are_refused_before_they_stop_other_appends() {
    for (level, expected) in [
        (FeatureLevel::V0_3, ErrorCode::TooManyRequests),
        (FeatureLevel::V0_4, ErrorCode::TransactionTooLarge),
    ] {
        let mut fixture = fixture(level);
        fixture.cluster.apply(alter_settings(&[("slices.max", Some("1000"))])).unwrap();
        let mut greedy = [fixture.start("a"), fixture.start("b")];
        let record = || records(on(0), 1, 5);
        let batches: Vec<_> = (0..1_100).map(|number| greedy[number % 2].batch(record(), true)).collect();
        let outcomes = fixture.commit(&batches);
        assert_eq!(
            outcomes.iter().find(|outcome| matches!(outcome, UnitOutcome::Refused(_))).map(refusal),
            Some(expected)
        );
        fixture.restart();
        let mut modest = fixture.start("c");
        for batch in [plain(record()), modest.batch(record(), true)] {
            assert_eq!(fixture.send(batch).is_ok(), level == FeatureLevel::V0_4);
        }
        let [first, _] = &mut greedy;
        first.learn(fixture.end(first.end_v2(false)).unwrap().status);
        fixture.produce(first, 0, 1);
    }
}

#[test]
fn consecutive_batches_are_one_range() {
    let mut fixture = fixture(FeatureLevel::V0_4);
    fixture.cluster.apply(alter_settings(&[("kafka.transaction.ranges.max", Some("2"))])).unwrap();
    let mut producer = fixture.start("a");
    for partition in [0, 1].repeat(200) {
        fixture.produce(&mut producer, partition, 1);
    }
    fixture.append(0, 1);
    assert_eq!(
        code(fixture.send(producer.batch(records(on(0), 1, 5), true))),
        ErrorCode::TransactionTooLarge
    );
    fixture.finish(&producer, false);
    assert_eq!(fixture.slices(0, false), [(200, 201)]);
    assert_eq!(answer::status(&fixture.cluster.state).segments, 1);
}

#[test]
fn large_transactions_time_out_one_at_a_time() {
    let mut fixture = fixture(FeatureLevel::V0_4);
    let mut producers = [fixture.start("a"), fixture.start("b")];
    for _ in 0..2 {
        let batches: Vec<_> =
            (0..2_100).map(|number| producers[number % 2].batch(records(on(0), 1, 5), true)).collect();
        fixture.commit(&batches);
    }
    fixture.cluster.now += TIMEOUT;
    assert_eq!([fixture.expire(), fixture.expire()], [["a"], ["b"]]);
    assert!(fixture.slices(0, true).is_empty() && due(&fixture.cluster.state, fixture.now()));
    fixture.restart();
    fixture.restore();
    assert_eq!(answer::status(&fixture.cluster.state).segments, 0);
}

#[test]
fn a_transaction_ends_after_its_topic_was_deleted() {
    for commit in [true, false] {
        let mut fixture = fixture(FeatureLevel::V0_4);
        let mut producer = fixture.start("a");
        fixture.produce(&mut producer, 0, 1);
        fixture.stage(&mut producer, &[(0, 1)]);
        fixture.cluster.apply(delete("t")).unwrap();
        fixture.cluster.create("t", 2, 1);
        fixture.restart();
        assert!(fixture.describe("a").unwrap().partitions.is_empty());
        fixture.finish(&producer, commit);
        assert_eq!(fixture.bounds(0), (0, 0));
    }
}

#[test]
fn a_producer_continues_after_the_upgrade_and_is_fenced_by_a_restore() {
    let mut fixture = Fixture::new();
    let mut old = fixture.start("old");
    fixture.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_4 }).unwrap();
    fixture.cluster.level = FeatureLevel::V0_4;
    let new = fixture.start("new");
    fixture.produce(&mut old, 0, 1);
    for (id, producer) in [("expired-old", &old), ("expired-new", &new)] {
        assert!(fixture.open(id, Some(producer.pair)).is_ok());
    }
    fixture.restore();
    for producer in [old, new] {
        assert_eq!(code(fixture.open(producer.id.as_str(), Some(producer.pair))), ErrorCode::Fenced);
    }
}

#[test]
fn a_transaction_beyond_its_share_has_its_own_reason() {
    let mut fixture = fixture(FeatureLevel::V0_5);
    fixture.cluster.apply(alter_settings(&[("slices.max", Some("1000"))])).unwrap();
    let mut greedy = [fixture.start("a"), fixture.start("b")];
    let batches: Vec<_> =
        (0..1_100).map(|number| greedy[number % 2].batch(records(on(0), 1, 5), true)).collect();
    let refused = fixture.commit(&batches).into_iter().find_map(|outcome| match outcome {
        UnitOutcome::Refused(problem) => Some(reason(problem)),
        _ => None,
    });
    assert_eq!(refused, Some(Reason::TransactionShareUsedUp));
}
