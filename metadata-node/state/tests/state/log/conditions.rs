//! Conditions of append units, fencing tokens, and the order in which a unit is checked.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, PartitionIndex};
use carnax_core::problem::Problem;
use carnax_metadata_state::{Entry, FeatureLevel, Outcome, Reply, answer};
use carnax_rpc::{
    DescribeFencingToken, GroupOffsets, PartitionFence, SegmentCommit, SegmentOutcome, TokenNow, UnitOutcome,
};

use crate::producers::values;
use crate::support::{
    Cluster, START, code, commit, delete, read_snapshot, refusal, snapshot_bytes, topic_id, topic_ref, unit,
};
use crate::writer::{
    Writer, at, expecting, holding, keyed, records, set_fencing_token, stamped, with_other_body,
};

#[test]
fn the_checks_of_a_unit_have_a_fixed_order() {
    let mut writer = Writer::new();
    let topic = writer.cluster.create("kept", 1, 1);
    let deleted = writer.cluster.create("gone", 2, 1);
    writer.accepted(stamped("p", 5, 0, records(deleted, &[0])));
    writer.cluster.apply(delete("gone")).unwrap();
    let request = |epoch, sequence, topic| stamped("p", epoch, sequence, records(topic, &[0]));

    let with_all_errors = expecting(topic, 0, 9, with_other_body(request(4, 0, deleted)));
    assert_eq!(writer.refused(with_all_errors).code, ErrorCode::Fenced);
    assert_eq!(writer.duplicate(request(5, 0, deleted)).0, [0], "duplicates are found before the topic");
    assert_eq!(writer.refused(with_other_body(request(5, 0, deleted))).code, ErrorCode::BodyMismatch);
    let without_slices = stamped("p", 5, 9, unit(vec![]));
    assert_eq!(writer.refused(without_slices).code, ErrorCode::InvalidValue);
    assert_eq!(writer.refused(request(5, 9, deleted)).code, ErrorCode::TopicNotFound);
    assert_eq!(writer.refused(request(5, 9, topic)).code, ErrorCode::SequenceGap);
    let of_unknown_producer = expecting(topic, 0, 9, stamped("new", 0, 1, records(topic, &[0])));
    assert_eq!(writer.refused(of_unknown_producer).code, ErrorCode::UnknownProducer);
    let mut with_group = expecting(topic, 0, 9, request(5, 1, topic));
    with_group.group = Some(GroupOffsets { group: "g".parse().unwrap(), member: None, offsets: vec![] });
    assert_eq!(writer.refused(with_group).code, ErrorCode::ConditionFailed, "conditions precede the group");
    let with_producer_and_key = keyed("", "k", request(5, 1, topic));
    assert_eq!(writer.refused(with_producer_and_key).code, ErrorCode::InvalidValue);
    let with_long_principal = keyed(&"x".repeat(257), "k", records(topic, &[0]));
    assert_eq!(writer.refused(with_long_principal).code, ErrorCode::TooLarge);
    assert_eq!(writer.accepted(request(5, 1, topic)).0, [0], "refused units change nothing");
}

#[test]
fn a_unit_is_accepted_only_if_all_of_its_conditions_hold() {
    let mut writer = Writer::new();
    let topic = writer.cluster.create("flights", 1, 2);
    let other = writer.cluster.create("other", 2, 1);
    let to_both =
        |first, second| expecting(topic, 1, second, expecting(topic, 0, first, records(topic, &[0, 1])));
    writer.accepted(to_both(0, 0));
    let failed = writer.refused(to_both(1, 0));
    assert_eq!(values(&failed), (ErrorCode::ConditionFailed, "0", "1"));
    assert_eq!(failed.facts.topic.as_deref(), Some("flights"));
    assert_eq!(failed.facts.partition, Some(PartitionIndex(1)));
    let outcomes = writer.commit(vec![to_both(1, 1), to_both(1, 1)]);
    assert!(matches!(outcomes[..], [UnitOutcome::Accepted { .. }, UnitOutcome::Refused(_)]));
    let on_other_topic = expecting(other, 0, 0, records(topic, &[0]));
    assert_eq!(writer.accepted(on_other_topic).0, [2]);
    let on_unknown_partition = expecting(topic, 2, 0, records(topic, &[0]));
    assert_eq!(writer.refused(on_unknown_partition).code, ErrorCode::PartitionNotFound);
    let on_unknown_topic = expecting(topic_id(9), 0, 0, records(topic, &[0]));
    assert_eq!(writer.refused(on_unknown_topic).code, ErrorCode::TopicNotFound);
    let mut with_too_many = records(topic, &[0]);
    for _ in 0..1_001 {
        with_too_many = expecting(topic, 0, 3, with_too_many);
    }
    assert_eq!(writer.refused(with_too_many).code, ErrorCode::TooLarge);
}

fn fence_of(outcome: Outcome) -> Result<PartitionFence, Problem> {
    match outcome? {
        Reply::FencingTokenSet(fence) => Ok(fence),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_fencing_token_refuses_units_that_require_another_one() {
    let mut writer = Writer::new();
    let topic = writer.cluster.create("flights", 1, 2);
    let request = |token| holding(topic, 0, token, records(topic, &[0]));
    assert_eq!(values(&writer.refused(request("a"))), (ErrorCode::ConditionFailed, "a", "none"));
    let first = set_fencing_token("flights", 0, Some("a"), TokenNow::Nothing);
    let fence = fence_of(writer.cluster.apply(first)).unwrap();
    assert_eq!((fence.topic_id, fence.high_watermark.0), (topic, 0));
    writer.accepted(request("a"));
    let second = set_fencing_token("flights", 0, Some("b"), TokenNow::Token("a".parse().unwrap()));
    let fence = fence_of(writer.cluster.apply(second.clone())).unwrap();
    assert_eq!(fence.high_watermark.0, 1, "all records of the previous writer are below");
    let refused = writer.cluster.apply(second).unwrap_err();
    assert_eq!(values(&refused), (ErrorCode::ConditionFailed, "a", "b"));
    let refused = writer.cluster.apply(set_fencing_token("flights", 0, None, TokenNow::Nothing)).unwrap_err();
    assert_eq!(values(&refused), (ErrorCode::ConditionFailed, "none", "b"));
    assert_eq!(values(&writer.refused(request("a"))), (ErrorCode::ConditionFailed, "a", "b"));
    assert_eq!(writer.accepted(records(topic, &[0])).0, [1], "units without a token are accepted");

    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
    writer.accepted(request("b"));
    let token = |writer: &Writer, partition| {
        let request =
            DescribeFencingToken { topic: topic_ref("flights"), partition: PartitionIndex(partition) };
        answer::describe_fencing_token(&writer.cluster.state, &request)
            .map(|fence| fence.token.map(|token| token.to_string()))
    };
    assert_eq!(token(&writer, 0).unwrap().as_deref(), Some("b"));
    assert_eq!(token(&writer, 1).unwrap(), None);
    assert_eq!(code(token(&writer, 2)), ErrorCode::PartitionNotFound);
    writer.cluster.apply(set_fencing_token("flights", 0, None, TokenNow::Any)).unwrap();
    assert_eq!(token(&writer, 0).unwrap(), None);
    for (topic, partition, expected) in
        [("unknown", 0, ErrorCode::TopicNotFound), ("flights", 2, ErrorCode::PartitionNotFound)]
    {
        let command = set_fencing_token(topic, partition, None, TokenNow::Any);
        assert_eq!(code(writer.cluster.apply(command)), expected);
    }
}

#[test]
fn an_entry_of_level_1_refuses_units_with_producers_keys_and_conditions() {
    let mut writer = Writer::of(Cluster::of_level(FeatureLevel::V0_4));
    let topic = writer.cluster.create("flights", 1, 1);
    let plain = records(topic, &[0]);
    for unit in
        [stamped("p", 0, 0, plain.clone()), keyed("", "k", plain.clone()), expecting(topic, 0, 0, plain)]
    {
        writer.number += 1;
        let segment = writer.cluster.segment(writer.number.into());
        let segments = vec![SegmentCommit { segment, size: 1_000, units: vec![unit], content: None }];
        let commands = vec![commit(writer.session, writer.number, segments)];
        let entry = Entry { level: FeatureLevel(1), log_time: at(START), commands };
        writer.cluster.index += 1;
        let outcomes = writer.cluster.state.apply(LogIndex(writer.cluster.index), &entry);
        let Ok(Reply::SegmentsCommitted(reply)) = &outcomes[0] else { panic!("{outcomes:?}") };
        let SegmentOutcome::Decided(units) = &reply.outcomes[0] else { panic!("{reply:?}") };
        assert_eq!(refusal(&units[0]), ErrorCode::InvalidValue);
    }
    assert_eq!(answer::status(&writer.cluster.state).producers, 0);
}
