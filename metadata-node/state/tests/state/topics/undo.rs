//! A deleted topic is invisible, and can be brought back until it is purged.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{KafkaProducerId, LogIndex, PartitionIndex, TopicId, TopicPartition};
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, FeatureLevel, answer, due};
use carnax_rpc::{AUDIT_TOPIC, DELETION_PROTECTION, FetchFrom, FindDead, ListDeletedTopics, ListTopics};

use crate::kafka_producers::batch;
use crate::support::{Cluster, code, create, delete, purge, reason, topic_id, undelete};
use crate::writer::{Writer, at, records, stamped};

const DAY: i64 = 86_400_000;

/// The deleted topic `t` has one record.
fn deleted(config: &[(&str, &str)]) -> (Writer, TopicId) {
    let mut writer = Writer::new();
    writer.cluster.apply(create("t", topic_id(1), 2, config)).unwrap();
    writer.accepted(stamped("p", 0, 0, records(topic_id(1), &[0])));
    let id = writer.cluster.delete("t").unwrap();
    (writer, id)
}

fn listed(cluster: &Cluster) -> Vec<TopicId> {
    let page =
        answer::list_deleted_topics(&cluster.state, &ListDeletedTopics { name: None, after: None, limit: 9 });
    page.unwrap().topics.iter().map(|topic| topic.topic_id).collect()
}

#[test]
fn a_deleted_topic_is_invisible_and_returns_unchanged() {
    let (mut writer, id) = deleted(&[("retention.ms", "1000")]);
    assert_eq!(writer.refused(records(id, &[0])).code, ErrorCode::TopicNotFound);
    writer.wait(DAY - 1);
    writer.renew_session();
    let cluster = &mut writer.cluster;
    let by_id = ListTopics { prefix: String::new(), after: None, limit: 9, ids: vec![id] };
    assert!(answer::list_topics(&cluster.state, &by_id).unwrap().topics.is_empty());
    assert!(answer::due_retention(&cluster.state, at(cluster.now), 9).is_empty());
    let status = answer::status(&cluster.state);
    assert_eq!((status.topics, status.partitions, status.segments), (0, 0, 1));
    assert_eq!(
        cluster.apply(undelete("t", id, "t")).unwrap(),
        cluster.apply(undelete("t", id, "t")).unwrap()
    );
    assert_eq!(code(cluster.apply(purge("t", id))), ErrorCode::TopicNotFound);
    assert_eq!(cluster.plan("t", 0, FetchFrom::Earliest).unwrap().slices.len(), 1);
    assert_eq!(writer.duplicate(stamped("p", 0, 0, records(id, &[0]))).0, [0]);
    assert_eq!(writer.accepted(stamped("p", 0, 1, records(id, &[0]))).0, [1]);
}

#[test]
fn a_pause_keeps_records_deleted_topics_and_dead_objects() {
    let (mut writer, _) = deleted(&[]);
    let [live, purged] = [("live", 7), ("purged", 8)].map(|(name, id)| writer.cluster.create(name, id, 1));
    writer.accepted(records(live, &[0]));
    writer.accepted(records(purged, &[0]));
    writer.cluster.delete_and_purge("purged");
    let paused_at = writer.cluster.now.to_string();
    for setting in [Some(paused_at.as_str()), None] {
        writer.alter_settings(&[("delete.paused.at.ms", setting)]).unwrap();
        writer.wait(30 * DAY);
        let cluster = &mut writer.cluster;
        let now = at(cluster.now);
        let is_due = !answer::due_retention(&cluster.state, now, 9).is_empty();
        let partitions = vec![TopicPartition { topic: live, partition: PartitionIndex(0) }];
        cluster.apply_all(vec![Command::Retain { partitions }, Command::ExpireSessions]);
        let dead =
            answer::find_dead(&cluster.state, &FindDead { limit: 9 }, now, LogIndex(u64::MAX)).unwrap();
        let is_trimmed = cluster.plan("live", 0, FetchFrom::Earliest).unwrap().slices.is_empty();
        let deleted = [is_due, is_trimmed, listed(cluster).is_empty(), !dead.objects.is_empty()];
        assert_eq!(deleted, [setting.is_none(); 4]);
        assert!(!due(&cluster.state, now), "the leader would propose entries without end");
    }
}

#[test]
fn appends_for_the_former_name_do_not_reach_a_renamed_topic() {
    let (mut writer, id) = deleted(&[("table.mode", "raw")]);
    let cluster = &mut writer.cluster;
    cluster.apply(create("t", topic_id(2), 1, &[("table.mode", "raw")])).unwrap();
    assert_eq!(code(cluster.apply(undelete("t", id, "t"))), ErrorCode::TopicExists);
    assert_eq!(code(cluster.apply(undelete("t", id, AUDIT_TOPIC))), ErrorCode::Forbidden);
    for under_own_name in [undelete("own", id, "own"), purge("own", id)] {
        assert_eq!(code(cluster.apply(under_own_name)), ErrorCode::TopicNotFound);
    }
    cluster.apply(undelete("t", id, "old")).unwrap();
    cluster.restart_without("old");
    assert_eq!(writer.refused(records(id, &[0])).code, ErrorCode::StaleRouting);
    writer.wait(60_000);
    assert_eq!(writer.accepted(records(id, &[0])).0, [1]);
}

#[test]
fn a_purge_the_end_of_the_period_and_a_shorter_period_spare_a_namesake() {
    let ends: [fn(&mut Writer); 3] = [
        |writer| {
            assert!(writer.cluster.apply_all(vec![purge("t", topic_id(1)); 2]).iter().all(Result::is_ok))
        },
        |writer| drop(writer.alter_settings(&[("topic.undelete.ms", Some("0"))])),
        |writer| {
            writer.wait(DAY - 1);
            writer.cluster.apply(Command::ExpireSessions).unwrap();
            assert!(!due(&writer.cluster.state, at(writer.cluster.now)));
            writer.wait(1);
            assert!(due(&writer.cluster.state, at(writer.cluster.now)));
            writer.cluster.apply(Command::ExpireSessions).unwrap();
        },
    ];
    for end in ends {
        let (mut writer, id) = deleted(&[("table.mode", "raw")]);
        writer.cluster.apply(create("t", topic_id(2), 1, &[("table.mode", "raw")])).unwrap();
        assert_eq!(listed(&writer.cluster), [id]);
        end(&mut writer);
        let status = answer::status(&writer.cluster.state);
        assert_eq!((listed(&writer.cluster), status.topics, status.dead_segments), (vec![], 1, 1));
        assert_eq!(code(writer.cluster.apply(undelete("t", id, "old"))), ErrorCode::TopicNotFound);
    }
}

#[test]
fn an_upgraded_cluster_purges_at_once_and_can_protect_topics() {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_3);
    let protected = create("t", topic_id(2), 1, &[(DELETION_PROTECTION, "true")]);
    assert_eq!(code(cluster.apply(protected.clone())), ErrorCode::FeatureLevelTooLow);
    cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_4 }).unwrap();
    cluster.level = FeatureLevel::V0_4;
    cluster.create("t", 1, 1);
    cluster.delete("t").unwrap();
    assert_eq!(listed(&cluster), []);
    cluster.apply(protected).unwrap();
    assert_eq!(reason(cluster.apply(delete("t")).unwrap_err()), Reason::DeletionProtected);
}

#[test]
fn a_kafka_producer_continues_the_sequence_that_it_had_in_a_namesake() {
    let mut writer = Writer::new();
    let numbered = |topic, sequence| batch(KafkaProducerId(1), (topic_id(topic), 0), 0, sequence, 1);
    for (topic, sequence) in [(1, 0), (2, 1)] {
        writer.cluster.create("t", topic, 1);
        writer.accepted(numbered(topic, sequence));
        writer.cluster.delete("t").unwrap();
    }
    writer.cluster.apply(undelete("t", topic_id(1), "t")).unwrap();
    assert_eq!(writer.refused(numbered(1, 3)).code, ErrorCode::SequenceGap);
    assert_eq!(writer.accepted(numbered(1, 2)).0, [1]);
    assert_eq!(writer.duplicate(numbered(1, 2)).0, [1]);
}
