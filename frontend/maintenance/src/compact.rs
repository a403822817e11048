//! Key compaction: finds the records that newer ones have replaced, and merges their slices without them.
//!
//! ```text
//!  plan ─▶ read ─▶ survey each partition ─▶ write new objects ─▶ finish each round
//! ```
//!
//! The slices of a plan are read once, and stay in memory. A partition that is too large for this is alone in its plan: it is
//! surveyed in steps, and the parts that lose records are read again.
//!
//! A rewritten part lacks only records that are superseded by newer ones in the log, and expired tombstones. Parts can therefore
//! be replaced in any order, and an interrupted round can be repeated from its start.
//!
//! Design: `docs/dev/design/key-compaction.md`.

mod key_map;
mod survey;
#[cfg(test)]
mod tests;
mod tombstones;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_rpc::{
    CompactionPlan, CompactionRound, FinishCompaction, JobLease, MergePart, MergePlan, PlanCompaction,
    PlannedSlice, SourceSlice,
};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;

use self::key_map::KeyMap;
use self::survey::{Findings, Survey};
use self::tombstones::WAITING_MAX;
use super::new_objects::{Rewrite, WrittenObject, write_objects};
use super::sources::{Reads, Sources};
use super::upload::PlanTime;
use super::{JobTotals, Maintenance, MaintenanceError, Outcome, StopCheck, TimeLimit};

/// The memory of a worker besides its plan. The map of keys has it while no object is being written.
const KEY_BYTES: u64 = 168 * 1024 * 1024;
const _: () = assert!(KeyMap::capacity(KEY_BYTES) >= 10_000_000);
/// Rounds that are finished at the same time.
const FINISHES_MAX: usize = 64;
/// The additional time of a job that has met damage, because its worker pauses afterwards.
const DAMAGED_JOB_TIME: Duration = Duration::from_secs(50);

/// Executes plans until there are none or the time limit is reached. Partitions with damaged or missing slices are skipped, and
/// fail the job at its end. The current plan is finished even if the deadline has passed.
pub(super) async fn compact(
    maintenance: &Maintenance,
    job: &JobLease,
    limit: &TimeLimit<'_>,
    totals: &mut JobTotals,
) -> Result<Outcome, MaintenanceError> {
    let mut compaction = Compaction { maintenance, stop: limit.stop, totals, damage: Damage::default() };
    let mut outcome = Outcome::Interrupted;
    let latest_end = limit.deadline + DAMAGED_JOB_TIME;
    while !limit.is_over(compaction.damage.error.is_some() && Instant::now() < latest_end) {
        let request = PlanCompaction {
            lease: Some(job.lease),
            bytes_max: Some(maintenance.merge_plan_bytes),
            damaged: compaction.damage.partitions.iter().copied().collect(),
        };
        let mut plan = maintenance.client.query(request).await?;
        let rounds = plan.take_rounds();
        if rounds.is_empty() {
            outcome = Outcome::Finished;
            break;
        }
        compaction.execute(&plan, &rounds).await?;
    }
    compaction.damage.error.map_or(Ok(outcome), Err)
}

/// One job.
struct Compaction<'a> {
    maintenance: &'a Maintenance,
    stop: StopCheck<'a>,
    totals: &'a mut JobTotals,
    damage: Damage,
}

#[derive(Default)]
struct Damage {
    partitions: BTreeSet<TopicPartition>,
    /// The first damage.
    error: Option<MaintenanceError>,
}

/// The partition and the base offset of each part that is not replaced.
type Unreplaced = BTreeSet<(TopicPartition, Offset)>;

impl Compaction<'_> {
    async fn execute(
        &mut self,
        plan: &CompactionPlan,
        rounds: &[CompactionRound],
    ) -> Result<(), MaintenanceError> {
        let mut rewrite = empty_rewrite(plan);
        let slices: Vec<_> = rounds.iter().flat_map(|round| located(round.on, &round.slices)).collect();
        let bytes: u64 = slices.iter().map(|(_, slice)| slice.bytes.length).sum();
        let plan_bytes = self.maintenance.merge_plan_bytes;
        let loaded = if bytes <= plan_bytes { Some(self.read(slices).await?) } else { None };
        // The map also gets the unused memory for plans. A step of a survey can be one large slice.
        let used_bytes = if loaded.is_some() { bytes } else { limits::MERGED_BYTES_TARGET };
        let key_bytes = KEY_BYTES + plan_bytes.saturating_sub(used_bytes);

        let mut surveys = Vec::new();
        for round in rounds {
            surveys.extend(self.survey(round, loaded.as_ref(), key_bytes).await?);
            if surveys.iter().map(|survey| survey.expired.len()).sum::<usize>() >= WAITING_MAX {
                self.settle_tombstones(&mut surveys).await;
            }
        }
        self.settle_tombstones(&mut surveys).await;

        let mut parts = Vec::new();
        let mut surveyed = Vec::new();
        for survey in surveys {
            let round = survey.round;
            let findings = compute(|| survey.finish());
            let Findings { clean_until, tombstones_until, tombstones_left, .. } = findings;
            let CompactionRound { on, follows, .. } = *round;
            let incarnation = plan.incarnation;
            let finish =
                FinishCompaction { incarnation, on, follows, clean_until, tombstones_until, tombstones_left };
            surveyed.push((round, finish));
            parts.extend(findings.parts);
            rewrite.removals.insert(on, findings.removals);
        }

        let rewrite = Arc::new(rewrite);
        let mut unreplaced: Unreplaced = parts.iter().map(start_of).collect();
        let written = match loaded {
            Some(sources) => self.write(&rewrite, parts, sources, &mut unreplaced).await,
            None => self.read_and_write(&rewrite, parts, &mut unreplaced).await,
        };
        // The replaced parts count even after a failure.
        let finishes = surveyed.into_iter().filter_map(|(round, finish)| shorten(finish, round, &unreplaced));
        let finished = self.finish(finishes.collect()).await;
        written.and(finished)
    }

    /// Returns `None` if the partition is damaged, or if the worker must stop.
    async fn survey<'r>(
        &mut self,
        round: &'r CompactionRound,
        loaded: Option<&Sources>,
        key_bytes: u64,
    ) -> Result<Option<Survey<'r>>, MaintenanceError> {
        let Maintenance { entropy, bugs, .. } = self.maintenance;
        let mut survey = Survey::new(round, entropy.next_u64(), key_bytes);
        survey.ignores_strays = bugs.makes(DeliberateBug::TombstonesIgnoreStrays);
        survey.loses_newest = bugs.makes(DeliberateBug::CompactionLosesNewest);
        while let Some(slices) = survey.next_slices() {
            let sources = match loaded {
                Some(sources) => {
                    // Lets the task renew its lease.
                    tokio::task::yield_now().await;
                    sources
                }
                None if (self.stop)() => return Ok(None),
                None => &self.read(located(round.on, slices).collect()).await?,
            };
            if let Err(reason) = compute(|| survey.step(sources)) {
                self.damage.add(round.on, reason);
                return Ok(None);
            }
            if survey.expired.len() >= WAITING_MAX {
                self.settle_tombstones(std::slice::from_mut(&mut survey)).await;
            }
        }
        survey.forget_keys();
        Ok(Some(survey))
    }

    /// Decides about the expired tombstones that wait for a search, with one for each topic.
    async fn settle_tombstones(&self, surveys: &mut [Survey<'_>]) {
        let mut topics = BTreeMap::new();
        for survey in surveys.iter_mut().filter(|survey| !survey.expired.is_empty()) {
            let round = survey.round;
            if let Some(search) = &round.search {
                let (_, expired) = topics.entry(round.on.topic).or_insert((search, Vec::new()));
                expired.extend(&mut survey.expired);
            }
        }
        for (id, (search, expired)) in topics {
            tombstones::search(&self.maintenance.fetch, id, search, expired, self.stop).await;
        }

        for survey in surveys {
            survey.settle_tombstones();
        }
    }

    /// Rewrites one part after another, until one is not replaced or the worker must stop.
    async fn read_and_write(
        &mut self,
        rewrite: &Arc<Rewrite>,
        parts: Vec<MergePart>,
        unreplaced: &mut Unreplaced,
    ) -> Result<(), MaintenanceError> {
        for part in parts {
            if (self.stop)() {
                break;
            }
            let start = start_of(&part);
            let sources = self.read(located(part.on, &part.slices).collect()).await?;
            self.write(rewrite, vec![part], sources, unreplaced).await?;
            if unreplaced.contains(&start) {
                break;
            }
        }
        Ok(())
    }

    async fn read(&self, slices: Vec<(TopicPartition, PlannedSlice)>) -> Result<Sources, MaintenanceError> {
        // Other partitions may have become due, and the other workers of this process do not poll.
        self.maintenance.merging.notify_waiters();
        Sources::read(self.maintenance, slices, Reads::Narrow).await
    }

    async fn write(
        &mut self,
        rewrite: &Arc<Rewrite>,
        parts: Vec<MergePart>,
        sources: Sources,
        unreplaced: &mut Unreplaced,
    ) -> Result<(), MaintenanceError> {
        let maintenance = self.maintenance;
        let metrics = &maintenance.metrics.maintenance;
        let on_damage = &mut |part: MergePart, reason| self.damage.add(part.on, reason);
        let on_written = &mut |object: WrittenObject| {
            metrics.compacted_bytes.inc_by(object.size);
            for (part, is_replaced) in object.parts {
                if is_replaced {
                    unreplaced.remove(&start_of(&part));
                    metrics.compacted_records.inc_by(rewrite.removals[&part.on].count(&part.slices));
                } else {
                    count_conflict(maintenance, part.on);
                }
            }
        };
        write_objects(maintenance, rewrite, parts, sources, on_damage, on_written).await
    }

    async fn finish(&mut self, requests: Vec<FinishCompaction>) -> Result<(), MaintenanceError> {
        let maintenance = self.maintenance;
        let finish = |request: FinishCompaction| async move {
            let on = request.on;
            let reply = maintenance.client.command(request).await.map_err(CommandError::into_problem);
            reply.map(|reply| (on, reply.finished))
        };
        let mut replies = stream::iter(requests).map(finish).buffer_unordered(FINISHES_MAX).boxed();
        while let Some((on, is_finished)) = replies.try_next().await? {
            if is_finished {
                self.totals.compacted += 1;
                maintenance.metrics.maintenance.compactions.inc();
                tracing::debug!(topic = %on.topic, partition = %on.partition, "compacted partition");
            } else {
                count_conflict(maintenance, on);
            }
        }
        Ok(())
    }
}

impl Damage {
    fn add(&mut self, on: TopicPartition, reason: String) {
        tracing::error!(topic = %on.topic, partition = %on.partition, reason, "failed to compact partition");
        self.partitions.insert(on);
        self.error.get_or_insert(MaintenanceError::Damaged { on, reason });
    }
}

fn empty_rewrite(
    &CompactionPlan { log_time, incarnation, object_bytes_max, .. }: &CompactionPlan,
) -> Rewrite {
    let plan = MergePlan {
        log_time,
        incarnation,
        parts: Vec::new(),
        can_wait: false,
        log_starts: Vec::new(),
        // With a size of zero, each part gets its own object.
        object_bytes_max: Some(object_bytes_max.unwrap_or(0)),
    };
    Rewrite { plan, time: PlanTime::new(log_time), removals: BTreeMap::new() }
}

/// Ends a round before its first part that is not replaced, where the next round then begins. Returns `None` if no new record
/// precedes that part.
fn shorten(
    finish: FinishCompaction,
    round: &CompactionRound,
    unreplaced: &Unreplaced,
) -> Option<FinishCompaction> {
    match unreplaced.range((round.on, Offset::ZERO)..=(round.on, Offset(u64::MAX))).next() {
        None => Some(finish),
        Some(&(_, base)) => {
            (base > round.clean_until).then_some(FinishCompaction { clean_until: base, ..finish })
        }
    }
}

fn start_of(part: &MergePart) -> (TopicPartition, Offset) {
    (part.on, part.slices[0].slice.base_offset)
}

fn located(
    on: TopicPartition,
    slices: &[SourceSlice],
) -> impl Iterator<Item = (TopicPartition, PlannedSlice)> {
    slices.iter().map(move |source| (on, source.slice))
}

fn count_conflict(maintenance: &Maintenance, TopicPartition { topic, partition }: TopicPartition) {
    maintenance.metrics.maintenance.compactions_lost.inc();
    tracing::debug!(%topic, %partition, "discarded key compaction: the slices have changed");
}
