//! Goal: parsed requests and large responses count towards the memory limits.
//! Method: a request whose upload never ends holds its memory, and then a second one is refused.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::http::content_type;
use carnax_core::record::Compression;
use carnax_object_store::{Fault, Verb};
use serde_json::json;

use crate::frontend::support::{DEADLINE, batch, start, start_with, wait_until};

#[tokio::test(start_paused = true)]
async fn many_small_records_and_batches_count_with_their_size_in_memory() {
    // Each body has less than a tenth of the memory.
    let records = json!({"records": vec![json!({"topic": "t", "value": ""}); 10_000]}).to_string();
    let batches = batch(&[""], Compression::None).repeat(5_000);
    for (path, media_type, body) in [
        ("/v1/append", content_type::JSON, Bytes::from(records)),
        ("/v1/topics/t/partitions/0/records", content_type::BATCHES, Bytes::from(batches)),
    ] {
        let frontend = start_with(|settings| {
            settings.append.append_memory_bytes = 4 << 20;
            settings.append.upload_deadline = 2 * DEADLINE;
            settings.http.body_bytes_max = 1 << 20;
        });
        let frontend = Arc::new(frontend.await);
        frontend.create_topic("t", 1).await;
        frontend.store.script(Verb::PutIfAbsent, [Fault::delay(2 * DEADLINE)]);
        let sender = Arc::clone(&frontend);
        let send = move || {
            let (sender, body) = (Arc::clone(&sender), body.clone());
            async move { sender.call("POST", path, &[("content-type", media_type)], body).await }
        };
        let first = tokio::spawn(send());
        wait_until("the upload starts", async || frontend.store.calls(Verb::PutIfAbsent) == 1).await;
        send().await.problem("too_many_requests");
        first.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn records_are_encoded_at_once_if_there_is_no_memory_to_keep_them_parsed() {
    let frontend = start_with(|settings| {
        settings.append.append_memory_bytes = 200_000;
        settings.http.body_bytes_max = 100_000;
    });
    let frontend = frontend.await;
    frontend.create_topic("t", 1).await;
    let record = json!({"value": "v", "headers": [["a", null], ["", ""], ["a", "b"]]});
    frontend.post("/v1/topics/t/records", json!({"records": vec![record.clone(); 1_000]})).await.ok();
    let fetched = frontend.get("/v1/topics/t/partitions/0/records").await.ok();
    assert_eq!(fetched["records"][999]["headers"], record["headers"]);
}

#[tokio::test(start_paused = true)]
async fn parsed_documents_count_until_their_requests_end() {
    let frontend = start_with(|settings| {
        settings.calls.deadline = DEADLINE;
        // Otherwise a request may wait for the check of tokens, before its body is read.
        settings.serves_only_itself = true;
    });
    let frontend = frontend.await;
    frontend.create_topic("t", 1).await;
    // Without a quorum, each request waits for its deadline.
    frontend.metadata.set_quorum_lost(true);
    let body = Bytes::from(format!("{{\"partitions\":1{}}}", " ".repeat(1_000_000)));
    let requests = (0..20).map(|_| Box::pin(frontend.call("PUT", "/v1/topics/u", &[], body.clone())));
    futures::future::select_all(requests).await.0.problem("too_many_requests");
}

#[tokio::test(start_paused = true)]
async fn an_error_does_not_repeat_a_long_input() {
    let frontend = start().await;
    frontend.create_topic("t", 1).await;
    let response = frontend.post("/v1/topics/t/records", json!({"ä".repeat(500_000): 1})).await;
    assert!(response.problem("malformed")["detail"].as_str().unwrap().contains("expected `records`"));
    assert!(response.body.len() < 10_000);
}
