//! Goal: the rounds of a busy cluster grow until one merge is enough, and their plans read few segments.
//! Method: sizes divided by 1,024, so that sixteen slices of 1 KiB are final.

use carnax_core::limits;
use carnax_metadata_state::answer::{self, DueWork};
use carnax_metadata_state::{Command, FeatureLevel, Reply};
use carnax_rpc::{AfterReport, JobKind, MergePart, MergePlan, PlanMerge, PlanPage, ReportJob, TakeJob};

use super::{FOREVER, Leader, LogIndex, lengths, numbers, segments};
use crate::support::{read_snapshot, snapshot_bytes};
use crate::writer::at;

const KIB: u64 = 1024;
const LARGE: Option<u64> = Some(u64::MAX);
const SMALL: Option<u64> = Some(0);

fn leader(partitions: u32) -> Leader {
    let mut leader = Leader::new(FeatureLevel::CURRENT, partitions, FOREVER);
    leader.writer.alter_settings(&[("merge.bytes", Some("131072"))]).unwrap();
    leader
}

impl Leader {
    /// Appends segments of four ranks with eight partitions each.
    fn append_ranks(&mut self, segments_per_rank: usize) {
        for rank in (0..4).cycle().take(4 * segments_per_rank) {
            self.append(1, (rank..32).step_by(4), KIB);
        }
    }

    fn execute_objects(&mut self, mut plan: MergePlan) {
        plan.take_objects().iter().for_each(|parts| self.execute(parts));
    }

    fn is_due(&mut self) -> bool {
        let (state, now) = (&self.writer.cluster.state, at(self.writer.cluster.now));
        let due = DueWork::find_with(&mut self.planner, state, now, LogIndex(0));
        answer::describe_job(state, &due, JobKind::Merge, now).due_since.is_some()
    }
}

fn partitions(parts: &[MergePart]) -> Vec<u32> {
    parts.iter().map(|part| part.on.partition.0).collect()
}

#[test]
#[ignore = "heavy"]
fn heavy_a_round_grows_until_its_partitions_are_final_and_each_plan_has_one_rank() {
    let mut leader = leader(32);
    for _ in 0..10 {
        leader.append_ranks(15);
        assert_eq!(leader.plan_of("a", LARGE).parts, [], "final slices are not merged again either");
        assert!(!leader.is_due());
        leader.append_ranks(1);
        assert!(leader.is_due());
        let plans = ["a", "b", "c", "d"].map(|worker| leader.plan_of(worker, LARGE));
        for (rank, plan) in (0..).zip(plans) {
            assert_eq!(partitions(&plan.parts), (rank..32).step_by(4).collect::<Vec<_>>());
            assert_eq!((segments(&plan.parts).len(), plan.clone().take_objects().len()), (16, 8));
            leader.execute_objects(plan);
        }
    }
    assert_eq!(answer::status(&leader.writer.cluster.state).slices, 10 * 32);
}

#[test]
fn a_round_ends_after_a_minute_and_its_small_runs_share_an_object() {
    let mut leader = leader(32);
    leader.append_ranks(5);
    leader.writer.wait(59_999);
    assert_eq!(leader.plan_of("a", LARGE).parts, []);
    leader.writer.wait(1);
    let objects = leader.plan_of("a", LARGE).take_objects();
    assert_eq!(objects.iter().map(|parts| lengths(parts)).collect::<Vec<_>>(), [[5; 8]]);
}

#[test]
fn a_round_does_not_wait_if_memory_is_scarce() {
    let mut leader = leader(32);
    leader.writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
    leader.append_ranks(15);
    assert_eq!(leader.plan_of("a", LARGE).parts, []);
    leader.append(1, 0..20, 1);
    assert_eq!(lengths(&leader.plan_of("a", LARGE).parts)[0], 16);
}

#[test]
fn rounds_of_tiny_slices_are_shorter_for_small_workers() {
    for (size, expected) in [(SMALL, 128), (Some(256 * KIB), 256)] {
        let mut leader = leader(256);
        for _ in 0..300 {
            leader.append_unchecked(0..256, 32);
        }
        let parts = leader.plan_of("a", size).parts;
        assert!((expected..expected * 9 / 8).contains(&parts[0].slices.len()), "{:?}", lengths(&parts));
    }
}

#[test]
fn a_long_run_is_divided_evenly() {
    let mut leader = leader(33);
    for _ in 0..16 {
        leader.append_ranks(1);
        leader.append(1, 32..33, 9 * KIB);
    }
    leader.writer.wait(60_000);
    let parts = ["a", "b", "c", "d", "e", "f"].map(|worker| leader.plan_of(worker, LARGE).parts).concat();
    assert_eq!(lengths(&parts[32..]), [8, 8]);
}

#[test]
fn an_earlier_worker_gets_one_object_and_the_rest_of_an_abandoned_plan_is_offered_again() {
    let mut leader = leader(32);
    leader.append_ranks(16);
    let first = leader.plan_of("a", LARGE).parts;
    let earlier = leader.plan_of("earlier", None);
    assert_eq!((partitions(&earlier.parts), earlier.object_bytes_max), (vec![1], None));
    leader.execute(&first[..1]);
    leader.writer.wait(61_000);
    assert_eq!(leader.plan_of("b", LARGE).parts[..1], earlier.parts);
    assert_eq!(leader.plan_of("c", LARGE).parts[0].on.partition.0, 2);
    assert_eq!(leader.plan_of("d", LARGE).parts[0].on.partition.0, 3);
    assert_eq!(leader.plan_of("e", LARGE).parts, first[1..]);
}

#[test]
fn a_plan_is_repeated_after_a_lost_reply_but_not_after_a_failure() {
    let mut leader = leader(32);
    leader.append_ranks(16);
    let lost = leader.plan_of("a", LARGE).parts;
    assert_eq!(leader.plan_of("a", LARGE).parts, lost);
    let lease = Some(leader.take("a", JobKind::Merge));
    let request = PlanMerge { after: lost.last().map(|part| part.on), lease, bytes_max: LARGE };
    let cluster = &leader.writer.cluster;
    let next = leader.planner.plan(&cluster.state, &request, at(cluster.now)).unwrap();
    assert_eq!(partitions(&next.parts)[0], 1);
}

#[test]
fn a_worker_with_many_short_leases_does_not_decide_the_length_of_rounds() {
    let mut leader = leader(32);
    leader.plan_of("a", LARGE);
    leader.plan_of("b", LARGE);
    for _ in 0..20 {
        leader.plan_of("earlier", None);
        let lease = leader.take("earlier", JobKind::Merge);
        let report = ReportJob { kind: JobKind::Merge, lease, folders_done: 0, next: AfterReport::LayDown };
        leader.writer.cluster.apply(Command::ReportJob(report)).unwrap();
    }
    leader.append_ranks(16);
    assert_eq!(lengths(&leader.plan_of("a", LARGE).parts), [16; 8]);
}

#[test]
fn the_slices_of_a_growing_round_cause_no_rewrite_for_an_early_page() {
    let mut leader = leader(32);
    leader.writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
    leader.append_ranks(5);
    leader.writer.wait(60_000);
    for _ in 0..4 {
        let plan = leader.plan_of("a", LARGE);
        leader.execute_objects(plan);
    }
    leader.append_ranks(5);
    assert_eq!(leader.plan_of("a", LARGE).parts, []);
    leader.append(128, 0..1, 1);
    assert_eq!(leader.plan_of("a", LARGE).parts, []);
}

#[test]
fn a_former_leader_does_not_report_its_runs_as_due() {
    let mut leader = leader(32);
    leader.append_ranks(16);
    assert_eq!(leader.plan_of("a", LARGE).parts.len(), 8);
    leader.writer.alter_settings(&[("merge.slices", Some("1000"))]).unwrap();
    assert!(leader.is_due());
    leader.planner.resign();
    assert!(!leader.is_due());
}

#[test]
fn large_slices_are_in_a_round_only_if_it_makes_them_final() {
    for (count, expected) in [(32, 0..32), (20, 0..0)] {
        let mut leader = Leader::new(FeatureLevel::CURRENT, 16, FOREVER);
        for _ in 0..count {
            assert_eq!(leader.plan_of("a", LARGE).parts, []);
            leader.append(1, 0..16, 512 * KIB);
        }
        leader.writer.wait(60_000);
        let parts = leader.plan_of("a", LARGE).parts;
        assert_eq!(parts.len(), if expected.is_empty() { 0 } else { 16 });
        assert_eq!(segments(&parts), numbers(expected));
    }
}

#[test]
fn the_largest_plan_fits_into_a_message_and_its_objects_into_replacements() {
    let mut leader = Leader::new(FeatureLevel::CURRENT, 1_024, FOREVER);
    for _ in 0..70 {
        leader.append_unchecked(0..1_024, 4 * KIB);
    }
    leader.writer.wait(60_000);
    let mut plan = leader.plan_of("a", LARGE);
    assert_eq!(plan.parts.len(), MergePlan::SLICES_MAX / 70);
    leader.execute_objects(plan.clone());

    // Each slice could be a part, and its eight numbers could each have eight more bytes.
    plan.parts[0].slices.truncate(1);
    let part_bytes = rmp_serde::to_vec_named(&plan.parts[0]).unwrap().len() + 8 * 8;
    assert!(part_bytes * MergePlan::SLICES_MAX < limits::RPC_MESSAGE_BYTES_MAX * 9 / 10, "{part_bytes}");
}

#[test]
#[ignore = "heavy"]
fn heavy_a_quiet_cluster_gets_the_same_plans_for_workers_of_any_size() {
    for seed in 0..4 {
        let [earlier, large] = [None, LARGE].map(|size| {
            let mut leader = leader(8);
            let mut plans = Vec::new();
            for step in 0..60 {
                let random = carnax_core::hash::mix(seed << 32 | step).to_le_bytes();
                leader.append(
                    usize::from(random[0] % 8),
                    0..1 + u32::from(random[1] % 8),
                    200 + u64::from(random[2]),
                );
                leader.writer.wait(i64::from(random[3]) * 20);
                let plan = leader.plan_of("a", size);
                plans.extend((!plan.parts.is_empty()).then(|| plan.clone()));
                leader.execute_objects(plan);
            }
            plans
        });
        assert!(earlier.len() >= 4 && earlier == large, "seed {seed}");
    }
}

#[test]
fn level_14_allows_256_workers() {
    for (level, expected) in [(FeatureLevel::V0_4, 64), (FeatureLevel::V0_5, 256)] {
        let mut cluster = Leader::new(level, 1, FOREVER).writer.cluster;
        let accepted = (0..300).filter(|number| {
            let request = TakeJob { worker: format!("{number}"), kind: Some(JobKind::Merge) };
            matches!(cluster.apply(Command::TakeJob(request)), Ok(Reply::JobTaken(taken)) if taken.job.is_some())
        });
        assert_eq!(accepted.count(), expected);
        let bytes = snapshot_bytes(&cluster.state);
        assert_eq!(snapshot_bytes(&read_snapshot(&bytes).unwrap()), bytes);
    }
}

#[test]
#[ignore = "heavy"]
fn heavy_a_partition_with_128_slices_is_paged_once_a_quarter_of_the_limit_is_used() {
    let mut leader = leader(200);
    leader.writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
    for _ in 0..128 {
        leader.append(4, 0..1, 32 * KIB);
        let plan = leader.plan_of("a", LARGE);
        leader.execute_objects(plan);
    }
    for (others, expected) in [(121, None), (1, Some(64))] {
        leader.append(1, 1..1 + others, 1);
        let cluster = &leader.writer.cluster;
        let plan = answer::plan_page(&cluster.state, &PlanPage { after: None }, at(cluster.now)).unwrap();
        assert_eq!(plan.part.map(|part| part.slices.len()), expected);
    }
}
