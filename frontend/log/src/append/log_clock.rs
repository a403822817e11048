//! Tracks the incarnation and the log time of the metadata cluster.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::id::Incarnation;
use carnax_core::time::Timestamp;
use carnax_platform::clock::Clock;

/// The wall clock counts as right while it is this close to log time.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// The log time last reported by a metadata node, extrapolated with the local clocks.
#[derive(Debug, Default)]
pub struct LogClock(Mutex<Option<Reading>>);

#[derive(Debug, Clone, Copy)]
struct Reading {
    incarnation: Incarnation,
    log_time: Timestamp,
    /// The local clocks when the log time was received.
    monotonic: Duration,
    wall: Timestamp,
    /// The last estimate that replaced the wall clock. A new reading can be earlier than it.
    last_estimate: Timestamp,
}

impl LogClock {
    /// Records a log time received from a metadata node. Within an incarnation, log time never decreases.
    pub fn update(&self, incarnation: Incarnation, log_time: Timestamp, clock: &dyn Clock) {
        let monotonic = clock.monotonic();
        let wall = clock.wall();
        let mut reading = self.lock();
        let earlier = reading.filter(|reading| reading.incarnation == incarnation);
        let log_time = earlier.map_or(log_time, |earlier| earlier.log_time.max(log_time));
        let last_estimate = earlier.map_or(log_time, |earlier| earlier.last_estimate);
        *reading = Some(Reading { incarnation, log_time, monotonic, wall, last_estimate });
    }

    /// Follows a step of log time, which an idle frontend would otherwise learn only after it has stamped a record.
    pub fn catch_up(&self, log_time: Timestamp, clock: &dyn Clock) {
        let (monotonic, wall) = (clock.monotonic(), clock.wall());
        if let Some(reading) = self.lock().as_mut()
            && log_time.since(reading.log_time)
                > monotonic.saturating_sub(reading.monotonic) + CLOCK_TOLERANCE
        {
            *reading = Reading { log_time, monotonic, wall, ..*reading };
        }
    }

    pub(crate) fn is_known(&self) -> bool {
        self.lock().is_some()
    }

    /// Discards the log time, so that a metadata node is called before the next upload.
    pub fn reset(&self) {
        *self.lock() = None;
    }

    /// The current log time, if known, for the age of requests.
    ///
    /// Many monotonic clocks stop while the machine is suspended. The wall clock is therefore used if it has advanced
    /// further; otherwise, requests after a suspension would get a log time from before it.
    pub fn log_time(&self, clock: &dyn Clock) -> Option<Timestamp> {
        let reading = (*self.lock())?;
        let monotonic = clock.monotonic().saturating_sub(reading.monotonic);
        let elapsed = monotonic.max(clock.wall().since(reading.wall));
        Some(reading.log_time.saturating_add(elapsed))
    }

    /// The wall clock if it agrees with log time, and otherwise log time. The former is preferred because the latter lags
    /// by the duration of a call, so that a record could seem older than its request.
    ///
    /// `None` if only the leader can tell: before the first reading, and after the wall clock has jumped. A suspension
    /// of the machine looks the same as a jump.
    pub(super) fn checked_time(&self, clock: &dyn Clock) -> Option<Timestamp> {
        let mut reading = self.lock();
        let reading = reading.as_mut()?;
        let elapsed = clock.monotonic().saturating_sub(reading.monotonic);
        let wall = clock.wall();
        let agrees = |time: Timestamp| wall.since(time).max(time.since(wall)) <= CLOCK_TOLERANCE;
        if !agrees(reading.wall.saturating_add(elapsed)) {
            return None;
        }

        let log_time = reading.log_time.saturating_add(elapsed);
        if agrees(log_time) {
            return Some(wall);
        }
        reading.last_estimate = reading.last_estimate.max(log_time);
        Some(reading.last_estimate)
    }

    /// The incarnation and log time for new segment ids, if known. The wall clock is not used.
    pub(super) fn segment_time(&self, clock: &dyn Clock) -> Option<(Incarnation, Timestamp)> {
        let reading = (*self.lock())?;
        let elapsed = clock.monotonic().saturating_sub(reading.monotonic);
        Some((reading.incarnation, reading.log_time.saturating_add(elapsed)))
    }

    fn lock(&self) -> MutexGuard<'_, Option<Reading>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The monotonic clock and the wall clock, in seconds.
    #[derive(Debug)]
    struct Clocks(u64, u64);

    impl Clock for Clocks {
        fn wall(&self) -> Timestamp {
            Timestamp::EPOCH.saturating_add(Duration::from_secs(self.1))
        }

        fn monotonic(&self) -> Duration {
            Duration::from_secs(self.0)
        }
    }

    #[test]
    fn a_wall_clock_is_used_only_while_it_agrees_with_log_time() {
        let log_clock = LogClock::default();
        let seconds = |clocks: Clocks| log_clock.checked_time(&clocks).map(|time| time.millis() / 1_000);
        assert_eq!(seconds(Clocks(5, 1_000)), None);
        for (wall, expected) in [(1_001, 1_003), (100, 1_002), (9_000, 1_002)] {
            log_clock.update(Incarnation(1), Timestamp::from_millis(1_000_000), &Clocks(5, wall));
            assert_eq!(seconds(Clocks(7, wall + 2)), Some(expected));
            assert_eq!([wall - 60, wall + 60].map(|jumped| seconds(Clocks(7, jumped))), [None; 2]);
        }
        log_clock.update(Incarnation(1), Timestamp::from_millis(1_000_000), &Clocks(8, 100));
        assert_eq!(seconds(Clocks(8, 100)), Some(1_002), "log time stands still");
        log_clock.catch_up(Timestamp::from_millis(5_000_000), &Clocks(8, 100));
        assert_eq!(seconds(Clocks(9, 101)), Some(5_001));
    }

    #[test]
    fn log_time_advances_with_the_faster_clock() {
        let log_clock = LogClock::default();
        assert_eq!(log_clock.log_time(&Clocks(5, 100)), None);
        log_clock.update(Incarnation(1), Timestamp::from_millis(1_000_000), &Clocks(5, 100));
        let elapsed = |clocks: Clocks| log_clock.log_time(&clocks).unwrap().millis() / 1_000 - 1_000;
        assert_eq!(elapsed(Clocks(7, 102)), 2);
        assert_eq!(elapsed(Clocks(7, 3_700)), 3_600, "the machine was suspended");
        assert_eq!(elapsed(Clocks(3_605, 102)), 3_600, "the wall clock was set back");
    }
}
