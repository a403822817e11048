//! What an operator sees in logs and metrics while a cluster starts, loses its quorum, and recovers.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use carnax_acceptance::api::Call;
use carnax_acceptance::binaries::Binaries;
use carnax_acceptance::cluster::{MetadataNode, NODES, Plan, ProcessCluster};
use carnax_acceptance::process::Process;
use carnax_acceptance::wait;
use serde_json::{Value, json};

const OUTAGE: Duration = Duration::from_secs(60);
const OUTAGE_LINES_LIMIT: usize = 20;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn slow_a_lost_quorum_shows_in_the_metrics_and_in_a_few_log_lines() -> Result<()> {
    let _permit = super::CLUSTERS.acquire().await?;
    let plan = Plan { frontends: 1, ..Plan::new(&Binaries::of_this_build()?) };
    let mut cluster = ProcessCluster::start(&plan).await?;
    // Records that expire and wait for a flush, so that the tasks of the leader have work that fails.
    let config = [("append.durability", "quorum"), ("retention.ms", "20000")];
    cluster.client(&[0])?.admin().create_topic("small", 1, &config).await?;
    let api = cluster.api();
    let append = Call::post("/v1/topics/small/partitions/0/records", &json!({"records": [{"value": "x"}]}))?;
    api.call::<Value>(0, &append).await?;
    for node in &cluster.nodes {
        let log = node.process.log();
        ensure!(!log.contains(" WARN ") && !log.contains(" ERROR "), "warnings at a healthy start:\n{log}");
    }

    let leader = cluster.leader().await?;
    wait_for_leading(&cluster.nodes[leader], 1).await?;
    let logs = |cluster: &ProcessCluster| {
        [&cluster.nodes[leader].process, &cluster.frontends[0].process].map(Process::log)
    };
    let before = logs(&cluster);
    ensure!(before[0].contains("became leader"), "{}", before[0]);
    for follower in (0..NODES).filter(|node| *node != leader) {
        cluster.nodes[follower].process.kill()?;
    }
    let lost = Instant::now();
    while lost.elapsed() < OUTAGE {
        ensure!(api.call::<Value>(0, &append).await.is_err(), "an append succeeded without a quorum");
    }
    wait_for_leading(&cluster.nodes[leader], 0).await?;
    for (before, after) in before.iter().zip(logs(&cluster)) {
        let outage = &after[before.len()..];
        ensure!(outage.lines().count() < OUTAGE_LINES_LIMIT && !outage.contains("openraft"), "{outage}");
    }

    cluster.start_all().await?;
    let log = wait::until("the end of the outage is logged", async || {
        let log = cluster.nodes[leader].process.log();
        Ok(log.contains("quorum restored").then_some(log))
    })
    .await?;
    for (line, count) in [("node unreachable", 2), ("quorum lost", 1), ("quorum restored", 1)] {
        ensure!(log.matches(line).count() == count, "expected {count} of {line:?}:\n{log}");
    }
    let leader = cluster.leader().await?;
    wait_for_leading(&cluster.nodes[leader], 1).await?;
    cluster.end()
}

async fn wait_for_leading(node: &MetadataNode, value: u8) -> Result<()> {
    let sample = format!("carnax_metadata_leading {value}");
    wait::until(&sample, async || {
        let metrics = wait::get(&node.http, "/metrics").await;
        Ok(metrics.filter(|(_, text)| text.lines().any(|line| line == sample)).map(drop))
    })
    .await
}
