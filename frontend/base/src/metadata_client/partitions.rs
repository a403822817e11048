//! Queries about the offsets and the slices of partitions.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::{DescribeTopic, IsolatedPlan, PlanFetch, PlanFetches, TopicDescription, TopicRef};

use super::MetadataClient;

impl MetadataClient {
    /// A topic with the offsets and the ends of its partitions.
    ///
    /// # Errors
    /// `topic_not_found`, `no_quorum`.
    pub async fn topic_ends(&self, topic: TopicRef) -> Result<TopicDescription, Problem> {
        self.query(DescribeTopic { topic, with_offsets: true }).await
    }

    /// One answer for each of the fetches, all from one state.
    ///
    /// # Errors
    /// `no_quorum`.
    pub async fn plan_fetches(
        &self,
        fetches: &[PlanFetch],
        uncommitted: bool,
    ) -> Result<Vec<Result<IsolatedPlan, Problem>>, Problem> {
        let plans = self.query(PlanFetches { fetches: fetches.to_vec(), uncommitted }).await?.plans;
        if plans.len() != fetches.len() {
            return Err(Problem::new(ErrorCode::Internal, "wrong number of fetch plans"));
        }
        Ok(plans)
    }
}
