//! Spaces the responses to a producer whose window of five requests is full while it waits for the PUT budget.
//!
//! ```text
//!  all at once   responses ▼▼▼▼▼ · · · · · · · · ┃ closed     the client keeps most records until the next segment
//!  spaced        responses ▼ · ▼ · ▼ · ▼ · ▼ · · ┃ closed     each one lets it send what it has collected
//! ```
//!
//! A response is only delayed if the client has used the previous one for a further request. That request waits for the
//! next segment, which takes longer than all delays, so neither a flush nor the end of a transaction is delayed.
//!
//! Design: `docs/dev/design/kafka-brokers.md`.

use std::time::Duration;

use carnax_core::limits::KAFKA_BATCHES;
use tokio::time::{Instant, sleep_until};

/// The requests that idempotent producers have in flight, and most others by default.
const WINDOW: usize = KAFKA_BATCHES;
/// The time in which a client that has collected records sends them after a response.
const REFILL_TIME: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct ResponseSpacing {
    /// When the last response was sent, and the gap that follows it, if the window was full.
    last: Option<(Instant, Duration)>,
}

impl ResponseSpacing {
    /// Waits until a complete response is due. `in_flight` counts the requests without a response, including this one.
    pub(super) async fn wait(&mut self, budget_wait: Duration, in_flight: impl Fn() -> usize) {
        let gap = match self.last.take() {
            Some((sent, gap)) if sent.elapsed() < gap => {
                sleep_until(sent + REFILL_TIME).await;
                if in_flight() == WINDOW {
                    sleep_until(sent + gap).await;
                }
                gap
            }
            // The oldest request of a segment shows how long the next one stays open.
            _ => budget_wait / u32::try_from(WINDOW).unwrap_or(u32::MAX),
        };
        if gap > REFILL_TIME && in_flight() == WINDOW {
            self.last = Some((Instant::now(), gap));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds at which the responses of one segment are sent, each with its number of requests in flight.
    async fn times(budget_wait_ms: u64, in_flight: &[usize]) -> Vec<u128> {
        let (mut spacing, start, mut times) = (ResponseSpacing::default(), Instant::now(), Vec::new());
        for &requests in in_flight {
            spacing.wait(Duration::from_millis(budget_wait_ms), || requests).await;
            times.push(start.elapsed().as_millis());
        }
        times
    }

    #[tokio::test(start_paused = true)]
    async fn responses_are_spaced_only_while_the_client_refills_a_full_window() {
        assert_eq!(times(200, &[5, 5, 5, 5, 5]).await, [0, 40, 80, 120, 160]);
        assert_eq!(times(200, &[5, 5, 4, 3, 2]).await, [0, 40, 50, 50, 50], "a flush");
        assert_eq!(times(200, &[4, 4, 4]).await, [0, 0, 0], "the window has room");
        assert_eq!(times(200, &[9, 9, 9]).await, [0, 0, 0], "the window is larger");
        assert_eq!(times(0, &[5, 5, 5]).await, [0, 0, 0], "segments do not wait for the budget");
    }
}
