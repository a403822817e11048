//! Goal: only frontends change the topic of the audit log, and programs that do not know it never meet it.
//! Method: commands and queries on new and upgraded clusters.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::{
    AUDIT_TOPIC, AlterTopic, AuditState, DescribeTopic, ListTopics, UnitCommit, UnitOutcome, audit_topic_id,
};

use crate::support::{
    Cluster, code, create, delete, read_snapshot, reason, snapshot_bytes, topic_id, topic_ref, trim,
};
use crate::writer::{Writer, alter_settings, records};

fn opened() -> Writer {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_4);
    assert_eq!(answer::audit_state(&cluster.state), AuditState::Unused);
    assert_eq!(code(cluster.apply(create(AUDIT_TOPIC, topic_id(9), 1, &[]))), ErrorCode::Forbidden);
    let request = answer::missing_audit_topic(&cluster.state).unwrap();
    cluster.apply(Command::CreateTopic { id: audit_topic_id(), request }).unwrap();
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    assert_eq!(answer::audit_state(&cluster.state), AuditState::On);
    Writer::of(cluster)
}

fn audit_record() -> UnitCommit {
    UnitCommit { audit: true, ..records(audit_topic_id(), &[0]) }
}

fn alter(partitions: Option<u32>, name: &str, value: &str) -> Command {
    let config = [(name.to_owned(), Some(value.to_owned()))].into();
    Command::AlterTopic(AlterTopic { topic: topic_ref(AUDIT_TOPIC), partitions, config })
}

fn listed(cluster: &Cluster) -> usize {
    let all = ListTopics { prefix: String::new(), after: None, limit: 10, ids: Vec::new() };
    let count = answer::list_topics(&cluster.state, &all).unwrap().topics.len();
    assert_eq!(answer::status(&cluster.state).topics, count as u64);
    count
}

#[test]
fn only_audit_records_its_table_and_the_setting_change_the_topic() {
    let mut writer = opened();
    writer.accepted(audit_record());
    assert_eq!(writer.refused(records(audit_topic_id(), &[0])).code, ErrorCode::Forbidden);
    let cluster = &mut writer.cluster;
    cluster
        .apply(alter_settings(&[("audit.enabled", Some("0")), ("audit.retention.ms", Some("700000000"))]))
        .unwrap();
    for command in [
        delete(AUDIT_TOPIC),
        trim(AUDIT_TOPIC, 0, 1),
        alter(None, "retention.ms", "1"),
        alter(Some(2), "table.mode", "raw"),
    ] {
        assert_eq!(reason(cluster.apply(command).unwrap_err()), Reason::AuditLogProtected);
    }
    cluster.apply(alter(None, "table.mode", "raw")).unwrap();
    assert_eq!(
        code(cluster.apply(alter_settings(&[("audit.retention.ms", Some("1000"))]))),
        ErrorCode::InvalidValue
    );
    let query = DescribeTopic { topic: topic_ref(AUDIT_TOPIC), with_offsets: false };
    assert_eq!(answer::describe_topic(&cluster.state, &query).unwrap().config["retention.ms"], "700000000");
    assert_eq!(listed(cluster), 0);
}

#[test]
fn a_cluster_at_its_limit_of_slices_accepts_audit_records() {
    let mut writer = opened();
    writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
    let topic = writer.cluster.create("wide", 1, 900);
    writer.accepted(records(topic, &Vec::from_iter(0..900)));
    let outcomes = writer.commit(vec![audit_record(); 200]);
    assert!(outcomes.iter().all(|outcome| matches!(outcome, UnitOutcome::Accepted { .. })));
    assert!(answer::status(&writer.cluster.state).slices > 1_000);
    assert_eq!(writer.refused(records(topic, &[0])).code, ErrorCode::TooManyRequests);
}

#[test]
fn an_upgrade_turns_nothing_on_and_leaves_an_older_topic_with_the_name_alone() {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_3);
    let older = cluster.create(AUDIT_TOPIC, 1, 2);
    cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_4 }).unwrap();
    cluster.level = FeatureLevel::V0_4;
    assert_eq!((answer::audit_state(&cluster.state), listed(&cluster)), (AuditState::Unavailable, 1));
    let mut writer = Writer::of(cluster);
    writer.accepted(records(older, &[0]));
    for command in [
        create(AUDIT_TOPIC, topic_id(2), 2, &[]),
        alter(None, "retention.ms", "1"),
        trim(AUDIT_TOPIC, 0, 1),
        delete(AUDIT_TOPIC),
    ] {
        writer.cluster.apply(command).unwrap();
    }
    assert_eq!(answer::audit_state(&writer.cluster.state), AuditState::Off);
    assert_eq!(answer::missing_audit_topic(&writer.cluster.state), None);
}
