//! Compares a cluster with the raw object store, with a plain proxy and with s2-lite, on one machine and in one run.
//!
//! Every figure is relative to a reference that ran at nearly the same time. Other programs are started in the network
//! namespace of this one, because some of them listen on all addresses.

mod programs;
mod results;
mod single_records;
mod small_appends;
mod tool;

use std::time::Duration;

use anyhow::{Context, Result};
use carnax_s3_test_server::Latency;

use crate::bucket;
use crate::cluster::{Plan, ProcessCluster, S3Bucket};
use crate::report::Report;
use crate::setup::{BenchmarkPart, Settings};
use programs::{Proxy, S2Lite, Store};
use results::{Goal, Results};
use tool::Tool;

/// Appends per second of the only writer, which is less than any budget for uploads.
const WRITER_RATE: &str = "3";
/// The writer needs this many times as long as the other measurements for a meaningful 99th percentile.
const WRITER_DURATION_FACTOR: u32 = 30;
/// Enough for 64 writers without an upload.
const INLINE_BYTES_PER_SECOND: &str = "2MiB";
/// The default of the metadata nodes.
const BACKUP_INTERVAL_MS: &str = "10000";
/// The rate at which s2-lite writes to its store with a flush interval of 5 ms.
const PUTS_PER_SECOND: &str = "200";

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let writer_duration = Duration::from_secs(u64::try_from(settings.rounds)?);
    let duration = (writer_duration / WRITER_DURATION_FACTOR).max(Duration::from_secs(1));
    let programs = &settings.other_programs;
    let mut results = Results::default();
    let store = match &programs.weed {
        Some(weed) => Some(Store::start(weed).await?),
        None => None,
    };
    let is_selected = |part| settings.parts.is_empty() || settings.parts.contains(&part);
    if is_selected(BenchmarkPart::Latency) {
        compare_latency(settings, writer_duration, store.as_ref(), &mut results).await?;
    }
    if is_selected(BenchmarkPart::Small) {
        let mut plan = plan(settings, None);
        plan.variables.push(("CARNAX_INLINE_BYTES_PER_SECOND", INLINE_BYTES_PER_SECOND.to_owned()));
        let cluster = ProcessCluster::start(&plan).await?;
        small_appends::compare(&cluster, writer_duration / 6, &mut results).await?;
        cluster.end()?;
        let cluster = ProcessCluster::start(&self::plan(settings, None)).await?;
        small_appends::measure_default(&cluster, writer_duration / 6, &mut results).await?;
        cluster.end()?;
    }
    let Some(store) = store else {
        results.leave_out("throughput", "--weed");
        return Ok(results.report());
    };
    match &programs.s2 {
        _ if !is_selected(BenchmarkPart::Records) => {}
        Some(s2) => {
            let s2 = S2Lite::start(s2, &store.bucket("s2")).await?;
            compare_records(settings, duration, &store, &s2, &mut results).await?;
        }
        None => results.leave_out("s2-lite", "--s2"),
    }
    // The last part, because the disk then writes gigabytes, which delays the fsyncs of the metadata nodes.
    if is_selected(BenchmarkPart::Throughput) {
        compare_throughput(settings, duration, &store, &mut results).await?;
    }
    Ok(results.report())
}

/// One writer whose appends are too rare to share an upload. Measures a store that responds like Amazon S3 and a fast
/// one at the same time, because both are nearly idle.
async fn compare_latency(
    settings: &Settings,
    duration: Duration,
    store: Option<&Store>,
    results: &mut Results,
) -> Result<()> {
    let write = async |bucket, latency: Option<Latency>| {
        let cluster = ProcessCluster::start(&plan(settings, bucket)).await?;
        if let Some(latency) = latency {
            cluster.store()?.set_latency(latency);
        }
        let rows = Tool::new(settings, &cluster).writer(duration, WRITER_RATE).await?;
        cluster.end()?;
        anyhow::Ok(rows)
    };
    let with_fast_store = async {
        match store {
            Some(store) => write(Some(store.bucket("latency")), None).await.map(Some),
            None => Ok(None),
        }
    };
    let latency = Latency::S3 { seed: settings.seed };
    let (slow, fast) = tokio::try_join!(write(None, Some(latency)), with_fast_store)?;
    let (append, put) = (slow.get("append")?, slow.get("raw put")?);
    let name = "one writer, latency of S3";
    results.compare_ms(name, "p50", append.p50_ms, put.p50_ms, Goal::AtMost(put.p50_ms + 5.0));
    results.compare_ms(name, "p99", append.p99_ms, put.p99_ms, Goal::AtMost(put.p99_ms));
    let puts = append.store_requests.context("no count of requests")? / f64::from(append.calls);
    results.add(name, "PUTs per append", puts, Goal::AtMost(1.05));
    if let Some(fast) = fast {
        let (append, put) = (fast.get("append")?, fast.get("raw put")?);
        results.compare_ms("one writer", "p50", append.p50_ms, put.p50_ms, Goal::AtMost(put.p50_ms + 3.0));
    }
    Ok(())
}

async fn compare_throughput(
    settings: &Settings,
    duration: Duration,
    store: &Store,
    results: &mut Results,
) -> Result<()> {
    // The second frontend is only there for its empty cache. If it merged, the store would do more work for one side of
    // the comparisons than for the other.
    let plan = Plan { only_first_maintains: true, ..plan(settings, Some(store.bucket("throughput"))) };
    let cluster = ProcessCluster::start(&plan).await?;
    let tool = Tool::new(settings, &cluster);
    for (callers, parts) in [("64", "append"), ("8", "append"), ("16", "append,catch-up")] {
        let rows = tool.throughput(duration, callers, parts, None).await?;
        let name = format!("{callers} callers of 1 MiB");
        results.compare_rows(&name, "raw PUT", rows.get("append")?, rows.get("raw put")?, 0.9);
        if callers == "64" {
            compare_merged_bytes(&cluster, results).await?;
        }
        if parts != "append" {
            results.compare_rows("catch-up", "raw GET", rows.get("catch-up")?, rows.get("raw get")?, 0.0);
        }
    }
    // With a new topic: the records of the other comparisons would be merged meanwhile.
    let rows = tool.throughput(duration * 2, "16", "guarantees", None).await?;
    let (idempotent, plain) = (rows.get("produce, idempotent")?, rows.get("produce, plain")?);
    results.compare_rows("idempotence", "plain", idempotent, plain, 0.97);
    if let Some(nginx) = &settings.other_programs.nginx {
        let proxy = Proxy::start(nginx).await?;
        let rows = tool.throughput(duration, "16", "append,catch-up", Some(&proxy)).await?;
        let (append, put) = (rows.get("append")?, rows.get("raw put")?);
        let (fetch, get) = (rows.get("catch-up")?, rows.get("raw get")?);
        results.compare_rows("catch-up", "nginx", fetch, get, 0.9);
        results.compare_cpu("append", append, put)?;
        results.compare_cpu("catch-up", fetch, get)?;
    } else {
        results.leave_out("nginx", "--nginx");
    }
    cluster.end()
}

/// The work of merges while appends have saturated the frontend. It limits the throughput that they can have taken.
async fn compare_merged_bytes(cluster: &ProcessCluster, results: &mut Results) -> Result<()> {
    let metrics = bucket::frontend_metrics(cluster).await;
    let bytes = |name: &str| metrics.get(name).with_context(|| format!("no metric {name}"));
    let share = bytes("carnax_frontend_merged_bytes_total")? / bytes("carnax_frontend_appended_bytes_total")?;
    results.add("64 callers of 1 MiB", "bytes merged per byte appended", share, Goal::AtMost(0.05));
    Ok(())
}

/// Many writers of single records, with equal requests to one frontend and to s2-lite.
async fn compare_records(
    settings: &Settings,
    duration: Duration,
    store: &Store,
    s2: &S2Lite,
    results: &mut Results,
) -> Result<()> {
    let mut plan = Plan { frontends: 1, ..plan(settings, Some(store.bucket("records"))) };
    plan.variables.push(("CARNAX_PUTS_PER_SECOND", PUTS_PER_SECOND.to_owned()));
    let cluster = ProcessCluster::start(&plan).await?;
    let comparison = single_records::compare(&cluster, s2, duration).await?;
    let name = "64 writers of one record";
    results.compare(name, "records/s of s2-lite", comparison.carnax, comparison.s2, comparison.ratios, 1.0);
    cluster.end()
}

/// A cluster with the default settings, unlike those of the other scenarios.
fn plan(settings: &Settings, bucket: Option<S3Bucket>) -> Plan {
    let variables = vec![("CARNAX_BACKUP_INTERVAL_MS", BACKUP_INTERVAL_MS.to_owned())];
    Plan { linger: None, bucket, variables, ..Plan::new(&settings.binaries) }
}
