//! Goal: Kafka clients and HTTP clients exchange records in both directions, with the same permissions and limits.
//! Method: a small Kafka client, with messages encoded by the crate `kafka-protocol`, against a frontend with a fake
//! metadata node.

mod abandoned;
mod absent;
mod batches;
mod brokers;
pub(crate) mod client;
mod configs;
mod consumer_groups;
mod fetch_sessions;
mod fetches;
mod holes;
mod logins;
mod many_partitions;
mod many_topics;
mod metadata;
mod old_versions;
mod outages;
mod outcomes;
mod predecessors;
mod put_budget;
mod quotas;
mod recreated_topics;
mod refusals;
mod repeated;
mod replays;
mod scram;
mod share_groups;
mod small_appends;
mod stalled;
mod tools;
mod topic_ids;
mod topics;
mod transactions;

use std::time::Duration;

use bytes::{Buf, Bytes};
use carnax_core::access::Operation;
use carnax_core::record::{BatchBuilder, Compression, Header, NewRecord};
use carnax_core::time::Timestamp;
use carnax_frontend::Settings;
use http::StatusCode;
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, GroupId, JoinGroupRequest, ListOffsetsRequest, MetadataRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest, create_topics_request, join_group_request,
    list_offsets_request, metadata_request,
};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::access::{Tokens, on_topics};
use super::support::{Frontend, batch, start_on_cluster, start_with};
use client::{KafkaClient, fetch, name, produce, text};

const TOO_LARGE: i16 = 10;
const OUT_OF_RANGE: i16 = 1;
const UNKNOWN_TOPIC: i16 = 3;
const FORBIDDEN: i16 = 29;
const MEMBER_ID_REQUIRED: i16 = 79;

pub(crate) fn on_any_port(settings: &mut Settings) {
    settings.kafka.kafka_listen = Some("127.0.0.1:0".to_owned());
}

async fn start() -> Frontend {
    start_with(on_any_port).await
}

#[tokio::test(start_paused = true)]
async fn records_are_the_same_over_both_protocols_in_every_codec() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    for (index, compression) in (0i64..).zip(Compression::ALL) {
        let mut builder = BatchBuilder::new(1 << 20);
        let headers = [Some(Bytes::from_static(b"1")), None].map(|value| Header { key: "h".into(), value });
        let time = Timestamp::from_millis(1_700_000_000_000 + index);
        for value in [Some(b"value".as_slice()), None] {
            let record = NewRecord { timestamp: time, key: Some(b"key"), value, headers: &headers };
            builder.push(&record).unwrap();
        }
        let produced = kafka.call(9, &produce("a", builder.build(compression))).await;
        let produced = &produced.responses[0].partition_responses[0];
        assert_eq!((produced.error_code, produced.base_offset), (0, 2 * index), "{compression}");

        let path = format!("/v1/topics/a/partitions/0/records?offset={}", 2 * index);
        let records = frontend.get(&path).await.ok()["records"].clone();
        let headers = json!([["h", "1"], ["h", null]]);
        let record = json!({"offset": 2 * index, "timestamp": time.millis(), "key": "key", "value": "value", "headers": headers});
        assert_eq!(records[0], record, "{compression}");
        assert_eq!(records[1]["value"], json!(null));
    }
    frontend.append("a", "over HTTP").await.unwrap();
    // An offset within a batch returns the whole batch, and each batch has its offset.
    let fetched = kafka.call(12, &fetch("a", 3, 1 << 20, 0)).await;
    let partition = &fetched.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.high_watermark, partition.last_stable_offset), (0, 11, 11));
    let batches = carnax_core::record::Batch::parse_all(partition.records.clone().unwrap()).unwrap();
    let offsets: Vec<_> = batches.iter().map(|batch| batch.header().base_offset).collect();
    assert_eq!(offsets, [2, 4, 6, 8, 10]);
    batches.iter().for_each(|batch| batch.verify().unwrap());
    let last = batches.last().unwrap().records().unwrap().next().unwrap().unwrap();
    assert_eq!(last.value.as_deref(), Some(b"over HTTP".as_slice()));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn pipelined_appends_keep_their_order_and_share_segments() {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.append.linger = Some(Duration::from_millis(300));
    })
    .await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    // The first request is a large one.
    let values: Vec<String> = (0..20).map(|number| "x".repeat(100_000 / (number + 1))).collect();
    for value in &values {
        kafka.send(9, &produce("a", batch(&[value], Compression::None))).await;
    }
    for offset in 0..20 {
        let produced = kafka.receive::<kafka_protocol::messages::ProduceRequest>(9).await;
        assert_eq!(produced.responses[0].partition_responses[0].base_offset, offset);
    }
    assert_eq!(frontend.values("a").await, values);
    assert!(frontend.metric("segments_total").await < 10, "appends do not wait for each other");

    // Without acknowledgement, there is no response: the next one belongs to the next request.
    kafka.send(9, &produce("a", batch(&["silent"], Compression::None)).with_acks(0)).await;
    let fetched = kafka.call(12, &fetch("a", 20, 1 << 20, 0)).await;
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 21, "it follows the append");
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn each_partition_of_an_append_succeeds_or_fails_alone() {
    let frontend = start().await;
    let topic = r#"{"partitions":1,"config":{"max.message.bytes":1024}}"#;
    assert_eq!(frontend.call("PUT", "/v1/topics/a", &[], topic).await.status, StatusCode::CREATED);
    let mut kafka = KafkaClient::connect(&frontend).await;
    let mut corrupt = batch(&["corrupt"], Compression::None).to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    let large = batch(&["x".repeat(1_024).as_str()], Compression::None);
    let errors = [
        (produce("a", corrupt.into()), 2),
        (produce("a", large), TOO_LARGE),
        (produce("a", Bytes::from_static(b"short")), 87),
        (produce("missing", batch(&["x"], Compression::None)), UNKNOWN_TOPIC),
        (produce("a", Bytes::new()), 87),
    ];
    for (mut request, error) in errors {
        request.topic_data.extend(produce("a", batch(&["valid"], Compression::None)).topic_data);
        let produced = kafka.call(9, &request).await;
        let partition = |topic: usize| &produced.responses[topic].partition_responses[0];
        assert_eq!(partition(0).error_code, error, "{produced:?}");
        assert_eq!(partition(0).error_message.is_some(), error != 0, "{produced:?}");
        assert_eq!(partition(1).error_code, 0, "{produced:?}");
    }
    assert_eq!(frontend.values("a").await, ["valid"; 5]);

    // Clients learn which records of a refused batch are invalid.
    let topic = r#"{"partitions":1,"config":{"cleanup.policy":"compact"}}"#;
    assert_eq!(frontend.call("PUT", "/v1/topics/compacted", &[], topic).await.status, StatusCode::CREATED);
    let mut builder = BatchBuilder::new(1 << 20);
    for key in [Some(b"key".as_slice()), None, Some(b"key"), None] {
        let time = Timestamp::from_millis(1_000);
        builder.push(&NewRecord { timestamp: time, key, value: None, headers: &[] }).unwrap();
    }
    let produced = kafka.call(9, &produce("compacted", builder.build(Compression::Lz4))).await;
    let partition = &produced.responses[0].partition_responses[0];
    let positions: Vec<_> = partition.record_errors.iter().map(|error| error.batch_index).collect();
    assert_eq!((partition.error_code, positions), (87, vec![1, 3]));
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn records_above_the_limit_for_requests_are_refused_alone() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let mut request = produce("a", vec![0; 20_000_000].into());
    request.topic_data.extend(produce("a", batch(&["x"], Compression::None)).topic_data);
    let topics = kafka.call(9, &request).await.responses;
    let errors: Vec<_> = topics.iter().map(|topic| topic.partition_responses[0].error_code).collect();
    assert_eq!(errors, [TOO_LARGE, 0]);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_records() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let empty = kafka.call(11, &fetch("a", 0, 1 << 20, 1)).await;
    assert!(empty.responses[0].partitions[0].records.as_ref().is_none_or(Bytes::is_empty));
    let at_once = kafka.call(11, &fetch("a", 0, 1 << 20, i32::MAX).with_min_bytes(0)).await;
    assert_eq!(at_once, empty);
    kafka.send(11, &fetch("a", 0, 1 << 20, 25_000)).await;
    frontend.append("a", "new").await.unwrap();
    let fetched = kafka.receive::<kafka_protocol::messages::FetchRequest>(11).await;
    assert!(fetched.responses[0].partitions[0].records.as_ref().unwrap().remaining() > 60);
    let beyond = kafka.call(11, &fetch("a", 2, 1 << 20, 25_000)).await;
    assert_eq!(beyond.responses[0].partitions[0].error_code, OUT_OF_RANGE);
    let missing = kafka.call(11, &fetch("missing", 0, 1 << 20, 25_000)).await;
    assert_eq!(missing.responses[0].partitions[0].error_code, UNKNOWN_TOPIC);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn topics_are_created_explicitly_or_by_use() {
    let frontend = start_with(|settings| {
        on_any_port(settings);
        settings.kafka.kafka_advertise = Some("kafka.example:9092".to_owned());
        settings.kafka.kafka_auto_create_partitions = 3;
    })
    .await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let topic =
        |name: &str| metadata_request::MetadataRequestTopic::default().with_name(Some(client::name(name)));
    let wanted = Some(vec![topic("a"), topic("in valid")]);
    let request = MetadataRequest::default().with_topics(wanted).with_allow_auto_topic_creation(false);
    let found = kafka.call(9, &request).await;
    assert_eq!(found.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [UNKNOWN_TOPIC, 17]);
    let found = kafka.call(9, &request.with_allow_auto_topic_creation(true)).await;
    assert_eq!(found.topics[0].partitions.len(), 3);
    assert_eq!(found.topics[0].partitions[0].leader_id, found.brokers[0].node_id);
    assert_eq!((found.brokers[0].host.as_str(), found.brokers[0].port), ("kafka.example", 9092));

    let topic = |name: &str, partitions| {
        create_topics_request::CreatableTopic::default()
            .with_name(client::name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(3)
    };
    let config = |name: &str, value: &str| {
        let entry = create_topics_request::CreatableTopicConfig::default();
        vec![entry.with_name(text(name)).with_value(Some(text(value)))]
    };
    let topics = vec![
        topic("b", 6).with_configs(config("min.insync.replicas", "2")),
        topic("a", 3),
        topic("c", 0),
        topic("d", 1).with_configs(config("unknown", "1")),
        topic("..", 1),
    ];
    let created = kafka.call(7, &CreateTopicsRequest::default().with_topics(topics)).await;
    let errors: Vec<_> = created.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(errors, [0, 36, 37, 40, 17]);
    assert_eq!(created.topics[0].num_partitions, 6);
    let listed = kafka.call(1, &MetadataRequest::default().with_topics(None)).await;
    let names: Vec<_> = listed.topics.iter().map(|topic| topic.name.clone().unwrap()).collect();
    assert_eq!(names, [name("a"), name("b")]);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn offsets_are_found_by_time() {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    // Timestamps 1,000 to 1,002, and 1,000 again.
    for values in [["0", "1", "2"].as_slice(), &["3"]] {
        kafka.call(9, &produce("a", batch(values, Compression::Zstd))).await;
    }
    for (time, expected) in [
        (-1, (4, -1)),
        (-2, (0, -1)),
        (-3, (2, 1_002)),
        (-4, (0, -1)),
        (-5, (-1, -1)),
        (1_001, (1, 1_001)),
        (0, (0, 1_000)),
        (1_003, (-1, -1)),
    ] {
        let partition = list_offsets_request::ListOffsetsPartition::default().with_timestamp(time);
        let topic = list_offsets_request::ListOffsetsTopic::default()
            .with_name(name("a"))
            .with_partitions(vec![partition]);
        let found = kafka.call(10, &ListOffsetsRequest::default().with_topics(vec![topic])).await;
        let found = &found.topics[0].partitions[0];
        assert_eq!((found.offset, found.timestamp), expected, "{time}");
    }
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_client_learns_its_member_id_before_it_joins() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text("readers")))
        .with_session_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let (first, second) = (kafka.call(5, &request).await, kafka.call(5, &request).await);
    assert_eq!((first.error_code, second.error_code), (MEMBER_ID_REQUIRED, MEMBER_ID_REQUIRED));
    assert!(!first.member_id.is_empty() && first.member_id != second.member_id);
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_token_is_the_password_and_grants_the_same_permissions() {
    let frontend = start().await;
    frontend.create_topic("allowed", 1).await;
    frontend.create_topic("other", 1).await;
    let tokens = Tokens::new(&frontend).await;
    let grants = vec![on_topics(&[Operation::Describe, Operation::Read, Operation::Write], "allowed")];
    let token = tokens.create(grants).await;

    let mut kafka = KafkaClient::connect(&frontend).await;
    kafka.call(3, &ApiVersionsRequest::default()).await;
    kafka.send(9, &MetadataRequest::default()).await;
    kafka.assert_closed().await;

    let mut kafka = KafkaClient::connect(&frontend).await;
    let handshake = |mechanism| SaslHandshakeRequest::default().with_mechanism(text(mechanism));
    assert_eq!(kafka.call(1, &handshake("GSSAPI")).await.error_code, 33);
    let accepted = kafka.call(1, &handshake("PLAIN")).await;
    assert_eq!(
        (accepted.error_code, accepted.mechanisms),
        (0, ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].map(text).into())
    );
    let authenticate = |password: &str| {
        SaslAuthenticateRequest::default().with_auth_bytes(format!("\0user\0{password}").into())
    };
    assert_eq!(kafka.call(2, &authenticate("carnax_wrong")).await.error_code, 58);
    assert_eq!(kafka.call(2, &authenticate(&token)).await.error_code, 0);
    let large = "x".repeat(100_000);
    for (topic, error) in [("allowed", 0), ("other", FORBIDDEN)] {
        let produced = kafka.call(9, &produce(topic, batch(&[&large], Compression::None))).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, error);
        let fetched = kafka.call(12, &fetch(topic, 0, 1 << 20, 0)).await;
        assert_eq!(fetched.responses[0].partitions[0].error_code, error);
    }
    let listed = kafka.call(9, &MetadataRequest::default().with_topics(None)).await;
    assert_eq!(listed.topics.len(), 1);
    let id = token.split('_').nth(1).unwrap();
    let authorization = format!("Bearer {}", tokens.admin);
    let headers = [("authorization", authorization.as_str())];
    let revoked = frontend.call("DELETE", &format!("/v1/tokens/{id}"), &headers, "").await;
    assert_eq!(revoked.status, StatusCode::OK, "{revoked:?}");
    frontend.clock.advance(Duration::from_secs(10));
    kafka.send(9, &MetadataRequest::default()).await;
    kafka.assert_closed().await;
    frontend.stop().await;
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_close_only_their_connection() {
    let frontend = start().await;
    let mut other = KafkaClient::connect(&frontend).await;
    let negative_length = (-1i32).to_be_bytes().to_vec();
    let claimed_length = [i32::MAX.to_be_bytes().as_slice(), &[0; 8]].concat();
    let unknown_api = [10i32.to_be_bytes().as_slice(), &999i16.to_be_bytes(), &[0; 8]].concat();
    let metadata = [3i16.to_be_bytes(), 4i16.to_be_bytes()].concat();
    let length = 18i32.to_be_bytes();
    let huge_array = [&length, metadata.as_slice(), &[0; 4], &[0xff; 2], &i32::MAX.to_be_bytes(), &[0; 4]];
    for bytes in [negative_length, claimed_length, unknown_api, huge_array.concat()] {
        let mut kafka = KafkaClient::connect(&frontend).await;
        kafka.stream.write_all(&bytes).await.unwrap();
        kafka.assert_closed().await;
    }
    // A client that is newer than the server.
    other.stream.write_all(&[0, 0, 0, 8, 0, 18, 0, 99, 0, 0, 0, 1]).await.unwrap();
    let refused = other.receive::<ApiVersionsRequest>(0).await;
    assert_eq!(refused.error_code, 35);
    assert!(refused.api_keys.iter().any(|api| api.api_key == 18 && api.max_version >= 3));
    frontend.stop().await;
}
