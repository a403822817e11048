//! Maintenance jobs: leases of workers, and the progress of the search for orphans.
//!
//! The search for orphans runs in passes. Each pass starts where the last one ended and covers all objects that are old
//! enough to be orphans. It goes folder by folder, so that a worker that fails or runs out of time loses little. The
//! other kinds of jobs store no progress: their work is derived from the rest of the state.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{Incarnation, LogIndex};
use carnax_core::limits;
use carnax_core::object_key::SEGMENT_FOLDERS;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    AfterReport, ClusterSettings, JobDescription, JobKind, JobLease, JobReported, JobTaken, JobTask,
    ReportJob, TakeJob,
};
use imbl::OrdMap;

use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;

/// Workers that can merge concurrently, from level 14 on. As many can compact keys from level 15 on.
pub(crate) const MERGE_WORKERS_MAX: usize = 256;

/// The search for orphans, and the workers of the other jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Jobs {
    /// Log time of the last session, segment commit or job that writes objects: orphans may have been created until
    /// then.
    pub(crate) written: Timestamp,
    /// Objects with older ids have been searched.
    pub(crate) done_until: Timestamp,
    /// The unfinished pass.
    pub(crate) pass: Option<Pass>,
    /// The lease of the worker that took the pass; may have expired.
    pub(crate) lease: Option<Lease>,
    /// When the last pass was finished.
    pub(crate) last_success: Option<Timestamp>,
    pub(crate) others: OrdMap<JobKind, JobWorkers>,
}

/// The workers of a job that stores no progress.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JobWorkers {
    /// In order of ids; may contain expired leases.
    pub(crate) leases: Vec<Lease>,
    /// When a worker last reported that no work was left.
    pub(crate) last_success: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pass {
    /// It covers objects with older ids.
    pub(crate) until: Timestamp,
    pub(crate) folders_done: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lease {
    /// The log index at which it was taken.
    pub(crate) id: LogIndex,
    pub(crate) worker: Arc<str>,
    pub(crate) expires: Timestamp,
}

impl Default for Jobs {
    fn default() -> Self {
        Self {
            written: Timestamp::EPOCH,
            done_until: Timestamp::EPOCH,
            pass: None,
            lease: None,
            last_success: None,
            others: OrdMap::new(),
        }
    }
}

impl Jobs {
    /// Objects that are older than the first known log time do not exist.
    pub(crate) fn time_became_known(&mut self, at: Moment) {
        if at.level >= FeatureLevel::JOBS {
            self.done_until = at.time;
        }
    }

    /// Resets the jobs after a restore: the new incarnation has no objects yet, and the leases belong to the previous
    /// one.
    pub(crate) fn cluster_restored(&mut self, now: Timestamp) {
        let last_success = self.last_success;
        *self = Self { done_until: now, last_success, ..Self::default() };
    }

    pub(crate) fn note_write(&mut self, at: Moment) {
        if at.level >= FeatureLevel::JOBS {
            self.written = at.time;
        }
    }

    /// A worker that fails between an upload and its commit leaves an orphan, as a failed append does. Its job remains
    /// due and is taken again, so that the last noted write is later than all objects of the job.
    fn note_work(&mut self, kind: JobKind, at: Moment) {
        match kind {
            JobKind::Merge | JobKind::CompactKeys | JobKind::PageOut => self.note_write(at),
            JobKind::CollectOrphans | JobKind::CollectDead => {}
        }
    }

    /// Since when a pass is due, if it is. An unfinished pass stays due.
    pub(crate) fn due_since(&self, settings: &ClusterSettings, now: Timestamp) -> Option<Timestamp> {
        let due = self.next_pass(settings);
        let is_due = self.pass.is_some() || (self.may_have_orphans() && due <= now);
        is_due.then_some(due.min(now))
    }

    fn next_pass(&self, settings: &ClusterSettings) -> Timestamp {
        self.done_until.saturating_add(settings.orphan_age.saturating_add(settings.orphan_scan_interval))
    }

    /// Whether objects were written since the end of the last pass.
    fn may_have_orphans(&self) -> bool {
        self.written >= self.done_until && self.written > Timestamp::EPOCH
    }

    /// The time until the next pass may be due.
    pub(crate) fn due_in(&self, settings: &ClusterSettings, now: Timestamp) -> Duration {
        if self.may_have_orphans() {
            self.next_pass(settings).since(now)
        } else {
            settings.orphan_scan_interval
        }
    }

    /// How long a worker has to wait for a job because other workers hold all of its leases; none if it can take the
    /// job.
    pub(crate) fn taken_for(
        &self,
        kind: JobKind,
        worker: &str,
        now: Timestamp,
        level: FeatureLevel,
    ) -> Option<Duration> {
        let mut holders = 0;
        let mut first_expiry = Duration::MAX;
        for lease in self.holders(kind, now) {
            if &*lease.worker == worker {
                return None;
            }
            holders += 1;
            first_expiry = first_expiry.min(lease.expires.since(now));
        }
        (holders >= workers_max(kind, level)).then_some(first_expiry)
    }

    /// The leases that are valid at a time, in order of ids.
    pub(crate) fn holders(&self, kind: JobKind, now: Timestamp) -> impl Iterator<Item = &Lease> {
        self.leases(kind).iter().filter(move |lease| lease.expires > now)
    }

    fn leases(&self, kind: JobKind) -> &[Lease] {
        match kind {
            JobKind::CollectOrphans => self.lease.as_slice(),
            _ => self.others.get(&kind).map_or(&[], |job| &job.leases),
        }
    }

    pub(crate) fn last_success(&self, kind: JobKind) -> Option<Timestamp> {
        match kind {
            JobKind::CollectOrphans => self.last_success,
            _ => self.others.get(&kind)?.last_success,
        }
    }

    pub(crate) fn take(
        &mut self,
        settings: &ClusterSettings,
        at: Moment,
        request: &TakeJob,
        incarnation: Incarnation,
    ) -> Result<JobTaken, Problem> {
        if request.worker.len() > limits::ADDRESS_BYTES_MAX {
            let detail = format_args!(
                "worker name too long: {} bytes, limit {}",
                request.worker.len(),
                limits::ADDRESS_BYTES_MAX
            );
            let problem = Problem::new(ErrorCode::TooLarge, detail);
            return Err(problem.with(|facts| facts.limit = Some(limits::ADDRESS_BYTES_MAX as u64)));
        }
        let kind = request.kind.unwrap_or(JobKind::CollectOrphans);
        let pass_is_due = || self.due_since(settings, at.time).is_some();
        let wait = match self.taken_for(kind, &request.worker, at.time, at.level) {
            None if kind == JobKind::CollectOrphans && !pass_is_due() => Some(self.due_in(settings, at.time)),
            wait => wait,
        };
        if let Some(wait) = wait {
            return Ok(JobTaken { job: None, ask_again_ms: millis(wait).max(1) });
        }
        let known = self.leases(kind).iter().find(|lease| *lease.worker == *request.worker);
        // Commands of one entry share an index, but lease ids must be unique.
        if known.is_none() && self.leases(kind).iter().any(|lease| lease.id == at.index) {
            return Ok(JobTaken { job: None, ask_again_ms: 1 });
        }
        let id = known.map_or(at.index, |lease| lease.id);
        let task = match kind {
            JobKind::CollectOrphans => self.next_task(settings, at),
            JobKind::CollectDead => JobTask::CollectDead,
            JobKind::Merge => JobTask::Merge,
            JobKind::CompactKeys => JobTask::CompactKeys,
            JobKind::PageOut => JobTask::PageOut,
        };
        self.note_work(kind, at);
        let expires = at.time.saturating_add(limits::JOB_LEASE);
        let lease = Lease { id, worker: request.worker.as_str().into(), expires };
        match kind {
            JobKind::CollectOrphans => self.lease = Some(lease),
            _ => self.others.entry(kind).or_default().put(lease, at.time),
        }
        let job = JobLease { lease: id, expires_in_ms: millis(limits::JOB_LEASE), incarnation, task };
        Ok(JobTaken { job: Some(job), ask_again_ms: 0 })
    }

    /// Continues the unfinished pass, or starts a new one.
    fn next_task(&mut self, settings: &ClusterSettings, at: Moment) -> JobTask {
        let new = Pass { until: at.time.saturating_sub(settings.orphan_age), folders_done: 0 };
        let pass = *self.pass.get_or_insert(new);
        // An object may have appeared after the last pass with an id that is older than the end of that pass.
        let from = self.done_until.saturating_sub(limits::ORPHAN_DELAY).max(Timestamp::EPOCH);
        let Pass { until, folders_done } = pass;
        JobTask::CollectOrphans { from, until, folders_done }
    }

    pub(crate) fn report(&mut self, at: Moment, report: &ReportJob) -> Result<JobReported, Problem> {
        let ReportJob { kind, lease, folders_done, next } = *report;
        if kind != JobKind::CollectOrphans {
            return self.report_other(at, report);
        }
        let known = self.lease.as_mut().filter(|known| known.id == lease).ok_or_else(|| lease_lost(lease))?;
        let pass = self.pass.as_mut().ok_or_else(|| lease_lost(lease))?;
        let least = if next == AfterReport::Finish { SEGMENT_FOLDERS } else { pass.folders_done };
        if !(least..=SEGMENT_FOLDERS).contains(&folders_done) {
            let detail = format_args!(
                "number of finished folders out of range: {folders_done}, allowed {least} to {SEGMENT_FOLDERS}"
            );
            return Err(Problem::new(ErrorCode::InvalidValue, detail));
        }
        pass.folders_done = folders_done;
        match next {
            AfterReport::GoOn => {
                known.expires = at.time.saturating_add(limits::JOB_LEASE);
                return Ok(JobReported { expires_in_ms: millis(limits::JOB_LEASE) });
            }
            AfterReport::LayDown => {}
            AfterReport::Finish => {
                self.done_until = self.done_until.max(pass.until);
                self.last_success = Some(at.time);
                self.pass = None;
            }
        }
        self.lease = None;
        Ok(JobReported { expires_in_ms: 0 })
    }

    fn report_other(&mut self, at: Moment, report: &ReportJob) -> Result<JobReported, Problem> {
        let ReportJob { kind, lease, next, .. } = *report;
        let job = self.others.get_mut(&kind).ok_or_else(|| lease_lost(lease))?;
        let index = job.leases.iter().position(|known| known.id == lease).ok_or_else(|| lease_lost(lease))?;
        let mut expires_in = Duration::ZERO;
        if next == AfterReport::GoOn {
            job.leases[index].expires = at.time.saturating_add(limits::JOB_LEASE);
            expires_in = limits::JOB_LEASE;
        } else {
            job.leases.remove(index);
        }
        if next == AfterReport::Finish {
            job.last_success = Some(at.time);
        }
        self.note_work(kind, at);
        Ok(JobReported { expires_in_ms: millis(expires_in) })
    }

    /// The names of the workers of a job, for operators.
    fn worker_names(&self, kind: JobKind, now: Timestamp) -> Option<String> {
        const NAMED: usize = 3;
        let names: Vec<&str> = self.holders(kind, now).map(|lease| &*lease.worker).collect();
        let (named, others) = names.split_at(names.len().min(NAMED));
        let named = named.join(", ");
        match others.len() {
            0 => (!names.is_empty()).then_some(named),
            others => Some(format!("{named} and {others} more")),
        }
    }

    /// Describes a job without its due time and backlog, which the caller adds.
    pub(crate) fn describe(&self, kind: JobKind, now: Timestamp) -> JobDescription {
        let orphans = kind == JobKind::CollectOrphans;
        let pass = self.pass.filter(|_| orphans);
        JobDescription {
            job: kind,
            due_since: None,
            last_success: self.last_success(kind),
            done_until: if orphans { self.done_until } else { Timestamp::EPOCH },
            worker: self.worker_names(kind, now),
            progress_percent: pass.map(|pass| pass.folders_done * 100 / SEGMENT_FOLDERS),
            backlog: 0,
        }
    }
}

impl JobWorkers {
    /// Adds or renews a lease and removes the other expired ones.
    fn put(&mut self, lease: Lease, now: Timestamp) {
        self.leases.retain(|known| known.expires > now || known.id == lease.id);
        match self.leases.iter_mut().find(|known| known.id == lease.id) {
            Some(known) => *known = lease,
            None => self.leases.push(lease),
        }
    }
}

/// The number of workers that can have a job of this kind at the same time.
pub(crate) fn workers_max(kind: JobKind, level: FeatureLevel) -> usize {
    match kind {
        JobKind::Merge if level >= FeatureLevel::WIDE_ROUNDS => MERGE_WORKERS_MAX,
        JobKind::Merge if level >= FeatureLevel::PARALLEL_MERGES => limits::MERGE_WORKERS_MAX,
        JobKind::CompactKeys if level >= FeatureLevel::PARALLEL_COMPACTION => MERGE_WORKERS_MAX,
        _ => 1,
    }
}

fn lease_lost(lease: LogIndex) -> Problem {
    let detail = format_args!("lease {lease} expired: the job is finished or was assigned to another worker");
    Problem::new(ErrorCode::LeaseLost, detail)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
