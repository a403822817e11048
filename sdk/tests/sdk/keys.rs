//! One key. The tests with a real server are in `external`.

mod external;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use carnax::admin::PutQueue;
use carnax::error::{ErrorCode, SideEffects};
use carnax::record::{Offset, PartitionIndex};
use carnax::{Record, RequestError};
use http::Method;
use serde_json::json;

use crate::log::Log;
use crate::server::{Received, Reply, Server, client, client_builder, in_time};

/// A partition with the offsets 0 to 4 in a transaction, which ends after this many reads. It may have a record of the key.
async fn behind_transaction(reads: u32, has_key: bool) -> Server {
    let (log, count) = (Log::new(1), Arc::new(AtomicU32::new(0)));
    log.change(|state| state.partitions[0].next = 5);
    Server::start(move |request: Received| {
        std::future::ready(if request.param("key_base64").is_some() {
            let end = if count.fetch_add(1, Ordering::SeqCst) < reads { 0 } else { 5 };
            let record = (has_key && end > 0).then(|| json!({ "offset": 3, "timestamp": 0, "value": null }));
            Reply::json(&json!({ "records": record.as_slice(), "next_offset": end, "high_watermark": end }))
        } else {
            log.serve(&request)
        })
    })
    .await
}

#[tokio::test]
async fn an_append_waits_for_an_open_transaction_without_further_appends() {
    let append = async |client: carnax::Client| {
        in_time(client.topic("t").key("k").append_if_unchanged([Record::new("v")], None)).await
    };
    let server = behind_transaction(6, false).await;
    assert_eq!(append(client(&server)).await.unwrap(), Offset(5));
    assert_eq!(server.received_with(&Method::POST).len(), 2);

    let server = behind_transaction(6, true).await;
    let error = append(client(&server)).await.unwrap_err();
    assert!(error.is(ErrorCode::ConditionFailed));
    assert_eq!((error.expected(), error.actual()), (None, Some("3")));

    let server = behind_transaction(u32::MAX, false).await;
    let builder = client_builder([&server]).operation_timeout(Duration::from_secs(3));
    let retry = carnax::client::RetrySettings::default();
    let error = append(builder.retry(retry).build().unwrap()).await.unwrap_err();
    assert!(error.is(ErrorCode::Unavailable) && error.to_string().contains("open transaction"), "{error}");
    assert_eq!((error.retryable(), error.side_effects()), (true, SideEffects::None));
}

#[tokio::test]
async fn invalid_records_and_keys_are_not_sent() {
    let server = behind_transaction(0, false).await;
    let topic = client(&server).topic("t");
    let record = Record::new("v");
    for (key, records) in [
        ("k", vec![]),
        ("k", vec![record.clone().with_key("other")]),
        ("k", vec![record.clone().to_partition(PartitionIndex(1))]),
        (&"k".repeat(4_097), vec![record]),
    ] {
        let result = in_time(topic.key(key).append_if_unchanged(records, None)).await;
        assert!(matches!(result, Err(RequestError::Invalid { .. })), "{result:?}");
    }
    assert!(server.received_with(&Method::POST).is_empty());
}

#[tokio::test]
async fn the_calls_of_handles_can_run_in_a_task() {
    let server = behind_transaction(0, false).await;
    let client = client(&server);
    let calls = tokio::spawn(async move {
        let (topic, record) = (client.topic("t"), Record::new("v"));
        topic.declare(1, &[]).await.unwrap_err();
        client.queue("q").declare(&PutQueue::new(["t"])).await.unwrap_err();
        assert_eq!(topic.key("k").latest().await.unwrap(), None);
        assert_eq!(topic.key("k").append_if_unchanged([record.clone()], None).await.unwrap(), Offset(5));
        topic.append([record]).await.unwrap().results[0].base_offset
    });
    assert_eq!(in_time(calls).await.unwrap(), Offset(6));
}
