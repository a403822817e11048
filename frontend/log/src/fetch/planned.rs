//! Fetches for the keys of ordered queues, whose ranges come with their plans.

use carnax_core::problem::Problem;
use carnax_rpc::FetchPlan;

use super::{Fetch, FetchRequest, ResponseSize, Results};

impl Fetch {
    /// Reads about `max_bytes` without waiting, and counts nothing for quotas and usage. Only the requests without a plan
    /// are planned.
    ///
    /// # Errors
    /// Errors that concern all requests: a failed metadata query, or no memory.
    pub(crate) async fn fetch_planned(
        &self,
        requests: Vec<(FetchRequest, Option<FetchPlan>)>,
        max_bytes: u64,
    ) -> Result<Results, Problem> {
        let mut targets = Vec::with_capacity(requests.len());
        let mut found = Vec::with_capacity(requests.len());
        for (request, plan) in requests {
            found.push(self.resolve(request).await.map(|mut target| {
                target.answer = plan.map(Ok);
                targets.push(target);
            }));
        }
        self.plan_all(targets.iter_mut().filter(|target| target.answer.is_none()).collect()).await?;
        self.read_targets(targets, found, ResponseSize::about(max_bytes)).await
    }
}
