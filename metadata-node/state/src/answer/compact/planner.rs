//! Divides the due rounds of key compaction into plans, and gives different ones to concurrent workers.
//!
//! Partitions share objects, so a plan has as many rounds as its worker can read at once. Correctness does not depend on the
//! planner's memory: a replacement is a compare-and-swap, and so is the end of a round.
//!
//! Design: `docs/dev/design/key-compaction.md`.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::id::{LogIndex, SegmentNumber, TopicPartition};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    CompactionPlan, CompactionRound, ErasurePlan, JobKind, MergePlan, PlanCompaction, PlanErasure,
};

use super::{CompactionCandidate, compaction_candidate, is_overdue, plan_round};
use crate::State;
use crate::answer::key_erasure::{due_erasures, plan_erasure};
use crate::answer::partitions::partitions_from;
use crate::maintenance::job::MERGE_WORKERS_MAX;

/// The rounds of a plan.
const ROUNDS_MAX: usize = limits::MERGE_ROUND_PARTS_MAX;
/// The objects of a plan with several rounds. A worker reads them in about five seconds.
const OBJECTS_MAX: usize = 4_096;

/// Plans key compaction, and remembers what each worker does. It is not replicated: after a change of the leader, two workers
/// may get the same partition once.
#[derive(Debug, Clone, Default)]
pub struct CompactionPlanner {
    /// By lease.
    tasks: BTreeMap<LogIndex, Task>,
    /// Partitions take turns within their class. This is the last one that was planned.
    after: BTreeMap<Class, TopicPartition>,
    /// The class whose turn it is to begin a plan.
    first_class: Class,
    /// Rounds that a worker has abandoned, with the most rounds of their next plan. Each attempt halves it, so a partition that
    /// always fails the whole plan, or outlasts a Lambda invocation, ends up alone.
    abandoned: BTreeMap<Claim, usize>,
    /// The size of plans that the last request has named.
    bytes_max: Option<u64>,
}

#[derive(Debug, Clone)]
enum Task {
    Rounds(Vec<Claim>),
    Erasure,
}

/// A planned round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    on: TopicPartition,
    follows: LogIndex,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// `max.compaction.lag.ms` has passed.
    #[default]
    Overdue,
    Other,
}

/// A plan that takes further rounds.
struct Draft {
    rounds: Vec<CompactionRound>,
    rounds_max: usize,
    bytes: u64,
    bytes_max: u64,
    slices: usize,
    objects: BTreeSet<SegmentNumber>,
}

impl CompactionPlanner {
    /// Plans the next rounds. The request ends the previous task of its lease. A plan without a lease claims nothing.
    ///
    /// # Errors
    /// `unavailable` before the bootstrap.
    pub fn plan(
        &mut self,
        state: &State,
        request: &PlanCompaction,
        now: Timestamp,
    ) -> Result<CompactionPlan, Problem> {
        let incarnation = state.cluster()?.incarnation;
        self.release_ended(state, now);
        self.bytes_max = request.bytes_max;

        let draft = Draft::new(request.bytes_max.unwrap_or(0));
        let rounds = match request.lease {
            None => self.fill(state, draft, &request.damaged, now),
            Some(lease) if is_valid(state, lease, now) => {
                self.tasks.remove(&lease);
                let rounds = self.fill(state, draft, &request.damaged, now);
                if !rounds.is_empty() {
                    self.tasks.insert(lease, Task::Rounds(rounds.iter().map(Claim::of).collect()));
                }
                rounds
            }
            Some(_) => Vec::new(),
        };

        let mut rounds = rounds.into_iter();
        Ok(CompactionPlan {
            log_time: now,
            incarnation,
            round: rounds.next(),
            further_rounds: rounds.collect(),
            object_bytes_max: Some(state.settings.typed.merge_bytes),
        })
    }

    /// Plans a step of an erasure, unless another worker erases: both would get the same step. The request ends the previous
    /// task of its lease.
    pub fn plan_erasure(
        &mut self,
        state: &State,
        request: &PlanErasure,
        now: Timestamp,
    ) -> Option<ErasurePlan> {
        let Some(lease) = request.lease else { return plan_erasure(state, now) };
        self.release_ended(state, now);
        self.abandon(lease);
        if self.is_erasing() {
            return None;
        }
        let plan = plan_erasure(state, now)?;
        self.tasks.insert(lease, Task::Erasure);
        Some(plan)
    }

    /// The number of running and waiting tasks, as far as workers can take them at the same time.
    pub(in crate::answer) fn useful_workers(
        &mut self,
        state: &State,
        due: &[CompactionCandidate],
        now: Timestamp,
    ) -> u64 {
        self.release_ended(state, now);
        let claimed = self.claimed(state);
        let plan_bytes = self.bytes_max.unwrap_or(limits::MERGED_BYTES_TARGET).max(1);
        let free = due.iter().filter(|candidate| !claimed.contains(&candidate.on));
        let bytes = free.map(|candidate| candidate.bytes.min(plan_bytes)).fold(0, u64::saturating_add);
        let erasure_waits = !self.is_erasing() && due_erasures(state, now).next().is_some();
        let waiting = bytes.div_ceil(plan_bytes) + u64::from(erasure_waits);

        (self.tasks.len() as u64 + waiting).min(MERGE_WORKERS_MAX as u64)
    }

    /// Returns the rounds of a plan, in order of partitions. Overdue partitions come first, but not twice in a row: they could fill
    /// every plan.
    fn fill(
        &mut self,
        state: &State,
        mut draft: Draft,
        damaged: &[TopicPartition],
        now: Timestamp,
    ) -> Vec<CompactionRound> {
        let mut skipped = self.claimed(state);
        skipped.extend(damaged);
        for class in [self.first_class, self.first_class.opposite()] {
            let rounds = partitions_from(state, self.last_of(state, class))
                .filter(|partition| !skipped.contains(&partition.on))
                .filter(|partition| is_overdue(state, *partition, now) == (class == Class::Overdue))
                .filter_map(|partition| plan_round(state, &compaction_candidate(state, partition, now)?));
            for round in rounds {
                let claim = Claim::of(&round);
                // A round that does not fit is not passed over, so it is the first of its class in the next plan.
                if !draft.add(round, self.abandoned.get(&claim).copied().unwrap_or(ROUNDS_MAX)) {
                    break;
                }
                self.after.insert(class, claim.on);
                if draft.rounds.len() == 1 {
                    self.first_class = class.opposite();
                }
            }
        }
        draft.rounds.sort_by_key(|round| round.on);
        draft.rounds
    }

    /// A new leader continues after the last finished round.
    fn last_of(&self, state: &State, class: Class) -> Option<TopicPartition> {
        self.after.get(&class).copied().or_else(|| state.compactions.last_finished())
    }

    /// The partitions of the rounds that workers are executing.
    fn claimed(&self, state: &State) -> BTreeSet<TopicPartition> {
        let claims = self.tasks.values().flat_map(Task::claims);
        claims.filter(|claim| claim.is_open(state)).map(|claim| claim.on).collect()
    }

    fn is_erasing(&self) -> bool {
        self.tasks.values().any(|task| matches!(task, Task::Erasure))
    }

    fn release_ended(&mut self, state: &State, now: Timestamp) {
        let ended: Vec<LogIndex> =
            self.tasks.keys().copied().filter(|lease| !is_valid(state, *lease, now)).collect();
        for lease in ended {
            self.abandon(lease);
        }
        self.abandoned.retain(|claim, _| claim.is_open(state));
    }

    /// Ends the task of a worker that has not asked for a further plan, and may have failed.
    fn abandon(&mut self, lease: LogIndex) {
        let Some(task) = self.tasks.remove(&lease) else { return };
        let claims = task.claims();
        self.abandoned.extend(claims.iter().map(|claim| (*claim, claims.len().div_ceil(2))));
    }
}

/// The first plan of a new [`CompactionPlanner`].
///
/// # Errors
/// `unavailable` before the bootstrap.
pub fn plan_compaction(
    state: &State,
    request: &PlanCompaction,
    now: Timestamp,
) -> Result<CompactionPlan, Problem> {
    CompactionPlanner::default().plan(state, request, now)
}

fn is_valid(state: &State, lease: LogIndex, now: Timestamp) -> bool {
    state.jobs.holders(JobKind::CompactKeys, now).any(|holder| holder.id == lease)
}

impl Task {
    fn claims(&self) -> &[Claim] {
        match self {
            Self::Rounds(claims) => claims,
            Self::Erasure => &[],
        }
    }
}

impl Claim {
    fn of(round: &CompactionRound) -> Self {
        Self { on: round.on, follows: round.follows }
    }

    /// Whether the round can still be finished.
    fn is_open(&self, state: &State) -> bool {
        state.topics.get(self.on.topic).is_some() && state.compactions.get(self.on).finished.0 == self.follows
    }
}

impl Class {
    fn opposite(self) -> Self {
        match self {
            Self::Overdue => Self::Other,
            Self::Other => Self::Overdue,
        }
    }
}

impl Draft {
    fn new(bytes_max: u64) -> Self {
        Self {
            rounds: Vec::new(),
            rounds_max: ROUNDS_MAX,
            bytes: 0,
            bytes_max,
            slices: 0,
            objects: BTreeSet::new(),
        }
    }

    /// Adds a round, which limits the plan to `rounds_max`. Returns false if there is no room. The first one always fits.
    fn add(&mut self, round: CompactionRound, rounds_max: usize) -> bool {
        let objects = round.slices.iter().map(|source| source.segment);
        let bytes = self.bytes + round.slices.iter().map(|source| source.slice.bytes.length).sum::<u64>();
        let slices = self.slices + round.slices.len();
        let rounds_max = self.rounds_max.min(rounds_max);
        let new_objects = objects.clone().filter(|object| !self.objects.contains(object)).count();
        let fits = self.rounds.len() < rounds_max
            && bytes <= self.bytes_max
            && slices <= MergePlan::SLICES_MAX
            && (new_objects == 0 || self.objects.len() + new_objects <= OBJECTS_MAX);
        if !fits && !self.rounds.is_empty() {
            return false;
        }
        self.objects.extend(objects);
        self.rounds.push(round);
        self.rounds_max = rounds_max;
        self.bytes = bytes;
        self.slices = slices;
        true
    }
}
