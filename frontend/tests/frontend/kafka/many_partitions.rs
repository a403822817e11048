//! Goal: a fetch of many partitions needs few GETs, queries and plans.
//! Method: a second frontend, with an empty cache, reads what the first one wrote; the store and the metadata node count.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::record::Compression;
use carnax_metadata_state::FeatureLevel;
use carnax_object_store::{Fault, FaultStore, MemoryStore, Verb};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use serde_json::json;

use super::client::{KafkaClient, produce};
use super::fetches::{batches, fetch_partitions};
use super::on_any_port;
use crate::frontend::fake_metadata::FakeMetadata;
use crate::frontend::fetching::reading::append;
use crate::frontend::support::{Frontend, batch, start_on_cluster, start_with, wait_until};

const MIB: i32 = 1 << 20;

/// Writes objects with one batch for each partition, and returns a frontend that has none of them.
async fn cold_frontend(partitions: u32, objects: usize, batch_bytes: usize) -> Frontend {
    let writer = start_with(|_| {}).await;
    writer.create_topic("t", partitions).await;
    for _ in 0..objects {
        append(&writer, partitions, batch_bytes).await;
    }
    let cold = start_on_cluster(writer.metadata.clone(), Arc::clone(&writer.store), on_any_port).await;
    writer.stop().await;
    cold
}

/// A fetch with the default limits of Kafka consumers.
fn fetch_all(partitions: i32) -> FetchRequest {
    fetch_partitions(&(0..partitions).collect::<Vec<_>>(), MIB, 50 * MIB)
}

fn batch_counts(response: &FetchResponse) -> Vec<usize> {
    batches(response).iter().map(Vec::len).collect()
}

async fn append_to(frontend: &Frontend, partition: usize) {
    let path = format!("/v1/topics/t/partitions/{partition}/records");
    frontend.post(&path, json!({ "records": [{ "value": "v" }] })).await.ok();
}

#[tokio::test(start_paused = true)]
async fn a_thousand_partitions_need_one_query_and_one_get_for_each_object() {
    let frontend = cold_frontend(1_000, 16, 10).await;
    let (gets, queries) = (frontend.store.calls(Verb::Get), frontend.metadata.plan_count());
    let fetched = KafkaClient::connect(&frontend).await.call(12, &fetch_all(1_000)).await;
    assert_eq!(batch_counts(&fetched), [16; 1_000]);
    assert_eq!((frontend.store.calls(Verb::Get) - gets, frontend.metadata.plan_count() - queries), (16, 1));
}

#[tokio::test(start_paused = true)]
async fn the_gets_of_a_fetch_start_together() {
    let frontend = cold_frontend(20, 16, 10).await;
    let gets = frontend.store.calls(Verb::Get);
    frontend.store.script(Verb::Get, [Fault::delay(Duration::from_secs(3_600)); 16]);
    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.send(12, &fetch_all(20)).await;
    wait_until("all GETs are sent", async || frontend.store.calls(Verb::Get) == gets + 16).await;
    assert_eq!(frontend.metric("cache_misses_total").await, 16, "none has timed out");
}

#[tokio::test(start_paused = true)]
async fn adjacent_blocks_of_different_partitions_share_a_get() {
    let frontend = cold_frontend(30, 1, 300_000).await;
    let gets = frontend.store.calls(Verb::Get);
    let fetched = KafkaClient::connect(&frontend).await.call(12, &fetch_all(30)).await;
    assert_eq!(batch_counts(&fetched), [1; 30]);
    assert_eq!(frontend.store.calls(Verb::Get) - gets, 1, "for 9 MB");
}

#[tokio::test(start_paused = true)]
async fn partitions_get_their_whole_limits_in_the_order_of_the_request() {
    let frontend = cold_frontend(3, 3, 10_000).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for order in [[0, 1, 2], [2, 0, 1]] {
        let fetched = kafka.call(12, &fetch_partitions(&order, 25_000, 35_000)).await;
        assert_eq!(batch_counts(&fetched), [2, 1, 0]);
        let fetched = kafka.call(12, &fetch_partitions(&order, MIB, 45_000)).await;
        assert_eq!(batch_counts(&fetched), [3, 1, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_repeats_its_fetch_starves_no_partition_of_a_consumer() {
    let frontend = cold_frontend(4, 40, 10_000).await;
    let mut consumer = KafkaClient::connect(&frontend).await;
    let mut repeater = KafkaClient::connect(&frontend).await;
    let mut order = [0, 1, 2, 3];
    let mut offsets = [0; 4];
    for _ in 0..100 {
        let mut request = fetch_partitions(&order, 11_000, 11_000);
        for (wanted, partition) in request.topics[0].partitions.iter_mut().zip(order) {
            wanted.fetch_offset = offsets[partition.unsigned_abs() as usize];
        }
        for (count, partition) in batch_counts(&consumer.call(12, &request).await).into_iter().zip(order) {
            offsets[partition.unsigned_abs() as usize] += i64::try_from(count).unwrap();
        }

        order.rotate_left(1);
        repeater.call(12, &fetch_partitions(&[0], 11_000, 11_000)).await;
    }
    assert!(offsets.iter().all(|offset| *offset >= 10), "{offsets:?}");
}

#[tokio::test(start_paused = true)]
async fn consumers_share_their_plans_in_any_order_of_partitions() {
    let frontend = cold_frontend(4, 0, 0).await;
    let mut consumers = futures::future::join_all((0..200).map(|_| KafkaClient::connect(&frontend))).await;
    let mut order = [0, 1, 2, 3];
    let mut expected = Vec::new();
    for consumer in &mut consumers {
        order.rotate_left(1);
        consumer.send(12, &fetch_partitions(&order, MIB, MIB).with_max_wait_ms(25_000)).await;
        expected.push(order.map(|partition| usize::from(partition == 2)));
    }
    wait_until("the fetches have planned", async || frontend.metadata.plan_count() >= 2).await;
    append_to(&frontend, 2).await;
    for (consumer, expected) in consumers.iter_mut().zip(expected) {
        assert_eq!(batch_counts(&consumer.receive::<FetchRequest>(12).await), expected);
    }
    let queries = frontend.metadata.plan_count();
    // The first plan of a fetch is shared only with fetches that arrive at the same time.
    assert!(queries <= 100, "{queries} queries; 400 without sharing");
}

#[tokio::test(start_paused = true)]
async fn a_silent_feed_hides_no_acknowledged_record() {
    let frontend = cold_frontend(20, 0, 0).await;
    frontend.metadata.set_feed_silent(true);
    for (partition, partitions, wait_ms) in [(0, 16, 1), (1, 20, 0), (2, 20, 1)] {
        let mut kafka = KafkaClient::connect(&frontend).await;
        let mut request = fetch_all(partitions).with_max_wait_ms(wait_ms);
        request.topics[0].partitions[..partition].iter_mut().for_each(|earlier| earlier.fetch_offset = 1);
        assert_eq!(batch_counts(&kafka.call(12, &request).await)[partition], 0);
        append_to(&frontend, partition).await;
        let counts = batch_counts(&kafka.call(12, &request).await);
        assert_eq!(counts[partition], 1, "{partitions} partitions, {wait_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_remembered_partition_does_not_hide_that_its_topic_was_recreated() {
    let frontend = cold_frontend(20, 0, 0).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let request = fetch_all(20).with_max_wait_ms(10);
    assert_eq!(batch_counts(&kafka.call(12, &request).await), [0; 20]);
    let other = frontend.start_another().await;
    assert!(other.call("DELETE", "/v1/topics/t", &[], "").await.status.is_success());
    other.create_topic("t", 20).await;
    append_to(&other, 7).await;
    assert_eq!(batch_counts(&kafka.call(12, &request).await)[7], 1);
}

#[tokio::test(start_paused = true)]
async fn at_level_16_partitions_beyond_the_inline_bytes_of_a_query_are_read_by_the_next_fetch() {
    let metadata = FakeMetadata::start_at_level(FeatureLevel(16)).await;
    let frontend =
        start_on_cluster(metadata, Arc::new(FaultStore::new(MemoryStore::new())), on_any_port).await;
    frontend.metadata.allow_inline();
    let rate = json!({ "settings": { "inline.bytes.per.second": 32 << 20 } });
    frontend.call("PATCH", "/v1/cluster/settings", &[], rate.to_string()).await.ok();
    let topic = json!({ "partitions": 200, "config": { "append.durability": "quorum" } });
    assert!(frontend.call("PUT", "/v1/topics/t", &[], topic.to_string()).await.status.is_success());
    let mut kafka = KafkaClient::connect(&frontend).await;
    let mut append = produce("t", batch(&[&"x".repeat(100_000)], Compression::None));
    for partition in 0..200 {
        append.topic_data[0].partition_data[0].index = partition;
        assert_eq!(kafka.call(9, &append).await.responses[0].partition_responses[0].error_code, 0);
    }
    // The first appends are uploaded, until the frontend knows the feature level.
    assert!(frontend.store.calls(Verb::PutIfAbsent) < 20, "the metadata node has more than 16 MiB");
    let mut request = fetch_all(200);
    // A marker that skips records would count as a batch.
    let first = batch_counts(&kafka.call(12, &request).await);
    let read = first.iter().take_while(|count| **count == 1).count();
    assert!((160..170).contains(&read) && first[read..].iter().all(|count| *count == 0), "{first:?}");
    request.topics[0].partitions.drain(..read);
    assert_eq!(batch_counts(&kafka.call(12, &request).await), vec![1; 200 - read]);
}
