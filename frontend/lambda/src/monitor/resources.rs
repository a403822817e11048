//! The metrics of tables, queues, groups, transactions and mirrors. Their problems leave the cluster healthy.
//!
//! A metric covers all resources of its kind, because CloudWatch bills each series. For the same reason, a cluster without
//! queues has no metrics of queues, and likewise for groups, open transactions and mirrors.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use carnax_core::http::{GroupSummary, QueueResponse, TransactionResponse};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::local_api::LocalApi;

/// The queue with this suffix only records which dead letters were sent back. It has no workers.
const REDRIVE_SUFFIX: &str = ".redrive";
/// The only limit of a queue that its owner has not set.
const QUEUE_UNFINISHED_MAX: &str = "queue.unfinished.max";

/// A metric of CloudWatch with its unit. `None` if it has no value.
pub(super) type Metric = (&'static str, &'static str, Option<u64>);

/// `None` for each list that could not be read.
#[derive(Debug, Default)]
pub(super) struct Resources {
    tables: Option<Vec<Table>>,
    queues: Option<Vec<Queue>>,
    groups: Option<Vec<GroupSummary>>,
    transactions: Option<Vec<TransactionResponse>>,
    mirrors: Option<Vec<Mirror>>,
}

/// The totals at the previous event.
#[derive(Debug, Default)]
pub(super) struct Totals {
    lost_jobs: Increase,
    mirror_surplus: Increase,
}

impl Resources {
    pub(super) async fn read(frontend: &LocalApi, end: Instant) -> Self {
        let (tables, queues, groups, transactions, mirrors) = tokio::join!(
            until(end, "tables", list(frontend, "/v1/tables?")),
            until(end, "queues", list(frontend, "/v1/queues?")),
            until(end, "groups", list(frontend, "/v1/groups?")),
            until(end, "transactions", list(frontend, "/v1/transactions?open=true&")),
            until(end, "mirrors", mirrors(frontend)),
        );
        Self { tables, queues, groups, transactions, mirrors }
    }

    pub(super) fn uncertain_tables(&self) -> impl Iterator<Item = &str> {
        let tables = self.tables.iter().flatten();
        tables.filter(|table| table.state == "uncertain" && table.needs_repair).map(|table| &*table.topic)
    }

    pub(super) fn metrics(&self, totals: &Totals) -> Vec<Metric> {
        let uncertain = self.tables.as_ref().map(|_| self.uncertain_tables().count() as u64);
        let lag = self.groups.iter().flatten().filter_map(|group| group.lag).max();
        let open = self.transactions.iter().flatten().filter_map(|transaction| transaction.open_ms).max();

        let queues = || self.queues.iter().flatten().filter(|queue| !queue.is_for_redrives());
        let dead = queues().map(|queue| queue.counts.dead).reduce(u64::saturating_add);
        let age = queues().map(Queue::unintended_age_ms).max();
        let lost = queues().map(|queue| (queue.summary.name.to_string(), queue.lost()));
        let lost = self.queues.as_ref().and_then(|_| totals.lost_jobs.since_last(lost.collect()));

        let mirrors = || self.mirrors.iter().flatten();
        let surplus = mirrors().map(|mirror| (mirror.name.clone(), mirror.surplus()));
        let surplus = self.mirrors.as_ref().and_then(|_| totals.mirror_surplus.since_last(surplus.collect()));

        vec![
            ("UncertainTables", "Count", uncertain),
            ("ConsumerLag", "Count", lag),
            ("OldestTransaction", "Seconds", open.map(|millis| millis / 1_000)),
            ("DeadJobs", "Count", dead),
            ("OldestJob", "Seconds", age.map(|millis| millis / 1_000)),
            ("LostJobs", "Count", lost),
            ("MirrorLag", "Seconds", mirrors().map(|mirror| mirror.lag_seconds).max()),
            ("MirrorSurplus", "Count", surplus),
        ]
    }
}

#[derive(Debug, Deserialize)]
struct Page<T> {
    #[serde(
        rename = "tables",
        alias = "queues",
        alias = "groups",
        alias = "transactions",
        alias = "mirrors"
    )]
    items: Vec<T>,
    next_after: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Table {
    topic: String,
    state: String,
    needs_repair: bool,
}

#[derive(Debug, Deserialize)]
struct Queue {
    #[serde(flatten)]
    summary: QueueResponse,
    counts: MessageCounts,
    forgotten: u64,
    limited_by: Option<String>,
}

#[derive(Debug, Deserialize)]
struct MessageCounts {
    /// With or without a dead letter, until they are sent back or discarded.
    dead: u64,
}

impl Queue {
    fn is_for_redrives(&self) -> bool {
        self.summary.name.as_str().ends_with(REDRIVE_SUFFIX)
    }

    /// Jobs that wait for a limit on the rate or the concurrency are no fault.
    fn unintended_age_ms(&self) -> u64 {
        let is_limited = self.limited_by.as_ref().is_some_and(|limit| limit != QUEUE_UNFINISHED_MAX);
        self.summary.oldest_age_ms.filter(|_| !is_limited).unwrap_or(0)
    }

    fn lost(&self) -> u64 {
        self.summary.totals.expired.saturating_add(self.forgotten)
    }
}

#[derive(Debug, Deserialize)]
struct Mirror {
    name: String,
    lag_seconds: u64,
    topics: Vec<MirroredTopic>,
}

#[derive(Debug, Deserialize)]
struct MirroredTopic {
    surplus_offsets: u64,
}

impl Mirror {
    fn surplus(&self) -> u64 {
        self.topics.iter().map(|topic| topic.surplus_offsets).fold(0, u64::saturating_add)
    }
}

/// A total for each resource, by name.
#[derive(Debug, Default)]
struct Increase(Mutex<Option<BTreeMap<String, u64>>>);

impl Increase {
    /// The sum of the increases; zero at the first event of an environment. `None` without resources.
    fn since_last(&self, totals: BTreeMap<String, u64>) -> Option<u64> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = last.as_ref().unwrap_or(&totals);
        let increases =
            totals.iter().map(|(name, total)| total.saturating_sub(before.get(name).copied().unwrap_or(0)));
        let sum = increases.reduce(u64::saturating_add);
        *last = Some(totals);
        sum
    }
}

async fn until<T>(end: Instant, kind: &str, reading: impl Future<Output = Result<T, String>>) -> Option<T> {
    let read = tokio::time::timeout_at(end, Box::pin(reading)).await;
    let read = read.unwrap_or_else(|_| Err("timed out".to_owned()));
    read.inspect_err(|error| tracing::warn!(kind, %error, "failed to list resources, omitting their metrics"))
        .ok()
}

/// All pages of a list. `start` ends with `?` or `&`.
async fn list<T: DeserializeOwned>(frontend: &LocalApi, start: &str) -> Result<Vec<T>, String> {
    let mut items = Vec::new();
    let mut path = start.to_owned();
    loop {
        let page: Page<T> = frontend.get(&path).await?;
        items.extend(page.items);
        let Some(after) = page.next_after else { return Ok(items) };
        path = format!("{start}after={}", percent_encoded(&after));
    }
}

/// The list lacks the topics of the mirrors.
async fn mirrors(frontend: &LocalApi) -> Result<Vec<Mirror>, String> {
    let mut mirrors = Vec::new();
    for listed in list::<Mirror>(frontend, "/v1/mirrors?").await? {
        mirrors.push(frontend.get(&format!("/v1/mirrors/{}", percent_encoded(&listed.name))).await?);
    }
    Ok(mirrors)
}

fn percent_encoded(name: &str) -> String {
    name.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn queue(name: &str, dead: u64, expired: u64, forgotten: u64) -> Queue {
        let totals =
            json!({"delivered": 0, "acknowledged": 0, "dead_lettered": 0, "dropped": 0, "expired": expired});
        let queue = json!({
            "name": name, "topics": [], "config": {}, "backlog": 0, "leased": 0, "waiting": 0, "dead": 0,
            "oldest_age_ms": dead * 1_000, "totals": totals, "counts": {"dead": dead}, "forgotten": forgotten,
        });
        serde_json::from_value(queue).expect("a valid queue")
    }

    fn value(metrics: &[Metric], wanted: &str) -> Option<u64> {
        metrics.iter().find(|(name, ..)| *name == wanted).expect("a known metric").2
    }

    #[test]
    fn dead_jobs_count_while_they_exist_and_lost_ones_once() {
        let totals = Totals::default();
        let event = |queues| {
            let metrics = Resources { queues, ..Resources::default() }.metrics(&totals);
            ["DeadJobs", "OldestJob", "LostJobs"].map(|name| value(&metrics, name))
        };

        let first = vec![queue("a", 2, 9, 9), queue("b", 3, 0, 0), queue("a.redrive", 50, 0, 0)];
        assert_eq!(event(Some(first)), [5, 3, 0].map(Some));
        // A list that could not be read keeps the totals.
        assert_eq!(event(None), [None; 3]);
        // A deleted queue hides no loss of another one, and a new queue counts from zero.
        let second = vec![queue("b", 0, 1, 2), queue("c", 0, 4, 0), queue("a.redrive", 50, 50, 0)];
        assert_eq!(event(Some(second)), [0, 0, 7].map(Some));
        assert_eq!(event(Some(vec![queue("b", 0, 1, 2)])), [0, 0, 0].map(Some));
        assert_eq!(event(Some(Vec::new())), [None; 3]);
    }

    #[test]
    fn the_age_of_a_limited_queue_counts_only_if_it_is_full() {
        for (limit, age) in [("rate.max", 0), ("partition.concurrency.max", 0), (QUEUE_UNFINISHED_MAX, 7)] {
            let queues = Some(vec![Queue { limited_by: Some(limit.to_owned()), ..queue("a", 7, 0, 0) }]);
            let metrics = Resources { queues, ..Resources::default() }.metrics(&Totals::default());
            assert_eq!(value(&metrics, "OldestJob"), Some(age), "{limit}");
        }
    }

    #[test]
    fn writes_to_the_source_of_a_promoted_mirror_count_once() {
        let totals = Totals::default();
        let event = |surplus: [u64; 2]| {
            let topics = surplus.map(|surplus_offsets| MirroredTopic { surplus_offsets }).into();
            let mirrors = Some(vec![Mirror { name: "east".to_owned(), lag_seconds: 0, topics }]);
            value(&Resources { mirrors, ..Resources::default() }.metrics(&totals), "MirrorSurplus")
        };
        assert_eq!([[0, 0], [2, 3], [2, 3]].map(event), [0, 5, 0].map(Some));
    }
}
