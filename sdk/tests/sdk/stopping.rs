//! Producers that stop at the first failure: exactly the records before the failed one are stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use carnax::producer::ProduceError;
use carnax::{ErrorCode, Record, SideEffects};
use http::Method;

use crate::log::Log;
use crate::producing::{send_all, start};
use crate::server::{Received, Reply, Server, client, in_time};

/// Refuses each request that contains the text.
async fn start_refusing(log: &Log, text: &'static str) -> (Server, Arc<AtomicUsize>) {
    let log = log.clone();
    let refusals = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&refusals);
    let server = Server::start(move |received: Received| {
        let is_refused = received.body.windows(text.len()).any(|window| window == text.as_bytes());
        std::future::ready(if received.method == Method::POST && is_refused {
            counter.fetch_add(1, Ordering::SeqCst);
            Reply::problem(ErrorCode::InvalidValue, |_| {})
        } else {
            log.serve(&received)
        })
    })
    .await;
    (server, refusals)
}

#[tokio::test]
async fn exactly_the_records_before_a_refused_one_are_stored() {
    for (bad, idempotent) in [(0, true), (1, true), (157, true), (157, false), (299, true)] {
        let log = Log::new(4);
        let (server, refusals) = start_refusing(&log, "refused").await;
        let builder = client(&server).producer("t").stop_at_failure(true).idempotent(idempotent);
        // Many requests are in flight, each with records of several partitions.
        let producer = builder.batch_bytes(400).request_bytes(3_000).build().await.unwrap();
        let record = |number: usize| {
            let value = if number == bad { "refused".to_owned() } else { number.to_string() };
            Record::new(value).with_key((number % 7).to_string())
        };
        let mut deliveries = Vec::new();
        for number in 0..300 {
            match in_time(producer.send(record(number))).await {
                Ok(delivery) => deliveries.push(delivery),
                Err(error) => assert!(matches!(error, ProduceError::Request(_)), "{error:?}"),
            }
            tokio::task::yield_now().await;
        }
        in_time(producer.try_close()).await.unwrap_err();
        for (number, delivery) in deliveries.into_iter().enumerate() {
            let result = in_time(delivery).await;
            assert_eq!(result.is_ok(), number < bad, "{number} of {bad}: {result:?}");
            if let Err(error) = result {
                assert_eq!(error.side_effects(), SideEffects::None);
                assert!(matches!(&error, ProduceError::Request(cause) if cause.is(ErrorCode::InvalidValue)));
            }
        }
        let mut stored: Vec<usize> =
            (0..4).flat_map(|partition| log.values(partition)).map(|value| value.parse().unwrap()).collect();
        stored.sort_unstable();
        assert_eq!(stored, (0..bad).collect::<Vec<_>>());
        assert!(refusals.load(Ordering::SeqCst) < 20, "splits the requests");
    }
}

#[tokio::test]
async fn nothing_is_stored_after_a_record_that_has_expired() {
    let log = Log::new(2);
    let appends = AtomicUsize::new(0);
    let server = {
        let log = log.clone();
        Server::start(move |received: Received| {
            let fails = received.method == Method::POST && appends.fetch_add(1, Ordering::SeqCst) > 0;
            std::future::ready(match fails {
                true => Reply::problem(ErrorCode::NoQuorum, |_| {}),
                false => log.serve(&received),
            })
        })
        .await
    };
    let builder = client(&server).producer("t").stop_at_failure(true).linger(Duration::ZERO);
    let producer = builder.delivery_timeout(Duration::from_millis(300)).build().await.unwrap();
    in_time(send_all(&producer, [Record::new("0")]).await.remove(0)).await.unwrap();
    for delivery in send_all(&producer, [Record::new("1"), Record::new("2")]).await {
        let error = in_time(delivery).await.unwrap_err();
        assert!(error.retryable() && error.side_effects() == SideEffects::None, "{error:?}");
    }
    assert!(in_time(producer.send(Record::new("3"))).await.is_err());
    assert_eq!([log.values(0), log.values(1)].concat(), ["0"]);
}

#[tokio::test]
async fn large_records_follow_the_limit_of_the_topic() {
    let log = Log::new(1);
    let set_limit = |bytes: usize| {
        log.change(|state| state.config = vec![("max.message.bytes".to_owned(), bytes.to_string())]);
    };
    set_limit(4_000_000);
    let server = start(&log).await;
    let producer = client(&server).producer("t").build().await.unwrap();
    let record = |bytes: usize| Record::new("x".repeat(bytes));
    for delivery in in_time(send_all(&producer, [record(10), record(3_000_000), record(20)])).await {
        in_time(delivery).await.unwrap();
    }
    let refused = in_time(producer.send(record(5_000_000))).await.unwrap_err();
    assert!(matches!(refused, ProduceError::TooLarge { bytes_max: 4_000_000, .. }), "{refused:?}");
    set_limit(8_000_000);
    in_time(send_all(&producer, [record(5_000_000)]).await.remove(0)).await.unwrap();
    let lengths: Vec<usize> = log.values(0).iter().map(String::len).collect();
    assert_eq!(lengths, [10, 3_000_000, 20, 5_000_000]);
}
