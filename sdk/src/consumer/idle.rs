//! Waits for records in many partitions with few requests.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{FetchPartition, FetchPartitionsRequest};
use carnax_core::limits;
use carnax_core::offset::Offset;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::Method;
use serde::Deserialize;
use tokio::sync::{mpsc, oneshot};
use tokio::time::MissedTickBehavior;

use super::chunk::Source;
use crate::client::Client;
use crate::error::RequestError;
use crate::raw::FETCH_RESPONSE_BYTES_MAX;
use crate::transport::ApiRequest;

/// Partitions that become idle within this time share their requests.
const GATHER_TIME: Duration = Duration::from_millis(100);
const POLL_TIME: Duration = Duration::from_secs(5);

/// Its requests end when it is dropped.
#[derive(Debug)]
pub(super) struct IdlePartitions {
    waiters: mpsc::UnboundedSender<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    source: Source,
    position: Offset,
    /// Dropping the waiter wakes its fetcher.
    fetcher: oneshot::Sender<()>,
}

#[derive(Debug, Deserialize)]
struct Polled {
    partitions: Vec<PolledPartition>,
}

#[derive(Debug, Deserialize)]
struct PolledPartition {
    /// None if the partition has an error.
    high_watermark: Option<Offset>,
}

impl IdlePartitions {
    pub(super) fn start(client: Client) -> Self {
        let (waiters, received) = mpsc::unbounded_channel();
        tokio::spawn(watch(client, received));
        Self { waiters }
    }

    /// Returns when a fetch at the position would have records or fail. It can return earlier.
    pub(super) async fn wait_for_news(&self, source: Source, position: Offset) {
        let (fetcher, woken) = oneshot::channel();
        let _ = self.waiters.send(Waiter { source, position, fetcher });
        let _ = woken.await;
    }
}

async fn watch(client: Client, mut waiters: mpsc::UnboundedReceiver<Waiter>) {
    let mut gathered: Vec<Waiter> = Vec::new();
    let mut polls = FuturesUnordered::new();
    let mut rounds = tokio::time::interval(GATHER_TIME);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            biased;
            waiter = waiters.recv() => match waiter {
                Some(waiter) => gathered.push(waiter),
                None => return,
            },
            Some(still_idle) = polls.next() => gathered.extend(still_idle),
            _ = rounds.tick(), if !gathered.is_empty() => {
                gathered.retain(|waiter| !waiter.fetcher.is_closed());
                while !gathered.is_empty() {
                    let first = gathered.len().saturating_sub(limits::FETCH_PARTITIONS_MAX);
                    polls.push(wake_changed(&client, gathered.split_off(first)));
                }
            }
        }
    }
}

/// Polls once, and returns the waiters whose partitions are still idle. A failure wakes all of them, because the fetchers
/// handle errors.
async fn wake_changed(client: &Client, waiters: Vec<Waiter>) -> Vec<Waiter> {
    let polled = match poll(client, &waiters, 0).await {
        // Frontends before version 0.7 always send a record, which then counts twice for quotas.
        Err(error) if error.is(ErrorCode::InvalidValue) => poll(client, &waiters, 1).await,
        polled => polled,
    };
    let Ok(polled) = polled else { return Vec::new() };

    let results = waiters.into_iter().zip(polled.partitions);
    results
        .filter(|(waiter, result)| result.high_watermark == Some(waiter.position))
        .map(|(waiter, _)| waiter)
        .collect()
}

async fn poll(client: &Client, waiters: &[Waiter], max_records: u32) -> Result<Polled, RequestError> {
    let partition = |waiter: &Waiter| FetchPartition {
        topic: waiter.source.topic.clone(),
        topic_id: Some(waiter.source.id.topic),
        partition: waiter.source.id.partition,
        offset: Some(waiter.position),
        at: None,
        last: None,
    };
    let fetch = FetchPartitionsRequest {
        partitions: waiters.iter().map(partition).collect(),
        max_bytes: Some(1),
        max_records: Some(max_records),
        wait_ms: Some(POLL_TIME.as_secs() * 1_000),
    };
    let mut request = ApiRequest::new(Method::POST, "/v1/fetch?encoding=base64".to_owned()).json(&fetch)?;
    request.response_bytes_max = FETCH_RESPONSE_BYTES_MAX;

    let mut operation = client.operation(true);
    operation.attempt_timeout += POLL_TIME;
    operation.deadline += POLL_TIME;
    client.execute(&request, operation).await?.json()
}
