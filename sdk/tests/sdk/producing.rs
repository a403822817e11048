//! Producers: partitions, memory, timeouts, and the results of deliveries.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use carnax::client::RetrySettings;
use carnax::producer::{Delivery, ProduceError};
use carnax::{ClientBuilder, Compression, ErrorCode, Offset, PartitionIndex, Producer, Record, SideEffects};
use carnax_core::partitioner::partition_of;
use carnax_test_support::wait_until;
use http::Method;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::log::{Log, topic_id};
use crate::server::{Received, Reply, Server, client, client_builder, in_time};

const MINUTE: Duration = Duration::from_secs(60);

pub(crate) async fn start(log: &Log) -> Server {
    let log = log.clone();
    Server::start(move |received| std::future::ready(log.serve(&received))).await
}

pub(crate) async fn send_all(
    producer: &Producer,
    records: impl IntoIterator<Item = Record>,
) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(producer.send(record).await.unwrap());
    }
    deliveries
}

#[tokio::test]
async fn keys_have_the_same_partitions_as_in_kafka_and_keep_their_order() {
    for compression in Compression::ALL {
        let log = Log::new(5);
        let server = start(&log).await;
        let producer =
            client(&server).producer("t").compression(compression).batch_bytes(2_000).build().await.unwrap();
        let records = (0..500).map(|number| {
            Record::new(format!("{number}")).with_key(format!("k{}", number % 7)).with_header("h", "v")
        });
        let deliveries = in_time(send_all(&producer, records)).await;
        in_time(producer.try_flush()).await.unwrap();
        let mut expected: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        for (number, delivery) in deliveries.into_iter().enumerate() {
            let stored = in_time(delivery).await.unwrap();
            let partition = partition_of(format!("k{}", number % 7).as_bytes(), 5);
            let values = expected.entry(partition.0).or_default();
            assert_eq!(stored.partition, partition);
            assert_eq!(stored.offset, Offset(values.len() as u64));
            values.push(number.to_string());
        }
        for (partition, values) in expected {
            assert_eq!(log.values(partition as usize), values, "{compression}");
        }
    }
}

#[tokio::test]
async fn requests_in_flight_per_partition_can_be_limited_and_flush_waits_for_all() {
    let log = Log::new(2);
    let gate = Arc::new(Semaphore::new(0));
    let running = Arc::new(AtomicUsize::new(0));
    let overlap = Arc::new(AtomicBool::new(false));
    let server = {
        let log = log.clone();
        let gate = gate.clone();
        let running = running.clone();
        let overlap = overlap.clone();
        Server::start(move |received: Received| {
            let log = log.clone();
            let gate = gate.clone();
            let running = running.clone();
            let overlap = overlap.clone();
            async move {
                if received.method == Method::POST {
                    overlap.fetch_or(running.fetch_add(1, Ordering::SeqCst) > 0, Ordering::SeqCst);
                    gate.acquire().await.unwrap().forget();
                    running.fetch_sub(1, Ordering::SeqCst);
                }
                log.serve(&received)
            }
        })
        .await
    };
    let producer = client(&server).producer("t").linger(Duration::ZERO).max_in_flight_per_partition(1);
    let producer = producer.build().await.unwrap();
    let to_first = |value: &str| Record::new(value.to_owned()).to_partition(PartitionIndex(0));
    let first = producer.send(to_first("a")).await.unwrap();
    wait_until("a request arrives", async || running.load(Ordering::SeqCst) == 1).await;
    let others = send_all(&producer, ["b", "c", "d"].map(to_first)).await;
    let flush = tokio::spawn({
        let producer = producer.clone();
        async move { producer.try_flush().await.unwrap() }
    });
    gate.add_permits(1);
    in_time(first).await.unwrap();
    wait_until("a request arrives", async || running.load(Ordering::SeqCst) == 1).await;
    assert!(!flush.is_finished(), "three records are not stored yet");
    gate.add_permits(10);
    in_time(flush).await.unwrap();
    for delivery in others {
        in_time(delivery).await.unwrap();
    }
    assert_eq!(log.values(0), ["a", "b", "c", "d"]);
    assert!(!overlap.load(Ordering::SeqCst), "two requests of one partition were in flight");
    assert_eq!(server.received_with(&Method::POST).len(), 2, "queued records are sent together");
}

#[tokio::test]
async fn send_waits_for_memory_until_its_timeout() {
    let log = Log::new(1);
    let gate = Arc::new(Semaphore::new(0));
    let server = {
        let log = log.clone();
        let gate = gate.clone();
        Server::start(move |received: Received| {
            let log = log.clone();
            let gate = gate.clone();
            async move {
                if received.method == Method::POST {
                    gate.acquire().await.unwrap().forget();
                }
                log.serve(&received)
            }
        })
        .await
    };
    let builder = client(&server).producer("t").memory_bytes(10_000);
    let producer = builder.linger(MINUTE).send_timeout(Duration::from_millis(20)).build().await.unwrap();
    let record = || Record::new(vec![b'x'; 4_000]);
    let deliveries = in_time(send_all(&producer, [record(), record()])).await;
    let refused = in_time(producer.send(record())).await.unwrap_err();
    assert!(matches!(refused, ProduceError::MemoryFull { .. }) && refused.retryable(), "{refused:?}");
    assert_eq!(refused.side_effects(), SideEffects::None);
    let too_large = in_time(producer.send(Record::new(vec![b'x'; 20_000]))).await.unwrap_err();
    assert!(matches!(too_large, ProduceError::TooLarge { bytes_max: 10_000, .. }), "{too_large:?}");
    gate.add_permits(10);
    // The caller that waited for memory ended the linger time of the batch.
    for delivery in deliveries {
        in_time(delivery).await.unwrap();
    }
    let last = in_time(producer.send(record())).await.unwrap();
    in_time(producer.try_close()).await.unwrap();
    assert_eq!(in_time(last).await.unwrap().offset, Offset(2));
    assert!(matches!(producer.send(record()).await, Err(ProduceError::Closed)));
}

#[tokio::test]
async fn without_idempotence_retries_of_unknown_outcomes_can_be_disabled() {
    for retry in [true, false] {
        let log = Log::new(1);
        let appends = AtomicUsize::new(0);
        let server = {
            let log = log.clone();
            Server::start(move |received: Received| {
                let first = received.method == Method::POST && appends.fetch_add(1, Ordering::SeqCst) == 0;
                // The append succeeds, but the response is lost.
                let reply = log.serve(&received);
                std::future::ready(if first { Reply::Disconnect } else { reply })
            })
            .await
        };
        let producer = client(&server).producer("t").idempotent(false).retry_unknown_outcomes(retry);
        let producer = producer.build().await.unwrap();
        let result = in_time(producer.send(Record::new("a")).await.unwrap()).await;
        if retry {
            assert_eq!(result.unwrap().offset, Offset(1), "the offset of the second copy");
            assert_eq!(log.values(0), ["a", "a"]);
        } else {
            assert_eq!(result.unwrap_err().side_effects(), SideEffects::Possible);
            assert_eq!(log.values(0), ["a"]);
        }
    }
}

#[tokio::test]
async fn without_idempotence_side_effects_of_earlier_attempts_are_reported() {
    let log = Log::new(1);
    let appends = AtomicUsize::new(0);
    let server = {
        let log = log.clone();
        Server::start(move |received: Received| {
            let append = (received.method == Method::POST).then(|| appends.fetch_add(1, Ordering::SeqCst));
            std::future::ready(match append {
                // The append succeeds, the response is lost, and the topic gets another partition.
                Some(0) => {
                    log.serve(&received);
                    log.change(|state| state.partitions.push(Default::default()));
                    Reply::Disconnect
                }
                Some(1) | None => log.serve(&received),
                Some(_) => Reply::problem(ErrorCode::NoQuorum, |_| {}),
            })
        })
        .await
    };
    let producer = client(&server).producer("t").idempotent(false).delivery_timeout(Duration::from_secs(2));
    let producer = producer.build().await.unwrap();
    let record = Record::new("a").with_key("k");
    let error = in_time(producer.send(record).await.unwrap()).await.unwrap_err();
    assert_eq!(error.side_effects(), SideEffects::Possible, "{error:?}");
    assert_eq!(log.values(0), ["a"]);
}

#[tokio::test]
async fn keys_keep_their_order_when_partitions_are_added() {
    let log = Log::new(2);
    let server = start(&log).await;
    let producer = client(&server).producer("t").linger(MINUTE).batch_bytes(500).build().await.unwrap();
    let key = |number: usize| format!("k{}", number % 9);
    let record = |number: usize| Record::new(number.to_string()).with_key(key(number));
    let before = in_time(send_all(&producer, (0..100).map(record))).await;
    in_time(producer.try_flush()).await.unwrap();
    log.change(|state| state.partitions.extend([Default::default(), Default::default(), Default::default()]));
    let after = in_time(send_all(&producer, (100..300).map(record))).await;
    in_time(producer.try_flush()).await.unwrap();
    for (deliveries, (first, count)) in [(before, (0, 2)), (after, (100, 5))] {
        let mut last: BTreeMap<String, Offset> = BTreeMap::new();
        for (number, delivery) in (first..).zip(deliveries) {
            let stored = in_time(delivery).await.unwrap();
            assert_eq!(stored.partition, partition_of(key(number).as_bytes(), count));
            let earlier = last.insert(key(number), stored.offset);
            assert!(earlier.is_none_or(|earlier| earlier < stored.offset), "{number}");
        }
    }
    assert_eq!(
        (0..5).map(|partition| log.values(partition).len()).sum::<usize>(),
        300,
        "each record is stored once"
    );
}

#[tokio::test]
async fn a_recreated_topic_gets_no_records_of_the_old_one() {
    let log = Log::new(1);
    let server = start(&log).await;
    let producer = client(&server).producer("t").build().await.unwrap();
    log.change(|state| state.topic_id = topic_id(2));
    let error = in_time(producer.send(Record::new("a")).await.unwrap()).await.unwrap_err();
    assert!(
        matches!(&error, ProduceError::Request(cause) if cause.is(ErrorCode::TopicRecreated)),
        "{error:?}"
    );
    assert!(log.values(0).is_empty());
}

#[tokio::test]
async fn failover_to_another_endpoint_keeps_all_records_in_order() {
    let log = Log::new(3);
    let appends = Arc::new(AtomicUsize::new(0));
    let failing = {
        let log = log.clone();
        let appends = appends.clone();
        Server::start(move |received: Received| {
            let fails = received.method == Method::POST && appends.fetch_add(1, Ordering::SeqCst) >= 1;
            std::future::ready(if fails { Reply::Disconnect } else { log.serve(&received) })
        })
        .await
    };
    let healthy = start(&log).await;
    let client = client_builder([&failing, &healthy]).build().unwrap();
    let producer = client.producer("t").batch_bytes(300).linger(Duration::ZERO).build().await.unwrap();
    let records = (0..400).map(|number| Record::new(number.to_string()).with_key((number % 10).to_string()));
    let mut records: Vec<Record> = records.collect();
    let last = records.split_off(200);
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(producer.send(record).await.unwrap());
        // Lets the sender run, so that it makes many requests.
        tokio::task::yield_now().await;
    }
    in_time(producer.try_flush()).await.unwrap();
    deliveries.extend(in_time(send_all(&producer, last)).await);
    drop(producer);
    for delivery in deliveries {
        in_time(delivery).await.unwrap();
    }
    let mut all = Vec::new();
    for partition in 0..3 {
        let numbers: Vec<usize> = log.values(partition).iter().map(|value| value.parse().unwrap()).collect();
        assert!(numbers.is_sorted(), "{numbers:?}");
        all.extend(numbers);
    }
    all.sort_unstable();
    assert_eq!(all, (0..400).collect::<Vec<_>>());
    assert!(!healthy.received_with(&Method::POST).is_empty());
}

#[tokio::test]
async fn records_without_a_key_fill_one_batch_after_another() {
    let log = Log::new(4);
    let server = start(&log).await;
    let draws = AtomicUsize::new(0);
    let random =
        move || (draws.fetch_add(1, Ordering::SeqCst) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33;
    let client = client_builder([&server]).random(random).build().unwrap();
    let producer = client.producer("t").linger(MINUTE).batch_bytes(1_000).build().await.unwrap();
    in_time(send_all(&producer, (0..400).map(|number| Record::new(format!("{number:010}"))))).await;
    in_time(producer.try_close()).await.unwrap();
    for partition in 0..4 {
        let count = log.values(partition).len();
        assert!((50..200).contains(&count), "partition {partition} has {count} of 400");
    }
    let batches: usize =
        log.change(|state| state.partitions.iter().map(|partition| partition.batches.len()).sum());
    assert!(batches < 60, "{batches} batches for 400 records");
}

#[tokio::test]
async fn an_expired_record_fails_without_side_effects() {
    let log = Log::new(1);
    let server = {
        let log = log.clone();
        Server::start(move |received: Received| {
            let reply = match received.method {
                Method::POST => Reply::problem(ErrorCode::NoQuorum, |_| {}),
                _ => log.serve(&received),
            };
            std::future::ready(reply)
        })
        .await
    };
    let builder = client(&server).producer("t").delivery_timeout(Duration::from_millis(300));
    let producer = builder.linger(Duration::ZERO).build().await.unwrap();
    let deliveries = in_time(send_all(&producer, [Record::new("a"), Record::new("b")])).await;
    for delivery in deliveries {
        let error = in_time(delivery).await.unwrap_err();
        assert!(error.retryable() && error.side_effects() == SideEffects::None, "{error:?}");
    }
    in_time(producer.try_close()).await.unwrap_err();
}

/// A server that refuses requests with this method during these seconds, and a client for it.
async fn start_with_outage(log: &Log, method: Method, seconds: Range<u64>) -> (Server, ClientBuilder) {
    let log = log.clone();
    let started = Instant::now();
    let server = Server::start(move |received: Received| {
        let is_refused = received.method == method && seconds.contains(&started.elapsed().as_secs());
        std::future::ready(match is_refused {
            true => Reply::problem(ErrorCode::NoQuorum, |_| {}),
            false => log.serve(&received),
        })
    })
    .await;
    let backoff = Duration::from_millis(50);
    let retry = RetrySettings { backoff_min: backoff, backoff_max: backoff };
    let builder = client_builder([&server]).retry(retry);
    (server, builder)
}

#[tokio::test(start_paused = true)]
async fn after_an_outage_only_the_records_fail_whose_timeout_has_passed() {
    let log = Log::new(1);
    let started = Instant::now();
    let (_server, client) = start_with_outage(&log, Method::POST, 0..4).await;
    let builder = client.build().unwrap().producer("t").delivery_timeout(Duration::from_secs(3));
    let producer = builder.max_in_flight(1).build().await.unwrap();
    let mut deliveries = Vec::new();
    for (value, millis) in [("a", 0), ("b", 100), ("c", 2_500)] {
        tokio::time::sleep_until(started + Duration::from_millis(millis)).await;
        deliveries.push(producer.send(Record::new(value)).await.unwrap());
    }
    let mut stored = Vec::new();
    for delivery in deliveries {
        stored.push(in_time(delivery).await.is_ok());
    }
    assert_eq!(stored, [false, false, true]);
    assert_eq!(log.values(0), ["c"]);
}

#[tokio::test(start_paused = true)]
async fn records_wait_until_a_new_partition_count_is_known() {
    let log = Log::new(1);
    let (_server, client) = start_with_outage(&log, Method::GET, 1..5).await;
    let client = client.operation_timeout(Duration::from_secs(1)).build().unwrap();
    let producer = client.producer("t").build().await.unwrap();
    log.change(|state| state.partitions.push(Default::default()));
    tokio::time::sleep(Duration::from_secs(1)).await;
    let delivery = producer.send(Record::new("a").with_key("k")).await.unwrap();
    assert_eq!(in_time(delivery).await.unwrap().partition, partition_of(b"k", 2));
}
