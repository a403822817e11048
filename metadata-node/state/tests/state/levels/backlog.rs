//! From feature level 13 on, large deletions and expiries take several entries. They end as they do at level 12, and a node
//! that reads a snapshot between two steps has the same state as one that does not.

use carnax_core::id::KafkaProducerId;
use carnax_metadata_state::{Command, FeatureLevel, answer, due};
use carnax_rpc::{CommitOffsets, DescribeGroup, JoinGroup, OpenTransactionalProducer};

use crate::groups::{commit_request, join, offset_commit, on};
use crate::kafka_producers::batch;
use crate::support::{Cluster, create, delete, open_session, read_snapshot, snapshot_bytes, topic_id, trim};
use crate::writer::{Writer, at, keyed, raise_epoch, records};

const MONTH: i64 = 30 * 24 * 3_600_000;
const ROWS: u32 = 2_100;
const GROUPS: u32 = 600;

/// Applies a command to a prepared cluster at both levels, and compares the results.
fn compare(prepare: impl Fn(&mut Writer), command: &Command) {
    let [old, new] = [FeatureLevel::V0_3, FeatureLevel::V0_4].map(|level| {
        let mut writer = Writer::of(Cluster::of_level(level));
        writer.cluster.create("t", 1, 3);
        if level == FeatureLevel::V0_4 {
            writer.alter_settings(&[("topic.undelete.ms", Some("0"))]).unwrap();
        } else {
            writer.alter_settings(&[]).unwrap();
        }
        prepare(&mut writer);
        let cluster = &mut writer.cluster;
        step(cluster, command);
        assert_eq!(due(&cluster.state, at(cluster.now)), level == FeatureLevel::V0_4, "{command:?}");
        while due(&cluster.state, at(cluster.now)) {
            step(cluster, &Command::ExpireSessions);
        }
        let status = answer::status(&cluster.state);
        let group = answer::describe_group(&cluster.state, &DescribeGroup { group: "g99".parse().unwrap() });
        let log = [status.slices, status.segments, status.dead_segments, status.sessions];
        (
            log,
            [status.producers, status.idempotency_keys, status.kafka_partitions, status.transactional_ids],
            group,
        )
    });
    assert_eq!(old, new);
}

fn step(cluster: &mut Cluster, command: &Command) {
    let mut restarted =
        Cluster { state: read_snapshot(&snapshot_bytes(&cluster.state)).unwrap(), ..*cluster };
    assert_eq!(cluster.apply(command.clone()).unwrap(), restarted.apply_unchecked(command.clone()).unwrap());
    assert!(snapshot_bytes(&cluster.state) == snapshot_bytes(&restarted.state), "the states differ");
}

fn add_kafka_producers(writer: &mut Writer, sequence: i32) {
    writer.commit(
        (0..ROWS)
            .map(|number| batch(KafkaProducerId(number.into()), (topic_id(1), number % 3), 0, sequence, 1))
            .collect(),
    );
}

fn add_offsets(writer: &mut Writer) {
    let request = commit_request(None, vec![offset_commit(on(topic_id(1), 0), 0)]);
    let commit = |number| CommitOffsets { group: format!("g{number}").parse().unwrap(), ..request.clone() };
    writer.cluster.apply_all((0..GROUPS).map(commit).map(Command::CommitOffsets).collect());
}

fn add_members(writer: &mut Writer) {
    let member =
        |number| JoinGroup { group: format!("g{number}").parse().unwrap(), ..join("ada", &["t"], &["new*"]) };
    writer.cluster.apply_all((0..GROUPS).map(member).map(Command::JoinGroup).collect());
}

#[test]
fn slices_leave_their_segments_in_steps() {
    let prepare = |writer: &mut Writer| {
        for _ in 0..3 {
            writer.commit(vec![records(topic_id(1), &[0]); 1_500]);
        }
    };
    compare(prepare, &trim("t", 0, 4_400));
    compare(prepare, &delete("t"));
}

#[test]
#[ignore = "heavy"]
fn heavy_changes_of_a_topic_reach_groups_and_producers_in_steps() {
    compare(add_members, &create("new", topic_id(2), 2, &[]));
    let prepare = |writer: &mut Writer| {
        add_kafka_producers(writer, 0);
        add_offsets(writer);
        add_members(writer);
    };
    compare(prepare, &delete("t"));
}

#[test]
#[ignore = "heavy"]
fn heavy_rows_that_expire_together_are_removed_in_steps() {
    let prepare = |writer: &mut Writer| {
        let open = |number: u32| OpenTransactionalProducer {
            id: number.to_string().parse().unwrap(),
            timeout_millis: 1,
            pair: None,
            attempt: 1,
            token: None,
        };
        writer.cluster.apply_all((0..ROWS).map(open).map(Command::OpenTransactionalProducer).collect());
        writer.cluster.apply_all(vec![open_session(); ROWS as usize]);
        writer.commit(
            (0..ROWS).map(|number| keyed("", &number.to_string(), records(topic_id(1), &[0]))).collect(),
        );
        add_offsets(writer);
        // The second use changes the order of expiry.
        for (sequence, count) in [(0, ROWS), (1, 500)] {
            writer.wait(1);
            add_kafka_producers(writer, sequence);
            writer
                .cluster
                .apply_all((0..count).map(|number| raise_epoch(&number.to_string(), None)).collect());
        }
        writer.wait(MONTH);
    };
    compare(prepare, &Command::ExpireSessions);
}
