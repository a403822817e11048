//! Goal: a frontend asks the metadata nodes only for the inline slices that it needs and lacks.
//! Method: one frontend writes a backlog to a `quorum` topic, another one has an empty cache, and the fake node counts its bytes.

use std::sync::Arc;

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_metadata_state::Command;
use carnax_object_store::Verb;
use carnax_rpc::{TopicRef, TrimPartition};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::frontend::fake_metadata::InlineTraffic;
use crate::frontend::support::{Frontend, start, start_on_cluster};

const SLICES: usize = 4;
const SLICE_RECORDS: usize = 200;
const VALUE_BYTES: usize = 100;
/// The stored size of a slice, with the headers of its batch and its records.
const SLICE_BYTES_MAX: usize = SLICE_RECORDS * (VALUE_BYTES + 20);
const NO_TRAFFIC: InlineTraffic = InlineTraffic { calls: 0, bytes: 0 };

fn value(offset: usize) -> String {
    format!("{offset:>VALUE_BYTES$}")
}

fn all_values() -> Vec<String> {
    (0..SLICES * SLICE_RECORDS).map(value).collect()
}

async fn with_topic() -> Frontend {
    let writer = start().await;
    writer.metadata.allow_inline();
    let topic = json!({ "partitions": 1, "config": { "append.durability": "quorum" } });
    assert!(writer.call("PUT", "/v1/topics/t", &[], topic.to_string()).await.status.is_success());
    writer
}

/// Returns the frontend that has written the backlog.
async fn with_backlog() -> Frontend {
    let writer = with_topic().await;
    for values in all_values().chunks(SLICE_RECORDS) {
        let records = Vec::from_iter(values.iter().map(|value| json!({ "value": value })));
        writer.post("/v1/topics/t/partitions/0/records", json!({ "records": records })).await.ok();
    }
    assert_eq!(writer.store.calls(Verb::PutIfAbsent), 0, "all segments are inline");
    writer
}

async fn create_queue(frontend: &Frontend) {
    let queue = json!({ "topics": ["t"], "start": "earliest" });
    assert!(frontend.call("PUT", "/v1/queues/q", &[], queue.to_string()).await.status.is_success());
}

async fn receive_one(frontend: &Frontend) -> Value {
    frontend.post("/v1/queues/q/receive", json!({ "max": 1 })).await.ok()["messages"][0]["value"].clone()
}

#[track_caller]
fn assert_one_call(frontend: &Frontend, slices: usize) {
    let InlineTraffic { calls, bytes } = frontend.metadata.take_inline_traffic();
    assert_eq!(calls, 1);
    assert!(
        (slices * SLICE_RECORDS * VALUE_BYTES..slices * SLICE_BYTES_MAX).contains(&bytes),
        "{bytes} bytes"
    );
}

#[tokio::test(start_paused = true)]
async fn concurrent_and_repeated_reads_move_a_backlog_once() {
    let writer = with_backlog().await;
    let reader = writer.start_another().await;
    assert_eq!(join_all((0..5).map(|_| reader.values("t"))).await, vec![all_values(); 5]);
    assert_one_call(&reader, SLICES);

    for frontend in [&reader, &writer] {
        assert_eq!(frontend.values("t").await, all_values());
        assert_eq!(frontend.metadata.take_inline_traffic(), NO_TRAFFIC);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_of_ten_records_reads_only_their_slice() {
    let writer = with_backlog().await;
    let reader = writer.start_another().await;
    let fetched = reader.get("/v1/topics/t/partitions/0/records?offset=0&max_records=10").await.ok();
    assert_eq!(fetched["records"][9]["value"], value(9));
    assert_one_call(&reader, 1);
}

#[tokio::test(start_paused = true)]
async fn single_jobs_move_their_slice_once_and_never_to_its_writer() {
    let writer = with_backlog().await;
    create_queue(&writer).await;
    assert_eq!(receive_one(&writer).await, value(0));
    assert_eq!(writer.metadata.take_inline_traffic(), NO_TRAFFIC);

    let reader = writer.start_another().await;
    for offset in 1..20 {
        assert_eq!(receive_one(&reader).await, value(offset));
    }
    assert_one_call(&reader, 1);
}

#[tokio::test(start_paused = true)]
async fn a_few_new_records_need_no_call_besides_their_plan() {
    let writer = with_topic().await;
    create_queue(&writer).await;
    let reader = writer.start_another().await;
    writer.append("t", "job").await.unwrap();
    assert_eq!(receive_one(&reader).await, "job");
    writer.append("t", "record").await.unwrap();
    assert_eq!(reader.values("t").await, ["job", "record"]);

    let InlineTraffic { calls, bytes } = reader.metadata.take_inline_traffic();
    assert!(calls == 0 && bytes > 0, "{calls} calls, {bytes} bytes");
}

#[tokio::test(start_paused = true)]
async fn a_frontend_without_room_in_its_cache_reads_all_records() {
    let writer = with_backlog().await;
    let store = Arc::clone(&writer.store);
    let reader =
        start_on_cluster(writer.metadata.clone(), store, |settings| settings.fetch.cache_bytes = 1).await;
    assert_eq!(reader.values("t").await, all_values());
}

/// A frontend with an empty cache, whose first read of inline slices comes just after their flush.
async fn reader_behind_flush() -> Frontend {
    let writer = with_backlog().await;
    let flush = writer.metadata.prepare_flush(writer.store.inner()).await;
    writer.metadata.apply_before_inline_read(flush);
    writer.start_another().await
}

#[track_caller]
fn assert_slices_were_gone(frontend: &Frontend) {
    let InlineTraffic { calls, bytes } = frontend.metadata.take_inline_traffic();
    assert!(calls > 0 && bytes == 0, "{calls} calls, {bytes} bytes");
}

#[tokio::test(start_paused = true)]
async fn a_fetch_plans_again_after_a_flush() {
    let reader = reader_behind_flush().await;
    assert_eq!(reader.values("t").await, all_values());
    assert_slices_were_gone(&reader);
}

#[tokio::test(start_paused = true)]
async fn a_receive_plans_again_after_a_flush() {
    let reader = reader_behind_flush().await;
    create_queue(&reader).await;
    assert_eq!(receive_one(&reader).await, value(0));
    assert_slices_were_gone(&reader);
}

#[tokio::test(start_paused = true)]
async fn a_search_for_an_offset_plans_again_after_a_flush() {
    for at in ["earliest", "0"] {
        let reader = reader_behind_flush().await;
        let found = reader.get(&format!("/v1/topics/t/partitions/0/offsets?at={at}")).await.ok();
        assert!(found["offset"] == 0 && found["timestamp"].is_i64(), "{found}");
        assert_slices_were_gone(&reader);
    }
}

/// A frontend with an empty cache, whose first read of inline slices comes just after the first of them is trimmed.
async fn reader_behind_trim() -> Frontend {
    let writer = with_backlog().await;
    writer.metadata.apply_before_inline_read(Command::TrimPartition(TrimPartition {
        topic: TopicRef { name: "t".parse().unwrap(), id: None },
        partition: PartitionIndex(0),
        before: Offset(SLICE_RECORDS as u64),
    }));
    writer.start_another().await
}

#[tokio::test(start_paused = true)]
async fn records_that_are_trimmed_after_their_plan_are_an_error_only_for_a_client_that_has_named_them() {
    let path = "/v1/topics/t/partitions/0/records";
    reader_behind_trim().await.get(&format!("{path}?offset=0")).await.problem("offset_below_log_start");

    for position in ["at=earliest", "last=1000"] {
        let fetched = reader_behind_trim().await.get(&format!("{path}?{position}")).await.ok();
        assert_eq!(fetched["records"][0]["offset"], SLICE_RECORDS, "{position}");
    }
}
