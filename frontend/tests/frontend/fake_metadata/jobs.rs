//! Maintenance jobs. Each request for a job scans the state.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer::{self, DueWork, NextJob};
use carnax_metadata_state::{Command, CommandRequest, Reply};
use carnax_platform::rpc::Router;
use carnax_rpc::{
    CompactionPlan, DescribeMaintenance, EraseKeys, ErasurePlan, FindDead, JobTaken, ListErasures,
    MaintenanceDescription, MergePlan, PlanCompaction, PlanErasure, PlanMerge, ReportErasure, TakeJob,
};

use super::{FakeMetadata, Inner, Log, handler, timed_query};

/// The whole log is in the archive.
const ARCHIVED: LogIndex = LogIndex(u64::MAX);

impl FakeMetadata {
    /// Ends the stages of erasures that are over, as the leader does.
    pub fn advance_erasures(&self) {
        let finished = {
            let Log { state, time, .. } = &*self.inner.log();
            answer::erasures_to_advance(state, *time, ARCHIVED, &answer::ObjectTopics::new())
        };
        for (id, from) in finished {
            self.inner.apply(Command::AdvanceErasure { id, from }).unwrap();
        }
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(handler(inner, take_job))
        .unary(handler(inner, describe))
        .unary(handler(inner, plan_merge))
        .unary(handler(inner, propose::<EraseKeys>))
        .unary(handler(inner, propose::<ReportErasure>))
        .unary(handler(inner, plan_compaction))
        .unary(handler(inner, plan_erasure))
        .unary(timed_query(inner, |state, request: &ListErasures, now| {
            answer::list_erasures(state, request, now, ARCHIVED, &answer::ObjectTopics::new())
        }))
        .unary(timed_query(inner, |state, request: &FindDead, now| {
            answer::find_dead(state, request, now, ARCHIVED)
        }))
}

fn propose<R: CommandRequest + Clone>(inner: &Inner, request: &R) -> Result<R::Reply, Problem> {
    inner.check_quorum()?;
    Ok(R::from_reply(inner.apply(request.clone().into_command())?).unwrap())
}

fn take_job(inner: &Inner, request: &TakeJob) -> Result<JobTaken, Problem> {
    inner.check_quorum()?;
    let next = {
        let Log { state, time, merges, .. } = &mut *inner.log();
        answer::next_job(state, &DueWork::find_with(merges, state, *time, ARCHIVED), &request.worker, *time)
    };
    let kind = match next {
        NextJob::Take(kind) => Some(kind),
        NextJob::Wait(wait) => {
            let ask_again_ms = u64::try_from(wait.as_millis()).unwrap();
            return Ok(JobTaken { job: None, ask_again_ms });
        }
    };
    let request = TakeJob { worker: request.worker.clone(), kind };
    let Reply::JobTaken(mut taken) = inner.apply(Command::TakeJob(request))? else {
        panic!("unexpected reply to TakeJob")
    };
    if let Some(job) = &mut taken.job {
        job.expires_in_ms = job.expires_in_ms.min(inner.lease_ms.load(Ordering::SeqCst));
    }
    Ok(taken)
}

fn describe(inner: &Inner, _: &DescribeMaintenance) -> Result<MaintenanceDescription, Problem> {
    inner.check_quorum()?;
    let Log { state, time, merges, .. } = &mut *inner.log();
    Ok(answer::describe_maintenance(state, &DueWork::find_with(merges, state, *time, ARCHIVED), *time))
}

fn plan_merge(inner: &Inner, request: &PlanMerge) -> Result<MergePlan, Problem> {
    inner.check_quorum()?;
    let Log { state, time, merges, .. } = &mut *inner.log();
    merges.plan(state, request, *time)
}

fn plan_compaction(inner: &Inner, request: &PlanCompaction) -> Result<CompactionPlan, Problem> {
    inner.check_quorum()?;
    let Log { state, time, merges, .. } = &mut *inner.log();
    merges.compactions.plan(state, request, *time)
}

fn plan_erasure(inner: &Inner, request: &PlanErasure) -> Result<Option<ErasurePlan>, Problem> {
    inner.check_quorum()?;
    let Log { state, time, merges, .. } = &mut *inner.log();
    Ok(merges.compactions.plan_erasure(state, request, *time))
}
