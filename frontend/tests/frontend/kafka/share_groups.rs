//! Goal: members of a share group lease the records of a queue together with HTTP workers, through any frontend.

mod administration;
mod member;
mod tenants;

use std::sync::Arc;
use std::time::Duration;

use carnax_core::access::Operation;
use carnax_core::record::{Batch, BatchBuilder, Compression, DELIVER_AT_HEADER, Header, NewRecord};
use carnax_core::time::Timestamp;
use kafka_protocol::messages::share_fetch_request;
use serde_json::json;

use super::client::{KafkaClient, name, produce};
use super::{FORBIDDEN, UNKNOWN_TOPIC, on_any_port, start};
use crate::frontend::access::{Tokens, on_groups, on_topics};
use crate::frontend::fake_metadata::START;
use crate::frontend::support::{Frontend, batch, start_on_cluster};
use member::{ACCEPT, Member, REJECT, RELEASE, heartbeat, leased};

const UNKNOWN_MEMBER: i16 = 25;
const GROUP_FORBIDDEN: i16 = 30;
const INVALID_REQUEST: i16 = 42;
const INVALID_RECORD: i16 = 87;
const UNKNOWN_TOPIC_ID: i16 = 100;
const FENCED: i16 = 110;
const INVALID_RECORD_STATE: i16 = 121;
const SESSION_NOT_FOUND: i16 = 122;
const INVALID_SESSION_EPOCH: i16 = 123;
const SESSION_LIMIT: i16 = 133;

/// A frontend with the topic `a`, and a member that has joined before its records were appended as one batch.
async fn with_records(values: &[&str]) -> (Frontend, Member) {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut member = Member::join(&frontend, "m+/").await;
    let produced = member.kafka.call(9, &produce("a", batch(values, Compression::Lz4))).await;
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    (frontend, member)
}

async fn start_another(frontend: &Frontend) -> Frontend {
    start_on_cluster(frontend.metadata.clone(), Arc::clone(&frontend.store), on_any_port).await
}

#[tokio::test(start_paused = true)]
async fn members_and_an_http_worker_share_the_limits_of_their_queue() {
    let (frontend, mut member) = with_records(&["0", "1", "2", "3", "4", "5"]).await;
    let config = json!({"concurrency.max": 3, "rate.max": 1, "rate.period.ms": "10s", "rate.burst": 4});
    frontend.call("PATCH", "/v1/queues/g", &[], json!({"config": config}).to_string()).await.ok();
    let received = frontend.post("/v1/queues/g/receive", json!({"max": 1})).await.ok();
    assert_eq!(received["messages"][0]["value"], "0");

    assert_eq!(member.fetch(10, &[]).await, [(1, 1), (2, 1)], "the other slots");
    assert_eq!(member.fetch(10, &[(1, ACCEPT), (2, ACCEPT)]).await, [(3, 1)], "the last token");
    frontend.metadata.advance(Duration::from_secs(10));
    assert_eq!(member.fetch(10, &[]).await, [(4, 1)]);
}

#[tokio::test(start_paused = true)]
async fn members_and_an_http_worker_never_have_the_same_record() {
    let (frontend, mut first) = with_records(&["0", "1", "2", "3", "4", "5"]).await;
    let other = start_another(&frontend).await;
    let mut second = Member::join(&other, "second").await;
    let received = frontend.post("/v1/queues/g/receive", json!({"max": 1})).await.ok();
    assert_eq!(received["messages"][0]["value"], "0");

    let request = first.next_fetch(3, &[]);
    let fetched = first.kafka.call(1, &request).await;
    assert_eq!(
        (leased(&fetched), fetched.acquisition_lock_timeout_ms),
        (vec![(1, 1), (2, 1), (3, 1)], 30_000)
    );
    let batches = Batch::parse_all(fetched.responses[0].partitions[0].records.clone().unwrap()).unwrap();
    assert_eq!((batches.len(), batches[0].record_count()), (1, 6), "the whole batch");
    assert_eq!(second.fetch(10, &[]).await, [(4, 1), (5, 1)]);
    for offset in [0, 1] {
        assert_eq!(second.acknowledge(offset, ACCEPT).await, INVALID_RECORD_STATE);
    }

    assert_eq!(first.fetch(10, &[(1, ACCEPT), (2, RELEASE), (3, REJECT)]).await, [(2, 2)]);
    assert_eq!(first.acknowledge(1, ACCEPT).await, 0, "repeated");
    assert_eq!(first.acknowledge(2, RELEASE).await, 0);
    let received = other.post("/v1/queues/g/receive", json!({"max": 10})).await.ok();
    let messages = received["messages"].as_array().unwrap();
    assert_eq!(
        (messages.len(), &messages[0]["value"], &messages[0]["deliveries"]),
        (1, &json!("2"), &json!(3))
    );
}

#[tokio::test(start_paused = true)]
async fn a_lease_expires_unless_it_is_renewed() {
    let (frontend, mut first) = with_records(&["0", "1"]).await;
    let mut second = Member::join(&frontend, "second").await;
    assert_eq!(first.fetch(10, &[]).await, [(0, 1), (1, 1)]);
    frontend.metadata.advance(Duration::from_secs(20));
    assert_eq!(first.renew(0).await, (0, 30_000));
    frontend.metadata.advance(Duration::from_secs(20));
    assert_eq!(second.fetch(10, &[]).await, [(1, 2)]);
    assert_eq!(first.renew(1).await.0, INVALID_RECORD_STATE);
    assert_eq!(first.acknowledge(0, ACCEPT).await, 0);
    assert_eq!(first.renew(0).await.0, INVALID_RECORD_STATE);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_session_gives_its_records_to_a_waiting_member() {
    let (frontend, mut first) = with_records(&["0", "1"]).await;
    let mut second = Member::join(&frontend, "second").await;
    assert_eq!(first.fetch(10, &[]).await, [(0, 1), (1, 1)]);
    first.epoch = 0;
    assert!(first.fetch(10, &[]).await.is_empty(), "a member that opens its session again keeps its leases");

    let last = first.next_acknowledgement(0, ACCEPT).with_share_session_epoch(-1);
    let (released, closed) = tokio::join!(second.wait(), first.kafka.call(1, &last));
    assert_eq!((released, closed.responses[0].partitions[0].error_code), (vec![(1, 2)], 0));
    let request = first.next_fetch(10, &[]);
    assert_eq!(first.kafka.call(1, &request).await.error_code, SESSION_NOT_FOUND);

    drop(second);
    first.epoch = 0;
    assert_eq!(first.wait().await, [(1, 3)], "the connection was closed");
}

#[tokio::test(start_paused = true)]
async fn a_member_can_acknowledge_through_another_frontend() {
    let (frontend, mut member) = with_records(&["0", "1"]).await;
    let other = start_another(&frontend).await;
    assert_eq!(member.fetch(1, &[]).await, [(0, 1)]);
    let mut kafka = KafkaClient::connect(&other).await;
    let acknowledged = kafka.call(1, &member.next_acknowledgement(0, ACCEPT)).await;
    assert_eq!(acknowledged.responses[0].partitions[0].error_code, 0);
    assert_eq!(member.fetch(1, &[]).await, [(1, 1)]);
    assert_eq!(frontend.get("/v1/queues/g").await.ok()["partitions"][0]["start_offset"], 1);
    assert_eq!(kafka.call(1, &member.next_fetch(1, &[])).await.error_code, SESSION_NOT_FOUND);
}

#[tokio::test(start_paused = true)]
async fn a_session_reads_only_its_partitions_and_each_fails_alone() {
    let frontend = start().await;
    frontend.create_topic("a", 2).await;
    let mut member = Member::join(&frontend, "m").await;
    frontend.append("a", "in partition 0").await.unwrap();
    let mut request = member.next_fetch(10, &[]).with_max_wait_ms(25_000);
    let partition = |index| share_fetch_request::FetchPartition::default().with_partition_index(index);
    request.topics[0].partitions = vec![partition(-1), partition(1), partition(2)];
    let missing =
        share_fetch_request::FetchTopic::default().with_topic_id(vec![255u8; 16].try_into().unwrap());
    request.topics.push(missing.with_partitions(vec![partition(0)]));
    let fetched = member.kafka.call(1, &request).await;
    let partitions: Vec<_> = fetched.responses.iter().flat_map(|topic| &topic.partitions).collect();
    let errors: Vec<_> = partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(errors, [UNKNOWN_TOPIC, 0, UNKNOWN_TOPIC, UNKNOWN_TOPIC_ID]);
    assert!(partitions.iter().all(|partition| partition.acquired_records.is_empty()));

    let valid = member.next_fetch(10, &[(0, ACCEPT)]);
    for (request, error) in [
        (valid.clone().with_share_session_epoch(-2), INVALID_SESSION_EPOCH),
        (valid.clone(), SESSION_NOT_FOUND),
        (valid.clone().with_member_id(None), INVALID_REQUEST),
        (valid.with_share_session_epoch(0), INVALID_REQUEST),
    ] {
        assert_eq!(member.kafka.call(1, &request).await.error_code, error);
    }
    member.epoch = 0;
    let mut request = member.next_fetch(10, &[]);
    request.topics[0].partitions = (0..=10_000).map(partition).collect();
    assert_eq!(member.kafka.call(1, &request).await.error_code, SESSION_LIMIT);
    member.epoch = 0;
    assert_eq!(member.fetch(10, &[]).await, [(0, 1)]);
}

#[tokio::test(start_paused = true)]
async fn each_member_is_assigned_all_partitions_of_its_topics() {
    let frontend = start().await;
    frontend.create_topic("a", 2).await;
    frontend.append("a", "before the group").await.unwrap();
    let mut kafka = KafkaClient::connect(&frontend).await;
    assert_eq!(kafka.call(1, &heartbeat("m", 1)).await.error_code, UNKNOWN_MEMBER);
    assert!(Member::join(&frontend, "other").await.fetch(10, &[]).await.is_empty(), "it starts at the end");
    let joined = kafka.call(1, &heartbeat("m", 0)).await;
    assert_eq!(joined.assignment.unwrap().topic_partitions[0].partitions, [0, 1]);
    let epoch = joined.member_epoch;
    assert_eq!(kafka.call(1, &heartbeat("m", epoch + 1)).await.error_code, FENCED);

    let changed = heartbeat("m", epoch).with_subscribed_topic_names(Some(vec![name("later")]));
    assert!(kafka.call(1, &changed).await.assignment.unwrap().topic_partitions.is_empty());
    frontend.create_topic("later", 3).await;
    let assigned = kafka.call(1, &heartbeat("m", epoch)).await.assignment.unwrap();
    assert_eq!(assigned.topic_partitions[0].partitions, [0, 1, 2]);

    let many = (0..=100).map(|number| name(&format!("t{number}"))).collect();
    for topics in [None, Some(Vec::new()), Some(many)] {
        let request = heartbeat("m", 0).with_subscribed_topic_names(topics);
        assert_eq!(kafka.call(1, &request).await.error_code, INVALID_REQUEST);
    }
    assert_eq!(kafka.call(1, &heartbeat("m", -1)).await.member_epoch, -1);
    assert_eq!(kafka.call(1, &heartbeat("m", epoch)).await.error_code, UNKNOWN_MEMBER);
}

#[tokio::test(start_paused = true)]
async fn a_member_needs_the_group_and_its_topics() {
    let (frontend, owner) = with_records(&["0"]).await;
    let tokens = Tokens::new(&frontend).await;
    let (group, topic) = (on_groups(&[Operation::Group], "g"), on_topics(&[Operation::Read], "a"));
    let kafka =
        KafkaClient::logged_in(&frontend, &tokens.create(vec![group.clone(), topic.clone()]).await).await;
    let mut allowed = Member::join_with(kafka, "m").await;
    assert_eq!(allowed.fetch(1, &[]).await, [(0, 1)]);

    let kafka = KafkaClient::logged_in(&frontend, &tokens.create(vec![topic]).await).await;
    let mut member = Member { kafka, id: "m", topic_id: owner.topic_id, epoch: 0 };
    assert_eq!(member.kafka.call(1, &heartbeat("m", 0)).await.error_code, GROUP_FORBIDDEN);
    let (fetch, acknowledgement) = (member.next_fetch(1, &[]), member.next_acknowledgement(0, RELEASE));
    assert_eq!(member.kafka.call(1, &fetch).await.error_code, GROUP_FORBIDDEN);
    assert_eq!(member.kafka.call(1, &acknowledgement).await.error_code, GROUP_FORBIDDEN);

    member.kafka = KafkaClient::logged_in(&frontend, &tokens.create(vec![group]).await).await;
    assert_eq!(member.kafka.call(1, &heartbeat("m", 0)).await.error_code, FORBIDDEN);
    assert_eq!(member.kafka.call(1, &fetch).await.responses[0].partitions[0].error_code, FORBIDDEN);
    assert_eq!(member.acknowledge(0, RELEASE).await, FORBIDDEN);
    assert!(allowed.fetch(1, &[]).await.is_empty(), "nothing was released");
}

#[tokio::test(start_paused = true)]
async fn members_get_nothing_during_a_backoff_or_a_pause() {
    let (frontend, mut member) = with_records(&["0"]).await;
    frontend.call("PUT", "/v1/queues/g", &[], r#"{"topics":["a"],"config":{"backoff.ms":5000}}"#).await.ok();
    assert_eq!(member.fetch(1, &[]).await, [(0, 1)]);
    assert_eq!(member.fetch(1, &[(0, RELEASE)]).await, []);
    frontend.post("/v1/queues/g/pause", json!({})).await.ok();
    frontend.metadata.advance(Duration::from_secs(5));
    assert_eq!(member.fetch(1, &[]).await, []);
    let (leased, _) = tokio::join!(member.wait(), frontend.post("/v1/queues/g/resume", json!({})));
    assert_eq!(leased, [(0, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_header_of_a_producer_schedules_its_record() {
    let (frontend, mut member) = with_records(&["0"]).await;
    for (time, error) in [("soon".to_owned(), INVALID_RECORD), ((START + 10_000).to_string(), 0)] {
        let scheduled = [Header { key: DELIVER_AT_HEADER.into(), value: Some(time.into()) }];
        let mut builder = BatchBuilder::new(1 << 20);
        for headers in [&scheduled[..], &[]] {
            builder
                .push(&NewRecord { timestamp: Timestamp::EPOCH, key: None, value: None, headers })
                .unwrap();
        }
        let produced = member.kafka.call(9, &produce("a", builder.build(Compression::Zstd))).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, error);
    }
    assert_eq!(member.fetch(9, &[]).await, [(0, 1), (2, 1)]);
    frontend.metadata.advance(Duration::from_secs(10));
    assert_eq!(member.fetch(9, &[]).await, [(1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_member_gets_only_its_records_of_a_large_batch() {
    let (frontend, mut member) = with_records(&["first"]).await;
    let values: Vec<String> = (1..1_000).map(|offset| format!("{offset:100}")).collect();
    let large = batch(&values.iter().map(String::as_str).collect::<Vec<_>>(), Compression::None);
    member.kafka.call(9, &produce("a", large)).await;
    assert_eq!(member.fetch(1_000, &[]).await.len(), 1_000);

    // The first retry reads the whole batch, and the second one only parts of it.
    for deliveries in [2, 3] {
        let request = member.next_fetch(9, &[(7, RELEASE), (8, RELEASE), (900, RELEASE)]);
        let response = member.kafka.call(1, &request).await;
        assert_eq!(leased(&response), [7, 8, 900].map(|offset| (offset, deliveries)));
        let mut records = Vec::new();
        for sent in Batch::parse_all(response.responses[0].partitions[0].records.clone().unwrap()).unwrap() {
            sent.verify_stored().unwrap();
            for record in sent.records().unwrap().map(Result::unwrap) {
                let offset = sent.header().base_offset + i64::from(record.offset_delta);
                records.push((offset, record.timestamp.millis(), record.value.unwrap()));
            }
        }
        assert_eq!(records, [7, 8, 900].map(|offset| (offset, 999 + offset, format!("{offset:100}").into())));
    }
    frontend.stop().await;
}
