//! The second step of a fetch: queries which bytes to read, and waits for new records.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::{FetchFrom, FetchPlan, IsolatedPlan, PlanFetch, TopicRef};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use tokio::time::Instant;

use super::failure::is_not_found;
use super::idle::{self, IdlePartitions};
use super::shared_plans::Answers;
use super::target::Target;
use super::{CONCURRENT_PARTITIONS, Fetch, FetchRequest, Visibility, planned_bytes};

/// Slices in all plans of one query, which bounds the size of the answer.
const QUERY_SLICES_MAX: usize = 16_000;

impl Fetch {
    /// Plans all targets, repeatedly until they have `min_bytes` or an error, or until the wait ends.
    ///
    /// It registers with the commit feed before it queries, so that no commit is missed. Without `idle`, an empty result
    /// comes from plans that were queried after the wait.
    ///
    /// # Errors
    /// No metadata node answers.
    pub(super) async fn plan_or_wait(
        &self,
        targets: &mut [Target],
        min_bytes: u64,
        wait: Duration,
        idle: Option<&IdlePartitions>,
        mut interrupt: BoxFuture<'_, ()>,
    ) -> Result<(), Problem> {
        let mut end = Instant::now() + wait;
        let wake = idle.map(|idle| idle.restore(targets)).unwrap_or_default();
        let idle = idle.filter(|_| !wait.is_zero() && targets.len() > idle::ALWAYS_PLANNED_MAX);

        loop {
            // The order is: clear the notification, register, query. The query is linearizable, so it
            // includes every commit that was reported so far. A commit that it lacks comes after the
            // registration, and notifies `wake` again. Clearing or registering after the query could lose
            // that notification, and the poll would sleep although there are records.
            let _ = wake.notified().now_or_never();

            // The end of the wait is tested before the query, so one more round follows the timeout. A
            // lagging feed then only delays records, except for the idle partitions that are not due.
            let now = Instant::now();
            let wait_is_over = now >= end || self.draining.is_cancelled() || targets.is_empty();
            let mut due = Vec::new();
            for target in targets.iter_mut() {
                if !wait.is_zero() {
                    target.register(&self.feed, &wake);
                }
                if idle.is_none() || idle::take_due(target, now) {
                    due.push(target);
                }
            }
            self.plan_all(due).await?;
            if wait_is_over || has_enough(targets.iter().map(Target::plan), min_bytes) {
                break;
            }

            // A name now refers to another topic, whose commits are not reported yet. Waiting is safe only
            // after another registration and query.
            if targets.iter().any(|target| target.registration.is_none()) {
                continue;
            }

            // One segment wakes the readers of many partitions, so whole blocks now cost fewer GETs than
            // exact ranges.
            targets.iter_mut().for_each(|target| target.is_selective = false);
            tokio::select! {
                () = wake.notified() => {}
                () = self.draining.cancelled() => {}
                () = tokio::time::sleep_until(end) => {}
                () = &mut interrupt => end = Instant::now(),
            }
        }

        if let Some(idle) = idle {
            idle.remember(targets, wake, &self.idle_limit);
        }
        targets.iter_mut().for_each(|target| target.registration = None);
        Ok(())
    }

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
            let planned_at = Instant::now();
            let queries: Vec<PlanFetch> =
                targets.iter().map(|target| self.query(target, max_slices, per_query == 1)).collect();
            let mut answers = Vec::with_capacity(queries.len());
            for fetches in queries.chunks(per_query) {
                answers.extend(self.query_together(fetches, uncommitted).await?);
            }
            let mut completions = Vec::with_capacity(answers.len());
            for ((target, query), answer) in targets.into_iter().zip(&queries).zip(answers) {
                completions.push(async move {
                    let answer = match answer {
                        Ok(IsolatedPlan { plan, stable_offset, end_offset }) => {
                            target.unstable = stable_offset..end_offset;
                            self.complete(target, query, plan, is_last_attempt).await
                        }
                        Err(problem) => Some(Err(problem)),
                    };
                    target.answer = answer.map(|answer| (answer, planned_at));
                    target
                });
            }
            targets =
                futures::stream::iter(completions).buffered(CONCURRENT_PARTITIONS).boxed().collect().await;
            targets.retain(|target| target.answer.is_none());
        }
        Ok(())
    }

    /// Queries plans, together with other readers that need the same ones.
    async fn query_together(&self, fetches: &[PlanFetch], uncommitted: bool) -> Answers {
        let (client, metrics, own) = (Arc::clone(&self.client), Arc::clone(&self.metrics), fetches.to_vec());
        let query = async move {
            metrics.planned_partitions.inc_by(own.len() as u64);
            client.plan_fetches(&own, uncommitted).await
        };
        self.shared_plans.plan(fetches, uncommitted, query.boxed()).await
    }

    fn query(&self, target: &Target, max_slices: usize, reads_ahead: bool) -> PlanFetch {
        let FetchRequest { partition, from, max_bytes, .. } = target.request;
        PlanFetch {
            topic: TopicRef { name: target.request.topic.clone(), id: target.request.topic_id },
            partition,
            from,
            max_bytes: match from {
                FetchFrom::Offset(start) if reads_ahead => {
                    self.read_ahead.planned_bytes(target.on(), start, max_bytes)
                }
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
            target.registration = None;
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

/// Whether there is a reason to answer: `min_bytes`, an error, or offsets without records to skip.
fn has_enough<'a>(
    plans: impl IntoIterator<Item = Result<&'a FetchPlan, &'a Problem>>,
    min_bytes: u64,
) -> bool {
    let mut bytes = 0;
    for plan in plans {
        match plan {
            Ok(plan) if plan.start >= plan.high_watermark => {}
            // A limit of the plan ended it.
            Ok(plan) if plan.slices.last().is_some_and(|last| last.end_offset < plan.high_watermark) => {
                return true;
            }
            Ok(plan) if !plan.slices.is_empty() => bytes += planned_bytes(&plan.slices),
            Ok(_) | Err(_) => return true,
        }
    }
    bytes > 0 && bytes >= min_bytes
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{Incarnation, LogIndex, SegmentId, TopicId};
    use carnax_core::object_key::SegmentKey;
    use carnax_core::offset::{ByteRange, Offset};
    use carnax_core::time::Timestamp;
    use carnax_rpc::PlannedSlice;

    use super::*;

    /// The metadata nodes return a limited number of bytes that they have themselves.
    #[test]
    fn a_plan_that_ends_before_the_high_watermark_is_enough() {
        let segment = SegmentKey::appended(Incarnation(1), SegmentId::from_parts(Timestamp::EPOCH, 1));
        let plan = |high_watermark| FetchPlan {
            topic_id: TopicId::from_parts(Timestamp::EPOCH, 1),
            log_start: Offset::ZERO,
            high_watermark: Offset(high_watermark),
            start: Offset::ZERO,
            slices: vec![PlannedSlice {
                segment,
                segment_size: 1_000,
                bytes: ByteRange { start: 8, length: 100 },
                base_offset: Offset::ZERO,
                end_offset: Offset(10),
                max_timestamp: Timestamp::EPOCH,
                append_time: Timestamp::EPOCH,
                rewritten: false,
                timestamp_type: None,
            }],
            page: None,
            applied: LogIndex(1),
            inline: Vec::new(),
        };
        assert!(has_enough([Ok(&plan(10))], 100));
        assert!(!has_enough([Ok(&plan(10))], 101));
        assert!(has_enough([Ok(&plan(11))], 101));
    }
}
