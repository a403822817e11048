//! The test whether a writer is blocked. It is pure: time is passed as an argument.
//!
//! ```text
//!  blocked, two loops   ├───────┤├───────┤├───────┤      keeps sending   ├───────┤├───────┤├───────┤
//!                       ├───────┤├───────┤├───────┤                           ├──┤     ├──┤     ├──┤
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use carnax_core::limits::KAFKA_BATCHES;
use tokio::time::Instant;

use super::Sending;

/// The time after a response in which a request counts as its successor.
const REFILL_TIME: Duration = Duration::from_millis(100);
/// A writer is blocked once it has refilled its window this often. Independent requests do so a few times by chance.
const REFILLS_MIN: usize = 4;
/// The refills that are remembered. It is more than twice the minimum, so that one late request changes nothing.
const REFILLS_MAX: usize = 10;
/// How long a producer counts as one that keeps sending. One that shares uploads shows this again with each of them.
const CONTINUES_TIME: Duration = Duration::from_secs(10);

/// The requests of a writer that are in flight or were just answered.
#[derive(Debug, Default)]
pub(in crate::append) struct Window {
    in_flight: usize,
    /// The times of the recent responses without a successor, oldest first.
    responses: VecDeque<Instant>,
    /// The number of recent requests that followed a response and could not grow. Any other request at least halves it.
    successors: usize,
    continued_at: Option<Instant>,
}

impl Window {
    /// Adds a request, and returns whether the writer is blocked.
    pub(in crate::append) fn add(&mut self, now: Instant, can_grow: bool) -> bool {
        while self.responses.pop_front_if(|answered| *answered + REFILL_TIME < now).is_some() {}
        // The newest response is replaced, so that those expire which the writer has not needed.
        let is_successor = self.responses.pop_back().is_some() && !can_grow;
        self.in_flight += 1;

        let size = self.in_flight + self.responses.len();
        self.successors = if is_successor {
            (self.successors + 1).min(REFILLS_MAX * size)
        } else if self.in_flight == 1 {
            self.successors / 2
        } else {
            // The writer has not waited for its requests in flight, so a loop of single requests starts over.
            self.successors.saturating_sub(REFILLS_MAX) / 2
        };
        self.successors >= REFILLS_MIN * size
    }

    pub(in crate::append) fn answer(&mut self, now: Instant) {
        self.in_flight -= 1;
        self.responses.push_back(now);
    }

    /// How a Kafka producer has sent the request that was just added.
    ///
    /// Idempotent producers have at most five requests in flight, as do most others by default. While responses are fast, no
    /// client shows how many it could have. So a producer counts as waiting until it exceeds five.
    pub(super) fn sending(&mut self, now: Instant, expects_response: bool) -> Sending {
        if self.in_flight > KAFKA_BATCHES || !expects_response {
            self.continued_at = Some(now);
        }

        if self.continued_at.is_some_and(|at| now < at + CONTINUES_TIME) {
            Sending::Continues
        } else if self.in_flight > 1 {
            Sending::Pipelines
        } else {
            Sending::Waits
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loop_is_blocked_from_its_fifth_request_and_through_one_long_pause() {
        let mut window = Window::default();
        let mut now = Instant::now();
        let mut send_after = |pause_ms: u64| {
            now += Duration::from_millis(pause_ms);
            let is_blocked = window.add(now, false);
            window.answer(now);
            is_blocked
        };

        assert_eq!([1; 5].map(&mut send_after), [false, false, false, false, true]);
        assert_eq!([100; 9].map(&mut send_after), [true; 9]);
        assert_eq!([500, 1, 101, 101].map(&mut send_after), [true, true, false, false]);
    }

    #[test]
    fn a_producer_waits_unless_it_has_recently_had_more_than_five_requests_in_flight() {
        let mut window = Window::default();
        let start = Instant::now();
        let mut send = |requests: usize, after: Duration, expects_response: bool| {
            (0..requests).for_each(|_| _ = window.add(start + after, false));
            let sending = window.sending(start + after, expects_response);
            (0..requests).for_each(|_| window.answer(start + after));
            sending
        };

        assert_eq!(send(5, Duration::ZERO, true), Sending::Pipelines);
        assert_eq!(send(6, Duration::ZERO, true), Sending::Continues);
        assert_eq!(send(1, CONTINUES_TIME / 2, true), Sending::Continues);
        assert_eq!(send(1, CONTINUES_TIME, true), Sending::Waits);
        assert_eq!(send(1, CONTINUES_TIME, false), Sending::Continues, "acks=0");
    }
}
