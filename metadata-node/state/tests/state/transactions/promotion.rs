//! The fence of a cluster, and what a planned promotion keeps.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, Incarnation};
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::{Command, FeatureLevel, Fence, answer};

use super::{Fixture, on, records};
use crate::support::{code, create, open_session, topic_id};

fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_5 }).unwrap();
    fixture.cluster.level = FeatureLevel::V0_5;
    fixture
}

fn fence(number: u64, is_closed: bool) -> Command {
    Command::SetFence { fence: Fence { number, is_closed } }
}

fn take_over(fixture: &mut Fixture, incarnation: u64) {
    let former = answer::status(&fixture.cluster.state).cluster.unwrap();
    let new = NewCluster {
        cluster: restore::successor(former, ClusterId::from_parts(fixture.now(), u128::MAX)),
        incarnation: Incarnation(incarnation),
        voters_wanted: 1,
        address: "new:1".to_owned(),
        disk: 99,
    };
    fixture.cluster.raise_to_floor();
    restore::take_over(&mut fixture.cluster.state, &new).unwrap();
    fixture.cluster.index = fixture.cluster.state.applied().0;
    fixture.restart();
    fixture.renew_session();
}

#[test]
fn a_fence_refuses_what_follows_it_until_a_later_request_opens_it() {
    assert_eq!(code(Fixture::new().cluster.apply(fence(5, true))), ErrorCode::FeatureLevelTooLow);
    let mut fixture = fixture();
    let entry = vec![create("a", topic_id(2), 1, &[]), fence(5, true), create("b", topic_id(3), 1, &[])];
    let mut outcomes = fixture.cluster.apply_all(entry);
    assert_eq!(code(outcomes.pop().unwrap()), ErrorCode::Unavailable);
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    fixture.restart();
    for delayed in [4, 5] {
        fixture.cluster.apply(fence(delayed, false)).unwrap();
        assert_eq!(code(fixture.cluster.apply(open_session())), ErrorCode::Unavailable);
    }
    fixture.cluster.apply(Command::RegisterNode { address: "node-4:1".to_owned(), disk: 4 }).unwrap();
    fixture.cluster.apply(fence(6, false)).unwrap();
    fixture.cluster.apply(fence(5, true)).unwrap();
    assert_eq!(fixture.append(0, 3), 0);
}

#[test]
fn a_producer_continues_its_transaction_after_each_planned_promotion() {
    let mut fixture = fixture();
    let mut producer = fixture.start("p");
    let mut last_id = producer.pair.producer;
    fixture.produce(&mut producer, 0, 2);
    for incarnation in 2..5 {
        let batch = producer.batch(records(on(0), 2, fixture.cluster.now), false);
        let offset = fixture.send(batch.clone()).unwrap();
        fixture.cluster.apply(fence(1, true)).unwrap();
        take_over(&mut fixture, incarnation);
        assert_eq!(fixture.send(batch), Ok(offset), "a retry is recognized");
        let id = fixture.start(&format!("new-{incarnation}")).pair.producer;
        assert!(id > std::mem::replace(&mut last_id, id));
    }
    assert_eq!(fixture.bounds(0), (0, 8));
    fixture.finish(&producer, true);
    assert_eq!(fixture.slices(0, false), [(0, 2), (2, 4), (4, 6), (6, 8)]);
}

#[test]
fn a_promoted_cluster_does_not_keep_the_name_of_its_primary() {
    let name = |name: &str| crate::writer::alter_settings(&[("cluster.name", Some(name))]);
    let mut fixture = fixture();
    assert_eq!(code(fixture.cluster.apply(name("east"))), ErrorCode::FeatureLevelTooLow);

    fixture.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_7 }).unwrap();
    fixture.cluster.level = FeatureLevel::V0_7;
    for invalid in ["two words", "\u{202e}", &"a".repeat(65)] {
        assert_eq!(code(fixture.cluster.apply(name(invalid))), ErrorCode::InvalidValue);
    }
    fixture.cluster.apply(name("east")).unwrap();
    fixture.restart();
    assert_eq!(answer::chosen_name(&fixture.cluster.state), Some("east"));

    take_over(&mut fixture, 2);
    assert_eq!(answer::chosen_name(&fixture.cluster.state), None);
}

#[test]
fn producers_start_again_when_their_ids_run_out_of_incarnations() {
    let mut fixture = fixture();
    let mut producer = fixture.start("p");
    fixture.produce(&mut producer, 0, 2);
    take_over(&mut fixture, 256);
    assert_eq!(fixture.end(producer.end_v1(true)).unwrap_err().code, ErrorCode::Fenced);
    let mut producer = fixture.start("p");
    assert_eq!(fixture.produce(&mut producer, 0, 2), 2);
}
