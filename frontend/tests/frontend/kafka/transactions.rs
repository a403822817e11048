//! Goal: the records of a transaction become readable together or not at all, in both of Kafka's protocols.
//! Method: a producer that sends each request by itself, so that tests can repeat, delay and change them.

mod admin;
mod blocked;
mod ending;
mod errors;
mod offsets;
mod operators;
mod readers;
mod tables;
mod waits;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use carnax_core::checksum::crc32c;
use carnax_core::error_code::ErrorCode;
use carnax_core::record::Compression;
use carnax_object_store::Verb;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ApiVersionsRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
    ProducerId, TransactionalId,
};
use serde_json::json;

use super::client::{KafkaClient, name, produce, text};
use super::start;
use crate::frontend::fake_metadata::CommitFault;
use crate::frontend::support::{Frontend, batch};

const COMMIT: bool = true;
const ABORT: bool = false;
const TIMEOUT_MS: i32 = 60_000;

const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;
const PRODUCER_FENCED: i16 = 90;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    V1,
    /// Produce adds its partition, and each transaction has its own epoch.
    V2,
}

/// A transactional producer that writes to partition 0 of its topics. Its methods return error codes.
struct Producer {
    kafka: KafkaClient,
    protocol: Protocol,
    id: TransactionalId,
    producer_id: ProducerId,
    epoch: i16,
    /// The next sequence, by epoch and topic.
    sequences: BTreeMap<(i16, String), i32>,
}

impl Producer {
    /// A producer that has no producer id yet.
    fn new(kafka: KafkaClient, id: &str, protocol: Protocol) -> Self {
        let id = TransactionalId(text(id));
        Self { kafka, protocol, id, producer_id: ProducerId(-1), epoch: -1, sequences: BTreeMap::new() }
    }

    async fn open(frontend: &Frontend, id: &str, protocol: Protocol) -> Self {
        let mut producer = Self::new(KafkaClient::connect(frontend).await, id, protocol);
        assert_eq!(producer.init(4, TIMEOUT_MS).await, 0);
        producer
    }

    /// The same producer on a new connection.
    async fn elsewhere(&self, frontend: &Frontend) -> Self {
        let kafka = KafkaClient::connect(frontend).await;
        Self { kafka, id: self.id.clone(), sequences: self.sequences.clone(), ..*self }
    }

    async fn init(&mut self, version: i16, timeout_ms: i32) -> i16 {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch);
        let opened = self.kafka.call(version, &request).await;
        if opened.error_code == 0 {
            (self.producer_id, self.epoch) = (opened.producer_id, opened.producer_epoch);
        }
        opened.error_code
    }

    async fn add(&mut self, topic: &str) -> i16 {
        self.add_all(3, &[(topic, &[0])]).await[0]
    }

    /// Returns the errors in order of topic and partition.
    async fn add_all(&mut self, version: i16, topics: &[(&str, &[i32])]) -> Vec<i16> {
        let topics = topics.iter().map(|(topic, partitions)| {
            AddPartitionsToTxnTopic::default().with_name(name(topic)).with_partitions(partitions.to_vec())
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer_id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(topics.collect());
        let topics = self.kafka.call(version, &request).await.results_by_topic_v3_and_below;
        topics
            .iter()
            .flat_map(|topic| &topic.results_by_partition)
            .map(|one| one.partition_error_code)
            .collect()
    }

    /// The next batch for a topic.
    fn batch(&mut self, topic: &str, value: &str) -> Bytes {
        let next = self.sequences.entry((self.epoch, topic.to_owned())).or_default();
        let mut records = BytesMut::from(batch(&[value], Compression::None));
        records[22] |= 0x10;
        records[43..51].copy_from_slice(&self.producer_id.0.to_be_bytes());
        records[51..53].copy_from_slice(&self.epoch.to_be_bytes());
        records[53..57].copy_from_slice(&next.to_be_bytes());
        *next += 1;
        with_checksum(records)
    }

    fn request(&self, topic: &str, records: Bytes) -> ProduceRequest {
        produce(topic, records).with_transactional_id(Some(self.id.clone()))
    }

    /// Returns the error and the offset.
    async fn produce(&mut self, topic: &str, records: Bytes) -> (i16, i64) {
        let version = if self.protocol == Protocol::V1 { 10 } else { 12 };
        let request = self.request(topic, records);
        let produced = self.kafka.call(version, &request).await;
        let partition = &produced.responses[0].partition_responses[0];
        (partition.error_code, partition.base_offset)
    }

    /// Adds a record to the transaction, as a client would. Returns its offset.
    async fn send(&mut self, topic: &str, value: &str) -> i64 {
        if self.protocol == Protocol::V1 {
            assert_eq!(self.add(topic).await, 0);
        }
        let records = self.batch(topic, value);
        let (error, offset) = self.produce(topic, records).await;
        assert_eq!(error, 0, "{value}");
        offset
    }

    fn end_request(&self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer_id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit)
    }

    async fn end(&mut self, commit: bool) -> i16 {
        let version = if self.protocol == Protocol::V1 { 3 } else { 5 };
        let request = self.end_request(commit);
        let ended = self.kafka.call(version, &request).await;
        if ended.error_code == 0 && self.protocol == Protocol::V2 {
            (self.producer_id, self.epoch) = (ended.producer_id, ended.producer_epoch);
        }
        ended.error_code
    }
}

fn with_checksum(mut records: BytesMut) -> Bytes {
    let checksum = crc32c(&records[21..]);
    records[17..21].copy_from_slice(&checksum.to_be_bytes());
    records.freeze()
}

/// A frontend with the topics `a` and `b`.
async fn start_with_topics() -> Frontend {
    let frontend = start().await;
    frontend.create_topic("a", 1).await;
    frontend.create_topic("b", 1).await;
    frontend
}

#[tokio::test(start_paused = true)]
async fn a_commit_shows_all_records_and_an_abort_none() {
    for (protocol, last_epoch) in [(Protocol::V1, 0), (Protocol::V2, 3)] {
        let frontend = start_with_topics().await;
        let mut producer = Producer::open(&frontend, "x", protocol).await;
        assert_eq!(producer.epoch, 0, "Flink stops its search for transactions at this epoch");
        for (offset, value, outcome, visible) in
            [(0, "0", COMMIT, &["0"][..]), (1, "1", ABORT, &["0"]), (2, "2", COMMIT, &["0", "2"])]
        {
            let before = frontend.values("a").await;
            assert_eq!((producer.send("a", value).await, producer.send("b", value).await), (offset, offset));
            assert_eq!(frontend.values("a").await, before);
            let uploads = frontend.store.calls(Verb::PutIfAbsent);
            assert_eq!(producer.end(outcome).await, 0);
            assert_eq!(frontend.store.calls(Verb::PutIfAbsent), uploads);
            assert_eq!(frontend.values("a").await, visible);
            assert_eq!(frontend.values("b").await, visible);
        }
        assert_eq!(producer.epoch, last_epoch);
    }
}

#[tokio::test(start_paused = true)]
async fn units_of_several_transactions_and_of_none_share_a_segment() {
    let frontend = start_with_topics().await;
    let mut kept = Producer::open(&frontend, "kept", Protocol::V2).await;
    let mut dropped = Producer::open(&frontend, "dropped", Protocol::V2).await;
    // The three batches of one request are in one segment.
    let mut request = kept.request("a", batch(&["plain"], Compression::None));
    request.topic_data.extend(produce("b", kept.batch("b", "kept")).topic_data);
    request.topic_data.extend(produce("a", kept.batch("a", "kept")).topic_data);
    // These may be in other segments of the same commit.
    let records = dropped.batch("b", "dropped");
    let (produced, (error, _)) = tokio::join!(kept.kafka.call(12, &request), dropped.produce("b", records));
    assert!(produced.responses.iter().all(|topic| topic.partition_responses[0].error_code == 0));
    assert_eq!((error, dropped.end(ABORT).await), (0, 0));
    assert_eq!(frontend.values("a").await, ["plain"]);
    assert_eq!(kept.end(COMMIT).await, 0);
    assert_eq!(frontend.values("a").await, ["plain", "kept"]);
    assert_eq!(frontend.values("b").await, ["kept"]);
}

#[tokio::test(start_paused = true)]
async fn small_appends_of_a_transaction_are_stored_once_and_without_an_upload() {
    let frontend = start().await;
    frontend.metadata.allow_inline();
    let topic = json!({"partitions": 1, "config": {"append.durability": "quorum"}});
    frontend.call("PUT", "/v1/topics/q", &[], topic.to_string()).await;
    let mut producer = Producer::open(&frontend, "x", Protocol::V2).await;
    frontend.metadata.script([CommitFault::LoseReply]);
    let records = producer.batch("q", "once");
    for _ in 0..2 {
        assert_eq!(producer.produce("q", records.clone()).await, (0, 0));
    }
    assert_eq!(frontend.store.calls(Verb::PutIfAbsent), 0);

    // The unit keeps its transaction if it has to be uploaded after all.
    frontend.metadata.refuse_inline();
    assert_eq!(producer.send("q", "uploaded").await, 1);
    assert_eq!(frontend.values("q").await, [""; 0]);
    assert_eq!(producer.end(COMMIT).await, 0);
    assert_eq!(frontend.values("q").await, ["once", "uploaded"]);
}

#[tokio::test(start_paused = true)]
async fn batches_behind_a_failed_one_are_repeated_in_order() {
    const NOT_ENOUGH_REPLICAS: i16 = 19;
    for protocol in [Protocol::V1, Protocol::V2] {
        let frontend = start().await;
        frontend.create_topic("a", 1).await;
        let mut producer = Producer::open(&frontend, "x", protocol).await;
        producer.send("a", "earlier").await;
        assert_eq!(producer.end(COMMIT).await, 0);
        // In the second protocol, these are the first batches of their epoch.
        assert_eq!(producer.add("a").await, 0);
        let batches = ["first", "second"].map(|value| producer.batch("a", value));
        frontend.metadata.script([CommitFault::Reject(ErrorCode::ObjectStoreUnavailable)]);
        for records in &batches {
            assert_eq!(producer.produce("a", records.clone()).await.0, NOT_ENOUGH_REPLICAS, "{protocol:?}");
        }
        for (offset, records) in (1..).zip(batches) {
            assert_eq!(producer.produce("a", records).await, (0, offset));
        }
        assert_eq!(producer.end(COMMIT).await, 0);
        assert_eq!(frontend.values("a").await, ["earlier", "first", "second"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_second_protocol_is_announced_in_version_4_only() {
    let frontend = start().await;
    let mut kafka = KafkaClient::connect(&frontend).await;
    let mut features = async |version| {
        let features = kafka.call(version, &ApiVersionsRequest::default()).await.finalized_features;
        let found = features.iter().find(|feature| feature.name == text("transaction.version"));
        found.map(|feature| feature.max_version_level)
    };
    assert_eq!((features(3).await, features(4).await), (None, Some(2)));
}

#[tokio::test(start_paused = true)]
async fn a_repeated_batch_gets_its_offset_although_the_topic_would_now_refuse_it() {
    let value = "x".repeat(2_000);
    for (name, setting) in
        [("value.schema.validation", "id"), ("max.message.bytes", "1024"), ("cleanup.policy", "compact")]
    {
        let frontend = start().await;
        frontend.create_topic("t", 1).await;
        let mut producer = Producer::open(&frontend, "p", Protocol::V2).await;
        producer.send("t", "first").await;
        let [stored, next] = [(); 2].map(|()| producer.batch("t", &value));
        assert_eq!(producer.produce("t", stored.clone()).await, (0, 1));
        let change = format!(r#"{{"config": {{"{name}": "{setting}"}}}}"#);
        frontend.call("PATCH", "/v1/topics/t", &[], change).await.ok();
        assert_eq!(producer.produce("t", stored).await, (0, 1), "{name}");
        assert_ne!(producer.produce("t", next).await.0, 0, "{name}");
    }
}
