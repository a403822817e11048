//! Checks that an idle cluster sends no requests to the object store and to SQS.
//!
//! Maintenance and backup are enabled and have finished. Consumers wait at the end of every partition, a wake-up is
//! configured, and a Lambda function is running.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use carnax::{Client, Record, Start};
use carnax_lambda_runtime_emulator::{Function, http_event};
use carnax_platform::clock::SystemClock;
use carnax_sqs::MemoryQueue;
use carnax_sqs_test_server::SqsTestServer;
use serde_json::json;

use crate::bucket;
use crate::cluster::{Plan, ProcessCluster};
use crate::flights::TOPIC;
use crate::function;
use crate::report::Report;
use crate::setup::{PARTITIONS, Settings, alter_settings, start_with_topic, wait_for_wakeups};
use crate::wait;

/// Shorter than the idle period, so that long polls are repeated in it.
const POLL_WAIT: Duration = Duration::from_secs(2);
/// Several intervals of the backup and of the search for orphans.
const QUIET_PERIOD: Duration = Duration::from_secs(6);
const QUEUE: &str = "idle";
const EXPIRING: &str = "expiring";
const MERGED: &str = "merged";
/// Its appends need no upload.
const SMALL: &str = "small";
const APPENDS: u64 = 60;
/// Short intervals, so that all maintenance is finished before the idle period, and would be repeated in it.
const CLUSTER_SETTINGS: [(&str, &str); 5] = [
    ("merge.slices", "4"),
    ("delete.grace.ms", "1000"),
    ("commit.deadline.ms", "4000"),
    ("orphan.age.ms", "5000"),
    ("orphan.scan.interval.ms", "1000"),
];

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("idle");
    let queue = Arc::new(MemoryQueue::new(QUEUE, Arc::new(SystemClock::new()))?);
    let sqs = SqsTestServer::start([queue]).await;
    let plan = Plan { sqs_endpoint: Some(sqs.endpoint()), ..Plan::new(&settings.binaries) };
    let mut cluster = start_with_topic(&plan).await?;
    let client = cluster.client(&[0, 1])?;
    client.admin().put_wakeup(TOPIC, "idle", &sqs.queue_url(QUEUE), None).await?;
    alter_settings(&client, &CLUSTER_SETTINGS).await?;
    client.admin().create_topic(EXPIRING, 1, &[("retention.ms", "1000")]).await?;
    client.admin().create_topic(MERGED, 1, &[]).await?;
    client.admin().create_topic(SMALL, 1, &[("append.durability", "quorum")]).await?;
    let function = start_function(&cluster).await?;
    append_and_expire(&client).await?;
    append_and_flush(&mut cluster, &client).await?;
    wait_for_wakeups(&client).await?;
    let contents = bucket::until_clean(&mut cluster, &client).await?;
    let metrics = bucket::frontend_metrics(&cluster).await;
    let merges = metrics.get("carnax_frontend_merges_total").copied().unwrap_or_default();
    let deleted = metrics.get("carnax_frontend_dead_objects_deleted_total").copied().unwrap_or_default();
    ensure!(merges > 0.0 && deleted > 0.0, "too little maintenance: {merges} merges, {deleted} deletions");
    report.add(format!(
        "maintenance has written {merges} merged objects and deleted {deleted} objects; {} are left",
        contents.segments
    ));

    let mut consumers = Vec::new();
    for frontend in [0, 1] {
        let client = cluster.client(&[frontend])?;
        let consumer = client.consumer(TOPIC).start(Start::Latest).wait(POLL_WAIT).build().await;
        consumers.push(consumer.context("failed to start a consumer")?);
    }
    let store = cluster.store()?;
    wait::until("the backup is finished", async || {
        let before = store.requests_total();
        tokio::time::sleep(QUIET_PERIOD).await;
        Ok((store.requests_total() == before).then_some(()))
    })
    .await?;
    let store_requests = store.requests_total();
    let queue_requests = sqs.requests_total();
    ensure!(queue_requests > 0, "no wake-up event was sent");
    tokio::time::sleep(Duration::from_secs(u64::try_from(settings.rounds)?)).await;
    let new_store_requests = store.requests_total() - store_requests;
    let new_queue_requests = sqs.requests_total() - queue_requests;
    ensure!(
        new_store_requests == 0 && new_queue_requests == 0,
        "requests of an idle cluster: {new_store_requests} to the object store, {new_queue_requests} to SQS"
    );
    report.add(format!(
        "before: {store_requests} requests to the object store, {queue_requests} to SQS; \
         then none in {} s with {} long polls",
        settings.rounds,
        2 * PARTITIONS
    ));
    ensure!(function.is_alive(), "the Lambda function has exited");
    for consumer in &mut consumers {
        let records = consumer.poll(1, Duration::ZERO).await?;
        ensure!(records.is_empty(), "unexpected records: {records:?}");
    }
    drop(consumers);
    cluster.end()?;
    Ok(report)
}

/// Appends single records, so that many segments must be merged and deleted. Waits until the records with a retention
/// expire.
async fn append_and_expire(client: &Client) -> Result<()> {
    for topic in [EXPIRING, MERGED] {
        let producer = client.producer(topic).linger(Duration::ZERO).build().await?;
        for record in 0..APPENDS {
            producer.send(Record::new(record.to_string())).await?.await?;
        }
        producer.try_close().await?;
    }
    wait::until("all records have expired", async || {
        let partitions = client.admin().topic_details(EXPIRING).await?.partition_offsets;
        let have_expired = partitions.iter().all(|details| details.bounds.log_start_offset.0 == APPENDS);
        Ok(have_expired.then_some(()))
    })
    .await
}

/// Waits until the metadata nodes store small appends, and until they have moved them to the object store.
async fn append_and_flush(cluster: &mut ProcessCluster, client: &Client) -> Result<()> {
    let producer = client.producer(SMALL).linger(Duration::ZERO).build().await?;
    let leader = cluster.leader().await?;
    let address = cluster.nodes[leader].http.clone();
    let stored = async || bucket::metrics(&address).await.get("carnax_metadata_inline_bytes").copied();
    wait::until("the metadata nodes store records", async || {
        producer.send(Record::new("x")).await?.await?;
        Ok(stored().await.filter(|bytes| *bytes > 0.0))
    })
    .await?;
    producer.try_close().await.ok();
    alter_settings(client, &[("inline.bytes", "0")]).await?;
    wait::until("all records are in the object store", async || {
        Ok(stored().await.filter(|bytes| *bytes == 0.0))
    })
    .await?;
    Ok(())
}

/// Starts the Lambda function and appends a record through it. The emulator does not freeze it between events.
async fn start_function(cluster: &ProcessCluster) -> Result<Function> {
    let function = Function::start(&function::carnax_lambda(cluster)?).await;
    let function = function.context("failed to start the Lambda function")?;
    let body = json!({ "records": [{ "value": "through Lambda" }] }).to_string();
    let event = http_event::function_url("POST", &format!("/v1/topics/{TOPIC}/records"), "", Some(&body));
    let response = function.invoke(&event).await?;
    ensure!(response["statusCode"] == 200, "append through the Lambda function failed: {response}");
    Ok(function)
}
