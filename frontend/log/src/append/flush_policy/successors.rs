//! The appends that are expected because those of closed loops were just acknowledged.
//!
//! A commit answers a whole window at once, and the writer then refills it. If the first of these requests closed the
//! segment, the others would need another one, and each would have only a part of the window from then on.

use std::time::Duration;

#[derive(Debug)]
pub(super) struct Successors {
    /// The longest time after a response or a successor in which the next successor is expected.
    gap: Duration,
    missing: usize,
    expected_until: Duration,
}

impl Successors {
    pub(super) fn new(gap: Duration) -> Self {
        Self { gap, missing: 0, expected_until: Duration::ZERO }
    }

    pub(super) fn expect(&mut self, now: Duration, appends: usize) {
        if now >= self.expected_until {
            self.missing = 0;
        }
        if appends > 0 {
            self.missing += appends;
            self.expected_until = now + self.gap;
        }
    }

    pub(super) fn note_arrival(&mut self, now: Duration) {
        self.missing = self.missing.saturating_sub(1);
        self.expected_until = now + self.gap;
    }

    /// The time until which a segment waits for them; zero if all have arrived.
    pub(super) fn awaited_until(&self) -> Duration {
        if self.missing == 0 { Duration::ZERO } else { self.expected_until }
    }
}
