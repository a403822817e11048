//! A worker of key compaction that can stop between any two objects of a round.

use std::collections::BTreeMap;

use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{CompactionPlan, CompactionRound, FinishCompaction, PlanCompaction, SourceSlice};

use crate::bucket::{Bucket, GRACE, Record, Replacement};
use crate::support::Cluster;

/// `min.compaction.lag.ms` in the simulations.
pub(crate) const LAG: i64 = 500;
/// The worker can store this many keys, so that rounds also end within a slice.
const KEYS_MAX: usize = 2;

/// A round that is not finished.
struct Round {
    plan: CompactionRound,
    planned_at: i64,
    /// The round covers records below this offset.
    until: u64,
    /// The offset of the newest record of each key.
    newest: BTreeMap<u8, u64>,
    slices_per_object: usize,
    slices_done: usize,
    tombstones_left: bool,
}

#[derive(Default)]
pub(crate) struct CompactionWorker {
    /// Oldest first.
    rounds: Vec<Round>,
    pub(crate) rounds_finished: usize,
    /// Number of replacements that were refused because their sources had changed.
    pub(crate) replacements_refused: usize,
    /// Number of compacted slices that a merge had written.
    pub(crate) merged_slices: usize,
}

impl CompactionWorker {
    pub(crate) fn is_idle(&self) -> bool {
        self.rounds.is_empty()
    }

    /// Drops all rounds, as a failed worker does.
    pub(crate) fn abandon_all(&mut self) {
        self.rounds.clear();
    }

    /// Drops the oldest round.
    pub(crate) fn abandon_oldest(&mut self) {
        if !self.rounds.is_empty() {
            self.rounds.remove(0);
        }
    }

    /// Plans a round and finishes it before all others.
    pub(crate) fn run_round(&mut self, cluster: &mut Cluster, bucket: &mut Bucket, slices_per_object: usize) {
        let others = std::mem::take(&mut self.rounds);
        self.plan(cluster, bucket, slices_per_object);
        while !self.is_idle() {
            self.compact(cluster, bucket);
        }
        self.rounds = others;
    }

    /// Plans a round if one is due.
    pub(crate) fn plan(&mut self, cluster: &Cluster, bucket: &Bucket, slices_per_object: usize) {
        let now = Timestamp::from_millis(cluster.now);
        let plan = answer::plan_compaction(&cluster.state, &PlanCompaction::default(), now);
        let CompactionPlan { round: Some(plan), .. } = plan.unwrap() else { return };
        let mut newest = BTreeMap::new();
        let mut until = plan.clean_until.0;
        for SourceSlice { slice, .. } in &plan.slices {
            let records = bucket.read(slice).expect("the object of a new plan exists");
            let new = plan.clean_until.0..plan.until.0;
            for record in records.iter().flatten().filter(|record| new.contains(&record.offset)) {
                // The plan of a rewritten slice has the time of the rewrite.
                let appended = if slice.rewritten { record.timestamp } else { slice.append_time.millis() };
                assert!(cluster.now - appended >= LAG, "compacted before the lag");
                if newest.len() == KEYS_MAX && !newest.contains_key(&record.key) {
                    break;
                }
                newest.insert(record.key, record.offset);
                until = record.offset + 1;
            }
            if records.iter().flatten().any(|record| record.offset >= until.max(plan.clean_until.0)) {
                break;
            }
            until = until.max(slice.end_offset.0.min(plan.until.0));
        }
        self.rounds.push(Round {
            plan,
            planned_at: cluster.now,
            until,
            newest,
            slices_per_object,
            slices_done: 0,
            tombstones_left: false,
        });
    }

    /// Writes one object of the oldest round, or finishes the round.
    pub(crate) fn compact(&mut self, cluster: &mut Cluster, bucket: &mut Bucket) {
        if self.rounds.is_empty() {
            return;
        }
        let mut round = self.rounds.remove(0);
        let sources = round.plan.slices[round.slices_done..].iter().take(round.slices_per_object);
        let sources: Vec<SourceSlice> = sources.copied().collect();
        if sources.first().is_none_or(|first| first.slice.base_offset.0 >= round.until) {
            return self.finish(cluster, &round);
        }
        let Some(records) = bucket.read_all(&sources, round.plan.stamp) else {
            assert!(cluster.now - round.planned_at >= GRACE, "object deleted within the grace period");
            return;
        };
        let records = round.compacted(records);
        let base = sources[0].slice.base_offset.0;
        round.slices_done += sources.len();
        let merged = sources.iter().filter(|source| source.slice.rewritten).count();
        if bucket.replace(cluster, &[Replacement { on: round.plan.on, sources, records }]) == [true] {
            self.merged_slices += merged;
            self.rounds.insert(0, round);
        } else {
            self.replacements_refused += 1;
            if base > round.plan.clean_until.0 {
                // Everything before these slices is clean.
                round.until = base;
                self.finish(cluster, &round);
            }
        }
    }

    fn finish(&mut self, cluster: &mut Cluster, round: &Round) {
        let request = FinishCompaction {
            incarnation: cluster.incarnation(),
            on: round.plan.on,
            follows: round.plan.follows,
            clean_until: Offset(round.until),
            tombstones_until: round.plan.tombstones_until,
            tombstones_left: round.tombstones_left,
        };
        match cluster.apply(Command::FinishCompaction(request)) {
            Ok(Reply::CompactionFinished(reply)) => self.rounds_finished += usize::from(reply.finished),
            other => panic!("{other:?}"),
        }
    }
}

impl Round {
    /// Removes superseded records and removable tombstones.
    fn compacted(&mut self, records: Vec<Option<Record>>) -> Vec<Option<Record>> {
        let mut kept = Vec::new();
        for record in records.into_iter().flatten() {
            let is_covered = record.offset < self.until;
            let is_superseded = self.newest.get(&record.key).is_some_and(|newest| *newest > record.offset);
            let is_tombstone = record.value.is_none();
            let is_removable = is_tombstone && record.offset < self.plan.tombstones_until.0;
            if is_covered && (is_superseded || is_removable) {
                continue;
            }
            self.tombstones_left |= is_covered && is_tombstone;
            kept.push(Some(record));
        }
        // An object contains at least one batch.
        if kept.is_empty() { vec![None] } else { kept }
    }
}
