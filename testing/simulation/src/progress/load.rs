//! Light clients that run until they are dropped, and record their successes.

use std::time::Duration;

use carnax::{Client, PartitionIndex};
use carnax_core::http::ReceiveResponse;
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use super::ProgressRun;
use crate::cleanup;
use crate::clients::{self, KEEP_ALL, create_topic, retry};
use crate::history::progress::{Activity, GrantedLease};
use crate::history::{CleanupTopic, KeyedRecord};
use crate::hosts::HostResult;
use crate::http::Call;
use crate::scenario::INPUT;
use crate::scenario::progress::{HEALTHY_FRONTEND, LEASE};
use crate::world::{SplitMix, now};

/// The name of the queue and of its topic.
const QUEUE: &str = "jobs";
/// More than a seed finishes, because each one takes a whole lease.
const MESSAGES: usize = 400;
const INTERVAL: Duration = Duration::from_millis(800);

impl ProgressRun {
    pub(super) async fn write(&self, seed: u64) -> HostResult {
        let mut random = SplitMix(seed);
        loop {
            if clients::append(&self.client, 0, vec![random.next()], 0, &self.recorder).await? {
                self.succeeded(Activity::Append);
            }
            sleep(random.between(Duration::ZERO, 2 * INTERVAL)).await;
        }
    }

    pub(super) async fn read(&self) -> HostResult {
        loop {
            if self.fetch(&self.client).await {
                self.succeeded(Activity::Read);
            }
            sleep(INTERVAL).await;
        }
    }

    /// That frontend need not respond, but its responses must be correct.
    pub(super) async fn use_other_frontend(&self, client: &Client, seed: u64) -> HostResult {
        let mut random = SplitMix(seed);
        loop {
            if random.chance(500) {
                clients::append(client, 0, vec![random.next()], 0, &self.recorder).await?;
            } else {
                self.fetch(client).await;
            }
            sleep(2 * INTERVAL).await;
        }
    }

    /// Fetches the newest records, and returns whether it has succeeded.
    async fn fetch(&self, client: &Client) -> bool {
        let from = self.recorder.lock().fetches.last().map_or(0, |last| last.next_offset.saturating_sub(1));
        let fetch = clients::fetch(client, INPUT, 0, from, Duration::ZERO).await;
        let fetch = fetch.inspect_err(|error| tracing::debug!(%error, now = ?now(), "fetch failed"));
        fetch.map(|fetch| self.recorder.lock().fetches.push(fetch)).is_ok()
    }

    /// Appends to a topic with a short retention, and watches its log start offset.
    pub(super) async fn expire_records(&self, seed: u64) -> HostResult {
        let mut random = SplitMix(seed);
        let mut end = 0;
        loop {
            let records = vec![KeyedRecord { key: None, value: Some(random.next()) }];
            let append = cleanup::append(&self.client, CleanupTopic::Expiring, records).await?;
            end = append.base_offset.map_or(end, |offset| offset + 1);
            self.recorder.lock().cleanup_appends.push(append);
            sleep(3 * INTERVAL).await;

            if let Ok(fetch) = cleanup::fetch(&self.client, CleanupTopic::Expiring, end).await {
                self.measured(Activity::Retention, fetch.records().map_or(end + 1, |it| it.log_start));
                self.recorder.lock().cleanup_fetches.push(fetch);
            }
        }
    }

    pub(super) async fn create_queue(&self) -> HostResult {
        create_topic(&self.client, QUEUE, 1, &KEEP_ALL).await;
        let messages = clients::encode(&[0; MESSAGES])?;
        retry(async || self.client.raw().append(QUEUE, PartitionIndex(0), messages.clone()).await).await;

        let lease = u64::try_from(LEASE.as_millis())?;
        let config = json!({"order": "partition", "lease.ms": lease, "deliveries.max": 1_000});
        let queue = json!({"topics": [QUEUE], "start": "earliest", "config": config});
        let call = Call::put(format!("/v1/queues/{QUEUE}"), &queue)?;
        let created = call.send::<Json>(HEALTHY_FRONTEND, self.plan.wait_max()).await;
        created.map(drop).map_err(|failure| format!("failed to create the queue: {failure:?}").into())
    }

    /// Lets the first lease of each message expire, and acknowledges the next one.
    pub(super) async fn work(&self) -> HostResult {
        let mut receipts = Vec::new();
        loop {
            let request = json!({"max": 1, "wait_ms": 0, "ack": std::mem::take(&mut receipts)});
            let call = Call::post(format!("/v1/queues/{QUEUE}/receive?encoding=base64"), &request)?;
            let requested = now();
            let response = call.send::<ReceiveResponse>(HEALTHY_FRONTEND, self.plan.wait_max()).await;
            let response =
                response.inspect_err(|failure| tracing::debug!(?failure, now = ?now(), "receive failed"));

            for message in response.map(|response| response.messages).unwrap_or_default() {
                let lease = GrantedLease { offset: message.offset.0, requested, received: now() };
                self.recorder.lock().progress.leases.push(lease);
                self.measured(Activity::Lease, lease.offset);
                if message.deliveries > 1 {
                    self.succeeded(Activity::LeaseExpiry);
                    receipts.push(message.receipt);
                }
            }
            if receipts.is_empty() {
                sleep(INTERVAL).await;
            }
        }
    }
}
