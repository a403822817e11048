//! The search for orphans: its leases and progress, when it is due, and which objects are orphans.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, SegmentId};
use carnax_core::limits;
use carnax_core::object_key::SEGMENT_FOLDERS;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::{self, DueJob, DueWork};
use carnax_metadata_state::{Command, FeatureLevel, Reply, State, due};
use carnax_rpc::{
    AfterReport, FetchFrom, FindOrphans, JobDescription, JobKind, JobLease, JobReported, JobTask, ReportJob,
    SegmentOutcome, TakeJob,
};
use proptest::prelude::*;

use crate::support::{
    Cluster, INCARNATION, START, bootstrap, code, read_snapshot, segment, slice, snapshot_bytes, trim,
};
use crate::writer::{Writer, alter_settings, records};

const HOUR: i64 = 60 * 60 * 1_000;
/// With default settings, the first pass is due this long after the first write: the age of orphans and the scan
/// interval.
const FIRST_PASS: i64 = 7 * HOUR;

/// Commands of jobs. `lease` is the id of the lease that the second one takes.
pub(crate) fn commands_of_jobs(lease: u64) -> Vec<Command> {
    let settings = [
        ("commit.deadline.ms", Some("1000")),
        ("orphan.age.ms", Some("1500")),
        ("orphan.scan.interval.ms", None),
    ];
    vec![
        alter_settings(&settings),
        take("a"),
        Command::ReportJob(ReportJob {
            kind: JobKind::CollectOrphans,
            lease: LogIndex(lease),
            folders_done: 7,
            next: AfterReport::GoOn,
        }),
    ]
}

fn take(worker: &str) -> Command {
    Command::TakeJob(TakeJob { worker: worker.to_owned(), kind: None })
}

/// Requests a job; returns the milliseconds to wait if none is due.
fn request_job(cluster: &mut Cluster, worker: &str) -> Result<JobLease, u64> {
    match cluster.apply(take(worker)) {
        Ok(Reply::JobTaken(taken)) => taken.job.ok_or(taken.ask_again_ms),
        other => panic!("{other:?}"),
    }
}

fn report(
    cluster: &mut Cluster,
    job: &JobLease,
    folders_done: u32,
    next: AfterReport,
) -> Result<u64, Problem> {
    let request = ReportJob { kind: job.task.kind(), lease: job.lease, folders_done, next };
    match cluster.apply(Command::ReportJob(request))? {
        Reply::JobReported(JobReported { expires_in_ms }) => Ok(expires_in_ms),
        other => panic!("{other:?}"),
    }
}

/// The time range of a pass, relative to the start, and the finished folders.
fn task(job: &JobLease) -> (i64, i64, u32) {
    let JobTask::CollectOrphans { from, until, folders_done } = job.task else { panic!("{job:?}") };
    (from.millis() - START, until.millis() - START, folders_done)
}

fn describe(cluster: &Cluster) -> JobDescription {
    let now = Timestamp::from_millis(cluster.now);
    answer::describe_job(&cluster.state, &due_work(cluster), JobKind::CollectOrphans, now)
}

fn due_work(cluster: &Cluster) -> DueWork {
    let archived = LogIndex(u64::MAX);
    DueWork::find(&cluster.state, Timestamp::from_millis(cluster.now), archived)
}

fn due_jobs(cluster: &Cluster) -> Vec<DueJob> {
    answer::due_jobs(&cluster.state, &due_work(cluster), Timestamp::from_millis(cluster.now))
}

#[test]
fn a_pass_has_one_worker_at_a_time_and_continues_where_the_last_one_failed() {
    let mut cluster = Cluster::new();
    cluster.open_session();
    assert_eq!(request_job(&mut cluster, "a"), Err(u64::try_from(FIRST_PASS).unwrap()));
    cluster.now += FIRST_PASS - 1;
    assert_eq!(request_job(&mut cluster, "a"), Err(1));
    assert_eq!(describe(&cluster).due_since, None);
    cluster.now += 1;
    assert_eq!(due_jobs(&cluster).len(), 1);
    let job = request_job(&mut cluster, "a").unwrap();
    assert_eq!(task(&job), (-24 * HOUR, FIRST_PASS - HOUR, 0), "includes objects that appeared late");
    assert_eq!(due_jobs(&cluster), []);
    assert_eq!(request_job(&mut cluster, "a").unwrap(), job, "a repeated request gets the same lease");

    let lease = i64::try_from(limits::JOB_LEASE.as_millis()).unwrap();
    cluster.now += lease - 10;
    assert_eq!(request_job(&mut cluster, "b"), Err(10));
    assert_eq!(report(&mut cluster, &job, 100, AfterReport::GoOn), Ok(60_000));
    assert_eq!(describe(&cluster).progress_percent, Some(39));
    cluster.now += lease - 1;
    assert_eq!(request_job(&mut cluster, "b"), Err(1), "the report has extended the lease");
    assert_eq!(describe(&cluster).worker.as_deref(), Some("a"));
    cluster.now += 1;
    assert_eq!(describe(&cluster).worker, None, "the lease has expired");
    let second = request_job(&mut cluster, "b").unwrap();
    assert_eq!(task(&second), (-24 * HOUR, FIRST_PASS - HOUR, 100), "another worker continues the pass");
    assert!(second.lease > job.lease);
    for next in [AfterReport::GoOn, AfterReport::LayDown, AfterReport::Finish] {
        assert_eq!(code(report(&mut cluster, &job, 256, next)), ErrorCode::LeaseLost);
    }
    assert_eq!(code(report(&mut cluster, &second, 99, AfterReport::GoOn)), ErrorCode::InvalidValue);
    assert_eq!(code(report(&mut cluster, &second, 257, AfterReport::GoOn)), ErrorCode::InvalidValue);
    assert_eq!(code(report(&mut cluster, &second, 255, AfterReport::Finish)), ErrorCode::InvalidValue);

    report(&mut cluster, &second, 200, AfterReport::LayDown).unwrap();
    let third = request_job(&mut cluster, "a").unwrap();
    assert_eq!(task(&third), (-24 * HOUR, FIRST_PASS - HOUR, 200));
    assert_eq!(describe(&cluster).due_since, Some(Timestamp::from_millis(START + FIRST_PASS)));
    assert_eq!(report(&mut cluster, &third, SEGMENT_FOLDERS, AfterReport::Finish), Ok(0));
    let repeated = report(&mut cluster, &third, SEGMENT_FOLDERS, AfterReport::Finish);
    assert_eq!(code(repeated), ErrorCode::LeaseLost);
    let finished = describe(&cluster);
    assert_eq!((finished.due_since, finished.progress_percent, finished.worker), (None, None, None));
    assert_eq!(finished.last_success, Some(Timestamp::from_millis(cluster.now)));
    assert_eq!(finished.done_until, Timestamp::from_millis(START + FIRST_PASS - HOUR));
    assert_eq!(code(cluster.apply(take(&"w".repeat(513)))), ErrorCode::TooLarge);
}

#[test]
fn a_pass_is_due_only_after_writes() {
    let mut cluster = Cluster::new();
    cluster.now += 10 * FIRST_PASS;
    assert_eq!(
        request_job(&mut cluster, "a"),
        Err(u64::try_from(6 * HOUR).unwrap()),
        "no session was opened"
    );
    cluster.open_session();
    let job = request_job(&mut cluster, "a").unwrap();
    report(&mut cluster, &job, SEGMENT_FOLDERS, AfterReport::Finish).unwrap();
    cluster.now += FIRST_PASS;
    let job = request_job(&mut cluster, "a").expect("the session is newer than the end of the first pass");
    report(&mut cluster, &job, SEGMENT_FOLDERS, AfterReport::Finish).unwrap();
    cluster.now += 100 * FIRST_PASS;
    assert!(request_job(&mut cluster, "a").is_err());
    cluster.open_session();
    assert!(request_job(&mut cluster, "a").is_ok());
}

#[test]
fn the_first_pass_of_a_new_cluster_starts_when_its_time_is_known() {
    let mut cluster = Cluster { state: State::default(), index: 0, now: 5, level: FeatureLevel::CURRENT };
    cluster.apply(bootstrap(3)).unwrap();
    assert!(!due(&cluster.state, Timestamp::from_millis(1_000)), "the time is still unknown");
    assert!(due(&cluster.state, Timestamp::from_millis(START)));
    cluster.now = START;
    cluster.apply(Command::ExpireSessions).unwrap();
    assert!(!due(&cluster.state, Timestamp::from_millis(START)));
    cluster.open_session();
    assert_eq!(request_job(&mut cluster, "a"), Err(u64::try_from(FIRST_PASS).unwrap()), "not due since 1970");
}

#[test]
fn the_first_pass_of_an_upgraded_cluster_covers_all_objects() {
    let mut cluster = Cluster::of_level(FeatureLevel(3));
    cluster.open_session();
    cluster.level = FeatureLevel(4);
    assert!(request_job(&mut cluster, "a").is_err(), "nothing was written since the upgrade");
    cluster.open_session();
    assert_eq!(task(&request_job(&mut cluster, "a").unwrap()), (-START, -HOUR, 0));
}

#[test]
fn an_orphan_cannot_be_committed_after_the_deadline_was_extended() {
    let mut writer = Writer::new();
    let topic = writer.cluster.create("flights", 1, 1);
    let orphan = writer.cluster.segment(7);
    let settings = [("commit.deadline.ms", Some("1000")), ("orphan.age.ms", Some("2000"))];
    assert_eq!(
        code(writer.alter_settings(&settings[1..])),
        ErrorCode::InvalidValue,
        "shorter than the deadline"
    );
    writer.alter_settings(&settings).unwrap();
    writer.wait(2_001);
    writer.accepted(records(topic, &[0]));
    assert_eq!(orphans(&writer.cluster.state, &[orphan]), [orphan]);
    let defaults = settings.map(|(name, _)| (name, None));
    assert_eq!(code(writer.alter_settings(&defaults[..1])), ErrorCode::InvalidValue);
    writer.alter_settings(&defaults).unwrap();
    writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
    writer.number += 1;
    let commit = segment(orphan, vec![slice(topic, 0, 0, 10, 1, 5)]);
    let reply = writer.cluster.commit(writer.session, writer.number, vec![commit]).unwrap();
    let SegmentOutcome::Refused(problem) = &reply.outcomes[0] else { panic!("{reply:?}") };
    assert_eq!(problem.code, ErrorCode::StaleSegment);
}

fn orphans(state: &State, candidates: &[SegmentId]) -> Vec<SegmentId> {
    let candidates = candidates.to_vec();
    let request = FindOrphans { incarnation: INCARNATION, candidates, on: None, pages: Vec::new() };
    answer::find_orphans(state, &request).unwrap().orphans
}

#[derive(Debug, Clone)]
enum Step {
    /// Uploads objects. Their ids are this many milliseconds ahead of log time.
    Upload {
        millis_ahead: i64,
        count: u8,
    },
    /// Tries to commit an uploaded object, with or without live slices.
    Commit {
        object: prop::sample::Index,
        is_live: bool,
    },
    /// Trims the partition: its objects are dead, but not orphans.
    Trim,
    Wait {
        millis: i64,
    },
    /// Sets the commit deadline, and the age of orphans one millisecond above it.
    SetDeadline {
        millis: u16,
    },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (-5_000..60_000_i64, 1..4_u8)
            .prop_map(|(millis_ahead, count)| Step::Upload { millis_ahead, count }),
        8 => (any::<prop::sample::Index>(), any::<bool>())
            .prop_map(|(object, is_live)| Step::Commit { object, is_live }),
        1 => Just(Step::Trim),
        4 => prop_oneof![0..5_000_i64, 0..1_000_000_i64].prop_map(|millis| Step::Wait { millis }),
        1 => (1_000..60_000_u16).prop_map(|millis| Step::SetDeadline { millis }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    /// The orphans are exactly the uncommitted objects above the age, and no change of the deadline allows their
    /// commit.
    #[test]
    fn an_orphan_can_never_be_committed(steps in prop::collection::vec(step(), 1..120)) {
        let mut writer = Writer::new();
        let topic = writer.cluster.create("flights", 1, 1);
        let mut uploaded = Vec::new();
        let mut committed = BTreeSet::new();
        let mut all_orphans = BTreeSet::new();
        let mut age = HOUR;
        for step in steps {
            match step {
                Step::Upload { millis_ahead, count } => for _ in 0..count {
                    let time = Timestamp::from_millis(writer.cluster.now + millis_ahead);
                    uploaded.push(SegmentId::from_parts(time, uploaded.len() as u128));
                },
                Step::Commit { object, is_live } => {
                    if uploaded.is_empty() { continue; }
                    let id = *object.get(&uploaded);
                    writer.number += 1;
                    let partition = if is_live { 0 } else { 9 };
                    let commit = segment(id, vec![slice(topic, partition, 0, 10, 1, 5)]);
                    let reply = writer.cluster.commit(writer.session, writer.number, vec![commit]);
                    // The session may have expired.
                    let Ok(reply) = reply else {
                        writer.renew_session();
                        continue;
                    };
                    if let SegmentOutcome::Decided(_) = &reply.outcomes[0] {
                        prop_assert!(committed.insert(id), "{id} was committed twice");
                        prop_assert!(!all_orphans.contains(&id), "{id} was an orphan");
                    }
                }
                Step::Trim => {
                    let end = writer.cluster.plan("flights", 0, FetchFrom::Latest).unwrap();
                    writer.cluster.apply(trim("flights", 0, end.high_watermark.0)).unwrap();
                }
                Step::Wait { millis } => writer.wait(millis),
                Step::SetDeadline { millis } => {
                    age = i64::from(millis) + 1;
                    let deadline = millis.to_string();
                    let orphan_age = age.to_string();
                    let settings =
                        [("commit.deadline.ms", Some(&*deadline)), ("orphan.age.ms", Some(&*orphan_age))];
                    writer.alter_settings(&settings).unwrap();
                }
            }
            let oldest = writer.cluster.state.log_time().millis() - age;
            let expected = uploaded.iter().filter(|id| id.time().millis() < oldest && !committed.contains(id));
            let expected: BTreeSet<_> = expected.copied().collect();
            let found: BTreeSet<_> = orphans(&writer.cluster.state, &uploaded).into_iter().collect();
            prop_assert_eq!(&found, &expected);
            all_orphans.extend(found);
        }
    }
}

#[test]
fn a_job_that_uploads_objects_makes_another_pass_due() {
    for kind in JobKind::ALL {
        let mut cluster = Cluster::new();
        cluster.open_session();
        cluster.now += FIRST_PASS;
        let pass = request_job(&mut cluster, "a").unwrap();
        report(&mut cluster, &pass, SEGMENT_FOLDERS, AfterReport::Finish).unwrap();
        cluster.now += 3 * FIRST_PASS;
        assert_eq!(describe(&cluster).due_since, None, "nothing was written");
        // The worker may have failed between an upload and its commit.
        if kind != JobKind::CollectOrphans {
            let taken = cluster.apply(Command::TakeJob(TakeJob { worker: "b".to_owned(), kind: Some(kind) }));
            assert!(matches!(taken, Ok(Reply::JobTaken(taken)) if taken.job.is_some()), "{kind:?}");
        }
        cluster.now += FIRST_PASS;
        let uploads = matches!(kind, JobKind::Merge | JobKind::CompactKeys | JobKind::PageOut);
        assert_eq!(describe(&cluster).due_since.is_some(), uploads, "{kind:?}");
        let Ok(pass) = request_job(&mut cluster, "a") else { continue };
        report(&mut cluster, &pass, SEGMENT_FOLDERS, AfterReport::Finish).unwrap();
        cluster.now += 3 * FIRST_PASS;
        assert_eq!(describe(&cluster).due_since, None, "nothing was written since the last pass");
    }
}
