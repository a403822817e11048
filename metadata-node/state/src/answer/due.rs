//! Which maintenance jobs are due, and which job a worker gets.
//!
//! The leader scans the partitions of its [agenda](super::Agenda) once every [`DueWork::PERIOD`], and answers all workers
//! from the result. An outdated result only costs an empty job or a short wait.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::id::LogIndex;
use carnax_core::limits;
use carnax_core::time::Timestamp;
use carnax_rpc::{JobDescription, JobKind, MaintenanceDescription};

use super::compact::compaction_candidate;
use super::deletable::{deletable, deletable_from, deletable_pages};
use super::job::next_deletion;
use super::key_erasure::due_erasures;
use super::merge::{MergePlanner, Run};
use super::page::slices_to_page;
use super::queue::due_dead_letters;
use super::table::DueTables;
use crate::State;
use crate::log::partition::Slice;

/// The result of one scan of the state, and the jobs that were assigned since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueWork {
    /// Log time of the scan.
    scanned: Timestamp,
    /// The work of each kind that is due.
    found: BTreeMap<JobKind, Found>,
    /// Number of running and due plans of merges: at most this many workers can merge in parallel.
    merge_plans: u64,
    /// The same for key compaction.
    compaction_plans: u64,
    /// When a job of each kind was last assigned.
    given: BTreeMap<JobKind, Timestamp>,
    /// The tables that need a worker.
    pub tables: DueTables,
}

/// The due work of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Found {
    since: Timestamp,
    backlog: u64,
}

/// A job that needs a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DueJob {
    pub kind: JobKind,
    /// Since when it is due.
    pub since: Timestamp,
}

/// The answer to a worker that asks for a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextJob {
    Take(JobKind),
    /// Ask again after this time, or when more data was written.
    Wait(Duration),
}

impl DueWork {
    /// Interval between scans.
    pub const PERIOD: Duration = Duration::from_secs(2);

    /// Scans all partitions and dead objects. Objects are deleted only if their death is in the archive, that is, at
    /// `archived` or before. Merges are due as for a new [`MergePlanner`].
    pub fn find(state: &State, now: Timestamp, archived: LogIndex) -> Self {
        Self::find_with(&mut MergePlanner::default(), state, now, archived)
    }

    /// Same as [`find`](Self::find), but the slices that a planner has given to workers are not due, and only the
    /// partitions of its agenda are visited.
    pub fn find_with(planner: &mut MergePlanner, state: &State, now: Timestamp, archived: LogIndex) -> Self {
        let tables = DueTables::find(state, now, archived);
        let mut due = Self {
            scanned: now,
            found: BTreeMap::new(),
            merge_plans: 0,
            compaction_plans: 0,
            given: BTreeMap::new(),
            tables,
        };
        let mut merges = MergeTotals::default();
        let mut compactions = Vec::new();
        planner.agenda.begin_scan(state);
        let mut backlog = planner.backlog(state, now);

        // The search borrows the planner.
        let mut agenda = std::mem::take(&mut planner.agenda);
        let search = planner.search(state, now);
        for partition in agenda.due(state, now) {
            if let Some(run) = search.run_of(partition, true) {
                due.add(JobKind::Merge, append_time(state, &run.slices));
                merges.add(&run);
                backlog.partitions.remove(&partition.on);
            }
            if let Some(candidate) = compaction_candidate(state, partition, now) {
                due.add(JobKind::CompactKeys, candidate.due_since);
                compactions.push(candidate);
            }
            if let Some(slices) = slices_to_page(state, partition) {
                due.add(JobKind::PageOut, append_time(state, &slices));
            }
        }
        planner.agenda = agenda;

        for (on, since) in &backlog.partitions {
            if state.topics.get(on.topic).is_some() {
                due.add(JobKind::Merge, *since);
            }
        }
        for (since, _) in due_erasures(state, now) {
            due.add(JobKind::CompactKeys, since);
        }
        due.compaction_plans = planner.compactions.useful_workers(state, &compactions, now);
        due.merge_plans = merges.objects(state.settings.typed.merge_bytes) + backlog.plans;
        if let Some((since, plans)) = planner.erasure_backlog(state, now) {
            due.add(JobKind::Merge, since);
            due.merge_plans += plans as u64;
        }
        let segments = deletable(state, now, archived).map(|(_, dead)| dead.died);
        for died in segments.chain(deletable_pages(state, now, archived).map(|(_, dead)| dead.died)) {
            due.add(JobKind::CollectDead, deletable_from(state, died));
        }
        due
    }

    /// Adds the deletion of the `expendable` objects.
    pub fn add_expendable(&mut self, state: &State, expendable: &super::Expendable, archived: LogIndex) {
        let segments = expendable.segments(state, self.scanned, archived).map(|(_, dead)| dead.died);
        let pages = expendable.pages(state, self.scanned, archived).map(|(_, dead)| dead.died);
        for died in segments.chain(pages) {
            self.add(JobKind::CollectDead, deletable_from(state, died));
        }
    }

    /// Replaces the result by that of a newer scan.
    pub fn renew(&mut self, newer: Self) {
        let given = std::mem::take(&mut self.given);
        *self = Self { given, ..newer };
    }

    /// Records that a worker gets a job of a kind, so that other kinds are preferred next time.
    pub fn gives(&mut self, kind: JobKind, now: Timestamp) {
        self.given.insert(kind, now);
    }

    fn add(&mut self, kind: JobKind, since: Timestamp) {
        let found = self.found.entry(kind).or_insert(Found { since, backlog: 0 });
        found.since = found.since.min(since);
        found.backlog += 1;
    }

    /// The due work of a kind, unless a worker has finished it since the scan.
    fn found(&self, state: &State, kind: JobKind) -> Option<Found> {
        let finished = state.jobs.last_success(kind);
        self.found.get(&kind).copied().filter(|_| finished.is_none_or(|finished| finished <= self.scanned))
    }

    fn since(&self, state: &State, kind: JobKind, now: Timestamp) -> Option<Timestamp> {
        match kind {
            JobKind::CollectOrphans => state.jobs.due_since(&state.settings.typed, now),
            _ => Some(self.found(state, kind)?.since),
        }
    }

    /// Whether another worker is useful. Several workers merge or compact only if each can fill a plan; otherwise they would
    /// write smaller objects and read the same sources.
    fn needs_worker(&self, kind: JobKind, workers: usize) -> bool {
        let plans = match kind {
            JobKind::Merge => self.merge_plans,
            JobKind::CompactKeys => self.compaction_plans,
            JobKind::CollectOrphans | JobKind::CollectDead | JobKind::PageOut => 1,
        };
        workers == 0 || plans > workers as u64
    }
}

/// Chooses the job for a worker: the due kind that was assigned or finished least recently. Does not visit partitions.
pub fn next_job(state: &State, due: &DueWork, worker: &str, now: Timestamp) -> NextJob {
    let level = state.served_level();
    let mut wait = state.jobs.due_in(&state.settings.typed, now);
    let mut kinds = JobKind::ALL;
    kinds.sort_by_key(|kind| state.jobs.last_success(*kind).max(due.given.get(kind).copied()));
    for kind in kinds {
        if due.since(state, kind, now).is_none() {
            continue;
        }
        let others = state.jobs.holders(kind, now).filter(|lease| *lease.worker != *worker).count();
        match state.jobs.taken_for(kind, worker, now, level) {
            None if due.needs_worker(kind, others) => return NextJob::Take(kind),
            None => {}
            Some(lease) => wait = wait.min(lease),
        }
    }
    if let Some(deletion) = next_deletion(state) {
        // Objects that can be deleted by now are found by the next scan.
        wait = wait.min(deletion.since(now).max(DueWork::PERIOD));
    }
    if state.erasure.keys.0.values().any(|erasure| erasure.search.is_some()) {
        // It may wait for the pages of one partition after another.
        wait = wait.min(DueWork::PERIOD);
    }
    NextJob::Wait(wait)
}

/// Due jobs that need another worker, to be announced. Dead letters and tables are announced as dead objects: workers of
/// every version can read that, and look for all kinds of work when they are woken.
pub fn due_jobs(state: &State, due: &DueWork, now: Timestamp) -> Vec<DueJob> {
    let needed = JobKind::ALL
        .into_iter()
        .filter(|kind| due.needs_worker(*kind, state.jobs.holders(*kind, now).count()));
    let mut jobs: Vec<DueJob> =
        needed.filter_map(|kind| Some(DueJob { kind, since: due.since(state, kind, now)? })).collect();
    if jobs.iter().all(|job| job.kind != JobKind::CollectDead) {
        let since = due_dead_letters(state, now).map(|(since, _)| since).or(due.tables.since(now));
        jobs.extend(since.map(|since| DueJob { kind: JobKind::CollectDead, since }));
    }
    jobs
}

/// Describes the state of all maintenance jobs. Does not visit partitions.
pub fn describe_maintenance(state: &State, due: &DueWork, now: Timestamp) -> MaintenanceDescription {
    let jobs = JobKind::ALL.iter().map(|kind| describe_job(state, due, *kind, now));
    MaintenanceDescription { log_time: now, jobs: jobs.collect() }
}

/// Describes one kind of job, including its backlog.
pub fn describe_job(state: &State, due: &DueWork, kind: JobKind, now: Timestamp) -> JobDescription {
    let backlog = due.found(state, kind).map_or(0, |found| found.backlog);
    JobDescription { due_since: due.since(state, kind, now), backlog, ..state.jobs.describe(kind, now) }
}

/// Totals over the runs of all partitions, to estimate the merged objects.
#[derive(Debug, Default)]
struct MergeTotals {
    /// Runs that get their own object.
    alone: u64,
    /// Runs that share objects, with their slices and bytes.
    together: u64,
    slices: u64,
    bytes: u64,
}

impl MergeTotals {
    fn add(&mut self, run: &Run<'_>) {
        if run.is_last {
            self.alone += 1;
            return;
        }
        self.together += 1;
        self.slices += run.slices.len() as u64;
        self.bytes += run.slices.iter().map(|slice| u64::from(slice.length)).sum::<u64>();
    }

    /// The number of objects that the runs fill.
    fn objects(&self, bytes_max: u64) -> u64 {
        let Self { alone, together, slices, bytes } = *self;
        let by_bytes = bytes.div_ceil(bytes_max.max(1));
        let by_slices = slices.div_ceil(limits::MERGE_SLICES_MAX as u64);
        alone + by_bytes.max(by_slices).max(together.div_ceil(limits::MERGE_PARTS_MAX as u64))
    }
}

/// When the newest of these slices was appended or rewritten.
fn append_time(state: &State, slices: &[Slice]) -> Timestamp {
    let segments = slices.iter().filter_map(|slice| state.segments.get(slice.segment));
    segments.map(|segment| segment.append_time).max().unwrap_or(state.log_time)
}
