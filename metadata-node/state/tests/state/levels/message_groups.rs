//! Any number of message groups of an SQS FIFO queue are stored once, and leave room for other producers.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::{DescribeProducer, FindAppend, INGEST_TOKEN, UnitCommit, UnitOutcome};

use crate::support::{Cluster, read_snapshot, reason, refusal, snapshot_bytes};
use crate::writer::{Writer, expecting, increasing, keyed, records, stamped, with_other_body};

const MINUTE: i64 = 60_000;

fn id(group: u32) -> String {
    format!("arn:aws:sqs:eu-west-1:1:orders.fifo/order/{group}")
}

fn message(topic: TopicId, group: u32, sequence: u128) -> UnitCommit {
    let unit = increasing(stamped(&id(group), 0, sequence, records(topic, &[0])));
    UnitCommit { token: INGEST_TOKEN.parse().ok(), ..unit }
}

/// A cluster with room for 10 producers and 10 keys.
fn start(level: FeatureLevel) -> (Writer, TopicId) {
    let mut writer = Writer::of(Cluster::of_level(level));
    writer.alter_settings(&[("producer.max", Some("10")), ("idempotency.max", Some("10"))]).unwrap();
    let topic = writer.cluster.create("orders", 1, 1);
    (writer, topic)
}

fn wait(writer: &mut Writer, minutes: i64) {
    writer.wait(minutes * MINUTE);
    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
    writer.renew_session();
}

fn with_producers(writer: &Writer) -> Vec<u32> {
    let is_known = |group: &u32| {
        let request = DescribeProducer { producer: id(*group).parse().unwrap() };
        answer::describe_producer(&writer.cluster.state, &request).is_ok()
    };
    (0..20).filter(is_known).collect()
}

#[test]
#[ignore = "heavy"]
fn heavy_new_groups_are_accepted_for_ever_and_each_is_remembered_for_the_window_of_keys() {
    let (mut writer, topic) = start(FeatureLevel::V0_5);
    // Twelve groups an hour, all with the same sequence.
    for group in 0..300 {
        assert_eq!(writer.accepted(message(topic, group, 7)).0, [u64::from(group)]);
        for earlier in [group.saturating_sub(11), group] {
            assert_eq!(writer.duplicate(message(topic, earlier, 7)).0, [u64::from(earlier)]);
        }
        wait(&mut writer, 5);
    }
}

#[test]
fn groups_leave_room_for_the_producers_and_keys_of_others() {
    let (mut writer, topic) = start(FeatureLevel::V0_5);
    for group in 0..16 {
        writer.accepted(message(topic, group, 7));
    }
    assert_eq!(reason(writer.refused(message(topic, 16, 7))), Reason::ShareUsedUp);
    writer.accepted(message(topic, 0, 8));
    for name in ["a", "b"] {
        writer.accepted(stamped(name, 0, 0, records(topic, &[0])));
        writer.accepted(keyed("", name, records(topic, &[0])));
    }
}

#[test]
fn a_message_with_a_key_is_recognized_after_there_is_room_for_its_group() {
    let (mut writer, topic) = start(FeatureLevel::V0_5);
    for group in 0..9 {
        writer.accepted(message(topic, group, 7));
    }
    assert_eq!(with_producers(&writer), Vec::from_iter(0..8));
    let of_client = UnitCommit { token: "client".parse().ok(), ..message(topic, 9, 7) };
    writer.accepted(of_client);
    assert!(with_producers(&writer).contains(&9), "a client uses its own share");

    writer.alter_settings(&[("producer.max", Some("100"))]).unwrap();
    let found = answer::find_append(&writer.cluster.state, &FindAppend { unit: message(topic, 8, 7) });
    assert!(matches!(found.outcome, Some(UnitOutcome::Duplicate { .. })), "{found:?}");
    assert_eq!(writer.duplicate(message(topic, 8, 7)).0, [8]);
    assert_eq!(writer.refused(with_other_body(message(topic, 8, 7))).code, ErrorCode::BodyMismatch);
    writer.accepted(message(topic, 8, 9));
    assert!(with_producers(&writer).contains(&8));
    assert_eq!(writer.duplicate(message(topic, 8, 7)).0, [8]);
}

#[test]
fn only_the_oldest_idle_groups_expire_early_and_only_while_room_is_scarce() {
    let (mut writer, topic) = start(FeatureLevel::V0_5);
    writer.accepted(stamped("client", 0, 0, records(topic, &[0])));
    for group in 0..7 {
        wait(&mut writer, 1);
        writer.accepted(message(topic, group, 7));
    }
    writer.accepted(message(topic, 0, 8));
    wait(&mut writer, 54);
    assert_eq!(with_producers(&writer), Vec::from_iter(0..7));
    wait(&mut writer, 6 * 24 * 60);
    assert_eq!(with_producers(&writer), [0, 4, 5, 6]);
    writer.duplicate(message(topic, 6, 7));
    writer.duplicate(stamped("client", 0, 0, records(topic, &[0])));
}

#[test]
fn a_table_that_version_0_4_has_filled_keeps_its_messages_in_flight_and_gets_room() {
    let (mut writer, topic) = start(FeatureLevel::V0_4);
    let released = |group| UnitCommit { token: None, ..message(topic, group, 7) };
    for group in 0..9 {
        writer.accepted(released(group));
    }
    wait(&mut writer, 120);
    writer.accepted(released(9));
    assert_eq!(writer.refused(released(10)).code, ErrorCode::TooManyRequests);
    writer.duplicate(message(topic, 0, 7));

    writer.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_5 }).unwrap();
    writer.cluster.level = FeatureLevel::V0_5;
    assert_eq!(writer.duplicate(message(topic, 9, 7)).0, [9]);
    assert_eq!(with_producers(&writer), Vec::from_iter(5..10));
    writer.accepted(message(topic, 10, 7));
    writer.accepted(stamped("client", 0, 0, records(topic, &[0])));
}

#[test]
fn no_message_passes_a_refused_one_of_its_group() {
    for producers_max in ["10", "0"] {
        let (mut writer, topic) = start(FeatureLevel::V0_5);
        writer.alter_settings(&[("producer.max", Some(producers_max))]).unwrap();
        let refused = expecting(topic, 0, 99, message(topic, 0, 7));
        let outcomes = writer.commit(vec![refused, message(topic, 0, 8), message(topic, 1, 9)]);
        assert_eq!(refusal(&outcomes[1]), ErrorCode::Unavailable);
        assert!(matches!(outcomes[2], UnitOutcome::Accepted { .. }), "{outcomes:?}");
        assert_eq!(writer.accepted(message(topic, 0, 7)).0, [1]);
        assert_eq!(writer.accepted(message(topic, 0, 8)).0, [2]);
    }
}
