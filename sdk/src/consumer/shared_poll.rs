//! Waits for records in many partitions with one request.
//!
//! On Lambda, each waiting request occupies an invocation, even after its client has dropped it. A poll therefore has all
//! partitions of a reader, also those that are being fetched, and is abandoned only when the reader gets a new partition. It asks
//! for no records, and only tells whose high watermark has moved.
//!
//! Design: `docs/dev/design/sdks.md`.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use carnax_core::http::{FetchPartition, FetchPartitionsRequest};
use carnax_core::limits;
use carnax_core::offset::Offset;
use http::Method;
use serde::Deserialize;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

use super::chunk::Source;
use crate::client::Client;
use crate::error::RequestError;
use crate::raw::FETCH_RESPONSE_BYTES_MAX;
use crate::transport::ApiRequest;

/// Partitions that are added without such a pause between them start one poll.
const GATHER_TIME: Duration = Duration::from_millis(5);
/// The time between the starts of two polls grows with their size.
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(100);

/// The polls of a reader: one for each 1,000 partitions. They end when this is dropped.
#[derive(Debug, Default)]
pub(super) struct SharedPolls(Mutex<Vec<PollHandle>>);

/// One partition in a poll, until this is dropped.
#[derive(Debug)]
pub(super) struct Subscription {
    /// `None` after a poll has failed. It is closed after an error of the partition.
    high_watermark: watch::Receiver<Option<Offset>>,
    handle: PollHandle,
}

#[derive(Debug, Clone)]
struct PollHandle {
    added: mpsc::UnboundedSender<Watched>,
    /// No poll starts unless a fetcher waits.
    demand: Arc<Notify>,
}

struct Poller {
    client: Client,
    wait: Duration,
    demand: Arc<Notify>,
    partitions: Vec<Watched>,
}

#[derive(Debug)]
struct Watched {
    source: Source,
    end: Offset,
    high_watermark: watch::Sender<Option<Offset>>,
}

#[derive(Debug, Deserialize)]
struct Polled {
    partitions: Vec<PolledPartition>,
}

#[derive(Debug, Deserialize)]
struct PolledPartition {
    /// None if the partition has an error.
    high_watermark: Option<Offset>,
    error: Option<serde::de::IgnoredAny>,
}

impl SharedPolls {
    /// Watches a partition from `position` on. `wait` is the longest time of one request.
    pub(super) fn subscribe(
        &self,
        client: &Client,
        wait: Duration,
        source: Source,
        position: Offset,
    ) -> Subscription {
        let mut polls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Each subscription has a sender, and so has the list.
        let with_room = polls.iter().find(|poll| poll.added.strong_count() <= limits::FETCH_PARTITIONS_MAX);
        let handle = with_room.cloned().unwrap_or_else(|| {
            let started = Poller::spawn(client.clone(), wait);
            polls.push(started.clone());
            started
        });

        let (sender, high_watermark) = watch::channel(Some(position));
        let _ = handle.added.send(Watched { source, end: position, high_watermark: sender });
        Subscription { high_watermark, handle }
    }
}

impl Subscription {
    /// Returns when a fetch at the position would have records or may fail. Returns false if the subscription has ended.
    pub(super) async fn wait_for_news(&mut self, position: Offset) -> bool {
        while self.high_watermark.borrow_and_update().is_none_or(|end| end <= position) {
            self.handle.demand.notify_one();
            if self.high_watermark.changed().await.is_err() {
                return false;
            }
            if self.high_watermark.borrow().is_none() {
                break;
            }
        }
        true
    }
}

impl Poller {
    fn spawn(client: Client, wait: Duration) -> PollHandle {
        let (added, received) = mpsc::unbounded_channel();
        let demand = Arc::new(Notify::new());
        let poller = Self { client, wait, demand: Arc::clone(&demand), partitions: Vec::new() };
        tokio::spawn(poller.run(received));
        PollHandle { added, demand }
    }

    async fn run(mut self, mut added: mpsc::UnboundedReceiver<Watched>) {
        loop {
            let first = tokio::select! {
                biased;
                first = added.recv() => first,
                () = self.poll_on_demand() => continue,
            };
            let Some(first) = first else { return };

            self.partitions.push(first);
            while let Ok(Some(next)) = tokio::time::timeout(GATHER_TIME, added.recv()).await {
                self.partitions.push(next);
            }
            // The abandoned poll may have used up the demand.
            self.demand.notify_one();
        }
    }

    /// Polls once, and tells all fetchers the result. Dropping the future loses only the request.
    async fn poll_on_demand(&mut self) {
        self.demand.notified().await;
        self.partitions.retain(|partition| !partition.high_watermark.is_closed());
        if self.partitions.is_empty() {
            return;
        }

        let started = Instant::now();
        let has_news = match self.request().await {
            Ok(polled) if polled.partitions.len() == self.partitions.len() => self.publish(polled),
            // The fetchers handle errors.
            _ => {
                for partition in &self.partitions {
                    partition.high_watermark.send_replace(None);
                }
                false
            }
        };

        let size = u32::try_from(self.partitions.len()).unwrap_or(u32::MAX);
        // Prevents a busy loop if the server does not wait.
        let interval = if has_news { INTERVAL_PER_PARTITION * size } else { self.client.backoff(2) };
        if started.elapsed() < interval {
            tokio::time::sleep_until(started + interval).await;
        }
    }

    /// Returns whether a partition has changed.
    fn publish(&mut self, polled: Polled) -> bool {
        let mut has_news = false;
        let mut results = polled.partitions.into_iter();
        self.partitions.retain_mut(|partition| {
            let end = results
                .next()
                .filter(|result| result.error.is_none())
                .and_then(|result| result.high_watermark);
            has_news |= end != Some(partition.end);
            let Some(end) = end else { return false };
            partition.end = end;
            partition.high_watermark.send_replace(Some(end));
            true
        });
        has_news
    }

    async fn request(&self) -> Result<Polled, RequestError> {
        let partition = |watched: &Watched| FetchPartition {
            topic: watched.source.topic.clone(),
            topic_id: Some(watched.source.id.topic),
            partition: watched.source.id.partition,
            offset: Some(watched.end),
            at: None,
            last: None,
        };
        let fetch = FetchPartitionsRequest {
            partitions: self.partitions.iter().map(partition).collect(),
            max_bytes: Some(1),
            max_records: Some(0),
            wait_ms: u64::try_from(self.wait.as_millis()).ok(),
        };
        let mut request =
            ApiRequest::new(Method::POST, "/v1/fetch?encoding=base64".to_owned()).json(&fetch)?;
        request.response_bytes_max = FETCH_RESPONSE_BYTES_MAX;

        let mut operation = self.client.operation(true);
        operation.attempt_timeout += self.wait;
        operation.deadline += self.wait;
        self.client.execute(&request, operation).await?.json()
    }
}
