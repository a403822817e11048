//! Producers without a fixed id: the cluster forgets them soon, and they continue without storing a record twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use carnax::producer::ProduceError;
use carnax::{Producer, Record, SideEffects, Timestamp};
use http::Method;

use crate::log::Log;
use crate::producing::start;
use crate::server::{Reply, Server, client_builder, in_time};

const START_SECONDS: i64 = 1_800_000_000;
/// With the default timeouts.
const LIFETIME_SECONDS: i64 = 210;

/// The time of the cluster.
#[derive(Clone)]
struct Clock {
    log: Log,
    seconds: Arc<AtomicI64>,
}

impl Clock {
    fn of(log: &Log) -> Self {
        let clock = Self { log: log.clone(), seconds: Arc::default() };
        clock.advance(START_SECONDS);
        clock
    }

    fn advance(&self, seconds: i64) {
        let now = self.seconds.fetch_add(seconds, Ordering::SeqCst) + seconds;
        self.log.change(|state| state.producers.set_time(Timestamp::from_millis(now * 1_000)));
    }

    async fn producer(&self, server: &Server, lag_seconds: i64) -> Producer {
        let seconds = Arc::clone(&self.seconds);
        let wall_clock =
            move || Timestamp::from_millis((seconds.load(Ordering::SeqCst) - lag_seconds) * 1_000);
        client_builder([server]).wall_clock(wall_clock).build().unwrap().producer("t").build().await.unwrap()
    }
}

async fn store(producer: &Producer, value: &'static str) -> Result<u64, ProduceError> {
    Ok(in_time(producer.send(Record::new(value)).await?).await?.offset.0)
}

#[tokio::test]
async fn a_forgotten_producer_continues_without_a_further_request() {
    let log = Log::new(1);
    let (clock, server) = (Clock::of(&log), start(&log).await);
    let producer = clock.producer(&server, 0).await;
    let id = producer.id().unwrap().as_str();
    assert!(id.starts_with(&format!("carnax-temporary-{LIFETIME_SECONDS}-")), "{id}");
    for (offset, pause) in (0..).zip([29, 1, LIFETIME_SECONDS, 86_400]) {
        assert_eq!(store(&producer, "a").await.unwrap(), offset);
        clock.advance(pause);
    }
    assert!(log.change(|state| state.producers.epochs()).is_empty());

    let sent = server.received_with(&Method::POST).into_iter().map(|received| {
        let number = |name| received.header(name).unwrap().parse::<i64>().unwrap();
        (number("carnax-producer-epoch") - START_SECONDS, number("carnax-sequence"))
    });
    assert_eq!(sent.collect::<Vec<_>>(), [(0, 0), (0, 1), (30, 0), (30 + LIFETIME_SECONDS, 0)]);
}

#[tokio::test]
async fn a_wrong_clock_is_corrected_once() {
    for (lag_seconds, requests) in [(3_600, 4), (2 * START_SECONDS, 4), (-3_600, 2)] {
        let log = Log::new(1);
        let (clock, server) = (Clock::of(&log), start(&log).await);
        let producer = clock.producer(&server, lag_seconds).await;
        store(&producer, "a").await.unwrap();
        clock.advance(86_400);
        store(&producer, "b").await.unwrap();
        assert_eq!(log.values(0), ["a", "b"]);
        assert_eq!(server.received_with(&Method::POST).len(), requests, "{lag_seconds}");
    }
}

#[tokio::test]
async fn a_retry_after_the_lifetime_has_an_unknown_outcome_and_stores_nothing() {
    let log = Log::new(1);
    let clock = Clock::of(&log);
    let (served, time, is_first) = (log.clone(), clock.clone(), AtomicBool::new(true));
    let server = Server::start(move |received| {
        let reply = served.serve(&received);
        let is_lost = received.method == Method::POST && is_first.swap(false, Ordering::SeqCst);
        if is_lost {
            time.advance(LIFETIME_SECONDS);
        }
        std::future::ready(if is_lost { Reply::Disconnect } else { reply })
    })
    .await;
    let producer = clock.producer(&server, 0).await;
    assert_eq!(store(&producer, "a").await.unwrap_err().side_effects(), SideEffects::Possible);
    assert_eq!(store(&producer, "b").await.unwrap(), 1);
    assert_eq!(log.values(0), ["a", "b"]);
}
