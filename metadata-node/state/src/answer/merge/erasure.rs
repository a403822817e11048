//! Merges that erase: they move the live slices out of objects that have had dead bytes for `erase.delay.ms`.
//!
//! The state has no index from segments to slices, so a *pass* visits all slices once and queues its plans. What a pass
//! misses, for example a damaged object, is in the next one, and does not hold up other merges.
//!
//! New objects are small, and contain slices that are expected to die together. So retention rewrites a slice at most once.
//!
//! Design: `docs/dev/design/erasure.md`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::time::Timestamp;

use super::claims::Claims;
use super::run::Run;
use crate::State;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::log::partition::Slice;
use crate::log::segment::SegmentNumber;
use crate::log::topic::PartitionRef;
use crate::maintenance::merge::final_bytes;
use crate::maintenance::retention::Age;

/// The time between two passes, unless `erase.delay.ms` is shorter.
const PAUSE: Duration = Duration::from_secs(60);
/// A pass takes no further segment beyond this number of slices, which limits its memory.
const PASS_SLICES_MAX: u64 = 200_000;

/// The plans of the current pass that no worker has received yet.
#[derive(Debug, Clone, Default)]
pub(super) struct ErasurePass {
    plans: VecDeque<Plan>,
    started: Option<Timestamp>,
}

/// The content of one new object.
#[derive(Debug, Clone, Default)]
struct Plan {
    runs: Vec<(TopicPartition, Vec<Slice>)>,
    slices: usize,
    bytes: u64,
}

/// When a slice is expected to die.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lifetime {
    /// In this period of `erase.delay.ms` since 1970.
    Period(u128),
    /// It depends on further appends to its topic.
    Topic(TopicId),
    Unlimited,
}

impl ErasurePass {
    /// Takes the runs of the next plan.
    pub(super) fn take<'a>(
        &mut self,
        state: &'a State,
        claims: &Claims,
        now: Timestamp,
    ) -> Option<Vec<Run<'a>>> {
        let runs = self.peek(state, claims, now);
        self.plans.pop_front();
        runs
    }

    /// Since when plans wait for workers, and their number.
    pub(super) fn backlog(
        &mut self,
        state: &State,
        claims: &Claims,
        now: Timestamp,
    ) -> Option<(Timestamp, usize)> {
        self.peek(state, claims, now)?;
        Some((self.started?, self.plans.len()))
    }

    /// Starts a pass if one is due, and drops outdated plans from the front.
    fn peek<'a>(&mut self, state: &'a State, claims: &Claims, now: Timestamp) -> Option<Vec<Run<'a>>> {
        let pause = PAUSE.min(state.settings.typed.erase_delay);
        if self.plans.is_empty() && self.started.is_none_or(|started| now.since(started) >= pause) {
            self.started = Some(now);
            self.plans = plans(state, &due_segments(state, now));
        }
        loop {
            let planned = self.plans.front()?.runs.iter();
            let runs: Vec<_> =
                planned.filter_map(|(on, slices)| available(state, claims, *on, slices)).collect();
            if !runs.is_empty() {
                return Some(runs);
            }
            self.plans.pop_front();
        }
    }
}

/// The segments that have waited longest, in order of numbers. Inline segments are left to their flush.
fn due_segments(state: &State, now: Timestamp) -> Vec<SegmentNumber> {
    let segments = &state.segments;
    let is_due = |(number, since): &(SegmentNumber, Timestamp)| {
        now.since(*since) >= state.settings.typed.erase_delay && !segments.inline().contains(*number)
    };
    let mut due: Vec<_> = segments.partly_dead().filter(is_due).collect();
    due.sort_by_key(|(_, since)| *since);
    let mut numbers = Vec::new();
    let mut slices = 0;
    for (number, _) in due {
        numbers.push(number);
        slices += segments.get(number).map_or(0, |segment| u64::from(segment.live));
        if slices >= PASS_SLICES_MAX {
            break;
        }
    }
    numbers.sort_unstable();
    numbers
}

/// Plans objects for all slices of some segments.
fn plans(state: &State, segments: &[SegmentNumber]) -> VecDeque<Plan> {
    if segments.is_empty() || deliberate_bugs::makes(DeliberateBug::KeepDeadBytes) {
        return VecDeque::new();
    }
    let mut runs = Vec::new();
    for candidate in state.topics.partition_refs() {
        let mut slices = Vec::new();
        candidate.partition.slices.visit(&mut |slice| {
            if segments.binary_search(&slice.segment).is_ok() {
                slices.push(*slice);
            }
        });
        for slices in slices.chunks(limits::MERGE_PART_SLICES_MAX) {
            runs.extend(Run::divide(state, candidate, slices));
        }
    }
    // Runs from the same object share a plan, and thus its requests.
    runs.sort_by_key(|run| run.slices[0].segment);
    let mut plans = VecDeque::new();
    let mut open: BTreeMap<Lifetime, Plan> = BTreeMap::new();
    for run in runs {
        let plan = open.entry(lifetime(state, &run)).or_default();
        let bytes: u64 = run.slices.iter().map(|slice| u64::from(slice.length)).sum();
        let fits = plan.bytes + bytes <= final_bytes(&state.settings.typed)
            && plan.slices + run.slices.len() <= limits::MERGE_SLICES_MAX
            && plan.runs.len() < limits::MERGE_ROUND_PARTS_MAX;
        if !fits && !plan.runs.is_empty() {
            plans.push_back(std::mem::take(plan));
        }
        plan.bytes += bytes;
        plan.slices += run.slices.len();
        plan.runs.push((run.on, run.slices));
    }
    plans.extend(open.into_values());
    plans
}

fn lifetime(state: &State, run: &Run<'_>) -> Lifetime {
    let config = &run.topic.typed;
    if config.cleanup_compact || config.retention_bytes.is_some() {
        return Lifetime::Topic(run.on.topic);
    }
    let expiry = |slice| {
        let partition = run.topic.partition(run.on.partition).ok()?;
        Some(
            Age::of_slice(partition, slice, &state.segments, FeatureLevel::CURRENT)?
                .expiry(config.retention?),
        )
    };
    let Some(expiry) = run.slices.iter().filter_map(expiry).max() else { return Lifetime::Unlimited };
    Lifetime::Period(
        expiry.since(Timestamp::EPOCH).as_millis() / state.settings.typed.erase_delay.as_millis(),
    )
}

/// The run, if its slices have not changed since the start of the pass and are in no other plan.
fn available<'a>(state: &'a State, claims: &Claims, on: TopicPartition, slices: &[Slice]) -> Option<Run<'a>> {
    let topic = state.topics.get(on.topic)?;
    let partition = topic.partition(on.partition).ok()?;
    let current = partition.slices.some_from(slices.first()?.base, slices.len());
    let is_available = current == slices && !slices.iter().any(claims.of(on));
    is_available.then(|| Run::whole(PartitionRef { on, topic, partition }, current, false))
}
