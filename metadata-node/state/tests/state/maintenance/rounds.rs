//! Goal: rounds read each appended segment once, and parallel workers get different slices.
//! Method: one planner, whose plans are executed without records.

mod wide;

use std::collections::BTreeSet;
use std::ops::Range;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, SegmentNumber};
use carnax_core::limits;
use carnax_core::offset::ByteRange;
use carnax_metadata_state::answer::{self, DueWork, MergePlanner};
use carnax_metadata_state::{Command, FeatureLevel, Outcome, Reply};
use carnax_rpc::{
    AfterReport, JobKind, MergePart, MergePlan, PlanMerge, ReplaceSlices, ReplacedPart, ReportJob,
    SegmentCommit, TakeJob,
};

use crate::support::{Cluster, INCARNATION, code, commit, create, slice, topic_id, unit};
use crate::writer::{Writer, at};

const FOREVER: &[(&str, &str)] = &[("retention.ms", "-1")];

struct Leader {
    writer: Writer,
    planner: MergePlanner,
}

impl Leader {
    fn new(level: FeatureLevel, partitions: u32, config: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::of_level(level);
        cluster.apply(create("t", topic_id(1), partitions, config)).unwrap();
        let session = cluster.open_session();
        Self { writer: Writer { cluster, session, number: 0 }, planner: MergePlanner::default() }
    }

    /// Commits segments with one slice for each of these partitions.
    fn append(&mut self, segments: usize, partitions: impl Iterator<Item = u32> + Clone, bytes: u64) {
        for partitions in std::iter::repeat_n(partitions, segments) {
            let command = self.commit(partitions, bytes);
            self.writer.cluster.apply(command).unwrap();
        }
    }

    /// Commits one segment to a state that is too large to be checked each time.
    fn append_unchecked(&mut self, partitions: Range<u32>, bytes: u64) {
        let command = self.commit(partitions, bytes);
        self.writer.cluster.apply_unchecked(command).unwrap();
    }

    fn commit(&mut self, partitions: impl Iterator<Item = u32>, bytes: u64) -> Command {
        let Writer { cluster, session, number } = &mut self.writer;
        let slices: Vec<_> = (0..)
            .zip(partitions)
            .map(|(place, partition)| slice(topic_id(1), partition, place * bytes, bytes, 1, cluster.now))
            .collect();
        let size = slices.len() as u64 * bytes;
        let units = slices.chunks(limits::UNIT_PARTITIONS_MAX).map(|slices| unit(slices.to_vec())).collect();
        *number += 1;
        let segment =
            SegmentCommit { segment: cluster.segment((*number).into()), size, units, content: None };
        commit(*session, *number, vec![segment])
    }

    fn take(&mut self, worker: &str, kind: JobKind) -> LogIndex {
        match self
            .writer
            .cluster
            .apply(Command::TakeJob(TakeJob { worker: worker.to_owned(), kind: Some(kind) }))
        {
            Ok(Reply::JobTaken(taken)) => taken.job.unwrap().lease,
            other => panic!("{other:?}"),
        }
    }

    /// The next plan of a worker. It has parts if a scan finds a due merge.
    fn plan(&mut self, worker: &str) -> Vec<MergePart> {
        let lease = Some(self.take(worker, JobKind::Merge));
        let Cluster { state, now, .. } = &self.writer.cluster;
        let due = DueWork::find_with(&mut self.planner.clone(), state, at(*now), LogIndex(0));
        let is_due = answer::describe_job(state, &due, JobKind::Merge, at(*now)).due_since.is_some();
        let parts = self
            .planner
            .plan(state, &PlanMerge { after: None, lease, bytes_max: None }, at(*now))
            .unwrap()
            .parts;
        assert!(!is_due || !parts.is_empty(), "a worker would take the job again and again");
        parts
    }

    /// The next plan of a worker that names a size.
    fn plan_of(&mut self, worker: &str, bytes_max: Option<u64>) -> MergePlan {
        let lease = Some(self.take(worker, JobKind::Merge));
        let Cluster { state, now, .. } = &self.writer.cluster;
        self.planner.plan(state, &PlanMerge { after: None, lease, bytes_max }, at(*now)).unwrap()
    }

    fn replace(&mut self, parts: &[MergePart]) -> Outcome {
        self.writer.cluster.apply(replacement(&self.writer.cluster, parts))
    }

    fn execute(&mut self, parts: &[MergePart]) {
        let Ok(Reply::SlicesReplaced(reply)) = self.replace(parts) else { panic!("refused") };
        assert!(reply.replaced.iter().all(|replaced| *replaced));
    }
}

/// Replaces parts by one new object.
pub(crate) fn replacement(cluster: &Cluster, parts: &[MergePart]) -> Command {
    let mut size = 0;
    let replaced = |part: &MergePart| {
        let last = part.slices.last().unwrap().slice;
        let length = part.slices.iter().map(|source| source.slice.bytes.length).sum();
        size += length;
        ReplacedPart {
            on: part.on,
            base_offset: part.slices[0].slice.base_offset,
            end_offset: last.end_offset,
            sources: part.slices.iter().map(|source| source.segment).collect(),
            bytes: ByteRange { start: size - length, length },
            max_timestamp: last.max_timestamp,
        }
    };
    let parts = parts.iter().map(replaced).collect();
    let segment = cluster.segment(u128::from(cluster.index) << 32);
    Command::ReplaceSlices(ReplaceSlices { incarnation: INCARNATION, segment, size, parts })
}

fn segments(parts: &[MergePart]) -> BTreeSet<SegmentNumber> {
    parts.iter().flat_map(|part| &part.slices).map(|source| source.segment).collect()
}

fn numbers(range: Range<u64>) -> BTreeSet<SegmentNumber> {
    range.map(SegmentNumber).collect()
}

fn lengths(parts: &[MergePart]) -> Vec<usize> {
    parts.iter().map(|part| part.slices.len()).collect()
}

#[test]
fn a_round_takes_all_partitions_when_one_is_due() {
    let mut leader = Leader::new(FeatureLevel::CURRENT, 3, FOREVER);
    leader.append(1, 0..3, 100);
    leader.append(30, 0..2, 100);
    assert_eq!(leader.plan("a"), []);
    leader.append(1, 0..1, 100);
    assert_eq!(lengths(&leader.plan("a")), [32, 31, 1]);
}

#[test]
fn each_object_is_read_once_although_partitions_grow_at_different_rates() {
    let mut leader = Leader::new(FeatureLevel::FLOOR, 10, FOREVER);
    leader.writer.alter_settings(&[("merge.slices", Some("8"))]).unwrap();
    let mut read = Vec::new();
    let mut plans = 0;
    for number in 0..64 {
        leader.append(1, 0..1 + number % 8, 100);
        while let parts @ [_, ..] = &leader.plan("a")[..] {
            read.extend(segments(parts));
            plans += 1;
            leader.execute(parts);
        }
    }
    assert_eq!(plans, 9, "eight rounds, and one plan for their slices");
    assert_eq!(
        read,
        (0..72)
            .filter(|number| number % 9 < 8)
            .chain((8..72).step_by(9))
            .map(SegmentNumber)
            .collect::<Vec<_>>()
    );
    assert_eq!(answer::status(&leader.writer.cluster.state).slices, 8);
}

#[test]
fn workers_get_different_rounds_and_an_abandoned_round_is_offered_again() {
    let mut leader = Leader::new(FeatureLevel::FLOOR, 10, FOREVER);
    leader.writer.alter_settings(&[("merge.bytes", Some("10000"))]).unwrap();
    leader.append(35, 0..10, 100);
    let plans = ["a", "b", "c", "d"].map(|worker| leader.plan(worker));
    assert_eq!(plans.each_ref().map(|parts| segments(parts)), [0..10, 10..20, 20..30, 0..0].map(numbers));

    leader.execute(&plans[2]);
    let lease = leader.take("a", JobKind::Merge);
    let report = ReportJob { kind: JobKind::Merge, lease, folders_done: 0, next: AfterReport::LayDown };
    leader.writer.cluster.apply(Command::ReportJob(report)).unwrap();
    assert_eq!(leader.plan("c"), plans[0]);
    assert_eq!(leader.plan("d"), [], "the second round is still running");
    leader.execute(&plans[0]);
    leader.writer.wait(61_000);
    assert_eq!(leader.plan("e"), plans[1], "its lease has expired");
}

#[test]
fn slices_that_a_round_leaves_behind_do_not_block_later_rounds() {
    let mut leader = Leader::new(FeatureLevel::FLOOR, 2, FOREVER);
    leader.append(32, 0..2, 100);
    // The worker cannot read the slices of the first partition.
    let first = leader.plan("a");
    leader.execute(&first[1..]);
    leader.append(32, 0..2, 100);
    assert_eq!(leader.plan("a"), first[..1], "they are an ordinary run");
    assert_eq!(segments(&leader.plan("b")), numbers(33..65));
}

#[test]
fn a_round_fits_the_object_of_a_released_worker_and_needs_level_12() {
    let mut leader = Leader::new(FeatureLevel::FLOOR, 5_000, FOREVER);
    for first in [0, 1_000, 0, 2_000, 3_000, 4_000] {
        leader.append(1, first..first + 1_000, 100);
    }
    let parts = leader.plan("a");
    assert_eq!((parts.len(), segments(&parts)), (4_000, numbers(0..5)));
    assert!(parts.len() <= limits::SEGMENT_UNITS_MAX);
    leader.execute(&parts);

    let mut old = Leader::new(FeatureLevel(11), 5_000, FOREVER);
    assert_eq!(code(old.replace(&parts[..1_001])), ErrorCode::TooLarge);
}

#[test]
fn large_slices_are_in_no_round_and_no_slice_of_a_round_is_final() {
    let mut leader = Leader::new(FeatureLevel::FLOOR, 2, FOREVER);
    leader.append(1, 0..2, 1 << 20);
    leader.append(32, 0..1, 1 << 20);
    assert_eq!(lengths(&leader.plan("a")), [33]);
    leader.append(100, 1..2, 200_000);
    assert_eq!(lengths(&leader.plan("b")), [83, 17]);
}

#[test]
fn a_round_respects_retention() {
    let mut leader = Leader::new(FeatureLevel::FLOOR, 1, &[("retention.ms", "3600000")]);
    for (segments, minutes) in [(5, 20), (20, 20), (12, 10)] {
        leader.append(segments, 0..1, 100);
        leader.writer.wait(minutes * 60_000);
    }
    let parts = leader.plan("a");
    assert_eq!(segments(&parts), numbers(5..37), "the first records expire in ten minutes");
    assert_eq!(lengths(&parts), [20, 12], "a slice covers at most an eighth of the retention");
}

#[test]
fn a_round_waits_for_a_due_key_compaction() {
    for (lag, expected) in [("0", vec![]), ("3600000", vec![40])] {
        let config = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", lag)];
        let mut leader = Leader::new(FeatureLevel::FLOOR, 1, &config);
        leader.append(40, 0..1, 100);
        assert_eq!(lengths(&leader.plan("a")), expected, "lag {lag}");
    }
}
