//! Idempotent producers: each record is stored once and in order, or its delivery fails, although requests and
//! responses are lost.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use carnax::producer::{ProduceError, RecordMetadata};
use carnax::{ErrorCode, Offset, PartitionIndex, Record, SideEffects};
use carnax_core::record::Batch;
use carnax_test_support::wait_until;
use http::{Method, Response};
use tokio::sync::Semaphore;

use crate::log::Log;
use crate::producing::{send_all, start};
use crate::server::{Received, Reply, Server, client, client_builder, in_time};

fn is(error: &ProduceError, code: ErrorCode) -> bool {
    matches!(error, ProduceError::Request(cause) if cause.is(code))
}

fn is_append(received: &Received) -> bool {
    received.path.ends_with("/records") && received.method == Method::POST
}

fn first_epoch(server: &Server) -> u32 {
    server.received_with(&Method::POST)[0].header("carnax-producer-epoch").unwrap().parse().unwrap()
}

/// A server where `append` can replace the response to an append.
async fn start_with(
    log: &Log,
    append: impl Fn(&Log, &Received) -> Option<Reply> + Send + Sync + 'static,
) -> Server {
    let log = log.clone();
    Server::start(move |received| {
        let answered = if is_append(&received) { append(&log, &received) } else { None };
        std::future::ready(answered.unwrap_or_else(|| log.serve(&received)))
    })
    .await
}

#[tokio::test]
async fn after_a_lost_response_the_record_is_stored_once() {
    let log = Log::new(1);
    let appends = AtomicUsize::new(0);
    let server = start_with(&log, move |log, received| {
        let lost = appends.fetch_add(1, Ordering::SeqCst) == 0;
        lost.then(|| {
            log.serve(received);
            Reply::Disconnect
        })
    })
    .await;
    let producer = client(&server).producer("t").build().await.unwrap();
    let stored = in_time(producer.send(Record::new("a")).await.unwrap()).await.unwrap();
    assert_eq!(stored.offset, Offset(0));
    assert_eq!(log.values(0), ["a"]);
    let sent = server.received_with(&Method::POST);
    assert_eq!(sent.len(), 2, "only the append is sent, twice");
    let epoch = first_epoch(&server).to_string();
    for received in sent {
        assert_eq!(received.header("carnax-producer-id"), producer.id().map(|id| id.as_str()));
        let rest = ["carnax-producer-epoch", "carnax-sequence"].map(|name| received.header(name));
        assert_eq!(rest, [Some(epoch.as_str()), Some("0")]);
    }
}

#[tokio::test]
async fn requests_in_flight_can_arrive_in_any_order() {
    let log = Log::new(1);
    let gate = Arc::new(Semaphore::new(0));
    let running = Arc::new(AtomicUsize::new(0));
    let server = {
        let log = log.clone();
        let gate = gate.clone();
        let running = running.clone();
        Server::start(move |received: Received| {
            let log = log.clone();
            let gate = gate.clone();
            let running = running.clone();
            async move {
                // The first request is delayed, so the others are rejected because of the gap.
                if is_append(&received) && received.header("carnax-sequence") == Some("0") {
                    gate.acquire().await.unwrap().forget();
                }
                running.fetch_add(1, Ordering::SeqCst);
                log.serve(&received)
            }
        })
        .await
    };
    let producer = client(&server).producer("t").linger(Duration::ZERO).build().await.unwrap();
    let mut deliveries = Vec::new();
    for number in 0..5 {
        deliveries.extend(send_all(&producer, [Record::new(number.to_string())]).await);
        wait_until("the requests arrive", async || server.received_with(&Method::POST).len() > number.min(1))
            .await;
    }
    wait_until("the requests arrive", async || running.load(Ordering::SeqCst) >= 2).await;
    assert!(log.values(0).is_empty(), "no request is stored before the first");
    gate.add_permits(10);
    for (number, delivery) in (0..).zip(deliveries) {
        assert_eq!(in_time(delivery).await.unwrap().offset, Offset(number));
    }
    assert_eq!(log.values(0), ["0", "1", "2", "3", "4"]);
    assert_eq!(
        log.change(|state| state.producers.epochs()),
        [first_epoch(&server)],
        "a gap does not require a new epoch"
    );
}

#[tokio::test]
async fn if_all_records_are_refused_they_fail_without_a_request_for_each() {
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let server = start_with(&Log::new(1), move |_, _| {
        count.fetch_add(1, Ordering::Relaxed);
        Some(Reply::problem(ErrorCode::InvalidValue, |_| {}))
    })
    .await;
    let producer = client(&server).producer("t").build().await.unwrap();
    let records = (0..5_000).map(|number| Record::new(number.to_string()));
    for delivery in in_time(send_all(&producer, records)).await {
        let error = in_time(delivery).await.unwrap_err();
        assert!(is(&error, ErrorCode::InvalidValue), "{error:?}");
    }
    let requests = requests.load(Ordering::Relaxed);
    assert!(requests < 500, "{requests} requests");
}

#[tokio::test]
async fn after_a_rejected_request_the_next_ones_are_stored_in_order() {
    // Without a code, a proxy refuses the requests.
    for (code, idempotent) in [
        (Some(ErrorCode::TooLarge), true),
        (Some(ErrorCode::TooLarge), false),
        (Some(ErrorCode::InvalidValue), true),
        (Some(ErrorCode::InvalidValue), false),
        (None, true),
        (None, false),
    ] {
        let log = Log::new(3);
        let server = start_with(&log, move |_, received| {
            let is_invalid = received.body.windows(6).any(|window| window == b"reject");
            is_invalid.then(|| match code {
                Some(code) => Reply::problem(code, |_| {}),
                None => Reply::Response(Response::builder().status(413).body("<html>".into()).unwrap()),
            })
        })
        .await;
        let producer = client(&server).producer("t").idempotent(idempotent).build().await.unwrap();
        let record = |number: usize| {
            let prefix = if number % 10 == 5 { "reject" } else { "" };
            let partition = PartitionIndex(u32::try_from(number % 3).unwrap());
            Record::new(format!("{prefix}{number}")).to_partition(partition)
        };
        let deliveries = in_time(send_all(&producer, (0..60).map(record))).await;
        let mut expected = vec![Vec::new(); 3];
        for (number, delivery) in deliveries.into_iter().enumerate() {
            match in_time(delivery).await {
                Ok(stored) => {
                    let values = &mut expected[number % 3];
                    assert_eq!(stored.offset, Offset(values.len() as u64));
                    values.push(number.to_string());
                }
                Err(error) => {
                    let is_expected = match code {
                        Some(code) => is(&error, code),
                        None => matches!(error, ProduceError::Request(_)),
                    };
                    assert!(number % 10 == 5 && is_expected, "{number}: {error:?}");
                    assert_eq!(error.side_effects(), SideEffects::None);
                }
            }
        }
        assert_eq!(expected.iter().map(Vec::len).sum::<usize>(), 54);
        for (partition, values) in expected.into_iter().enumerate() {
            assert_eq!(log.values(partition), values);
        }
    }
}

#[tokio::test]
async fn batches_follow_a_lower_limit_of_the_topic() {
    const LIMIT: usize = 4_000;
    let log = Log::new(1);
    let is_too_large = |body: &Bytes| {
        Batch::parse_all(body.clone()).unwrap().iter().any(|batch| batch.bytes().len() > LIMIT)
    };
    let server = start_with(&log, move |log, received| {
        let is_lowered = log.change(|state| !state.config.is_empty());
        (is_lowered && is_too_large(&received.body)).then(|| Reply::problem(ErrorCode::TooLarge, |_| {}))
    })
    .await;
    let producer = client(&server).producer("t").build().await.unwrap();
    log.change(|state| state.config = vec![("max.message.bytes".to_owned(), LIMIT.to_string())]);
    let records = (0..1_000).map(|number| Record::new(format!("{number:0100}")));
    for delivery in in_time(send_all(&producer, records)).await {
        in_time(delivery).await.unwrap();
    }
    // Other requests are repeated if they overtake each other, because this server does not hold early ones.
    let refused = server.received_with(&Method::POST).iter().filter(|sent| is_too_large(&sent.body)).count();
    assert!((1..=5).contains(&refused), "{refused} requests were too large: the new limit was not requested");
}

#[tokio::test]
async fn a_new_epoch_resolves_an_unknown_outcome() {
    for stored in [true, false] {
        let log = Log::new(2);
        let unreachable = Arc::new(AtomicBool::new(true));
        let switch = unreachable.clone();
        let server = start_with(&log, move |log, received| {
            switch.load(Ordering::SeqCst).then(|| {
                if stored && received.header("carnax-sequence") == Some("0") {
                    log.serve(received);
                }
                Reply::Disconnect
            })
        })
        .await;
        let builder = client(&server).producer("t").delivery_timeout(Duration::from_millis(400));
        let producer = builder.linger(Duration::ZERO).build().await.unwrap();
        let to =
            |partition, value: &str| Record::new(value.to_owned()).to_partition(PartitionIndex(partition));
        let first = in_time(producer.send(to(1, "first"))).await.unwrap();
        let response = in_time(first).await;
        if stored {
            let stored = response.unwrap();
            assert_eq!((stored.partition, stored.offset), (PartitionIndex(1), Offset(0)));
        } else {
            let error = response.unwrap_err();
            assert!(error.retryable() && error.side_effects() == SideEffects::None, "{error:?}");
        }
        assert_eq!(log.change(|state| state.producers.epochs()), [first_epoch(&server) + 1], "raised once");
        unreachable.store(false, Ordering::SeqCst);
        let second = in_time(producer.send(to(1, "second"))).await.unwrap();
        assert_eq!(in_time(second).await.unwrap().offset, Offset(u64::from(stored)));
        assert_eq!(log.values(1), if stored { vec!["first", "second"] } else { vec!["second"] });
    }
}

#[tokio::test]
async fn an_outcome_stays_unknown_only_if_the_epoch_cannot_be_raised() {
    let log = Log::new(1);
    let unreachable = Arc::new(AtomicBool::new(false));
    let server = {
        let log = log.clone();
        let unreachable = unreachable.clone();
        Server::start(move |received: Received| {
            // The second record is stored, and then the server is unreachable.
            let lost = received.method == Method::POST && unreachable.load(Ordering::SeqCst);
            if received.header("carnax-sequence") == Some("1") && log.values(0).len() == 1 {
                log.serve(&received);
                return std::future::ready(Reply::Disconnect);
            }
            std::future::ready(if lost { Reply::Disconnect } else { log.serve(&received) })
        })
        .await
    };
    let builder = client(&server).producer("t").delivery_timeout(Duration::from_millis(300));
    let builder = builder.request_timeout(Duration::from_millis(300));
    let producer = builder.linger(Duration::ZERO).build().await.unwrap();
    in_time(in_time(producer.send(Record::new("a"))).await.unwrap()).await.unwrap();
    unreachable.store(true, Ordering::SeqCst);
    let open = in_time(in_time(producer.send(Record::new("b"))).await.unwrap()).await.unwrap_err();
    assert!(open.retryable() && open.side_effects() == SideEffects::Possible, "{open:?}");
    let never_sent = in_time(in_time(producer.send(Record::new("c"))).await.unwrap()).await.unwrap_err();
    assert!(matches!(never_sent, ProduceError::Expired { .. }), "{never_sent:?}");
    assert_eq!(never_sent.side_effects(), SideEffects::None);
    unreachable.store(false, Ordering::SeqCst);
    let stored = in_time(in_time(producer.send(Record::new("d"))).await.unwrap()).await.unwrap();
    assert_eq!(stored.offset, Offset(2));
    assert_eq!(log.values(0), ["a", "b", "d"]);
}

#[tokio::test]
async fn a_producer_fences_earlier_ones_with_the_same_id() {
    let log = Log::new(1);
    let server = start(&log).await;
    let build = || client(&server).producer("t").producer_id("arn:q/1").build();
    let old = in_time(build()).await.unwrap();
    in_time(in_time(old.send(Record::new("a"))).await.unwrap()).await.unwrap();
    let new = in_time(build()).await.unwrap();
    in_time(in_time(new.send(Record::new("b"))).await.unwrap()).await.unwrap();
    let error = in_time(in_time(old.send(Record::new("c"))).await.unwrap()).await.unwrap_err();
    assert!(is(&error, ErrorCode::Fenced) && !error.retryable(), "{error:?}");
    assert_eq!(error.side_effects(), SideEffects::None);
    let closed = in_time(old.send(Record::new("d"))).await.unwrap_err();
    assert!(is(&closed, ErrorCode::Fenced), "{closed:?}");
    in_time(old.try_close()).await.unwrap_err();
    in_time(in_time(new.send(Record::new("e"))).await.unwrap()).await.unwrap();
    assert_eq!(log.values(0), ["a", "b", "e"]);
    let paths: Vec<String> = server.received().into_iter().map(|received| received.path).collect();
    assert!(paths.contains(&"/v1/producers/arn%3Aq%2F1/epoch".to_owned()), "{paths:?}");
}

#[tokio::test]
async fn a_producer_continues_after_the_server_has_lost_its_state() {
    let log = Log::new(1);
    let server = start(&log).await;
    let producer = client(&server).producer("t").linger(Duration::ZERO).build().await.unwrap();
    for round in 0..3 {
        let records = (0..20).map(|number| Record::new(format!("{:03}", round * 20 + number)));
        for delivery in in_time(send_all(&producer, records)).await {
            in_time(delivery).await.unwrap();
        }
        log.change(|state| state.producers.forget_all());
    }
    assert_eq!(log.values(0), (0..60).map(|number| format!("{number:03}")).collect::<Vec<_>>());
}

/// A hash function.
fn mix(number: u64) -> u64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// A deterministic generator.
#[derive(Clone)]
struct Random(Arc<AtomicU64>);

impl Random {
    fn new(seed: u64) -> Self {
        Self(Arc::new(AtomicU64::new(seed << 32)))
    }

    fn below(&self, count: u64) -> u64 {
        mix(self.0.fetch_add(1, Ordering::SeqCst)) % count
    }
}

async fn pause(turns: u64) {
    for _ in 0..turns {
        tokio::task::yield_now().await;
    }
}

type DelayedRequests = Arc<Mutex<tokio::task::JoinSet<()>>>;

/// Responds like a frontend, or injects a random fault.
async fn serve_with_faults(log: Log, random: Random, delayed: DelayedRequests, received: Received) -> Reply {
    pause(random.below(20)).await;
    match random.below(20) {
        0 => Reply::problem(ErrorCode::NoQuorum, |_| {}),
        1 => Reply::Disconnect,
        // The request succeeds, but the response is lost.
        2 | 3 => {
            log.serve(&received);
            Reply::Disconnect
        }
        // The request succeeds long after its timeout.
        4 | 5 => {
            let turns = 2_000 * random.below(10);
            delayed.lock().unwrap().spawn(async move {
                pause(turns).await;
                log.serve(&received);
            });
            Reply::problem(ErrorCode::OutcomeUnknown, |_| {})
        }
        6 if is_append(&received) => Reply::problem(ErrorCode::Forbidden, |_| {}),
        7 if is_append(&received) && random.below(5) == 0 => Reply::problem(ErrorCode::Internal, |_| {}),
        _ => log.serve(&received),
    }
}

/// Sends numbered records with 17 keys to a server with random faults. Returns the result of each record, in order.
/// With `adds_partitions`, the topic gets more partitions while the first records may still be in flight.
async fn send_with_faults(seed: u64, adds_partitions: bool) -> (Log, Vec<Option<RecordMetadata>>) {
    let log = Log::new(3);
    let random = Random::new(seed);
    let delayed = DelayedRequests::default();
    let server = {
        let log = log.clone();
        let random = random.clone();
        let delayed = delayed.clone();
        Server::start(move |received| {
            serve_with_faults(log.clone(), random.clone(), delayed.clone(), received)
        })
        .await
    };
    let client = client_builder([&server]).random(move || random.below(u64::MAX)).build().unwrap();
    let builder = client.producer("t").linger(Duration::ZERO).batch_bytes(400).request_bytes(1_500);
    let producer = builder.delivery_timeout(Duration::from_secs(20)).build().await.unwrap();
    let mut deliveries = Vec::new();
    for number in 0..600 {
        let record = Record::new(value(number)).with_key((number % KEYS).to_string());
        deliveries.push(in_time(producer.send(record)).await.unwrap());
        tokio::task::yield_now().await;
        if adds_partitions && number == 300 {
            log.change(|state| state.partitions.extend([Default::default(), Default::default()]));
        }
    }
    in_time(producer.try_close()).await.ok();
    let mut positions = Vec::new();
    for delivery in deliveries {
        positions.push(match in_time(delivery).await {
            Ok(position) => Some(position),
            Err(error) => {
                assert_eq!(error.side_effects(), SideEffects::None, "seed {seed}: {error:?}");
                None
            }
        });
    }
    // Late requests must not change the log.
    let mut delayed = std::mem::take(&mut *delayed.lock().unwrap());
    while let Some(result) = in_time(delayed.join_next()).await {
        result.unwrap();
    }
    (log, positions)
}

const KEYS: usize = 17;

fn value(number: usize) -> String {
    format!("{number:05}")
}

#[tokio::test]
async fn each_record_is_stored_once_and_in_order_despite_faults() {
    for seed in 0..6 {
        let (log, positions) = send_with_faults(seed, false).await;
        let mut stored = vec![Vec::new(); 3];
        for (number, position) in positions.into_iter().enumerate() {
            let Some(position) = position else { continue };
            let values = &mut stored[position.partition.0 as usize];
            assert_eq!(position.offset, Offset(values.len() as u64), "seed {seed}, {number}");
            values.push(value(number));
        }
        for (partition, values) in stored.into_iter().enumerate() {
            assert_eq!(log.values(partition), values, "seed {seed}, partition {partition}");
        }
    }
}

/// New partitions change the partitions of queued records, so only the order of each key is kept.
#[tokio::test]
async fn each_key_keeps_its_order_when_partitions_are_added_despite_faults() {
    for seed in 0..6 {
        let (log, positions) = send_with_faults(seed, true).await;
        let mut stored = vec![BTreeMap::new(); 5];
        let mut of_keys = BTreeMap::new();
        for (number, position) in positions.into_iter().enumerate() {
            let Some(RecordMetadata { partition, offset, .. }) = position else { continue };
            let before = of_keys.insert((number % KEYS, partition), offset);
            assert!(
                before < Some(offset),
                "seed {seed}: {number} is stored before an earlier record with its key"
            );
            stored[partition.0 as usize].insert(offset, value(number));
        }
        for (partition, values) in stored.into_iter().enumerate() {
            let dense = (0..).map(Offset).take(values.len());
            assert!(values.keys().copied().eq(dense), "seed {seed}, partition {partition}: {values:?}");
            let in_order: Vec<String> = values.into_values().collect();
            assert_eq!(log.values(partition), in_order, "seed {seed}, partition {partition}");
        }
    }
}
