//! Goal: the plans of wide rounds are valid, disjoint and complete, whatever happens while their runs wait.
//! Method: seeded histories with workers of three sizes. Each new plan is executed on a copy of the state.

use std::collections::BTreeMap;
use std::ops::Range;

use carnax_core::hash::mix;
use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::offset::Offset;
use carnax_metadata_state::answer::{self, DueWork, MergePlanner};
use carnax_metadata_state::{Command, FeatureLevel, Reply};
use carnax_rpc::{AfterReport, AlterTopic, FetchFrom, JobKind, MergePart, PlanMerge, ReportJob, TakeJob};

use super::{Fixture, Producer, on, plain, records};
use crate::maintenance::rounds::replacement;
use crate::support::{Cluster, create, topic_id, topic_ref, trim};
use crate::writer::alter_settings;

const MERGE_BYTES: u64 = 4_096;
const MERGE_SLICES: usize = 16;
const SIZES: [Option<u64>; 4] = [Some(8 * MERGE_BYTES), Some(8 * MERGE_BYTES), Some(MERGE_BYTES), None];
/// The partitions of the topic `plain`. The topic `t` has transactions and trims, and `other` is compacted and deleted.
const PARTITIONS: u32 = 12;

struct History {
    fixture: Fixture,
    seed: u64,
    draws: u64,
    /// Whether slices may be left to the policy for single partitions: by damage, erasure or a new leader.
    is_rough: bool,
    planner: MergePlanner,
    producer: Producer,
    is_open: bool,
    other: u128,
    /// The objects that each worker has yet to write.
    plans: [Vec<Vec<MergePart>>; SIZES.len()],
    /// The last partition of each worker's plan. Without it, a plan with only damaged slices counts as not received.
    after: [Option<TopicPartition>; SIZES.len()],
    events: BTreeMap<&'static str, usize>,
}

fn partition(topic: u128, index: u32) -> TopicPartition {
    TopicPartition { topic: topic_id(topic), ..on(index) }
}

fn offsets(part: &MergePart) -> Range<Offset> {
    part.slices[0].slice.base_offset..part.slices.last().unwrap().slice.end_offset
}

fn bytes(parts: &[MergePart]) -> u64 {
    parts.iter().flat_map(|part| &part.slices).map(|source| source.slice.bytes.length).sum()
}

fn is_accepted(cluster: &mut Cluster, parts: &[MergePart]) -> bool {
    let reply = cluster.apply_unchecked(replacement(cluster, parts));
    let Ok(Reply::SlicesReplaced(reply)) = reply else { panic!("{reply:?}") };
    !reply.replaced.contains(&false)
}

impl History {
    fn new(seed: u64) -> Self {
        let mut fixture = Fixture::new();
        let is_rough = seed % 2 == 1;
        let cluster = &mut fixture.cluster;
        cluster.apply(Command::RaiseLevel { to: FeatureLevel::CURRENT }).unwrap();
        cluster.level = FeatureLevel::CURRENT;
        let settings = [
            ("merge.bytes", Some("4096")),
            ("merge.slices", Some("16")),
            ("compact.interval.ms", Some("1000")),
            ("erase.delay.ms", is_rough.then_some("1000")),
        ];
        cluster.apply(alter_settings(&settings)).unwrap();
        cluster.apply(create("plain", topic_id(2), PARTITIONS, &[])).unwrap();
        cluster.apply(create("other", topic_id(3), 1, &[("cleanup.policy", "compact")])).unwrap();
        Self {
            producer: fixture.start("p"),
            fixture,
            seed,
            draws: 0,
            is_rough,
            planner: MergePlanner::default(),
            is_open: false,
            other: 3,
            plans: Default::default(),
            after: Default::default(),
            events: BTreeMap::new(),
        }
    }

    fn below(&mut self, end: u32) -> u32 {
        self.draws += 1;
        u32::try_from(mix(self.seed << 32 | self.draws) % u64::from(end)).unwrap()
    }

    fn note(&mut self, event: &'static str, occurred: bool) {
        *self.events.entry(event).or_default() += usize::from(occurred);
    }

    fn step(&mut self) {
        let worker = self.below(4) as usize;
        self.fixture.cluster.now += 30;
        match self.below(100) {
            0..25 => (0..=self.below(8)).for_each(|_| self.append()),
            25..55 => drop(self.plan(worker)),
            55..65 => self.write_object(worker),
            65..72 => self.abandon(worker),
            72..82 => {
                self.fixture.produce(&mut self.producer, 0, 5);
                self.is_open = true;
            }
            82..88 if std::mem::take(&mut self.is_open) => self.fixture.finish(&self.producer, worker == 0),
            88..92 => {
                let before = self.fixture.bounds(1).0.saturating_sub(self.below(50).into());
                self.fixture.cluster.apply(trim("t", 1, before)).unwrap();
            }
            92..94 => {
                self.fixture.cluster.delete_and_purge("other");
                self.other += 1;
                let config = [("cleanup.policy", "compact")];
                self.fixture.cluster.apply(create("other", topic_id(self.other), 1, &config)).unwrap();
            }
            94 => drop(self.take(0, JobKind::CompactKeys)),
            95 => {
                let value = ["CreateTime", "LogAppendTime"][worker % 2];
                let config = [("message.timestamp.type".to_owned(), Some(value.to_owned()))].into();
                let request = AlterTopic { topic: topic_ref("t"), partitions: None, config };
                self.fixture.cluster.apply(Command::AlterTopic(request)).unwrap();
            }
            96 if self.is_rough => (self.planner, self.plans) = Default::default(),
            97 => self.lose_workers(),
            _ => {}
        }
    }

    /// Appends a segment of one of two ranks.
    fn append(&mut self) {
        let (rank, first) = (self.below(2), self.below(PARTITIONS));
        let mut partitions =
            [0, 1, 2].map(|step| partition(2, (2 * (first + step) + rank) % PARTITIONS)).to_vec();
        partitions.extend([on(rank), partition(self.other, 0)]);
        partitions.sort_unstable();
        let now = self.fixture.cluster.now;
        let batches: Vec<_> =
            partitions.into_iter().map(|on| plain(records(on, 5 + self.below(6), now))).collect();
        self.fixture.commit(&batches);
    }

    fn take(&mut self, worker: usize, kind: JobKind) -> LogIndex {
        let request = TakeJob { worker: worker.to_string(), kind: Some(kind) };
        let reply = self.fixture.cluster.apply_unchecked(Command::TakeJob(request));
        let Ok(Reply::JobTaken(taken)) = reply else { panic!("{reply:?}") };
        taken.job.unwrap().lease
    }

    fn abandon(&mut self, worker: usize) {
        let lease = self.take(worker, JobKind::Merge);
        let report = ReportJob { kind: JobKind::Merge, lease, folders_done: 0, next: AfterReport::LayDown };
        self.fixture.cluster.apply(Command::ReportJob(report)).unwrap();
        self.note("an abandoned plan with several objects", self.plans[worker].len() > 1);
        self.plans[worker].clear();
        self.after[worker] = None;
    }

    fn lose_workers(&mut self) {
        if std::mem::take(&mut self.is_open) {
            self.fixture.finish(&self.producer, false);
        }
        self.fixture.cluster.now += 61_000;
        self.fixture.renew_session();
        DueWork::find_with(&mut self.planner, &self.fixture.cluster.state, self.fixture.now(), LogIndex(0));
        (self.plans, self.after) = Default::default();
    }

    fn is_damaged(&self, on: TopicPartition) -> bool {
        self.is_rough && on == partition(2, 0)
    }

    fn write_object(&mut self, worker: usize) {
        let mut parts = self.plans[worker].pop().unwrap_or_default();
        parts.retain(|part| !self.is_damaged(part.on));
        let is_refused = !parts.is_empty() && !is_accepted(&mut self.fixture.cluster, &parts);
        self.note("a plan that was overtaken", is_refused);
    }

    /// Finishes the plan of a worker, and checks its next one. Returns whether that has parts that can be merged.
    fn plan(&mut self, worker: usize) -> bool {
        while !self.plans[worker].is_empty() {
            self.write_object(worker);
        }
        let lease = Some(self.take(worker, JobKind::Merge));
        let (seed, now, cluster) = (self.seed, self.fixture.now(), &self.fixture.cluster);
        let request = PlanMerge { after: self.after[worker], lease, bytes_max: SIZES[worker] };
        let mut plan = self.planner.plan(&cluster.state, &request, now).unwrap();
        let due = DueWork::find_with(&mut self.planner, &cluster.state, now, LogIndex(0));
        let is_due = answer::describe_job(&cluster.state, &due, JobKind::Merge, now).due_since.is_some();
        assert!(!is_due || !plan.parts.is_empty(), "seed {seed}: due work without a plan");
        assert!(bytes(&plan.parts) <= SIZES[worker].unwrap_or(MERGE_BYTES), "seed {seed}");
        for other in self.plans.iter().flatten().flatten() {
            let mut slices =
                plan.parts.iter().filter(|part| part.on == other.on).flat_map(|part| &part.slices);
            assert!(!slices.any(|source| offsets(other).contains(&source.slice.base_offset)), "seed {seed}");
        }
        let parts = plan.parts.clone();
        self.after[worker] = parts.last().map(|part| part.on);
        let objects = plan.take_objects();
        assert!(SIZES[worker].is_some() || objects.len() <= 1, "seed {seed}");
        let mut copy = Cluster { state: cluster.state.clone(), ..*cluster };
        for object in &objects {
            assert!(
                bytes(object) <= MERGE_BYTES && is_accepted(&mut copy, object),
                "seed {seed}: {object:?}"
            );
        }
        if plan.object_bytes_max.is_some() {
            let pairs = || {
                parts
                    .iter()
                    .flat_map(|part| part.slices.windows(2))
                    .map(|pair| (pair[0].slice, pair[1].slice))
            };
            for part in &parts {
                // The plan of an erasure can have rewritten slices, whose batches have their own types.
                let original = part.slices.iter().filter(|source| !source.slice.rewritten);
                let types = original.map(|source| source.slice.timestamp_type);
                assert!(types.is_sorted_by(|a, b| a == b), "seed {seed}");
            }
            self.note(
                "a run across an aborted transaction",
                pairs().any(|(a, b)| a.end_offset < b.base_offset),
            );
            self.note("a trimmed run", !plan.log_starts.is_empty());
            self.note("a shared object", objects.iter().any(|parts| parts.len() > 1));
            self.note("a damaged run", parts.iter().any(|part| self.is_damaged(part.on)));
        }
        self.note("an erasure", !plan.can_wait);
        self.plans[worker] = objects;
        parts.iter().any(|part| !self.is_damaged(part.on))
    }

    /// Later appends complete the last round. Then all earlier slices must have been merged.
    fn settle(&mut self) {
        let seed = self.seed;
        let end = self.fixture.now();
        self.lose_workers();
        (0..30).for_each(|_| self.append());
        self.lose_workers();
        let has_ended = (0..200).any(|_| !(0..20).any(|_| self.plan(0)));
        assert!(has_ended, "seed {seed}: merges do not end");
        for index in (0..PARTITIONS).filter(|index| !self.is_damaged(partition(2, *index))) {
            let slices =
                self.fixture.cluster.plan("plain", index, FetchFrom::Offset(Offset::ZERO)).unwrap().slices;
            let unmerged =
                slices.split(|slice| slice.rewritten || slice.append_time > end).map(<[_]>::len).max();
            assert!(
                unmerged < Some(if self.is_rough { MERGE_SLICES } else { 1 }),
                "seed {seed}: {unmerged:?}"
            );
        }
    }
}

fn run(seeds: Range<u64>) {
    let mut events = BTreeMap::new();
    for seed in seeds {
        let mut history = History { events, ..History::new(seed) };
        (0..150).for_each(|_| history.step());
        history.settle();
        events = history.events;
    }
    assert!(events.len() == 7 && events.values().all(|count| *count > 0), "{events:#?}");
}

#[test]
#[ignore = "heavy"]
fn heavy_plans_are_valid_disjoint_and_complete() {
    run(0..16);
}

#[test]
#[ignore = "slow"]
fn slow_plans_are_valid_disjoint_and_complete() {
    run(16..300);
}
