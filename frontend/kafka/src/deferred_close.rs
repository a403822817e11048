//! Chooses when a stopping frontend closes the connection of a transactional kafkajs producer.
//!
//! kafkajs repeats a Produce request whose connection closes, but no other request of a transaction. Behind a load balancer, it
//! has no other broker to move to. Its connection is therefore closed in place of handling the next Produce request, or
//! during a pause. A close directly after a response would not do: the client sends its next request before it notices.
//!
//! Design: `docs/dev/design/kafka-brokers.md`.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use carnax_kafka::ApiKey;
use tokio::time::{Instant, sleep, timeout_at};

use super::client::software::Software;

/// A client that sends nothing for this long after its last response is not in the middle of a call. It is not a round number,
/// so that the close does not coincide with a timer of the application.
const PAUSE: Duration = Duration::from_millis(700);
/// The connection of a client that neither appends nor pauses is closed after this time.
const DELAY_MAX: Duration = Duration::from_secs(5);
const KAFKAJS_PRODUCE_VERSION: i16 = 7;

#[derive(Debug, Default)]
pub(crate) struct DeferredClose {
    is_enabled: AtomicBool,
    /// Requests that were read, and whose response is not sent yet.
    unanswered: AtomicUsize,
    /// Set when the delay begins.
    deadline: OnceLock<Instant>,
}

impl DeferredClose {
    /// Notes that the client may be a transactional kafkajs producer.
    pub(crate) fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Recognizes kafkajs by the append of a transaction. On a new connection, it can precede any FindCoordinator.
    pub(crate) fn note_transactional_append(&self, version: i16, software: Software) {
        if version == KAFKAJS_PRODUCE_VERSION && software == Software::Unnamed {
            self.enable();
        }
    }

    pub(crate) fn note_received(&self) {
        self.unanswered.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn note_answered(&self) {
        self.unanswered.fetch_sub(1, Ordering::Relaxed);
    }

    /// Waits until the connection can be closed.
    ///
    /// Cancellation: the caller drops the future when a request arrives, and calls again. The deadline stays.
    pub(crate) async fn wait_for_pause(&self) {
        if !self.is_enabled.load(Ordering::Relaxed) {
            return;
        }
        let pause = async {
            while self.unanswered.load(Ordering::Relaxed) > 0 {
                sleep(PAUSE).await;
            }
            sleep(PAUSE).await;
        };
        let _ = timeout_at(*self.deadline.get_or_init(|| Instant::now() + DELAY_MAX), pause).await;
    }

    /// Whether the connection is closed in place of handling a request.
    pub(crate) fn replaces(&self, api: Option<ApiKey>) -> bool {
        api == Some(ApiKey::Produce) && self.deadline.get().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_begins_after_the_last_response_and_the_delay_is_limited() {
        let (close, start) = (DeferredClose::default(), Instant::now());
        close.note_received();
        close.wait_for_pause().await;
        assert_eq!(start.elapsed(), Duration::ZERO, "other clients");
        assert!(!close.replaces(Some(ApiKey::Produce)));

        close.enable();
        let answer = async {
            sleep(PAUSE * 3 / 2).await;
            close.note_answered();
        };
        tokio::join!(close.wait_for_pause(), answer);
        assert_eq!(start.elapsed(), PAUSE * 3);
        assert!(close.replaces(Some(ApiKey::Produce)) && !close.replaces(Some(ApiKey::EndTxn)));

        close.note_received();
        close.wait_for_pause().await;
        assert_eq!(start.elapsed(), DELAY_MAX);
    }
}
