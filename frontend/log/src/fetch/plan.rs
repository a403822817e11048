//! The second step of a fetch: queries which bytes to read.

use std::sync::Arc;

use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::{FetchFrom, FetchPlan, IsolatedPlan, PlanFetch, TopicRef};
use futures::StreamExt;

use super::failure::is_not_found;
use super::target::Target;
use super::{CONCURRENT_PARTITIONS, Fetch, FetchRequest, Visibility};

/// Slices in all plans of one query, which bounds the size of the answer.
const QUERY_SLICES_MAX: usize = 16_000;

impl Fetch {
    /// Plans one partition once. Updates `topic` if its name now refers to another topic.
    ///
    /// # Errors
    /// The error of the query.
    pub(super) async fn plan(
        &self,
        request: &FetchRequest,
        topic: &mut Arc<Topic>,
    ) -> Result<FetchPlan, Problem> {
        let mut target = Target::new(request.clone(), Arc::clone(topic));
        self.plan_all(vec![&mut target]).await?;
        *topic = Arc::clone(&target.topic);
        target.plan().cloned().map_err(Problem::clone)
    }

    /// Gives each target a new answer. If there is only one, the plan of a sequential reader includes its next fetch.
    pub(super) async fn plan_all(&self, mut targets: Vec<&mut Target>) -> Result<(), Problem> {
        let per_query = targets.len().clamp(1, limits::FETCH_PARTITIONS_MAX);
        let max_slices = (QUERY_SLICES_MAX / per_query).min(limits::PLAN_SLICES_MAX);
        let uncommitted =
            targets.first().is_some_and(|target| target.request.visibility == Visibility::Uncommitted);

        for is_last_attempt in [false, true] {
            let queries: Vec<PlanFetch> =
                targets.iter().map(|target| self.query(target, max_slices)).collect();
            let mut answers = Vec::with_capacity(queries.len());
            for fetches in queries.chunks(per_query) {
                self.metrics.planned_partitions.inc_by(fetches.len() as u64);
                answers.extend(self.client.plan_fetches(fetches, uncommitted).await?);
            }

            let mut completions = Vec::with_capacity(answers.len());
            for ((target, query), answer) in targets.into_iter().zip(&queries).zip(answers) {
                completions.push(async move {
                    target.is_from_tail = false;
                    target.answer = match answer {
                        Ok(IsolatedPlan { plan, stable_offset, end_offset }) => {
                            target.unstable = stable_offset..end_offset;
                            self.complete(target, query, plan, is_last_attempt).await
                        }
                        Err(problem) => Some(Err(problem)),
                    };
                    target
                });
            }

            targets =
                futures::stream::iter(completions).buffered(CONCURRENT_PARTITIONS).boxed().collect().await;
            targets.retain(|target| target.answer.is_none());
        }
        Ok(())
    }

    fn query(&self, target: &Target, max_slices: usize) -> PlanFetch {
        let FetchRequest { partition, from, max_bytes, .. } = target.request;
        PlanFetch {
            topic: TopicRef { name: target.request.topic.clone(), id: target.request.topic_id },
            partition,
            from,
            max_bytes: match from {
                FetchFrom::Offset(start) => self.read_ahead.planned_bytes(target.on(), start, max_bytes),
                _ => max_bytes,
            },
            max_slices: u32::try_from(max_slices).expect("the limit fits into 32 bits"),
            takes_inline: true,
        }
    }

    /// Adds the slices of a manifest page to a plan, and lets further queries refer to the same topic and offset.
    /// Returns nothing if the page was replaced, so that another query is needed.
    async fn complete(
        &self,
        target: &mut Target,
        query: &PlanFetch,
        mut plan: FetchPlan,
        is_last_attempt: bool,
    ) -> Option<Result<FetchPlan, Problem>> {
        // The futures of these rare steps are large.
        if plan.page.is_some() {
            let filled = Box::pin(self.pages.fill(&mut plan, query.from, query.max_bytes)).await;
            match filled {
                Ok(()) => plan.slices.truncate(query.max_slices as usize),
                Err(failure) if is_not_found(&failure) && !is_last_attempt => return None,
                Err(failure) => return Some(Err(failure.into_problem())),
            }
            plan.slices.shrink_to_fit();
        }

        if plan.topic_id != target.topic.id {
            match self.topics.refresh(&query.topic.name).await {
                Ok(topic) => target.topic = topic,
                Err(problem) => return Some(Err(problem)),
            }
        }

        target.request.topic_id = Some(plan.topic_id);
        target.request.from = FetchFrom::Offset(plan.start);
        Some(Ok(plan))
    }
}
