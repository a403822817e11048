//! Topics and their records: creation, segment commits and fetch plans.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{
    AuditState, ColumnsCommitted, CommitColumns, CommitSegments, CreateTopic, FetchPlan, FetchPlans,
    IsolatedPlan, OpenAudit, PlanFetch, PlanFetches, SegmentOutcome, SegmentsCommitted, TopicDescription,
    UnitOutcome, audit_topic_id,
};

use super::{Handle, reply, stale_incarnation, unexpected_reply};

impl Handle {
    pub(crate) async fn commit_segments(
        &self,
        request: CommitSegments,
    ) -> Result<SegmentsCommitted, Problem> {
        self.commit(request).await.map(Arc::unwrap_or_clone)
    }

    pub(crate) async fn commit_columns(&self, request: CommitColumns) -> Result<ColumnsCommitted, Problem> {
        let request = CommitSegments::try_from(request).map_err(|error| Problem::new(error.code(), error))?;
        Ok(ColumnsCommitted::from(&*self.commit(request).await?))
    }

    async fn commit(&self, request: CommitSegments) -> Result<Arc<SegmentsCommitted>, Problem> {
        if request.incarnation != self.incarnation() {
            return Err(stale_incarnation(self.incarnation()));
        }
        let committed = match self.propose(Command::CommitSegments(request)).await? {
            Reply::SegmentsCommitted(committed) | Reply::SegmentsSettled { committed, .. } => committed,
            other => return Err(unexpected_reply(&other)),
        };
        self.count_refused_units(&committed);
        Ok(committed)
    }

    fn count_refused_units(&self, committed: &SegmentsCommitted) {
        for outcome in &committed.outcomes {
            let SegmentOutcome::Decided(units) = outcome else { continue };
            for unit in units {
                if let UnitOutcome::Refused(problem) = unit {
                    self.metrics().units_refused.with_label_values(&[problem.code.as_str()]).inc();
                }
            }
        }
    }

    pub(crate) async fn create_topic(&self, request: CreateTopic) -> Result<TopicDescription, Problem> {
        let now = self.raft().state().state.log_time();
        let id = TopicId::from_parts(now, self.0.parts.entropy.next_u128());
        reply!(self, Command::CreateTopic { id, request }, TopicCreated)
    }

    pub(crate) async fn open_audit(&self, _: OpenAudit) -> Result<AuditState, Problem> {
        let view = self.state_behind_fence().await?;
        let Some(request) = answer::missing_audit_topic(&view.state) else {
            return Ok(answer::audit_state(&view.state));
        };
        match self.propose(Command::CreateTopic { id: audit_topic_id(), request }).await {
            Err(problem) if problem.code != ErrorCode::TopicExists => Err(problem),
            _ => Ok(AuditState::On),
        }
    }

    pub(crate) async fn plan_fetch(&self, request: PlanFetch) -> Result<FetchPlan, Problem> {
        let view = self.linearizable().await?;
        self.counted(answer::plan_fetch(&view.state, &request)).inspect(|plan| self.record(plan))
    }

    pub(crate) async fn plan_fetches(&self, request: PlanFetches) -> Result<FetchPlans, Problem> {
        check_count(&request.fetches)?;
        let view = self.linearizable().await?;
        let FetchPlans { plans } = answer::plan_fetches(&view.state, &request);
        let recorded =
            |plan| self.counted(plan).inspect(|isolated: &IsolatedPlan| self.record(&isolated.plan));
        Ok(FetchPlans { plans: plans.into_iter().map(recorded).collect() })
    }

    fn record(&self, plan: &FetchPlan) {
        if !plan.slices.is_empty() || plan.page.is_some() {
            self.read_activity().record_fetch();
        }
    }
}

fn check_count(fetches: &[PlanFetch]) -> Result<(), Problem> {
    let (count, max) = (fetches.len(), limits::FETCH_PARTITIONS_MAX);
    if count <= max {
        return Ok(());
    }
    let detail = format!("too many partitions in one fetch: {count}, limit {max}");
    Err(Problem::new(ErrorCode::InvalidValue, detail))
}
