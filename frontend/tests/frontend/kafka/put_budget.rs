//! Goal: blocked writers do not wait for the shared PUT budget, over HTTP and Kafka, unless the operator has set a rate.
//! Method: a frontend with the default budget of S3 and slow uploads; count uploads and waits.

use std::time::Duration;

use carnax_core::record::Compression;
use carnax_object_store::{Fault, Verb};
use kafka_protocol::messages::ProduceRequest;
use tokio::time::sleep;

use super::client::{KafkaClient, produce};
use super::{on_any_port, start_with};
use crate::frontend::support::{Frontend, Response, batch};

const ROUNDS: u64 = 100;

async fn start(puts_per_second: Option<f64>) -> Frontend {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.object_store = "s3://bucket".parse().unwrap();
        settings.append.puts_per_second = puts_per_second;
    })
    .await;
    frontend.create_topic("a", 1).await;
    frontend.store.script(Verb::PutIfAbsent, [Fault::delay(Duration::from_millis(45)); 200]);
    frontend
}

async fn append(frontend: &Frontend) -> Response {
    let response = frontend.call("POST", "/v1/topics/a/records", &[], r#"{"records":[{"value":"x"}]}"#).await;
    response.ok();
    response
}

fn has_waited(response: &Response) -> bool {
    let timing = response.header("server-timing");
    assert!(timing.starts_with("append;dur="), "{timing}");
    !timing.ends_with(", put-budget;dur=0.0")
}

#[tokio::test(start_paused = true)]
async fn an_http_loop_waits_for_the_default_budget_only_until_it_is_recognized() {
    let frontend = start(None).await;
    let mut waits = Vec::new();
    for round in 0..ROUNDS {
        waits.extend(has_waited(&append(&frontend).await).then_some(round));
    }

    assert!(matches!(waits[..], [_] | [_, _]), "{waits:?}");
    assert_eq!(frontend.metric("blocked_uploads_total").await, ROUNDS - 1 - waits.last().unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_caller_with_pauses_and_a_loop_with_an_explicit_rate_learn_that_they_wait() {
    for (puts_per_second, pause_ms) in [(None, 120), (Some(4.0), 0)] {
        let frontend = start(puts_per_second).await;
        for _ in 0..ROUNDS {
            append(&frontend).await;
            sleep(Duration::from_millis(pause_ms)).await;
        }

        let last = append(&frontend).await;
        assert!(has_waited(&last) && last.header("server-timing").contains("--puts-per-second"));
        let without_wait = frontend.metric("put_budget_wait_seconds_bucket{le=\"0.0005\"}").await;
        assert!(without_wait < ROUNDS / 2, "{without_wait}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_kafka_producer_with_a_full_window_gets_one_upload_for_each_window() {
    let request = produce("a", batch(&["x".repeat(1_000).as_str(); 16], Compression::None));
    for window in [1, 5] {
        let frontend = start(None).await;
        let mut kafka = KafkaClient::connect(&frontend).await;
        for _ in 0..window {
            kafka.send(9, &request).await;
        }
        for _ in 0..ROUNDS * window {
            kafka.receive::<ProduceRequest>(9).await;
            kafka.send(9, &request).await;
        }

        let uploads = frontend.store.calls(Verb::PutIfAbsent);
        assert!(uploads <= ROUNDS + 10, "window {window}: {uploads}");
        assert!(frontend.metric("blocked_uploads_total").await >= uploads - 15, "window {window}");
    }
}
