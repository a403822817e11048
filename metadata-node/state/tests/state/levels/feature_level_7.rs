//! The corrections of feature level 7. Entries of level 6 must keep their effect.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, SegmentId, SessionId, TopicPartition};
use carnax_core::limits;
use carnax_core::topic::TimestampType::{self, CreateTime, LogAppendTime};
use carnax_metadata_state::answer::MergePlanner;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::{
    AfterReport, AlterTopic, FetchFrom, JobKind, JobLease, PlanMerge, ReportJob, SegmentCommit, TakeJob,
    UnitCommit,
};

use crate::support::{
    Cluster, START, code, commit, create, read_snapshot, slice, snapshot_bytes, topic_id, topic_ref, trim,
    unit,
};
use crate::writer::{Writer, alter_settings, at, keyed, records};

const HOUR: i64 = 60 * 60 * 1_000;
const LEVEL_6: FeatureLevel = FeatureLevel(6);

fn alter(name: &str, value: &str) -> Command {
    let config = [(name.to_owned(), Some(value.to_owned()))].into();
    Command::AlterTopic(AlterTopic { topic: topic_ref("t"), partitions: None, config })
}

/// A writer in a cluster with the topic `t`.
fn writer(level: FeatureLevel, partitions: u32) -> Writer {
    let mut cluster = Cluster::of_level(level);
    cluster.create("t", 7, partitions);
    let session = cluster.open_session();
    Writer { cluster, session, number: 0 }
}

fn timestamp_types(writer: &Writer) -> Vec<Option<TimestampType>> {
    let plan = writer.cluster.plan("t", 0, FetchFrom::Earliest).unwrap();
    plan.slices.iter().map(|slice| slice.timestamp_type).collect()
}

#[test]
fn records_keep_the_timestamp_type_of_their_append() {
    let at_level_7 = [CreateTime, LogAppendTime, CreateTime];
    for (level, expected) in [(LEVEL_6, [CreateTime; 3]), (FeatureLevel::CURRENT, at_level_7)] {
        let mut writer = writer(level, 1);
        writer.accepted(records(topic_id(7), &[0]));
        writer.cluster.apply(alter("message.timestamp.type", "LogAppendTime")).unwrap();
        writer.accepted(records(topic_id(7), &[0]));
        writer.cluster.apply(alter("message.timestamp.type", "CreateTime")).unwrap();
        writer.accepted(records(topic_id(7), &[0]));
        assert_eq!(timestamp_types(&writer), expected.map(Some), "level {level}");
        writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
        assert_eq!(timestamp_types(&writer), expected.map(Some), "restored, level {level}");
    }
}

#[test]
fn the_number_of_timestamp_types_in_a_log_is_limited() {
    let mut writer = writer(FeatureLevel::CURRENT, 1);
    let change = |writer: &mut Writer, round: usize| {
        writer.accepted(records(topic_id(7), &[0]));
        let value = if round.is_multiple_of(2) { "LogAppendTime" } else { "CreateTime" };
        writer.cluster.apply(alter("message.timestamp.type", value))
    };
    for round in 0..limits::TIMESTAMP_TYPES_MAX {
        change(&mut writer, round).unwrap();
    }
    assert_eq!(code(change(&mut writer, limits::TIMESTAMP_TYPES_MAX)), ErrorCode::TooManyRequests);
    writer.cluster.apply(trim("t", 0, 9)).unwrap();
    change(&mut writer, limits::TIMESTAMP_TYPES_MAX).unwrap();
}

#[test]
fn a_timestamp_in_the_future_does_not_delay_retention() {
    for (level, expected) in [(LEVEL_6, 1), (FeatureLevel::CURRENT, 3)] {
        let mut writer = writer(level, 1);
        writer.cluster.apply(alter("retention.ms", "3600000")).unwrap();
        let now = writer.cluster.now;
        let year_2500 = 16_725_225_600_000;
        for time in [now, year_2500, now] {
            writer.accepted(unit(vec![slice(topic_id(7), 0, 0, 10, 1, time)]));
        }
        writer.wait(HOUR + 1);
        let due = answer::due_retention(&writer.cluster.state, at(writer.cluster.now), 10);
        writer.cluster.apply(Command::Retain { partitions: due }).unwrap();
        let start = writer.cluster.plan("t", 0, FetchFrom::Earliest).unwrap().log_start;
        assert_eq!(start.0, expected, "level {level}");
    }
}

#[test]
fn a_delayed_request_is_refused_if_its_idempotency_key_may_have_expired() {
    let mut writer = writer(FeatureLevel::CURRENT, 1);
    let arrived_at = |arrived: i64| -> UnitCommit {
        let mut unit = keyed("", "k", records(topic_id(7), &[0]));
        unit.idempotency.as_mut().unwrap().arrived = Some(at(arrived));
        unit
    };
    let first = writer.cluster.now;
    writer.accepted(arrived_at(first));
    writer.wait(HOUR - 1);
    writer.duplicate(arrived_at(first));
    writer.wait(1);
    assert_eq!(writer.refused(arrived_at(first)).code, ErrorCode::Conflict, "the key has expired");
    let now = writer.cluster.now;
    writer.accepted(arrived_at(now));
    let mut other = arrived_at(now - HOUR / 2);
    other.idempotency.as_mut().unwrap().key = "other".parse().unwrap();
    assert_eq!(writer.refused(other.clone()).code, ErrorCode::Conflict);
    other.idempotency.as_mut().unwrap().arrived = Some(at(now - HOUR / 2 + 1));
    writer.accepted(other);

    let mut command = commit(writer.session, 9, vec![]);
    let Command::CommitSegments(request) = &mut command else { unreachable!() };
    let segment = writer.cluster.segment(9);
    request.segments.push(SegmentCommit { segment, size: 100, units: vec![arrived_at(1)], content: None });
    assert_eq!(command.level(), FeatureLevel(7));
}

#[test]
fn only_new_topics_limit_timestamps_in_the_future() {
    const NAME: &str = "message.timestamp.after.max.ms";
    let create_topic = |cluster: &mut Cluster| match cluster.apply(create("t", topic_id(9), 1, &[])) {
        Ok(Reply::TopicCreated(topic)) => (topic.newly_created, topic.config.get(NAME).cloned()),
        other => panic!("{other:?}"),
    };
    let mut cluster = Cluster::of_level(LEVEL_6);
    assert_eq!(create_topic(&mut cluster), (true, None));
    cluster.apply(Command::RaiseLevel { to: FeatureLevel(7) }).unwrap();
    cluster.level = FeatureLevel(7);
    assert_eq!(create_topic(&mut cluster), (false, None), "the topic already exists");

    let mut cluster = Cluster::new();
    assert_eq!(create_topic(&mut cluster), (true, Some("3600000".to_owned())));
    assert!(!create_topic(&mut cluster).0);
    assert_eq!(code(cluster.apply(create("t", topic_id(9), 1, &[(NAME, "-1")]))), ErrorCode::TopicExists);
}

fn take_merge(cluster: &mut Cluster, worker: &str) -> Option<JobLease> {
    let request = TakeJob { worker: worker.to_owned(), kind: Some(JobKind::Merge) };
    match cluster.apply(Command::TakeJob(request)) {
        Ok(Reply::JobTaken(taken)) => taken.job,
        other => panic!("{other:?}"),
    }
}

/// The partitions that a merge plan contains.
fn planned_partitions(
    planner: &mut MergePlanner,
    cluster: &Cluster,
    lease: Option<LogIndex>,
) -> Vec<TopicPartition> {
    let request = PlanMerge { after: None, lease, bytes_max: None };
    let plan = planner.plan(&cluster.state, &request, at(cluster.now)).unwrap();
    plan.parts.into_iter().map(|part| part.on).collect()
}

#[test]
fn workers_that_merge_at_the_same_time_get_different_partitions() {
    let mut writer = writer(LEVEL_6, 100);
    writer.cluster.apply(alter("retention.ms", "-1")).unwrap();
    let partitions: Vec<u32> = (0..100).collect();
    for _ in 0..limits::MERGE_SLICES {
        writer.accepted(records(topic_id(7), &partitions));
    }
    let cluster = &mut writer.cluster;
    let first = take_merge(cluster, "a").unwrap();
    assert_eq!(take_merge(cluster, "b"), None, "one worker at a time before level 7");
    cluster.apply(Command::RaiseLevel { to: FeatureLevel(7) }).unwrap();
    cluster.level = FeatureLevel(7);
    let leases =
        [first.lease, take_merge(cluster, "b").unwrap().lease, take_merge(cluster, "c").unwrap().lease];
    assert_eq!(take_merge(cluster, "a").unwrap().lease, first.lease, "a worker keeps its lease");
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();

    let planner = &mut MergePlanner::default();
    let everything = planned_partitions(planner, cluster, None);
    // A plan holds the slices of 34 partitions.
    cluster.apply(alter_settings(&[("merge.bytes", Some("14600"))])).unwrap();
    let mut all: Vec<TopicPartition> = Vec::new();
    for lease in leases {
        let planned = planned_partitions(planner, cluster, Some(lease));
        assert!((20..50).contains(&planned.len()), "unbalanced plan: {} of 100 partitions", planned.len());
        all.extend(planned);
    }
    all.sort_unstable();
    assert_eq!(all, everything, "each partition is in one plan");
    cluster.apply(alter_settings(&[("merge.bytes", None)])).unwrap();

    let report =
        ReportJob { kind: JobKind::Merge, lease: leases[1], folders_done: 0, next: AfterReport::LayDown };
    cluster.apply(Command::ReportJob(report.clone())).unwrap();
    assert_eq!(code(cluster.apply(Command::ReportJob(report))), ErrorCode::LeaseLost);
    assert_eq!(planned_partitions(planner, cluster, Some(leases[1])), [], "this worker has released the job");
    cluster.now += i64::try_from(limits::JOB_LEASE.as_millis()).unwrap();
    let only = take_merge(cluster, "d").unwrap();
    assert_eq!(
        planned_partitions(planner, cluster, Some(only.lease)).len(),
        100,
        "the other leases have expired"
    );
    assert_eq!(planned_partitions(planner, cluster, Some(first.lease)), []);
}

#[test]
fn appends_are_refused_above_the_slice_limit_which_starts_higher_in_an_upgraded_cluster() {
    let mut writer = writer(LEVEL_6, 1_000);
    let partitions: Vec<u32> = (0..1_000).collect();
    for _ in 0..2 {
        writer.accepted(records(topic_id(7), &partitions));
    }
    writer.cluster.apply(Command::RaiseLevel { to: FeatureLevel(7) }).unwrap();
    writer.cluster.level = FeatureLevel(7);
    writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
    assert_eq!(answer::status(&writer.cluster.state).slices_max, 2_500, "a quarter above the current number");
    writer.accepted(records(topic_id(7), &partitions[..500]));
    let refused = writer.refused(records(topic_id(7), &[0]));
    assert_eq!((refused.code, refused.facts.limit), (ErrorCode::TooManyRequests, Some(2_500)));
    assert!(refused.detail.contains("slices.max"), "{refused}");
    writer.cluster.apply_all((0..600).map(|partition| trim("t", partition, 2)).collect());
    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
    assert_eq!(
        answer::status(&writer.cluster.state).slices_max,
        1_625,
        "the limit decreases with the slices"
    );
    writer.cluster.apply_all((0..1_000).map(|partition| trim("t", partition, 2)).collect());
    assert_eq!(answer::status(&writer.cluster.state).slices_max, 1_000, "the configured limit");
    writer.accepted(records(topic_id(7), &partitions[..500]));
}

/// A cluster with rows in every table of level 7.
pub(crate) fn golden_cluster() -> Cluster {
    let mut writer = writer(FeatureLevel(7), 1_001);
    writer.accepted(records(topic_id(7), &(0..1_000).collect::<Vec<u32>>()));
    writer.accepted(records(topic_id(7), &[0, 1]));
    writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
    writer.cluster.apply(alter("message.timestamp.type", "LogAppendTime")).unwrap();
    for worker in ["a", "b", "c"] {
        take_merge(&mut writer.cluster, worker).unwrap();
    }
    writer.cluster
}

pub(crate) fn golden_entry() -> Entry {
    let mut unit = keyed("", "k", records(topic_id(7), &[0]));
    unit.idempotency.as_mut().unwrap().arrived = Some(at(START));
    let segment = SegmentId::from_parts(at(START), 1);
    let segments = vec![SegmentCommit { segment, size: 100, units: vec![unit], content: None }];
    let commands = vec![
        commit(SessionId(2), 1, segments),
        create("t", topic_id(7), 1, &[("message.timestamp.after.max.ms", "1000")]),
        alter_settings(&[("slices.max", Some("1000"))]),
    ];
    Entry { level: FeatureLevel(7), log_time: at(START), commands }
}
