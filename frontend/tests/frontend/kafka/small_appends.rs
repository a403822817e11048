//! Goal: on `quorum` topics, a writer that waits goes the cheaper way without a budget, and the others share uploads.
//! Method: producers with a window of requests, each with a batch of the Java client's size; count the uploads.

use std::time::Duration;

use carnax_core::record::Compression;
use carnax_frontend::Settings;
use carnax_object_store::{Fault, Verb};
use kafka_protocol::messages::ProduceRequest;
use serde_json::json;
use tokio::time::sleep;

use super::client::{KafkaClient, produce};
use super::on_any_port;
use crate::frontend::support::{DEADLINE, Frontend, batch, start_with};

const BATCH_BYTES: usize = 16_000;
/// About 8 MB, which is far more than the default inline budget holds.
const BATCHES: usize = 500;

async fn start(change: impl FnOnce(&mut Settings)) -> Frontend {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        change(settings);
    })
    .await;
    frontend.metadata.allow_inline();
    let topic = json!({"partitions": 1, "config": {"append.durability": "quorum"}});
    assert!(frontend.call("PUT", "/v1/topics/q", &[], topic.to_string()).await.status.is_success());
    frontend
}

/// Sends batches with this many in flight, checks their offsets, and returns the number of uploads.
async fn write(frontend: &Frontend, batches: usize, bytes: usize, window: usize) -> u64 {
    let mut kafka = KafkaClient::connect(frontend).await;
    let request = produce("q", batch(&[&"x".repeat(bytes)], Compression::None));
    for turn in 0..batches + window {
        if let Some(offset) = turn.checked_sub(window) {
            let response = kafka.receive::<ProduceRequest>(9).await;
            let partition = &response.responses[0].partition_responses[0];
            assert_eq!((partition.error_code, partition.base_offset), (0, i64::try_from(offset).unwrap()));
        }
        if turn < batches {
            kafka.send(9, &request).await;
        }
    }
    frontend.store.calls(Verb::PutIfAbsent)
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_waits_needs_no_upload_and_usage_shows_the_price() {
    for window in [1, 5] {
        let frontend = start(|_| ()).await;
        assert_eq!(write(&frontend, BATCHES, BATCH_BYTES, window).await, 0, "window {window}");

        let usage = frontend.get("/v1/usage/small-appends").await.ok();
        assert_eq!(usage["total"]["bytes"], frontend.get("/v1/usage").await.ok()["traffic"]["bytes_in"]);
        assert_eq!(usage["topics"], json!([{"topic": "q", "cost": usage["total"]}]));
        let [dollars, saving] =
            ["dollars", "saving_dollars"].map(|name| usage["total"][name].as_f64().unwrap());
        assert!(0.0 < saving && saving < dollars, "{usage}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_does_not_wait_shares_uploads() {
    let frontend = start(|settings| settings.append.linger = Some(DEADLINE / 200)).await;
    let uploads = write(&frontend, BATCHES, BATCH_BYTES, 50).await;
    assert!((1..100).contains(&uploads), "{uploads}");
}

#[tokio::test(start_paused = true)]
async fn no_small_append_passes_an_upload_to_its_partition() {
    let frontend = start(|_| ()).await;
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_secs(2))]);
    let large = produce("q", batch(&[&"x".repeat(140_000)], Compression::None)).with_acks(0);
    KafkaClient::connect(&frontend).await.send(9, &large).await;
    sleep(Duration::from_secs(1)).await;

    // Both may come from the application that has sent the first record.
    let mut kafka = KafkaClient::connect(&frontend).await;
    let small = produce("q", batch(&["later"], Compression::None));
    let (response, offset) = tokio::join!(kafka.call(9, &small), frontend.append("q", "later"));
    assert!(response.responses[0].partition_responses[0].base_offset > 0 && offset.unwrap() > 0);
}

#[tokio::test(start_paused = true)]
async fn an_explicit_rate_applies_to_all_writers() {
    let frontend = start(|settings| settings.append.inline_bytes_per_second = Some(1_000)).await;
    assert!(write(&frontend, 50, BATCH_BYTES, 5).await > 0);
}

#[tokio::test(start_paused = true)]
async fn appends_beyond_the_limit_of_the_nodes_are_uploaded_in_order() {
    let frontend = start(|_| ()).await;
    let rate = json!({"settings": {"inline.bytes.per.second": 100_000}});
    frontend.call("PATCH", "/v1/cluster/settings", &[], rate.to_string()).await.ok();

    assert!(write(&frontend, 100, BATCH_BYTES, 5).await > 0);
    let stored = frontend.metric("inline_bytes_total").await;
    assert!((300_000..600_000).contains(&stored), "{stored}");
}

#[tokio::test(start_paused = true)]
async fn large_appends_of_a_writer_that_waits_do_not_wait_for_the_shared_budget() {
    let frontend = start(|settings| settings.object_store = "s3://bucket".parse().unwrap()).await;

    // With these pauses, the writer is not blocked, and exceeds the shared rate.
    for _ in 0..60 {
        let large = "x".repeat(140_000);
        frontend.append("q", &large).await.unwrap();
        sleep(Duration::from_millis(120)).await;
    }
    assert_eq!(frontend.metric("blocked_uploads_total").await, 60);
    assert_eq!(frontend.metric("put_budget_wait_seconds_sum").await, 0);
}
