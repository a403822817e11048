//! Golden files of feature level 8, and its limits: a cluster below it refuses everything for Kafka clients.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::KafkaProducerId;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel};
use carnax_rpc::OpenKafkaProducer;

use crate::classic_groups::commands_of_classic_groups;
use crate::kafka_producers::batch;
use crate::support::{Cluster, START, code, commit, topic_id};
use crate::writer::alter_settings;

/// All commands and fields of the level; they need topic 1 and session 3.
pub(crate) fn commands() -> Vec<Command> {
    let mut commands = commands_of_classic_groups();
    let units = [(0, 3), (3, 2)].map(|(sequence, records)| {
        let mut unit = batch(KafkaProducerId(1 << 40), (topic_id(1), 0), 1, sequence, records);
        unit.slices[0].bytes.start = u64::from(sequence.unsigned_abs()) * 100;
        unit
    });
    let segment = carnax_core::id::SegmentId::from_parts(Timestamp::from_millis(START), 8);
    let segment = carnax_rpc::SegmentCommit { segment, size: 1_000, units: units.to_vec(), content: None };
    commands.extend([
        alter_settings(&[("kafka.producer.window.ms", Some("3600000"))]),
        Command::OpenKafkaProducer(OpenKafkaProducer {}),
        Command::OpenKafkaProducer(OpenKafkaProducer {}),
        commit(carnax_core::id::SessionId(3), 1, vec![segment]),
    ]);
    commands
}

pub(crate) fn golden_entry() -> Entry {
    Entry { level: FeatureLevel(8), log_time: Timestamp::from_millis(START), commands: commands() }
}

pub(crate) fn golden_cluster() -> Cluster {
    let mut cluster = Cluster::of_level(FeatureLevel(8));
    cluster.create("flights", 1, 3);
    assert_eq!(cluster.open_session().0, 3);
    for outcome in cluster.apply_all(commands()) {
        outcome.unwrap();
    }
    cluster
}

#[test]
fn a_cluster_of_level_7_refuses_requests_of_kafka_clients() {
    let mut cluster = Cluster::of_level(FeatureLevel(7));
    cluster.create("flights", 1, 3);
    for command in commands() {
        assert_eq!(code(cluster.apply(command)), ErrorCode::FeatureLevelTooLow);
    }
}
