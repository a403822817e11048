//! Maintenance: which jobs are due, and the plans and results of the workers.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::id::{LogIndex, TableId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::{Agenda, DueWork, MergePlanner, NextJob};
use carnax_metadata_state::{State, answer};
use carnax_rpc::{
    CompactionPlan, DeadObjects, DescribeMaintenance, ErasureId, ErasureList, ErasurePlan, FindDead,
    FindOrphanTables, FindOrphans, JobKind, JobTaken, ListErasures, MaintenanceDescription, MergePlan,
    Orphans, PagePlan, PlanCompaction, PlanErasure, PlanMerge, PlanPage, TakeJob, TopicRef,
};

use super::{Handle, stale_incarnation};

/// This many partitions are searched in about a millisecond.
const PARTITIONS_INLINE_MAX: u64 = 5_000;
/// The same for slices, all of which a search for erasure visits.
const SLICES_INLINE_MAX: u64 = 100_000;
/// Workers accept a scan of this age, in case the leader is late with the next one.
pub(super) const WORKER_SCAN_AGE_MAX: Duration = Duration::from_secs(10);

impl Handle {
    /// If no job is due, the answer comes from the leader's state, so that idle workers write nothing to the log.
    pub(crate) async fn take_job(&self, mut request: TakeJob) -> Result<JobTaken, Problem> {
        self.0.job_scan.count_request();
        if self.raft().leadership().leads {
            // Only the first request after a change of leadership may have to wait for a scan.
            let due = self.due_work(WORKER_SCAN_AGE_MAX).await;
            let view = self.raft().state();
            let now = self.log_time();
            match answer::next_job(&view.state, &due, &request.worker, now) {
                NextJob::Take(kind) => {
                    request.kind = Some(kind);
                    self.0.job_scan.job_taken(kind, now);
                }
                NextJob::Wait(wait) => {
                    let ask_again_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
                    return Ok(JobTaken { job: None, ask_again_ms });
                }
            }
        }
        self.propose_request(request).await
    }

    /// How often workers have asked this node for work of any kind.
    pub(crate) fn work_requests(&self) -> u64 {
        self.0.job_scan.requests()
    }

    /// The due work according to a scan that is younger than `age`.
    pub(crate) async fn due_work(&self, age: Duration) -> DueWork {
        let scan = &self.0.job_scan;
        if let Some(due) = scan.younger_than(age) {
            return due;
        }
        let _scanning = scan.scanning.lock().await;
        if let Some(due) = scan.younger_than(age) {
            return due;
        }
        let now = self.log_time();
        let archived = self.archived();
        let expendable = self.expendable();
        let leads = self.raft().leadership().leads;
        let due = self.search_merges(move |planner, state| {
            if !leads {
                planner.resign();
            }
            let mut due = DueWork::find_with(planner, state, now, archived);
            due.add_expendable(state, &expendable, archived);
            due
        });
        scan.renew(due.await)
    }

    /// Searches the partitions that have changed or are due.
    pub(crate) async fn search_agenda<T: Send + 'static>(
        &self,
        search: impl Fn(&mut Agenda, &State) -> T + Send + Sync + 'static,
    ) -> T {
        let _scanning = self.0.job_scan.scanning.lock().await;
        self.search_merges(move |planner, state| search(&mut planner.agenda, state)).await
    }

    /// Frees the agenda. On a follower, it would keep an old version of all partitions in memory.
    pub(crate) async fn clear_agenda(&self) {
        let scan = &self.0.job_scan;
        let _scanning = scan.scanning.lock().await;
        scan.merges.lock().unwrap_or_else(PoisonError::into_inner).agenda = Agenda::default();
    }

    /// Searches the state with the planner of merges. The caller holds `scanning`.
    async fn search_merges<T: Send + 'static>(
        &self,
        search: impl Fn(&mut MergePlanner, &State) -> T + Send + Sync + 'static,
    ) -> T {
        let planner = Arc::clone(&self.0.job_scan.merges);
        self.search(move |state| search(&mut planner.lock().unwrap_or_else(PoisonError::into_inner), state))
            .await
    }

    /// Makes a plan. Only the leader answers: the plan contains the log time of the new object, and a follower's log time does not
    /// advance without new entries.
    async fn plan<T: Send + 'static>(
        &self,
        kind: JobKind,
        lease: Option<LogIndex>,
        plan: impl Fn(&mut MergePlanner, &State, Timestamp) -> Result<T, Problem> + Send + Sync + 'static,
    ) -> Result<T, Problem> {
        self.linearizable_at_leader().await?;
        let _scanning = self.0.job_scan.scanning.lock().await;
        let now = self.log_time();
        self.0.job_scan.running_plans().note_request(&self.raft().state().state, kind, lease, now);
        self.counted(self.search_merges(move |planner, state| plan(planner, state, now)).await)
    }

    pub(crate) async fn plan_merge(&self, request: PlanMerge) -> Result<MergePlan, Problem> {
        self.plan(JobKind::Merge, request.lease, move |planner, state, now| {
            planner.plan(state, &request, now)
        })
        .await
    }

    pub(crate) async fn plan_compaction(&self, request: PlanCompaction) -> Result<CompactionPlan, Problem> {
        let planning = self.plan(JobKind::CompactKeys, request.lease, move |planner, state, now| {
            planner.compactions.plan(state, &request, now)
        });
        let mut plan = planning.await?;

        for round in plan.round.iter_mut().chain(&mut plan.further_rounds) {
            if let Some(search) = &mut round.search {
                let topic = TopicRef { name: search.name.clone(), id: Some(round.on.topic) };
                search.awaits_mirror.take_if(|time| self.copied_until(&topic) >= Some(*time));
            }
        }
        Ok(plan)
    }

    pub(crate) async fn plan_erasure(&self, request: PlanErasure) -> Result<Option<ErasurePlan>, Problem> {
        self.plan(JobKind::CompactKeys, request.lease, move |planner, state, now| {
            Ok(planner.compactions.plan_erasure(state, &request, now))
        })
        .await
    }

    /// Whether an erasure waits for a merge or a round of key compaction.
    pub(crate) fn plans_delay(&self, id: ErasureId) -> bool {
        let (view, now) = (self.raft().state(), self.log_time());
        self.0.job_scan.running_plans().delay_erasure(&view.state, id, now)
    }

    pub(crate) async fn list_erasures(&self, request: ListErasures) -> Result<ErasureList, Problem> {
        self.linearizable_at_leader().await?;
        let (now, backup_start) = (self.log_time(), self.backup_start());
        let inspected = Arc::clone(&self.inspected_objects());
        self.counted(
            self.search(move |state| answer::list_erasures(state, &request, now, backup_start, &inspected))
                .await,
        )
    }

    pub(crate) fn inspected_objects(&self) -> MutexGuard<'_, Arc<answer::ObjectTopics>> {
        self.0.inspected_objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn plan_page(&self, request: PlanPage) -> Result<PagePlan, Problem> {
        let view = self.linearizable_at_leader().await?;
        self.counted(answer::plan_page(&view.state, &request, self.log_time()))
    }

    /// Finds dead objects. Only the leader answers, because only it knows how far the log is archived.
    pub(crate) async fn find_dead(&self, request: FindDead) -> Result<DeadObjects, Problem> {
        let view = self.linearizable_at_leader().await?;
        let expendable = self.expendable();
        self.counted(answer::find_dead_with(
            &view.state,
            &request,
            self.log_time(),
            self.archived(),
            &expendable,
        ))
    }

    /// The last archived log entry. Without an archive: the end of the log as soon as the bucket records that there is
    /// none.
    pub(crate) fn archived(&self) -> LogIndex {
        if self.0.parts.is_archived {
            return LogIndex(self.0.archived.load(Ordering::Acquire));
        }
        let off_term = self.0.off_term.load(Ordering::Acquire);
        let may_delete = self.raft().leading_term() == Some(off_term);
        LogIndex(if may_delete { u64::MAX } else { 0 })
    }

    /// Notes that all entries up to `upto` are archived, and that the incarnation was still valid afterwards.
    pub(crate) fn set_archived(&self, upto: LogIndex) {
        self.0.archived.fetch_max(upto.0, Ordering::AcqRel);
        self.forget_backup_failure();
    }

    /// The backup has nothing from before this entry.
    pub(crate) fn backup_start(&self) -> LogIndex {
        LogIndex(self.0.backup_start.load(Ordering::Acquire))
    }

    pub(crate) fn set_backup_start(&self, start: LogIndex) {
        self.0.backup_start.fetch_max(start.0, Ordering::AcqRel);
    }

    /// Notes that the bucket records that the leader of this term deletes objects without an archive.
    pub(crate) fn set_off_term(&self, term: u64) {
        self.0.off_term.store(term, Ordering::Release);
    }

    pub(crate) async fn find_orphans(&self, request: FindOrphans) -> Result<Orphans, Problem> {
        if request.incarnation != self.incarnation() {
            return self.counted(Err(stale_incarnation(self.incarnation())));
        }
        let view = self.linearizable().await?;
        self.counted(answer::find_orphans(&view.state, &request))
    }

    pub(crate) async fn find_orphan_tables(
        &self,
        request: FindOrphanTables,
    ) -> Result<Vec<TableId>, Problem> {
        if request.incarnation != self.incarnation() {
            return self.counted(Err(stale_incarnation(self.incarnation())));
        }
        let view = self.linearizable().await?;
        self.counted(answer::find_orphan_tables(&view.state, &request))
    }

    pub(crate) async fn describe_maintenance(
        &self,
        _: DescribeMaintenance,
    ) -> Result<MaintenanceDescription, Problem> {
        let view = self.linearizable().await?;
        let due = self.due_work(DueWork::PERIOD).await;
        // A follower's log time does not advance without new entries.
        Ok(answer::describe_maintenance(&view.state, &due, self.log_time()))
    }

    /// Searches the state. A large state is searched on another thread, because it may take longer than a
    /// heartbeat interval.
    pub(crate) async fn search<T: Send + 'static>(
        &self,
        search: impl Fn(&State) -> T + Send + Sync + 'static,
    ) -> T {
        let view = self.raft().state();
        let search = Arc::new(search);
        let counts = answer::status(&view.state);
        if counts.partitions > PARTITIONS_INLINE_MAX || counts.slices > SLICES_INLINE_MAX {
            let view = Arc::clone(&view);
            let search = Arc::clone(&search);
            if let Ok(found) = tokio::task::spawn_blocking(move || search(&view.state)).await {
                return found;
            }
        }
        search(&view.state)
    }
}
