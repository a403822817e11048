//! A state that was restored from a backup: it must not reuse ids and offsets that the lost end of the log may have
//! assigned.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, Incarnation, LogIndex, NodeId, PartitionIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::restore::{self, GapSegment, NewCluster};
use carnax_metadata_state::{Command, FeatureLevel, Fence, Reply, answer, invariant};
use carnax_rpc::FetchFrom;

use crate::formats::golden_files::cluster_with_jobs;
use crate::support::{
    Cluster, START, code, commit, open_session, read_snapshot, segment, slice, snapshot_bytes, topic_id,
};

fn new_cluster() -> NewCluster {
    NewCluster {
        cluster: ClusterId::from_parts(Timestamp::from_millis(START), 2),
        incarnation: Incarnation(2),
        voters_wanted: 1,
        address: "new:1".to_owned(),
        disk: 99,
    }
}

#[test]
fn a_restored_cluster_keeps_the_log_but_no_sessions_members_and_nodes() {
    let mut cluster = cluster_with_jobs();
    let before = cluster.state.clone();
    let ends: Vec<_> = restore::partition_ends(&before).collect();
    let node = restore::begin(&mut cluster.state, &new_cluster()).unwrap();
    assert_eq!(invariant::check(&cluster.state), Vec::<String>::new());
    assert_eq!(invariant::check_step(&before, &cluster.state), Vec::<String>::new());
    assert_eq!(restore::partition_ends(&cluster.state).collect::<Vec<_>>(), ends);
    assert_eq!(cluster.state.log_time(), before.log_time());
    assert_eq!((cluster.state.applied(), node), (LogIndex(1 << 32), NodeId(1 << 32)));
    let status = answer::status(&cluster.state);
    assert_eq!((status.sessions, status.group_members, status.nodes.len()), (0, 0, 1));
    assert_eq!(status.groups, answer::status(&before).groups);
    assert!(status.appends_open);
    let state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    assert!(snapshot_bytes(&state) == snapshot_bytes(&cluster.state));

    let repeated = restore::begin(&mut cluster.state, &new_cluster());
    assert_eq!(code(repeated), ErrorCode::StaleIncarnation);
}

#[test]
fn only_an_older_state_is_raised_to_the_floor_even_if_it_is_fenced() {
    for level in [FeatureLevel::V0_5, FeatureLevel::FLOOR, FeatureLevel::CURRENT] {
        let mut cluster = Cluster::of_level(level);
        cluster.apply(Command::SetFence { fence: Fence { number: 1, is_closed: true } }).unwrap();
        let before = cluster.state.clone();

        restore::raise_to_floor(&mut cluster.state).unwrap();
        assert_eq!(cluster.state.feature_level(), Some(level.max(FeatureLevel::FLOOR)));
        assert_eq!(
            (cluster.state.log_time(), cluster.state.applied()),
            (before.log_time(), before.applied())
        );
        assert_eq!(invariant::check(&cluster.state), Vec::<String>::new());
    }
}

#[test]
fn appends_continue_after_the_skipped_offsets() {
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 2);
    let session = cluster.open_session();
    let before_restore = segment(cluster.segment(1), vec![slice(topic, 0, 0, 100, 10, 5)]);
    cluster.commit(session, 1, vec![before_restore]).unwrap();
    assert_eq!(restore::known_segments(&cluster.state), [cluster.segment(1)].into());
    assert!(restore::oldest_uncommitted(&cluster.state) < Timestamp::from_millis(START));

    restore::begin(&mut cluster.state, &new_cluster()).unwrap();
    let lost_partition = TopicPartition { topic, partition: PartitionIndex(2) };
    assert_eq!(restore::grow_topic(&mut cluster.state, lost_partition), Some(3));
    let unknown_topic = TopicPartition { topic: topic_id(7), ..lost_partition };
    assert_eq!(restore::grow_topic(&mut cluster.state, unknown_topic), None);
    let gap = |slices| GapSegment { segment: cluster.segment(2), size: 500, slices };
    let of_unknown_partition = gap(vec![slice(topic, 3, 8, 61, 5, -1)]);
    let of_two_partitions = gap(vec![slice(topic, 0, 8, 61, 1_000, -1), slice(topic, 2, 69, 61, 7, -1)]);
    let before = snapshot_bytes(&cluster.state);
    assert_eq!(code(restore::skip(&mut cluster.state, &of_unknown_partition)), ErrorCode::InvalidValue);
    assert!(snapshot_bytes(&cluster.state) == before);
    restore::skip(&mut cluster.state, &of_two_partitions).unwrap();
    assert_eq!(invariant::check(&cluster.state), Vec::<String>::new());

    cluster.index = cluster.state.applied().0;
    let outcome = cluster.apply(open_session());
    let Ok(Reply::SessionOpened(opened)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(opened.incarnation, Incarnation(2));
    let after_restore = segment(cluster.segment(3), vec![slice(topic, 0, 0, 100, 10, 5)]);
    let mut command = commit(opened.session, 1, vec![after_restore]);
    let of_former_incarnation = cluster.apply(command.clone());
    assert_eq!(code(of_former_incarnation), ErrorCode::StaleIncarnation);
    let Command::CommitSegments(request) = &mut command else { unreachable!() };
    request.incarnation = Incarnation(2);
    cluster.apply(command).unwrap();
    let plan = cluster.plan("flights", 0, FetchFrom::Earliest).unwrap();
    let slices: Vec<_> =
        plan.slices.iter().map(|s| (s.base_offset.0, s.end_offset.0, s.segment.incarnation.0)).collect();
    assert_eq!(slices, [(0, 10, 1), (10, 1_010, 2), (1_010, 1_020, 2)]);
    assert_eq!(cluster.plan("flights", 2, FetchFrom::Earliest).unwrap().high_watermark, Offset(7));
    assert!(restore::known_segments(&cluster.state).contains(&cluster.segment(2)));
}
