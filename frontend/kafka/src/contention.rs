//! Tells a request whether its wait would delay other requests of its connection, whose responses are ordered.
//!
//! Design: `docs/dev/design/idle-consumers.md`.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use carnax_kafka::ApiKey;
use tokio::sync::Notify;

use super::client::software::Software;

#[derive(Debug, Default)]
pub(crate) struct Contention {
    /// Requests that were read, and whose handling has not begun.
    queued: AtomicUsize,
    /// Whether the connection has carried records. A client that sends one request at a time, such as Sarama, holds back the
    /// next fetch until it has the response, so the queue does not show that it waits.
    carries_records: AtomicBool,
    /// Whether the client has reported its library. kafkajs reports none, and processes no records while it awaits a heartbeat.
    is_named: AtomicBool,
    received: Notify,
}

impl Contention {
    pub(crate) fn note_software(&self, software: Software) {
        self.is_named.store(software != Software::Unnamed, Ordering::Relaxed);
    }

    pub(crate) fn note_received(&self, api: Option<ApiKey>) {
        if matches!(api, Some(ApiKey::Produce | ApiKey::Fetch | ApiKey::ShareFetch)) {
            self.carries_records.store(true, Ordering::Relaxed);
        }
        self.queued.fetch_add(1, Ordering::Relaxed);
        self.received.notify_one();
    }

    pub(crate) fn note_handled(&self) {
        self.queued.fetch_sub(1, Ordering::Relaxed);
    }

    /// Completes when other work of the client may be waiting for the current one.
    pub(crate) async fn arises(&self) {
        while self.is_uncontended() {
            self.received.notified().await;
        }
    }

    fn is_uncontended(&self) -> bool {
        self.is_named.load(Ordering::Relaxed)
            && !self.carries_records.load(Ordering::Relaxed)
            && self.queued.load(Ordering::Relaxed) == 0
    }
}
