//! One query for all readers that need the same plans.
//!
//! A commit wakes all readers at the end of a partition, and they ask the same question. A reader joins only a query that
//! has not been sent, so its answer is as recent as that of its own query would be. To collect readers, a query waits
//! for an equal one that is in flight. A reader that is alone never waits.
//!
//! Design: `docs/dev/design/fetch.md`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::id::{PartitionIndex, TopicId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_rpc::{FetchFrom, IsolatedPlan, PlanFetch, TopicRef};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use tokio::sync::Semaphore;

/// The longest wait for an equal query. That one may hang at a node that has failed.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// One answer for each fetch of a query, or the error of the whole query.
pub(super) type Answers = Result<Vec<Result<IsolatedPlan, Problem>>, Problem>;

type Query = BoxFuture<'static, Answers>;

/// The queries that wait or are in flight.
#[derive(Debug, Clone, Default)]
pub struct SharedPlans(Arc<Mutex<BTreeMap<Arc<Question>, EqualQueries>>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Question {
    /// Sorted, because readers of several partitions rotate them.
    fetches: Vec<FetchKey>,
    uncommitted: bool,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FetchKey {
    partition: PartitionIndex,
    start: Offset,
    topic: TopicName,
    topic_id: Option<TopicId>,
    max_bytes: u64,
    max_slices: u32,
    takes_inline: bool,
}

#[derive(Debug)]
struct EqualQueries {
    count: usize,
    unsent: Option<WeakShared<Query>>,
    /// The query in flight has its only permit.
    turn: Arc<Semaphore>,
}

/// Counts a query until it ends or is cancelled.
struct CountedQuery {
    plans: SharedPlans,
    question: Arc<Question>,
}

impl SharedPlans {
    /// Answers the fetches with a query that is sent after this call: an equal one, or else `query`.
    ///
    /// Cancellation: a query is dropped when no reader waits for it.
    pub(super) async fn plan(&self, fetches: &[PlanFetch], uncommitted: bool, query: Query) -> Answers {
        let keys: Option<Vec<_>> =
            fetches.iter().zip(0..).map(|(fetch, index)| Some((FetchKey::of(fetch)?, index))).collect();
        let Some(mut keys) = keys else { return query.await };
        keys.sort_unstable();
        let (fetches, indexes): (Vec<FetchKey>, Vec<usize>) = keys.into_iter().unzip();

        // The query keeps the order of its reader, in which partitions get the inline bytes of an answer.
        let mut ranks = vec![0; indexes.len()];
        indexes.iter().enumerate().for_each(|(rank, index)| ranks[*index] = rank);
        let sorted = query.map(move |answers| Ok(moved_to(&ranks, answers?))).boxed();
        let answers = self.join(Question { fetches, uncommitted }, sorted).await?;
        Ok(moved_to(&indexes, answers))
    }

    fn join(&self, question: Question, query: Query) -> Shared<Query> {
        let question = Arc::new(question);
        let mut all = self.queries();
        let equal = all.entry(Arc::clone(&question)).or_insert_with(|| EqualQueries {
            count: 0,
            unsent: None,
            turn: Arc::new(Semaphore::new(1)),
        });
        if let Some(unsent) = equal.unsent.as_ref().and_then(WeakShared::upgrade) {
            return unsent;
        }

        equal.count += 1;
        let counted = CountedQuery { plans: self.clone(), question };
        let turn = Arc::clone(&equal.turn);
        let in_turn = async move {
            let _permit = tokio::time::timeout(WAIT_MAX, turn.acquire()).await;
            counted.close();
            query.await
        };
        let shared = in_turn.boxed().shared();
        equal.unsent = shared.downgrade();
        shared
    }

    fn queries(&self) -> MutexGuard<'_, BTreeMap<Arc<Question>, EqualQueries>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CountedQuery {
    /// Makes later readers wait for the next query. This one could lack a record that was acknowledged before they came.
    fn close(&self) {
        if let Some(equal) = self.plans.queries().get_mut(&self.question) {
            equal.unsent = None;
        }
    }
}

impl Drop for CountedQuery {
    fn drop(&mut self) {
        let mut all = self.plans.queries();
        let Some(equal) = all.get_mut(&self.question) else { return };
        equal.count -= 1;
        if equal.count == 0 {
            all.remove(&self.question);
        }
    }
}

impl FetchKey {
    /// None for other starts than an offset, which a reader uses only for its first plan.
    fn of(fetch: &PlanFetch) -> Option<Self> {
        let PlanFetch { ref topic, partition, from, max_bytes, max_slices, takes_inline } = *fetch;
        let FetchFrom::Offset(start) = from else { return None };
        let TopicRef { name: topic, id: topic_id } = topic.clone();
        Some(Self { partition, start, topic, topic_id, max_bytes, max_slices, takes_inline })
    }
}

/// Moves each item to the index at the same position.
fn moved_to<T>(indexes: &[usize], items: Vec<T>) -> Vec<T> {
    let mut indexed: Vec<_> = indexes.iter().zip(items).collect();
    indexed.sort_unstable_by_key(|(index, _)| **index);
    indexed.into_iter().map(|(_, item)| item).collect()
}

#[cfg(test)]
mod tests {
    use carnax_core::error_code::ErrorCode;
    use tokio::task::JoinHandle;
    use tokio::time::{Instant, sleep};

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(10);

    /// Readers of a node that answers with the partition and the number of the query.
    #[derive(Default)]
    struct Readers {
        plans: SharedPlans,
        sent: Arc<Mutex<u32>>,
    }

    impl Readers {
        fn start(&self, partitions: &[u32], uncommitted: bool, delay: Duration) -> JoinHandle<Vec<String>> {
            let fetch = |partition: &u32| PlanFetch {
                topic: TopicRef { name: "t".parse().unwrap(), id: None },
                partition: PartitionIndex(*partition),
                from: FetchFrom::Offset(Offset::ZERO),
                max_bytes: 1,
                max_slices: 1,
                takes_inline: true,
            };
            let fetches: Vec<_> = partitions.iter().map(fetch).collect();
            let (plans, sent, partitions) = (self.plans.clone(), Arc::clone(&self.sent), partitions.to_vec());
            let query = async move {
                *sent.lock().unwrap() += 1;
                let number = *sent.lock().unwrap();
                sleep(delay).await;
                let answer =
                    |partition| Problem::new(ErrorCode::Internal, format!("{partition} by {number}"));
                Ok(partitions.into_iter().map(answer).map(Err).collect())
            };
            tokio::spawn(async move {
                let answers = plans.plan(&fetches, uncommitted, query.boxed()).await.unwrap();
                answers.into_iter().map(|answer| answer.unwrap_err().detail).collect()
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn readers_share_only_equal_queries_that_are_sent_after_they_came() {
        let readers = Readers::default();
        let first = readers.start(&[0, 1, 2], false, ROUND_TRIP);
        sleep(ROUND_TRIP / 2).await;
        let rotated = [[1, 2, 0], [2, 0, 1]].map(|order| readers.start(&order, false, ROUND_TRIP));
        let uncommitted = readers.start(&[0, 1, 2], true, ROUND_TRIP);
        sleep(ROUND_TRIP).await;
        let late = readers.start(&[0, 1, 2], false, ROUND_TRIP);

        assert_eq!(first.await.unwrap(), ["0 by 1", "1 by 1", "2 by 1"]);
        assert_eq!(uncommitted.await.unwrap(), ["0 by 2", "1 by 2", "2 by 2"]);
        let [second, third] = rotated;
        assert_eq!(second.await.unwrap(), ["1 by 3", "2 by 3", "0 by 3"]);
        assert_eq!(third.await.unwrap(), ["2 by 3", "0 by 3", "1 by 3"]);
        assert_eq!(late.await.unwrap(), ["0 by 4", "1 by 4", "2 by 4"]);
        assert!(readers.plans.queries().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_that_hangs_or_is_cancelled_stops_no_other_reader() {
        let (readers, started) = (Readers::default(), Instant::now());
        let hanging = readers.start(&[0], false, Duration::from_secs(60));
        let [cancelled, patient] = [(); 2].map(|()| readers.start(&[0], false, ROUND_TRIP));
        sleep(ROUND_TRIP).await;
        cancelled.abort();
        assert_eq!(patient.await.unwrap(), ["0 by 2"]);
        assert_eq!(started.elapsed(), WAIT_MAX + ROUND_TRIP);

        hanging.abort();
        hanging.await.unwrap_err();
        assert!(readers.plans.queries().is_empty());
    }
}
