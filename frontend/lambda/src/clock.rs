//! A clock whose monotonic time includes suspensions, so that cached tokens, keys and topics expire during them.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::time::Timestamp;
use carnax_platform::clock::Clock;

/// Smaller differences between the two clocks are rounding or adjustments of the wall clock.
const SUSPENSION_MIN: Duration = Duration::from_millis(10);

/// The monotonic clock of the system may stop while Lambda suspends the environment; the wall clock is set afterwards.
#[derive(Debug)]
pub(crate) struct ResumingClock<C> {
    system: C,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The total time that the monotonic clock has missed.
    missed: Duration,
    /// The clocks of the system at the last event.
    monotonic: Duration,
    wall: Timestamp,
}

impl<C: Clock> ResumingClock<C> {
    pub(crate) fn new(system: C) -> Self {
        let state = State { missed: Duration::ZERO, monotonic: system.monotonic(), wall: system.wall() };
        Self { system, state: Mutex::new(state) }
    }

    /// Adds the time that the monotonic clock has missed since the last call.
    pub(crate) fn catch_up(&self) {
        let mut state = self.state();
        let (monotonic, wall) = (self.system.monotonic(), self.system.wall());
        let missed = wall.since(state.wall).saturating_sub(monotonic.saturating_sub(state.monotonic));
        let missed = if missed < SUSPENSION_MIN { Duration::ZERO } else { missed };
        *state = State { missed: state.missed + missed, monotonic, wall };
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<C: Clock> Clock for ResumingClock<C> {
    fn wall(&self) -> Timestamp {
        self.system.wall()
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic() + self.state().missed
    }

    fn cpu(&self) -> Duration {
        self.system.cpu()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The monotonic clock and the wall clock, in seconds.
    #[derive(Debug)]
    struct Clocks(Mutex<(u64, i64)>);

    impl Clock for Clocks {
        fn wall(&self) -> Timestamp {
            Timestamp::from_millis(self.0.lock().unwrap().1 * 1_000)
        }

        fn monotonic(&self) -> Duration {
            Duration::from_secs(self.0.lock().unwrap().0)
        }
    }

    #[test]
    fn a_suspension_counts_once_whether_or_not_the_monotonic_clock_stops() {
        let clock = ResumingClock::new(Clocks(Mutex::new((0, 1_000))));
        // Both clocks run; the monotonic one stops; the wall clock is set back; the monotonic one stops again.
        for (system, expected) in [((40, 1_040), 40), ((41, 1_100), 100), ((42, 500), 101), ((42, 560), 161)]
        {
            *clock.system.0.lock().unwrap() = system;
            clock.catch_up();
            assert_eq!(clock.monotonic(), Duration::from_secs(expected), "{system:?}");
        }
    }
}
