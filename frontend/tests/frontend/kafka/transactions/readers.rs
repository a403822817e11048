//! Goal: Fetch and ListOffsets obey the isolation level, and consumers pass the holes of aborted transactions.

use carnax_core::limits::FETCH_WAIT_MAX;
use carnax_core::record::Batch;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use tokio::time::timeout;

use super::Protocol::V2;
use super::{ABORT, COMMIT, Producer, start_with_topics};
use crate::frontend::kafka::client::{KafkaClient, fetch, name};
use crate::frontend::kafka::fetches::fetch_partitions;
use crate::frontend::kafka::{OUT_OF_RANGE, start};

const UNCOMMITTED: i8 = 0;
const COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const MAX_TIMESTAMP: i64 = -3;
const MIB: i32 = 1 << 20;

/// The last stable offset, the high watermark, and each record as its offset and value.
fn contents(partition: &PartitionData) -> (i64, i64, String) {
    assert_eq!(partition.error_code, 0);
    let describe = |batch: &Batch| {
        batch.verify_checksum().unwrap();
        let header = batch.header();
        if header.attributes.is_control() {
            return format!("{}:marker", header.base_offset);
        }
        assert!(!header.attributes.is_transactional());
        let value = batch.records().unwrap().next().unwrap().unwrap().value.unwrap();
        format!("{}:{}", header.base_offset, String::from_utf8_lossy(&value))
    };
    let batches = Batch::parse_all(partition.records.clone().unwrap_or_default()).unwrap();
    let records: Vec<String> = batches.iter().map(describe).collect();
    (partition.last_stable_offset, partition.high_watermark, records.join(" "))
}

async fn read(kafka: &mut KafkaClient, level: i8, offset: i64) -> (i64, i64, String) {
    let fetched = kafka.call(12, &fetch("a", offset, MIB, 0).with_isolation_level(level)).await;
    contents(&fetched.responses[0].partitions[0])
}

/// The offset in partition 0 of the topic `t`, from a request for this many partitions.
async fn list(kafka: &mut KafkaClient, level: i8, time: i64, partitions: i32) -> i64 {
    let partition = |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(time);
    let topic = ListOffsetsTopic::default()
        .with_name(name("t"))
        .with_partitions((0..partitions).map(partition).collect());
    let request = ListOffsetsRequest::default().with_isolation_level(level).with_topics(vec![topic]);
    let found = kafka.call(7, &request).await.topics.remove(0).partitions.remove(0);
    assert_eq!(found.error_code, 0);
    found.offset
}

#[tokio::test(start_paused = true)]
async fn only_uncommitted_reads_pass_an_open_transaction_and_none_sees_an_aborted_one() {
    let frontend = start_with_topics().await;
    let mut producer = Producer::open(&frontend, "x", V2).await;
    let kafka = &mut KafkaClient::connect(&frontend).await;
    frontend.append("a", "before").await.unwrap();
    producer.send("a", "open").await;
    frontend.append("a", "after").await.unwrap();
    producer.send("a", "open").await;
    assert_eq!(read(kafka, COMMITTED, 0).await, (1, 4, "0:before".into()));
    assert_eq!(read(kafka, UNCOMMITTED, 0).await, (1, 4, "0:before 1:open 2:after 3:open".into()));
    for offset in 1..=4 {
        assert_eq!(read(kafka, COMMITTED, offset).await, (1, 4, String::new()), "{offset}");
    }
    let beyond = kafka.call(12, &fetch("a", 5, MIB, 0).with_isolation_level(COMMITTED)).await;
    assert_eq!(beyond.responses[0].partitions[0].error_code, OUT_OF_RANGE);

    assert_eq!(producer.end(ABORT).await, 0);
    for level in [COMMITTED, UNCOMMITTED] {
        assert!(read(kafka, level, 0).await.2.starts_with("0:before 2:after"));
        assert_eq!(read(kafka, level, 3).await, (4, 4, "3:marker".into()));
        assert_eq!(read(kafka, level, 4).await, (4, 4, String::new()));
    }

    // A hole before an open transaction ends there.
    producer.send("a", "open").await;
    assert_eq!(read(kafka, COMMITTED, 3).await, (4, 5, "3:marker".into()));
    assert_eq!(read(kafka, UNCOMMITTED, 3).await, (4, 5, "4:open".into()));
}

#[tokio::test(start_paused = true)]
async fn the_latest_offset_and_those_of_times_depend_on_the_level() {
    let frontend = start().await;
    frontend.create_topic("t", 2).await;
    let mut producer = Producer::open(&frontend, "x", V2).await;
    let kafka = &mut KafkaClient::connect(&frontend).await;
    // The records of transactions are from 1970.
    producer.send("t", "committed").await;
    assert_eq!(producer.end(COMMIT).await, 0);
    producer.send("t", "open").await;
    frontend.append("t", "recent").await.unwrap();
    producer.send("t", "open").await;
    for (time, committed, uncommitted) in [(LATEST, 1, 4), (2_000, -1, 2), (MAX_TIMESTAMP, 0, 2)] {
        for partitions in [1, 2] {
            assert_eq!(list(kafka, COMMITTED, time, partitions).await, committed, "{time}");
            assert_eq!(list(kafka, UNCOMMITTED, time, partitions).await, uncommitted, "{time}");
        }
    }
    let partition = OffsetForLeaderPartition::default().with_leader_epoch(7);
    let topic = OffsetForLeaderTopic::default().with_topic(name("t")).with_partitions(vec![partition]);
    let ends = kafka.call(4, &OffsetForLeaderEpochRequest::default().with_topics(vec![topic])).await;
    assert_eq!(ends.topics[0].partitions[0].end_offset, 4);

    assert_eq!(producer.end(ABORT).await, 0);
    for (time, offset) in [(LATEST, 4), (2_000, 2), (MAX_TIMESTAMP, 2)] {
        assert_eq!(list(kafka, COMMITTED, time, 1).await, offset, "{time}");
    }
}

/// A connection reads only the partitions with changes again.
#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_when_its_level_shows_something_new() {
    for partitions in [1, 20] {
        let frontend = start().await;
        frontend.create_topic("t", 20).await;
        let mut producer = Producer::open(&frontend, "x", V2).await;
        let request = |level, offset, wait_ms| {
            let mut request = fetch_partitions(&(0..partitions).collect::<Vec<_>>(), MIB, MIB);
            request.topics[0].partitions[0].fetch_offset = offset;
            request.with_isolation_level(level).with_max_wait_ms(wait_ms)
        };
        let received = async |kafka: &mut KafkaClient| {
            // Without a notice, a fetch would wait for longer.
            let fetched = timeout(FETCH_WAIT_MAX / 2, kafka.receive::<FetchRequest>(12)).await.unwrap();
            contents(&fetched.responses[0].partitions[0])
        };
        let mut committed = KafkaClient::connect(&frontend).await;
        let mut uncommitted = KafkaClient::connect(&frontend).await;
        for (offset, outcome, expected) in [(0, COMMIT, "0:value"), (1, ABORT, "1:marker")] {
            committed.send(12, &request(COMMITTED, offset, i32::MAX)).await;
            uncommitted.send(12, &request(UNCOMMITTED, offset, i32::MAX)).await;
            for kafka in [&mut committed, &mut uncommitted] {
                let early = timeout(FETCH_WAIT_MAX / 30, kafka.receive::<FetchRequest>(12)).await;
                assert!(early.is_err(), "the fetch waits");
            }
            producer.send("t", "value").await;
            assert_eq!(received(&mut uncommitted).await, (offset, offset + 1, format!("{offset}:value")));
            // What the connection remembers of a partition has both bounds.
            uncommitted.send(12, &request(UNCOMMITTED, offset + 1, 1)).await;
            assert_eq!(received(&mut uncommitted).await, (offset, offset + 1, String::new()));
            assert_eq!(producer.end(outcome).await, 0);
            assert_eq!(received(&mut committed).await, (offset + 1, offset + 1, expected.into()));
        }

        // It does not apply to another level.
        producer.send("t", "value").await;
        for (level, expected) in [(COMMITTED, ""), (UNCOMMITTED, "2:value")] {
            let mut kafka = KafkaClient::connect(&frontend).await;
            kafka.call(12, &request(COMMITTED, 2, 1)).await;
            kafka.send(12, &request(level, 2, 1)).await;
            assert_eq!(received(&mut kafka).await, (2, 3, expected.into()));
        }
    }
}
