//! Role `monitor`: reports the state of the cluster to CloudWatch, for any event.
//!
//! The function writes one line in CloudWatch's embedded metric format. Lambda sends it to CloudWatch Logs, which extracts
//! the metrics. A function in a private network therefore needs no endpoint for CloudWatch, and no agent on the machines.
//! The alarms on these metrics are in `infra/monitoring/list.yaml`.

mod resources;

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use carnax_core::http::{ClusterStatus, DiskUsage};
use carnax_core::id::NodeId;
use carnax_core::time::Timestamp;
use lambda_http::Error;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use self::resources::{Metric, Resources, Totals};
use crate::environment::Environment;
use crate::local_api::LocalApi;

/// Further uncertain tables are only counted.
const NAMED_TABLES_MAX: usize = 20;
/// The kinds of concerns with which clients fail or wait, so that their alarm does not wait.
const STOPPING_KINDS: [&str; 6] =
    ["requests", "object_store", "fenced", "wakeup", "no_worker", "transaction"];
/// The time for which a leader is awaited. One value raises the alarm, so it must not show an election.
const ELECTION_MAX: Duration = Duration::from_secs(10);
const ELECTION_POLL: Duration = Duration::from_secs(1);

/// The response of `GET /v1/cluster`.
#[derive(Debug, Deserialize)]
struct Described {
    healthy: bool,
    reasons: Vec<String>,
    concerns: Vec<Concern>,
    metadata: ClusterStatus,
}

#[derive(Debug, Deserialize)]
struct Concern {
    kind: String,
}

/// The counters at the previous event of this environment.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    refused: RefusedAppends,
    totals: Totals,
}

/// The counter of refused appends at the previous event, with its node.
#[derive(Debug, Default)]
struct RefusedAppends(Mutex<Option<(NodeId, u64)>>);

impl RefusedAppends {
    /// The number since the previous event; zero if another node has answered. `None` if the node does not count.
    fn since_last(&self, status: &ClusterStatus) -> Option<u64> {
        let (node, count) = (status.answered_by?, status.appends_refused?);
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = last.replace((node, count)).filter(|(last, _)| *last == node);
        // The counter starts again with the process of the node.
        Some(before.map_or(0, |(_, before)| count.checked_sub(before).unwrap_or(count)))
    }
}

/// Writes the metrics to standard output and returns them.
///
/// # Errors
/// The frontend cannot be created, or standard output is closed.
pub(crate) async fn handle(
    environment: &Environment,
    counters: &Counters,
    deadline_millis: u64,
) -> Result<Value, Error> {
    let deadlines = environment.deadlines(crate::end_at(deadline_millis));
    let invocation = environment.begin().await?;
    let frontend = LocalApi(invocation.router());
    let (described, resources) = tokio::join!(
        tokio::time::timeout_at(deadlines.work, describe(&frontend)),
        Resources::read(&frontend, deadlines.work),
    );
    let described = described.unwrap_or_else(|_| Err("no response from the metadata nodes".to_owned()));
    environment.finish(invocation, deadlines.response).await;

    let document = metrics(environment.cluster_name(), environment.now(), described, &resources, counters);
    writeln!(std::io::stdout(), "{document}")?;
    Ok(document)
}

async fn describe(frontend: &LocalApi) -> Result<Described, String> {
    let end = Instant::now() + ELECTION_MAX;
    loop {
        let described = frontend.get::<Described>("/v1/cluster").await;
        let has_leader = described.as_ref().is_ok_and(|cluster| cluster.metadata.leader.is_some());
        if has_leader || Instant::now() >= end {
            return described;
        }
        tokio::time::sleep(ELECTION_POLL).await;
    }
}

/// A document in the embedded metric format. A metric with an unknown value is omitted.
fn metrics(
    cluster: &str,
    now: Timestamp,
    described: Result<Described, String>,
    resources: &Resources,
    counters: &Counters,
) -> Value {
    let (healthy, reasons, kinds, status) = match described {
        Ok(Described { healthy, reasons, concerns, metadata }) => {
            let kinds: BTreeSet<_> = concerns.into_iter().map(|concern| concern.kind).collect();
            (healthy, reasons, kinds, Some(metadata))
        }
        Err(reason) => (false, vec![reason], BTreeSet::from(["unknown".to_owned()]), None),
    };
    let status = status.as_ref();
    let has_leader = status.is_some_and(|status| status.leader.is_some());
    let disks = status.into_iter().flat_map(|status| &status.nodes).filter_map(|node| node.disk);
    let stops_clients = STOPPING_KINDS.iter().any(|kind| kinds.contains(*kind));
    let mut values: Vec<Metric> = vec![
        ("Healthy", "None", Some(u64::from(healthy))),
        ("Leader", "None", Some(u64::from(has_leader))),
        ("RequestsFail", "None", status.map(|_| u64::from(stops_clients))),
        ("BackupWaiting", "Seconds", status.and_then(|status| status.backup_waiting_seconds)),
        ("DiskUsage", "Percent", disks.map(used_percent).max()),
        ("AppendsRefused", "Count", status.and_then(|status| counters.refused.since_last(status))),
    ];
    values.extend(resources.metrics(&counters.totals));

    let known = || values.iter().filter_map(|(name, unit, value)| Some((*name, *unit, (*value)?)));
    let directives: Vec<Value> =
        known().map(|(name, unit, _)| json!({ "Name": name, "Unit": unit })).collect();
    let mut document = json!({
        "_aws": {
            "Timestamp": now.millis(),
            "CloudWatchMetrics": [{ "Namespace": "Carnax", "Dimensions": [["Cluster"]], "Metrics": directives }],
        },
        "Cluster": cluster,
        "reasons": reasons,
        "concerns": kinds,
        "uncertain_tables": Vec::from_iter(resources.uncertain_tables().take(NAMED_TABLES_MAX)),
    });
    for (name, _, value) in known() {
        document[name] = value.into();
    }
    document
}

/// Rounded up, and relative to what the node can use.
fn used_percent(disk: DiskUsage) -> u64 {
    let usable = disk.used_bytes.saturating_add(disk.free_bytes).max(1);
    disk.used_bytes.saturating_mul(100).div_ceil(usable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_appends_are_counted_since_the_previous_event() {
        let refused = RefusedAppends::default();
        let since_last = |node, count| {
            let status = json!({
                "answered_by": node, "appends_refused": count, "term": 1, "applied": 1, "log_time": 1, "voters_wanted": 3,
                "nodes": [], "topics": 0, "partitions": 0, "slices": 0, "segments": 0,
            });
            refused.since_last(&serde_json::from_value(status).expect("a valid status"))
        };
        let reports = [(1, 5), (1, 5), (1, 8), (2, 7), (2, 9), (2, 1)];
        assert_eq!(reports.map(|(node, count)| since_last(node, Some(count))), [0, 0, 3, 0, 2, 1].map(Some));
        assert_eq!(since_last(1, None), None);
    }

    #[test]
    fn a_concern_fails_the_metrics_of_its_alarms_and_is_named() {
        for (kind, requests_fail) in [("key_erasure", 0), ("requests", 1), ("fenced", 1)] {
            let described = json!({
                "healthy": false, "reasons": ["late"], "concerns": [{"kind": kind, "detail": "late"}],
                "metadata": {
                    "leader": 1, "term": 1, "applied": 1, "log_time": 1, "voters_wanted": 3, "nodes": [], "topics": 0,
                    "partitions": 0, "slices": 0, "segments": 0,
                },
            });
            let described = serde_json::from_value(described).expect("a valid description");
            let line =
                metrics("c", Timestamp::EPOCH, Ok(described), &Resources::default(), &Counters::default());
            assert_eq!(
                [&line["Healthy"], &line["Leader"], &line["RequestsFail"], &line["concerns"]],
                [&json!(0), &json!(1), &json!(requests_fail), &json!([kind])]
            );
        }
    }

    #[test]
    fn the_disk_usage_is_relative_to_what_a_node_can_use() {
        let disk = |used_bytes, free_bytes| DiskUsage { used_bytes, free_bytes, total_bytes: 1_000 };
        assert_eq!(
            [disk(0, 0), disk(900, 0), disk(1, 999), disk(500, 500)].map(used_percent),
            [0, 100, 1, 50]
        );
    }
}
