//! Goal: the erasure of a key ends only after every kind of copy, and erasures stay within their limits.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, PartitionIndex, SegmentNumber};
use carnax_core::object_key::SEGMENT_FOLDERS;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::{
    AfterReport, COUNTED_ERASURES_MAX, EraseKeys, ErasureDescription, ErasureId, ErasureProgress,
    ErasureStage, ErasureWait, FetchFrom, FindDead, ForgetDead, GivenKeys, JobKind, JobTask, KeyCounts,
    KeyFindings, ListErasures, PutQueue, ReportErasure, ReportJob, TOPIC_ERASURE_SEARCHES_MAX,
    TOPIC_ERASURES_MAX, TakeJob,
};

use crate::maintenance::retention::{DAY, Log, MINUTE};
use crate::support::{
    Cluster, INCARNATION, START, code, read_snapshot, snapshot_bytes, topic_id, topic_ref, trim,
};
use crate::writer::at;

const ALL: LogIndex = LogIndex(u64::MAX);
const FOUND: ErasureProgress =
    ErasureProgress::Found { partition: PartitionIndex(0), until: Offset(10), records: 3 };
const SEARCHED: ErasureProgress =
    ErasureProgress::Searched { partition: PartitionIndex(0), until: Offset(10) };

fn erase(topic: &str, salt: usize, dry_run: bool) -> Command {
    Command::EraseKeys(EraseKeys {
        topic: topic_ref(topic),
        salt: salt as u128,
        digests: [7].into(),
        dry_run,
        given: None,
    })
}

fn report(id: ErasureId, step: u64, progress: ErasureProgress) -> Command {
    Command::ReportErasure(ReportErasure { incarnation: INCARNATION, id, step, progress, findings: None })
}

fn damaged(segment: u64) -> ErasureProgress {
    ErasureProgress::Damaged { segment: SegmentNumber(segment), reason: "missing".to_owned() }
}

impl Log {
    /// The erasures of `t`, after the leader has advanced them.
    fn erasures(&mut self) -> Vec<ErasureDescription> {
        let now = at(self.writer.cluster.now);
        for (id, from) in
            answer::erasures_to_advance(&self.writer.cluster.state, now, ALL, &answer::ObjectTopics::new())
        {
            self.run(Command::AdvanceErasure { id, from });
        }
        self.listed_erasures()
    }

    fn listed_erasures(&self) -> Vec<ErasureDescription> {
        let now = at(self.writer.cluster.now);
        let request = ListErasures { topic: topic_ref("t"), number: None };
        answer::list_erasures(&self.writer.cluster.state, &request, now, ALL, &answer::ObjectTopics::new())
            .unwrap()
            .erasures
    }
}

#[test]
fn an_erasure_waits_for_the_copy_that_an_earlier_merge_has_left_and_for_failed_uploads() {
    let mut log = Log::shared(13, &[-1]);
    log.merge(0, START);
    let Ok(Reply::ErasureStarted(id)) = log.writer.cluster.apply(erase("t", 1, false)) else {
        panic!("refused")
    };
    // A repeated report, and one about an object that the merge has replaced.
    for (step, progress) in [(0, FOUND), (0, FOUND), (1, damaged(0)), (2, SEARCHED)] {
        log.run(report(id, step, progress));
    }
    assert_eq!(log.erasures()[0].waits_for, Some(ErasureWait::CommitDeadline));
    log.writer.wait(16 * MINUTE);
    // The leader does not advance it while an earlier plan runs.
    assert_eq!(log.listed_erasures()[0].waits_for, Some(ErasureWait::CommitDeadline));
    assert_eq!(log.erasures()[0].waits_for, Some(ErasureWait::Rewrite));
    assert_eq!(log.erase_after(DAY), [1]);
    assert_eq!(log.erasures()[0].waits_for, Some(ErasureWait::DeadObjects));
    let dead = answer::find_dead(&log.writer.cluster.state, &FindDead { limit: 9 }, at(START + 2 * DAY), ALL)
        .unwrap();
    let objects = dead.objects.iter().map(|dead| (dead.died_at, dead.number)).collect();
    log.run(Command::ForgetDead(ForgetDead { objects, pages: Vec::new() }));
    assert_eq!(log.erasures()[0].waits_for, Some(ErasureWait::Orphans));
    let take = Command::TakeJob(TakeJob { worker: "w".to_owned(), kind: None });
    let Ok(Reply::JobTaken(taken)) = log.writer.cluster.apply(take) else { panic!("no job") };
    let (kind, lease) = (JobKind::CollectOrphans, taken.job.unwrap().lease);
    log.run(Command::ReportJob(ReportJob {
        kind,
        lease,
        folders_done: SEGMENT_FOLDERS,
        next: AfterReport::Finish,
    }));
    let ErasureDescription { stage, counts, .. } = log.erasures().remove(0);
    assert_eq!((stage, counts.records, counts.skipped_offsets), (ErasureStage::Done, 3, 0));
}

#[test]
fn the_newest_erasures_count_each_key_and_wait_for_a_worker_that_decodes() {
    let mut log = Log::shared(14, &[-1]);
    let start = |log: &mut Log, salt| {
        let given = Some(GivenKeys { positions: [1, 0].into(), need_decoding: true });
        let erase = EraseKeys { topic: topic_ref("t"), salt, digests: [7, 8].into(), dry_run: true, given };
        let Ok(Reply::ErasureStarted(id)) = log.writer.cluster.apply(Command::EraseKeys(erase)) else {
            panic!("refused")
        };
        id
    };
    let step = |id, step, progress, findings| {
        Command::ReportErasure(ReportErasure { incarnation: INCARNATION, id, step, progress, findings })
    };
    let describe = |log: &Log, id: ErasureId| {
        let request = ListErasures { topic: topic_ref("t"), number: Some(id.number) };
        answer::list_erasures(
            &log.writer.cluster.state,
            &request,
            at(START),
            ALL,
            &answer::ObjectTopics::new(),
        )
        .unwrap()
        .erasures
        .remove(0)
    };
    let id = start(&mut log, 0);
    log.run(report(id, 0, SEARCHED));
    assert!(describe(&log, id).error.unwrap().contains("version 0.4"));
    assert_eq!(describe(&log, id).stage, ErasureStage::Log);

    log.run(step(id, 1, FOUND, Some(KeyFindings { found: [(1, 3)].into(), ..KeyFindings::default() })));
    let lost = KeyFindings { undecodable: 2, reason: Some("lost".to_owned()), ..KeyFindings::default() };
    log.run(step(id, 2, SEARCHED, Some(lost)));
    let ErasureDescription { keys, undecodable, counts, error, .. } = describe(&log, id);
    assert_eq!(keys, [0, 3].map(|records| KeyCounts { records, rows: 0 }));
    assert_eq!((undecodable, counts.skipped_offsets, error.as_deref()), (2, 2, Some("lost")));

    for salt in 1..=COUNTED_ERASURES_MAX as u128 {
        assert_eq!(describe(&log, id).keys.len(), 2);
        let next = start(&mut log, salt);
        log.run(step(next, 0, SEARCHED, Some(KeyFindings::default())));
    }
    assert!(describe(&log, id).keys.is_empty());
}

/// An erasure in `t` whose search is over, and whose earlier uploads have ended.
fn searched(log: &mut Log) {
    let Ok(Reply::ErasureStarted(id)) = log.writer.cluster.apply(erase("t", 1, false)) else {
        panic!("refused")
    };
    log.run(report(id, 0, SEARCHED));
    log.erasures();
    log.writer.wait(16 * MINUTE);
    log.erasures();
}

/// Takes the search for orphans. Returns its oldest id, and the report of its end.
fn search_orphans(log: &mut Log) -> (Timestamp, Command) {
    let take = Command::TakeJob(TakeJob { worker: "w".to_owned(), kind: None });
    let Ok(Reply::JobTaken(taken)) = log.writer.cluster.apply(take) else { panic!("refused") };
    let job = taken.job.expect("the search is due");
    let JobTask::CollectOrphans { from, .. } = job.task else { panic!("another job") };
    let kind = JobKind::CollectOrphans;
    let report =
        ReportJob { kind, lease: job.lease, folders_done: SEGMENT_FOLDERS, next: AfterReport::Finish };
    (from, Command::ReportJob(report))
}

#[test]
fn an_erasure_ends_with_a_search_for_orphans_of_any_age_that_begins_after_its_other_waits() {
    let mut log = Log::shared(16, &[]);
    searched(&mut log);
    log.writer.wait(DAY);
    assert_eq!(log.erasures()[0].stage, ErasureStage::Deletions);
    let (from, report) = search_orphans(&mut log);
    assert!(from > Timestamp::EPOCH);
    log.run(report);

    // This pass has listed some folders before the other waits end.
    log.writer.renew_session();
    log.writer.wait(DAY);
    let (_, early_report) = search_orphans(&mut log);
    let waiting = log.erasures().remove(0);
    assert_eq!(waiting.waits_for, Some(ErasureWait::Orphans));
    assert_eq!(waiting.expected_by, Some(at(log.writer.cluster.now + DAY / 4)));
    assert!(search_orphans(&mut log).0 > Timestamp::EPOCH);
    log.run(early_report);
    assert_eq!(log.erasures()[0].waits_for, Some(ErasureWait::Orphans));

    // The cluster is idle. A worker that takes the pass over searches as far back.
    log.writer.wait(DAY / 4);
    assert_eq!(search_orphans(&mut log).0, Timestamp::EPOCH);
    log.writer.cluster.state = read_snapshot(&snapshot_bytes(&log.writer.cluster.state)).unwrap();
    let (from, report) = search_orphans(&mut log);
    assert_eq!((from, log.erasures()[0].stage), (Timestamp::EPOCH, ErasureStage::Deletions));
    log.run(report);
    assert_eq!(log.erasures()[0].stage, ErasureStage::Done);
}

#[test]
fn an_erasure_names_the_shared_object_that_is_not_rewritten() {
    let mut log = Log::shared(13, &[-1]);
    let shared = log.writer.cluster.plan("2", 0, FetchFrom::Earliest).unwrap().slices[0].segment.to_string();
    log.merge(0, START);
    searched(&mut log);
    let waiting = log.erasures().remove(0);
    assert_eq!((waiting.waits_for, waiting.object, waiting.error), (Some(ErasureWait::Rewrite), None, None));
    log.writer.wait(DAY);
    let overdue = log.erasures().remove(0);
    assert!(overdue.error.unwrap().contains(&shared));
    assert_eq!(overdue.object, Some(shared));
}

#[test]
fn an_erasure_does_not_wait_for_an_object_of_another_topic_alone() {
    let mut log = Log::shared(13, &[-1]);
    log.merge(0, START);
    assert_eq!(log.erase_after(DAY), [1]);
    // The new object of topic 2 gets dead bytes, and is never rewritten.
    log.run(trim("2", 0, 5));
    searched(&mut log);
    assert_eq!(log.erasures()[0].stage, ErasureStage::Deletions);
}

#[test]
fn an_erasure_in_a_cluster_with_queues_waits_for_a_cut_of_the_log_which_may_have_error_texts() {
    for (level, wait) in [(16, ErasureWait::Orphans), (17, ErasureWait::LogCut)] {
        let mut log = Log::shared(level, &[]);
        log.run(Command::PutQueue(PutQueue {
            queue: "q".parse().unwrap(),
            topics: Some(vec![topic_ref("t").name]),
            start: None,
            config: BTreeMap::new(),
            token: None,
        }));
        searched(&mut log);
        assert_eq!(log.erasures()[0].waits_for, Some(wait));

        log.writer.wait(DAY);
        log.writer.renew_session();
        assert_eq!(log.erasures()[0].stage, ErasureStage::Deletions);
    }
}

#[test]
fn a_topic_has_few_searches_and_forgets_only_finished_erasures() {
    let mut log = Log::shared(13, &[-1]);
    for salt in (0..TOPIC_ERASURE_SEARCHES_MAX).chain([0]) {
        log.run(erase("t", salt, false));
    }
    assert_eq!(code(log.writer.cluster.apply(erase("t", 99, false))), ErrorCode::TooManyRequests);
    log.run(erase("2", 99, false));
    log.run(trim("t", 0, 10));
    let unfinished = log.erasures();
    let outcomes = log
        .writer
        .cluster
        .apply_all((0..TOPIC_ERASURES_MAX).map(|salt| erase("t", 100 + salt, true)).collect());
    assert!(outcomes.iter().all(Result::is_ok));
    assert!(log.erasures().starts_with(&unfinished) && log.erasures().len() == TOPIC_ERASURES_MAX);
    log.writer.cluster.delete_and_purge("2");
    assert_eq!(answer::plan_erasure(&log.writer.cluster.state, at(START)), None);
}

pub(crate) fn golden_entry() -> Entry {
    let id = ErasureId { topic: topic_id(1), number: 2 };
    let rows = ErasureProgress::Rows { rows: 1, cursor: Some("c".to_owned()) };
    let failed = ErasureProgress::Failed { reason: "r".to_owned() };
    let mut commands = vec![erase("t", 1, true), Command::AdvanceErasure { id, from: ErasureStage::Uploads }];
    commands.extend([FOUND, SEARCHED, damaged(4), rows, failed].map(|progress| report(id, 3, progress)));
    assert!(commands.iter().all(|command| command.level() == FeatureLevel::V0_4));
    Entry { level: FeatureLevel::V0_4, log_time: at(START), commands }
}

pub(crate) fn golden_cluster() -> Cluster {
    let mut log = Log::shared(13, &[]);
    log.run(erase("t", 1, false));
    log.writer.cluster
}

#[test]
fn an_erasure_does_not_wait_for_a_damaged_object_that_never_had_its_topic() {
    let mut log = Log::shared(13, &[-1]);
    log.merge(0, START);
    let Ok(Reply::ErasureStarted(id)) = log.writer.cluster.apply(erase("t", 1, false)) else {
        panic!("refused")
    };
    log.run(report(id, 0, SEARCHED));
    log.writer.wait(16 * MINUTE);
    assert_eq!(log.erasures()[0].waits_for, Some(ErasureWait::Rewrite));

    let (state, unknown) = (&log.writer.cluster.state, answer::ObjectTopics::new());
    assert!(answer::blocking_objects(state, at(START + DAY), &unknown).is_empty(), "workers get their time");
    let late = at(START + 2 * DAY);
    let key = answer::blocking_objects(state, late, &unknown).pop_first().unwrap();
    let advances = |topics: &[_]| {
        let inspected = [(key, topics.iter().copied().collect())].into();
        !answer::erasures_to_advance(state, late, ALL, &inspected).is_empty()
    };
    let other = carnax_core::id::TopicId::from_bytes([9; 16]);
    assert_eq!([advances(&[other, id.topic]), advances(&[other]), advances(&[])], [false, true, true]);
}
