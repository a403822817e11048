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

use super::{Feedback, Growth, Sending};

/// The time after a response in which a request counts as its successor.
const REFILL_TIME: Duration = Duration::from_millis(60);
/// The same for a request with a full batch. It is no coincidence, so its client may be far away or busy. A slower
/// client gains nothing from more than four uploads per second.
const FULL_REFILL_TIME: Duration = Duration::from_millis(250);
/// A writer is a closed loop once it has refilled its window this often. Independent requests do so a few times by chance.
const REFILLS_MIN: usize = 4;
/// The refills that are remembered. It is more than twice the minimum, so that one late request changes nothing.
const REFILLS_MAX: usize = 10;
/// The wait in which a closed loop must have sent nothing. While responses are fast, requests from a timer look like a loop too.
const SILENCE_MIN: Duration = Duration::from_millis(120);
/// How long requests count as full after a window of full batches. A client that makes its application wait for room, as
/// aiokafka does, has no backlog that would keep its batches full once responses are fast.
const FULL_TIME: Duration = Duration::from_secs(2);
/// How long a producer counts as one that keeps sending. One that shares uploads shows this again with each of them.
const CONTINUES_TIME: Duration = Duration::from_secs(10);

/// The requests of a writer that are in flight or were just answered.
#[derive(Debug, Default)]
pub(in crate::append) struct Window {
    in_flight: usize,
    /// The times of the recent responses without a successor, oldest first.
    responses: VecDeque<Instant>,
    /// The number of recent requests that followed a response and could not grow. Any other request halves it.
    successors: usize,
    last_request: Option<Instant>,
    /// Whether the writer has sent nothing during a long wait, since it last failed the test for a closed loop.
    was_silent: bool,
    /// The number of consecutive requests with a full batch.
    full_requests: usize,
    /// When all requests in the window last had one.
    full_at: Option<Instant>,
    continued_at: Option<Instant>,
    /// Whether the writer has given a record the current time, so that the age of its records shows their wait.
    pub(super) uses_current_time: bool,
    /// Whether the writer has sent a batch above the default size.
    pub(super) exceeds_default: bool,
}

impl Window {
    /// Adds a request, and returns what it shows of the writer.
    pub(in crate::append) fn add(&mut self, now: Instant, growth: Growth) -> Feedback {
        let was_full = self.full_at.is_some_and(|at| now < at + FULL_TIME);
        let refill_time = if was_full || growth >= Growth::Backlog { FULL_REFILL_TIME } else { REFILL_TIME };
        while self.responses.pop_front_if(|answered| *answered + refill_time < now).is_some() {}
        // The newest response is replaced, so that those expire which the writer has not needed.
        let follows_response = self.responses.pop_back().is_some();
        self.in_flight += 1;
        self.last_request = Some(now);
        let size = self.in_flight + self.responses.len();

        self.full_requests = if growth == Growth::AtLimit { self.full_requests + 1 } else { 0 };
        if self.full_requests >= size {
            self.full_at = Some(now);
        }

        let is_successor = follows_response && (was_full || growth != Growth::Possible);
        self.successors =
            if is_successor { (self.successors + 1).min(REFILLS_MAX * size) } else { self.successors / 2 };

        if self.successors < REFILLS_MIN * size {
            self.was_silent &= is_successor;
            Feedback::OpenLoop
        } else if self.was_silent {
            Feedback::Blocked
        } else {
            Feedback::ClosedLoop
        }
    }

    pub(super) fn has_requests(&self) -> bool {
        self.in_flight > 0
    }

    pub(in crate::append) fn answer(&mut self, now: Instant) {
        self.in_flight -= 1;
        self.responses.push_back(now);
        self.was_silent |= self.last_request.is_some_and(|sent| sent + SILENCE_MIN <= now);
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
    use super::Feedback::{Blocked, ClosedLoop, OpenLoop};
    use super::*;

    #[test]
    fn a_loop_is_blocked_after_a_long_wait_and_stays_so_through_one_long_pause() {
        let mut window = Window::default();
        let mut now = Instant::now();
        let mut send = |pause_ms: u64, wait_ms: u64| {
            now += Duration::from_millis(pause_ms);
            let feedback = window.add(now, Growth::Unlikely);
            now += Duration::from_millis(wait_ms);
            window.answer(now);
            feedback
        };

        assert_eq!([1; 4].map(|pause_ms| send(pause_ms, 40)), [OpenLoop; 4]);
        assert_eq!([40, 250, 40].map(|wait_ms| send(1, wait_ms)), [ClosedLoop, ClosedLoop, Blocked]);
        assert_eq!([60, 60, 60, 60, 500, 1].map(|pause_ms| send(pause_ms, 40)), [Blocked; 6]);
        assert_eq!([61, 1].map(|pause_ms| send(pause_ms, 40)), [OpenLoop, ClosedLoop]);
    }

    #[test]
    fn a_producer_whose_batches_shrink_with_fast_responses_stays_blocked_for_a_while() {
        let mut window = Window::default();
        let mut now = Instant::now();
        let mut send = |growth: Growth, wait_ms: u64| {
            let feedback = window.add(now, growth);
            now += Duration::from_millis(wait_ms);
            window.answer(now);
            feedback
        };

        assert_eq!([250; 5].map(|wait_ms| send(Growth::AtLimit, wait_ms))[4], Blocked);
        assert_eq!([40; 40].map(|wait_ms| send(Growth::Possible, wait_ms)), [Blocked; 40]);
        assert_eq!([40; 10].map(|wait_ms| send(Growth::Possible, wait_ms))[9], OpenLoop);
    }

    #[test]
    fn a_producer_waits_unless_it_has_recently_had_more_than_five_requests_in_flight() {
        let mut window = Window::default();
        let start = Instant::now();
        let mut send = |requests: usize, after: Duration, expects_response: bool| {
            (0..requests).for_each(|_| _ = window.add(start + after, Growth::Unlikely));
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
