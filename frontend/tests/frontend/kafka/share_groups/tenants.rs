//! Members beside other callers: their permissions, quotas and large requests.

use carnax_core::access::Operation;
use serde_json::json;

use super::member::{ACCEPT, Member, heartbeat};
use super::{FORBIDDEN, INVALID_RECORD_STATE, KafkaClient, name, start, with_records};
use crate::frontend::access::{Tokens, on_groups, on_topics};

#[tokio::test(start_paused = true)]
async fn the_topics_of_a_member_neither_reach_nor_stop_another_token() {
    let frontend = start().await;
    for topic in ["a", "own", "own-dead"] {
        frontend.create_topic(topic, 1).await;
        frontend.append(topic, topic).await.unwrap();
    }
    let tokens = Tokens::new(&frontend).await;
    let grants = |prefix| {
        let on_queue = on_groups(&[Operation::Group, Operation::Alter], "g");
        vec![on_queue, on_topics(&[Operation::Read, Operation::Write], prefix)]
    };
    let worker = tokens.create(grants("own")).await;
    let (plain, redirecting) =
        (r#"{"topics":["own"]}"#, r#"{"topics":["own"],"config":{"dead.letter.topic":"own-dead"}}"#);
    tokens.call("PUT", "/v1/queues/g", &worker, redirecting).await;
    let mut kafka = KafkaClient::logged_in(&frontend, &tokens.create(grants("")).await).await;
    let join = heartbeat("m", 0).with_subscribed_topic_names(Some(vec![name("a"), name("mistyped")]));
    assert_eq!(kafka.call(1, &join).await.error_code, FORBIDDEN);
    tokens.call("PUT", "/v1/queues/g", &worker, plain).await.ok();
    assert_eq!(kafka.call(1, &join).await.error_code, 0);
    tokens.call("PUT", "/v1/queues/g", &worker, redirecting).await.problem("forbidden");

    let receive = async || tokens.call("POST", "/v1/queues/g/receive", &worker, r#"{"max":9}"#).await.ok();
    let messages = receive().await["messages"].take();
    assert_eq!((&messages[0]["value"], messages.get(1)), (&json!("own"), None));
    assert_eq!(kafka.call(1, &heartbeat("m", -1)).await.error_code, 0);
    assert_eq!(receive().await["messages"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_receive_is_charged_the_bytes_that_it_gets() {
    for is_member in [true, false] {
        let frontend = start().await;
        let config = json!({"partitions": 1, "config": {"quota.fetch.bytes.per.second": "1024"}}).to_string();
        frontend.call("PUT", "/v1/topics/a", &[], config).await;
        let mut member = Member::join(&frontend, "m").await;
        let large = "x".repeat(200_000);
        let mut values = vec!["small"; 1_000];
        values[0] = &large;
        member.kafka.call(9, &super::produce("a", super::batch(&values, super::Compression::None))).await;
        if is_member {
            assert_eq!(member.fetch(1, &[]).await, [(0, 1)]);
        } else {
            frontend.post("/v1/queues/g/receive", json!({})).await.ok();
        }
        assert!(member.fetch(1, &[]).await.is_empty());
        frontend.post("/v1/queues/g/receive", json!({})).await.problem("too_many_requests");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_acknowledgement_takes_several_commands() {
    let (frontend, mut member) = with_records(&vec!["x"; 5_001]).await;
    for _ in 0..5 {
        assert_eq!(member.fetch(1_000, &[]).await.len(), 1_000);
    }
    let mut request = member.next_acknowledgement(0, ACCEPT);
    request.topics[0].partitions[0].acknowledgement_batches[0].last_offset = 5_000;
    let before = frontend.metadata.applied();
    let response = member.kafka.call(1, &request).await;
    assert_eq!(
        response.responses[0].partitions[0].error_code, INVALID_RECORD_STATE,
        "the last one is not leased"
    );
    assert!(frontend.metadata.applied() >= before + 3);
    assert_eq!(frontend.get("/v1/queues/g").await.ok()["totals"]["acknowledged"], 5_000);
}
