//! Goal: partitions share plans of key compaction, all get their turn although they are always due, and workers get different ones.

use carnax_core::id::{LogIndex, PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_metadata_state::answer::{self, DueWork, MergePlanner, NextJob, RunningPlans};
use carnax_metadata_state::{Command, FeatureLevel, Reply};
use carnax_rpc::{
    AfterReport, CompactionRound, EraseKeys, ErasureId, ErasureProgress, FinishCompaction, JobKind,
    PlanCompaction, PlanErasure, ReportErasure, ReportJob, TakeJob,
};

use crate::support::{Cluster, INCARNATION, create, read_snapshot, snapshot_bytes, topic_id, topic_ref};
use crate::writer::{Writer, at, records};

/// The size of a partition after one append.
const SLICE_BYTES: u64 = 10;
const WITH_LAG: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "5000")];

struct Leader {
    writer: Writer,
    planner: MergePlanner,
    partitions: Vec<u32>,
}

impl Leader {
    /// All partitions of its topic are due.
    fn new(level: FeatureLevel, partitions: u32, config: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::of_level(level);
        cluster.apply(create("t", topic_id(1), partitions, config)).unwrap();
        let partitions = (0..partitions).collect();
        let mut leader = Self { writer: Writer::of(cluster), planner: MergePlanner::default(), partitions };
        leader.append();
        leader
    }

    fn append(&mut self) {
        self.writer.accepted(records(topic_id(1), &self.partitions));
        self.writer.wait(5_000);
    }

    fn take(&mut self, worker: &str) -> Option<LogIndex> {
        let request = TakeJob { worker: worker.to_owned(), kind: Some(JobKind::CompactKeys) };
        let Ok(Reply::JobTaken(taken)) = self.writer.cluster.apply(Command::TakeJob(request)) else {
            panic!()
        };
        taken.job.map(|job| job.lease)
    }

    fn release(&mut self, lease: LogIndex) {
        let report =
            ReportJob { kind: JobKind::CompactKeys, lease, folders_done: 0, next: AfterReport::LayDown };
        self.writer.cluster.apply(Command::ReportJob(report)).unwrap();
    }

    fn needs_worker(&mut self) -> bool {
        let Cluster { state, now, .. } = &self.writer.cluster;
        let due = DueWork::find_with(&mut self.planner, state, at(*now), LogIndex(0));
        answer::next_job(state, &due, "new", at(*now)) == NextJob::Take(JobKind::CompactKeys)
    }

    fn ask(&mut self, request: &PlanCompaction) -> Vec<CompactionRound> {
        let Cluster { state, now, .. } = &self.writer.cluster;
        self.planner.compactions.plan(state, request, at(*now)).unwrap().take_rounds()
    }

    /// Plans for a worker that has memory for some slices.
    fn plan(&mut self, lease: LogIndex, slices: u64) -> Vec<CompactionRound> {
        self.ask(&request(lease, slices))
    }

    fn start_erasure(&mut self) -> ErasureId {
        let erase =
            EraseKeys { topic: topic_ref("t"), salt: 1, digests: [7].into(), dry_run: false, given: None };
        let Ok(Reply::ErasureStarted(id)) = self.writer.cluster.apply(Command::EraseKeys(erase)) else {
            panic!()
        };
        id
    }

    fn erases(&mut self, lease: LogIndex) -> bool {
        let Cluster { state, now, .. } = &self.writer.cluster;
        self.planner.compactions.plan_erasure(state, &PlanErasure { lease: Some(lease) }, at(*now)).is_some()
    }

    fn finish(&mut self, rounds: &[CompactionRound]) {
        for round in rounds {
            let finish = FinishCompaction {
                incarnation: INCARNATION,
                on: round.on,
                follows: round.follows,
                clean_until: round.until,
                tombstones_until: Offset::ZERO,
                tombstones_left: false,
            };
            self.writer.cluster.apply(Command::FinishCompaction(finish)).unwrap();
        }
    }
}

fn request(lease: LogIndex, slices: u64) -> PlanCompaction {
    PlanCompaction { lease: Some(lease), bytes_max: Some(slices * SLICE_BYTES), ..PlanCompaction::default() }
}

fn indexes(rounds: &[CompactionRound]) -> Vec<u32> {
    rounds.iter().map(|round| round.on.partition.0).collect()
}

#[test]
fn a_job_continues_after_the_last_one_even_with_a_new_leader() {
    for has_lease in [true, false] {
        let mut leader = Leader::new(FeatureLevel::CURRENT, 5, &WITH_LAG);
        for expected in [0, 1, 2, 3, 4, 0, 1] {
            leader.writer.cluster.state =
                read_snapshot(&snapshot_bytes(&leader.writer.cluster.state)).unwrap();
            leader.planner = MergePlanner::default();
            let lease = leader.take("a").filter(|_| has_lease);
            let rounds = leader.ask(&PlanCompaction { lease, ..PlanCompaction::default() });
            assert_eq!(indexes(&rounds), [expected]);
            leader.finish(&rounds);
            leader.append();
        }
    }
}

#[test]
fn one_plan_has_a_thousand_small_partitions_if_the_worker_has_memory_for_them() {
    let mut leader = Leader::new(FeatureLevel::CURRENT, 1_000, &WITH_LAG);
    assert_eq!(leader.ask(&PlanCompaction::default()).len(), 1);
    let lease = leader.take("a").unwrap();
    assert_eq!(indexes(&leader.plan(lease, 1_000)), leader.partitions);
    assert!(!leader.needs_worker());
}

#[test]
fn workers_get_different_partitions_and_only_as_many_start_as_there_are_plans() {
    let mut leader = Leader::new(FeatureLevel::CURRENT, 5, &WITH_LAG);
    let mut leases = Vec::new();
    for (worker, expected) in [("a", &[0, 1][..]), ("b", &[2, 3]), ("c", &[4])] {
        assert!(leader.needs_worker());
        let lease = leader.take(worker).unwrap();
        assert_eq!(indexes(&leader.plan(lease, 2)), expected);
        leases.push(lease);
    }
    assert!(!leader.needs_worker());
    leader.writer.cluster.state = read_snapshot(&snapshot_bytes(&leader.writer.cluster.state)).unwrap();
    assert_eq!(indexes(&leader.plan(leases[1], 2)), [2, 3], "the reply was lost");

    leader.writer.wait(limits::JOB_LEASE.as_millis().try_into().unwrap());
    assert_eq!(leader.plan(leases[0], 2), []);
    let lease = leader.take("d").unwrap();
    assert_eq!(indexes(&leader.plan(lease, 2)), [4], "the plans of expired leases are offered again");
}

#[test]
fn level_14_gives_the_job_to_one_worker() {
    let mut leader = Leader::new(FeatureLevel(14), 5, &WITH_LAG);
    assert!(leader.take("a").is_some());
    assert_eq!(leader.take("b"), None);
}

#[test]
fn an_overdue_partition_is_in_the_next_plan_beside_240_busy_ones_and_does_not_stop_them() {
    let mut leader = Leader::new(FeatureLevel::CURRENT, 240, &WITH_LAG[..1]);
    leader.writer.cluster.apply(create("late", topic_id(2), 1, &WITH_LAG)).unwrap();
    let mut topics = Vec::new();
    for plan in 0..8 {
        if plan == 2 || plan >= 4 {
            leader.writer.accepted(records(topic_id(2), &[0]));
            leader.writer.wait(5_000);
        }
        // Each partition fills a plan.
        let lease = leader.take("a").unwrap();
        let rounds = leader.plan(lease, 1);
        topics.extend(rounds.iter().map(|round| round.on.topic));
        leader.finish(&rounds);
    }
    assert_eq!(topics, [1, 1, 2, 1, 2, 1, 2, 1].map(topic_id));
}

#[test]
fn damaged_partitions_are_left_out_and_one_that_fails_its_plans_ends_up_alone() {
    let mut leader = Leader::new(FeatureLevel::CURRENT, 64, &WITH_LAG);
    let lease = leader.take("a").unwrap();
    let damaged: Vec<TopicPartition> = leader.plan(lease, 64)[1..].iter().map(|round| round.on).collect();
    assert_eq!(indexes(&leader.ask(&PlanCompaction { damaged, ..request(lease, 64) })), [0]);

    let (mut lease, mut compacted, mut failures) = (lease, 0, 0);
    while compacted < 63 {
        let rounds = leader.plan(lease, 64);
        if indexes(&rounds).contains(&21) {
            failures += 1;
            assert!(failures <= 7, "each failure halves the plan");
            leader.release(lease);
            lease = leader.take("a").unwrap();
        } else {
            compacted += rounds.len();
            leader.finish(&rounds);
        }
    }
    assert_eq!(indexes(&leader.plan(lease, 64)), [21]);
}

#[test]
fn an_erasure_gets_one_worker_and_does_not_wait_for_a_long_round() {
    let mut leader = Leader::new(FeatureLevel::CURRENT, 1, &WITH_LAG);
    let compactor = leader.take("a").unwrap();
    assert_eq!(leader.plan(compactor, 1).len(), 1);
    assert!(!leader.needs_worker());
    leader.start_erasure();
    assert!(leader.needs_worker());

    let eraser = leader.take("b").unwrap();
    assert!(leader.erases(eraser));
    assert!(!leader.needs_worker());
    assert!(!leader.erases(compactor));
    assert!(leader.erases(eraser));
    leader.release(eraser);
    assert!(leader.erases(compactor));
}

#[test]
fn an_erasure_waits_for_every_plan_that_may_have_the_erased_slices_even_after_an_election() {
    for kind in [JobKind::CompactKeys, JobKind::Merge] {
        let mut leader = Leader::new(FeatureLevel::CURRENT, 1, &WITH_LAG);
        let take = Command::TakeJob(TakeJob { worker: "a".to_owned(), kind: Some(kind) });
        let Ok(Reply::JobTaken(taken)) = leader.writer.cluster.apply(take) else { panic!() };
        let lease = Some(taken.job.unwrap().lease);
        let id = leader.start_erasure();
        let ask = |plans: &mut RunningPlans, cluster: &Cluster| {
            plans.note_request(&cluster.state, kind, lease, at(cluster.now));
        };
        let delay = |plans: &RunningPlans, cluster: &Cluster| {
            plans.delay_erasure(&cluster.state, id, at(cluster.now))
        };
        let (mut plans, of_new_leader) = (RunningPlans::default(), RunningPlans::default());
        ask(&mut plans, &leader.writer.cluster);
        assert!(!delay(&plans, &leader.writer.cluster), "the search does not wait");

        let progress = ErasureProgress::Searched { partition: PartitionIndex(0), until: Offset(1) };
        let report = ReportErasure { incarnation: INCARNATION, id, step: 0, progress, findings: None };
        leader.writer.cluster.apply(Command::ReportErasure(report)).unwrap();
        assert!(delay(&plans, &leader.writer.cluster));

        leader.writer.wait(1);
        ask(&mut plans, &leader.writer.cluster);
        assert!(!delay(&plans, &leader.writer.cluster), "a later plan has the new slices");
        assert!(delay(&of_new_leader, &leader.writer.cluster), "{kind:?}");

        leader.writer.wait(60_000);
        assert!(!delay(&of_new_leader, &leader.writer.cluster), "the lease has expired");
    }
}
