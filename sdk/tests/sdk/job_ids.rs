//! The ids of jobs, and generated idempotency keys. `testing/jobs/` has the life of jobs in all SDKs.

use std::sync::atomic::{AtomicUsize, Ordering};

use carnax::Record;
use carnax::error::{Reason, SideEffects};
use carnax::queue::{MessageExt, MessageId};
use carnax::record::{PartitionIndex, Timestamp};
use carnax::testing::message;
use http::{Method, Response};
use http_body_util::Full;
use serde_json::json;

use crate::log::{Log, topic_id};
use crate::producing::start;
use crate::server::{Received, Reply, Server, client, client_builder, in_time};

#[tokio::test]
async fn each_record_of_an_append_or_a_producer_has_the_id_of_its_position() {
    let log = Log::new(4);
    let server = start(&log).await;
    let client = client(&server);
    let record = |number: u32| match (Record::new(number.to_string()), number % 3) {
        (record, 0) => record,
        (record, 1) => record.with_key(number.to_string()),
        (record, _) => record.to_partition(PartitionIndex(number % 4)),
    };
    let mut ids = in_time(client.topic("t").append((0..20).map(record))).await.unwrap().ids;
    let producer = in_time(client.producer("t").build()).await.unwrap();
    for number in 20..26 {
        ids.push(in_time(producer.send(record(number)).await.unwrap().id()).await.unwrap());
    }
    assert_eq!(ids.len(), 26);
    for (number, MessageId { on, offset, .. }) in ids.into_iter().enumerate() {
        assert_eq!(on.topic, topic_id(1));
        assert_eq!(
            log.values(on.partition.0 as usize)[usize::try_from(offset.0).unwrap()],
            number.to_string()
        );
    }
}

#[tokio::test]
async fn a_handler_under_test_needs_no_server_to_acknowledge() {
    let server = start(&Log::new(1)).await;
    let mut job = message(&1);
    assert!(client(&server).append().ack([&job.receipt]).send().await.unwrap().results.is_empty());
    assert!(server.received().is_empty() && job.id().is_some());
    job.receipt = "AQ".to_owned();
    assert_eq!(job.id(), None);
}

#[tokio::test]
async fn the_attempts_of_each_receive_are_numbered() {
    let requests = AtomicUsize::new(0);
    let server = Server::start(move |_: Received| {
        let empty = json!({"messages": [], "lease_ms": 1_000, "results": []}).to_string();
        let is_lost = [0, 2].contains(&requests.fetch_add(1, Ordering::SeqCst));
        std::future::ready(if is_lost {
            Reply::Disconnect
        } else {
            Reply::Response(Response::new(Full::new(empty.into())))
        })
    })
    .await;
    let queue = client(&server).queue("q");
    in_time(queue.receive().send()).await.unwrap();
    let arrival = async {
        while server.received().len() < 3 {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = in_time(arrival) => {}
        _ = queue.receive().send() => panic!("the receive was to be dropped before its retry"),
    }
    in_time(queue.receive().send()).await.unwrap();
    let received = server.received();
    let attempts =
        received.iter().map(|request| request.header("carnax-attempt").unwrap().split_once('/').unwrap());
    let (calls, numbers): (Vec<_>, Vec<_>) = attempts.unzip();
    assert_eq!(numbers, ["0", "1", "0", "1"]);
    assert!(calls[0] == calls[1] && calls[1] != calls[2] && calls[2] == calls[3], "{calls:?}");
}

#[tokio::test]
async fn an_expired_key_is_replaced_only_if_no_attempt_may_have_been_stored() {
    const CLUSTER_MS: i64 = 1_800_000_000_000;
    let deadline = |received: &Received| -> i64 {
        received.header("idempotency-key").unwrap().split('-').nth(2).unwrap().parse().unwrap()
    };
    let (log, appends) = (Log::new(1), AtomicUsize::new(0));
    let served = log.clone();
    let server = Server::start(move |received: Received| {
        let is_append = received.method == Method::POST;
        std::future::ready(if is_append && appends.fetch_add(1, Ordering::SeqCst) == 0 {
            Reply::Disconnect
        } else if is_append && deadline(&received) <= CLUSTER_MS {
            let problem = json!({
                "code": "conflict", "reason": "idempotency_key_expired", "actual": CLUSTER_MS.to_string(),
                "retryable": false, "side_effects": "none",
            });
            Reply::Response(
                Response::builder().status(409).body(Full::new(problem.to_string().into())).unwrap(),
            )
        } else {
            served.serve(&received)
        })
    })
    .await;
    let slow = Timestamp::from_millis(CLUSTER_MS - 3_600_000);
    let builder = client_builder([&server]).operation_timeout(std::time::Duration::from_secs(60));
    let topic = builder.wall_clock(move || slow).build().unwrap().topic("t");
    let error = in_time(topic.append([Record::new("0")])).await.unwrap_err();
    assert_eq!(
        (error.reason(), error.side_effects()),
        (Some(Reason::IdempotencyKeyExpired), SideEffects::Possible)
    );
    for value in ["1", "2"] {
        in_time(topic.append([Record::new(value)])).await.unwrap();
    }
    let deadlines: Vec<_> = server.received_with(&Method::POST).iter().map(deadline).collect();
    let (expired, valid) = (slow.millis() + 90_000, CLUSTER_MS + 90_000);
    assert_eq!(deadlines, [expired, expired, expired, valid, valid]);
    assert_eq!(log.values(0), ["1", "2"]);
}
