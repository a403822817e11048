//! Goal: clients that do not read their responses, stop within a request, or have given up their requests, do not affect others.
//! Method: responses that are larger than the buffers of a connection.

use std::time::Duration;

use carnax_core::record::Compression;
use carnax_platform::network::Connection;
use kafka_protocol::messages::{ApiVersionsRequest, FetchRequest};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::time::sleep;

use super::client::{KafkaClient, fetch, produce};
use super::fetches::{batches, fetch_partitions};
use super::logins::{connect, warnings};
use super::{on_any_port, start, start_with};
use crate::frontend::support::{Frontend, batch, in_time, wait_until};

const MIB: i32 = 1 << 20;
const BATCHES: usize = 16;

/// Starts a frontend whose topic `t` has 16 MB.
async fn start_with_records(fetch_memory_mib: u64) -> Frontend {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.fetch.fetch_memory_bytes = fetch_memory_mib << 20;
        // Only a lack of memory closes connections.
        settings.http.write_timeout = Duration::from_secs(3_600);
    })
    .await;
    frontend.create_topic("t", 1).await;
    let request = produce("t", batch(&[&"x".repeat(1_000_000)], Compression::None));
    let mut kafka = connect(&frontend, "").await;
    for _ in 0..BATCHES {
        assert_eq!(kafka.call(9, &request).await.responses[0].partition_responses[0].error_code, 0);
    }
    frontend
}

/// Sends fetches, and waits for the start of the first response.
async fn stall(frontend: &Frontend, client_id: &str, requests: usize) -> KafkaClient {
    let mut kafka = connect(frontend, client_id).await;
    for _ in 0..requests {
        kafka.send(12, &fetch("t", 0, 16 * MIB, 0)).await;
    }

    let mut stream = BufReader::new(kafka.stream);
    assert!(!in_time("a response starts", stream.fill_buf()).await.unwrap().is_empty());
    KafkaClient { stream: Connection::new(stream), ..kafka }
}

async fn fetched_batches(frontend: &Frontend) -> usize {
    let fetched = KafkaClient::connect(frontend).await.call(12, &fetch("t", 0, 16 * MIB, 0)).await;
    assert_eq!(fetched.responses[0].partitions[0].error_code, 0);
    batches(&fetched)[0].len()
}

#[tokio::test(start_paused = true)]
async fn responses_get_smaller_while_others_are_not_read() {
    let frontend = start_with_records(64).await;
    let mut stalled = vec![stall(&frontend, "slow", 10).await];
    assert_eq!(fetched_batches(&frontend).await, BATCHES, "a connection holds one response");
    for _ in 0..20 {
        stalled.push(stall(&frontend, "slow", 1).await);
    }
    assert!((1..BATCHES).contains(&fetched_batches(&frontend).await));
    assert_eq!(batches(&stalled[0].receive::<FetchRequest>(12).await)[0].len(), BATCHES);
    drop(stalled);
    wait_until("the memory is released", async || fetched_batches(&frontend).await == BATCHES).await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_connection_is_closed_if_another_one_waits_for_its_memory() {
    let frontend = start_with_records(16).await;
    let stalled = stall(&frontend, "stalled", 1).await;
    assert_eq!(fetched_batches(&frontend).await, 1);
    assert!(matches!(&warnings("stalled")[..], [line] if line.contains("does not read its response")));
    drop(stalled);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn half_sent_appends_give_way_to_others_and_the_wait_is_reported() {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.append.append_memory_bytes = 32 << 20;
        settings.http.body_timeout = Duration::from_secs(3_600);
    })
    .await;
    frontend.create_topic("t", 1).await;
    frontend.metadata.take_outcomes();

    let mut stalled = Vec::new();
    for _ in 0..4 {
        let mut kafka = KafkaClient::connect(&frontend).await;
        let start_of_produce = [&(32 * MIB).to_be_bytes()[..], &[0, 0, 0, 9], &[0; 100]].concat();
        kafka.stream.write_all(&start_of_produce).await.unwrap();
        stalled.push(kafka);
    }
    sleep(Duration::from_millis(100)).await;

    let mut kafka = KafkaClient::connect(&frontend).await;
    let produced = kafka.call(9, &produce("t", batch(&["x"], Compression::None))).await;
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    for kafka in &mut stalled {
        kafka.assert_closed().await;
    }

    let appends = &frontend.reported().await["append"];
    assert!(appends.slow > 0 && appends.stalled > 0, "{appends:?}");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_if_another_request_waits_for_its_memory() {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.fetch.fetch_memory_bytes = 128 * 1024;
    })
    .await;
    frontend.create_topic("t", 100).await;
    let request = fetch_partitions(&(0..100).collect::<Vec<_>>(), MIB, MIB);
    let mut polling = KafkaClient::connect(&frontend).await;
    polling.send(12, &request.clone().with_max_wait_ms(i32::MAX)).await;
    wait_until("the first fetch waits", async || frontend.metadata.plan_count() > 0).await;
    let fetched = KafkaClient::connect(&frontend).await.call(12, &request).await;
    assert_eq!(fetched.responses[0].partitions.len(), 100);
    let received = tokio::time::timeout(Duration::from_secs(20), polling.receive::<FetchRequest>(12)).await;
    assert_eq!(received.unwrap().responses[0].partitions.len(), 100);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_append_is_not_stored_after_its_client_has_given_it_up() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.call(3, &ApiVersionsRequest::default()).await;
    // The appends wait behind a long poll.
    kafka.send(12, &fetch("t", 0, MIB, 25_000)).await;
    for (value, acks) in [("given up", -1), ("without acknowledgement", 0)] {
        kafka.send(9, &produce("t", batch(&[value], Compression::None)).with_acks(acks)).await;
    }
    drop(kafka);
    wait_until("a record is stored", async || !frontend.values("t").await.is_empty()).await;
    assert_eq!(frontend.values("t").await, ["without acknowledgement"]);
    frontend.stop().await;
}
