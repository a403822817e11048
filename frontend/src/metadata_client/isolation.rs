//! Queries that show open transactions. Nodes of earlier versions lack them, and their clusters have no transactions.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::{
    DescribeTopic, DescribeTopicEnds, FetchOffsets, FetchStableOffsets, IsolatedPlan, PlanFetch,
    PlanIsolatedFetches, StableOffsetPage, TopicEnds, TopicRef,
};

use super::MetadataClient;

impl MetadataClient {
    /// A topic with the offsets and the ends of its partitions.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub(crate) async fn topic_ends(&self, topic: TopicRef) -> Result<TopicEnds, Problem> {
        if let Some(described) = if_known(self.query(DescribeTopicEnds { topic: topic.clone() }).await)? {
            return Ok(described);
        }
        let topic = self.query(DescribeTopic { topic, with_offsets: true }).await?;
        let ends = topic.offsets.iter().map(|bounds| bounds.high_watermark).collect();
        Ok(TopicEnds { topic, ends })
    }

    /// A page of committed offsets. With `shows_pending`, it tells which of them open transactions will move.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub(crate) async fn group_offsets(
        &self,
        offsets: FetchOffsets,
        shows_pending: bool,
    ) -> Result<StableOffsetPage, Problem> {
        if shows_pending
            && let Some(page) = if_known(self.query(FetchStableOffsets { offsets: offsets.clone() }).await)?
        {
            return Ok(page);
        }
        Ok(StableOffsetPage { page: self.query(offsets).await?, pending: Vec::new() })
    }

    /// One answer for each of the fetches; `None` if the node lacks the query.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub(crate) async fn isolated_plans(
        &self,
        fetches: &[PlanFetch],
        uncommitted: bool,
    ) -> Result<Option<Vec<Result<IsolatedPlan, Problem>>>, Problem> {
        match if_known(self.query(PlanIsolatedFetches { fetches: fetches.to_vec(), uncommitted }).await)? {
            Some(answer) if answer.plans.len() != fetches.len() => {
                Err(Problem::new(ErrorCode::Internal, "wrong number of fetch plans"))
            }
            answer => Ok(answer.map(|answer| answer.plans)),
        }
    }
}

/// The answer to a query, unless the node lacks it.
fn if_known<T>(result: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match result {
        Err(problem) if problem.code == ErrorCode::RouteNotFound => Ok(None),
        result => result.map(Some),
    }
}
