//! Goal: a producer that is held back uses little of its timeout, and one that is slow by itself uses most of it.
//! Method: a client with a window of five requests, and a frontend that commits a segment every 250 ms, on a paused clock.

use std::collections::{BTreeSet, VecDeque};

use carnax_core::record::{BatchBuilder, Compression, NewRecord};
use carnax_core::time::Timestamp;

use super::*;

const RUN_MILLIS: i64 = 20_000;
const WINDOW: usize = 5;

#[derive(Debug, Clone, Copy)]
enum Application {
    /// Has full batches at all times.
    Backlog,
    /// Writes this many records, each in its own request, and waits for all responses.
    Flushes(usize),
    /// Writes a record every so many milliseconds, and never waits.
    Trickles(i64),
}

/// Reports as the frontend does, and collects the milliseconds as the state machine does.
#[derive(Default)]
struct Reports {
    producers: WaitingProducers,
    waited: BTreeSet<i64>,
}

impl Reports {
    fn send(&mut self, now: i64) {
        let ids = self.producers.ids_with_waits(Bound::Unbounded);
        for ages in self.producers.command(&ids).transactions.into_iter().flat_map(|it| it.ages_millis) {
            self.waited.extend(ages.map(|age| now - age.cast_signed()));
        }
        self.producers.forget_older(REPORT_OVERLAP, Instant::now());
    }
}

fn id() -> TransactionalId {
    "x".parse().unwrap()
}

/// The percentage of the time that counts against the timeout.
async fn counted_percent(application: Application, upload_millis: i64) -> i64 {
    let mut reports = Reports::default();
    let mut in_flight = VecDeque::new();
    let mut written = VecDeque::new();
    for now in 0..=RUN_MILLIS {
        match application {
            Application::Backlog => written.resize(1, now),
            Application::Flushes(count) if in_flight.is_empty() && written.is_empty() => {
                written.resize(count, now)
            }
            Application::Trickles(interval) if now % interval == 0 => written.push_back(now),
            _ => {}
        }

        if in_flight.len() < WINDOW
            && let Some(first) = written.pop_front()
        {
            let is_trickle = matches!(application, Application::Trickles(_));
            let last = if is_trickle { std::mem::take(&mut written).pop_back() } else { None };
            let [first, last] = [first, last.unwrap_or(first)].map(Timestamp::from_millis);
            let batches =
                (!matches!(application, Application::Backlog)).then_some(SmallBatches { first, last });
            let due = (now / 250 + 1) * 250 + upload_millis;
            in_flight.push_back((due, reports.producers.receive(&id(), batches)));
        }

        in_flight.retain(|(due, _)| *due > now);
        if now % 500 == 0 {
            reports.send(now);
        }
        tokio::time::advance(Duration::from_millis(1)).await;
    }
    100 - 100 * i64::try_from(reports.waited.len()).unwrap() / RUN_MILLIS
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_is_held_back_uses_little_of_its_timeout() {
    for application in [Application::Backlog, Application::Flushes(1), Application::Flushes(8)] {
        for upload_millis in [50, 3_000, 15_000] {
            let percent = counted_percent(application, upload_millis).await;
            assert!(percent <= 5, "{application:?}, {upload_millis} ms: {percent}%");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_is_slow_by_itself_uses_most_of_its_timeout() {
    for (interval, percent_min) in [(2, 90), (10, 90), (50, 70), (100, 90), (1_100, 75), (5_000, 90)] {
        let percent = counted_percent(Application::Trickles(interval), 50).await;
        assert!(percent >= percent_min, "every {interval} ms: {percent}%");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delay_is_a_wait_until_the_next_request_or_its_end() {
    let mut reports = Reports::default();
    for (now, silence) in [(300, 300), (5_300, 5_000)] {
        let mut request = reports.producers.receive(&id(), None);
        request.delay = Duration::from_secs(2);
        drop(request);
        sleep(Duration::from_millis(silence)).await;
        reports.send(now);
    }
    assert_eq!(reports.waited.len(), 2_300);
    assert!(reports.producers.lock().is_empty(), "a silent producer is forgotten");
}

#[tokio::test(start_paused = true)]
async fn short_waits_and_ended_transactions_are_not_reported() {
    let producers = WaitingProducers::default();
    for (millis, ends) in [(5, false), (200, true)] {
        let request = producers.receive(&id(), None);
        sleep(Duration::from_millis(millis)).await;
        drop(request);
        if ends {
            producers.note_ended(&id());
        }
        sleep(LONG_SILENCE).await;
        assert!(producers.ids_with_waits(Bound::Unbounded).is_empty());
    }
}

#[test]
fn large_and_compressed_batches_may_be_full() {
    let batch = |records: i64, bytes: usize, compression| {
        let mut batch = BatchBuilder::new(100_000);
        let value = vec![0; bytes];
        for timestamp in (0..records).map(Timestamp::from_millis) {
            batch.push(&NewRecord { timestamp, key: None, value: Some(&value), headers: &[] }).unwrap();
        }
        batch.build(compression)
    };
    let small = batch(3, 100, Compression::None);
    let span =
        |other: &[u8]| SmallBatches::of([&small[..], other]).map(|it| it.last.since(it.first).as_millis());

    assert_eq!(span(&batch(8, 100, Compression::None)), Some(7));
    assert_eq!(span(&batch(1, 100, Compression::Zstd)), Some(2));
    assert_eq!(span(&batch(1, 10_000, Compression::None)), None);
    assert_eq!(span(&batch(15, 1_000, Compression::Zstd)), None);
}
