//! Lets writers that wait for their responses share a segment.
//!
//! A commit is the response to many writers at once, and each of them then sends its next append. If the first of these
//! closed the segment, the others would need further uploads.
//!
//! ```text
//!  acknowledged: 64 ─▶ 63 ─▶ 62 ─▶ … ─▶ 0: closed
//!                                  └ closed after the time limit: the others send nothing, or later
//! ```
//!
//! The time limit doubles when more than half of the appends have arrived: the last writers are then probably late because
//! the machine is busy with the others. Writers that do not wait for responses reach that share in time only with a fast
//! object store.

use std::time::Duration;

/// The appends that are expected because others were just acknowledged. Times are those of a monotonic clock that starts
/// at zero.
#[derive(Debug, Default)]
pub(crate) struct ExpectedAppends {
    expected: usize,
    arrived: usize,
    acknowledged_at: Duration,
    return_time: Duration,
}

impl ExpectedAppends {
    /// Expects as many appends as were acknowledged, most of them within `return_time`.
    pub(crate) fn acknowledged(&mut self, now: Duration, appends: usize, return_time: Duration) {
        let missing = if self.wait(now).is_zero() { 0 } else { self.expected - self.arrived };
        *self = Self { expected: missing + appends, arrived: 0, acknowledged_at: now, return_time };
    }

    pub(crate) fn arrived(&mut self) {
        self.arrived = self.expected.min(self.arrived + 1);
    }

    /// The time for which the open segment waits for the expected appends.
    pub(crate) fn wait(&self, now: Duration) -> Duration {
        let limit = match self.expected - self.arrived {
            0 => return Duration::ZERO,
            missing if missing < self.arrived => self.return_time * 2,
            _ => self.return_time,
        };
        (self.acknowledged_at + limit).saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn a_segment_waits_until_as_many_appends_arrive_as_were_acknowledged() {
        let mut expected = ExpectedAppends::default();
        assert_eq!(expected.wait(Duration::ZERO), Duration::ZERO);
        expected.acknowledged(10 * MILLISECOND, 2, 4 * MILLISECOND);
        expected.acknowledged(11 * MILLISECOND, 1, 4 * MILLISECOND);
        expected.arrived();
        assert_eq!(expected.wait(12 * MILLISECOND), 3 * MILLISECOND);
        expected.arrived();
        expected.arrived();
        assert_eq!(expected.wait(12 * MILLISECOND), Duration::ZERO);
    }

    #[test]
    fn the_last_writers_get_more_time_when_most_have_returned() {
        let mut expected = ExpectedAppends::default();
        expected.acknowledged(10 * MILLISECOND, 64, 4 * MILLISECOND);
        (0..32).for_each(|_| expected.arrived());
        assert_eq!(expected.wait(13 * MILLISECOND), MILLISECOND);
        expected.arrived();
        assert_eq!(expected.wait(13 * MILLISECOND), 5 * MILLISECOND);
        assert_eq!(expected.wait(18 * MILLISECOND), Duration::ZERO);
    }

    #[test]
    fn writers_that_do_not_return_delay_only_one_segment() {
        let mut expected = ExpectedAppends::default();
        expected.acknowledged(10 * MILLISECOND, 50, 4 * MILLISECOND);
        assert_eq!(expected.wait(14 * MILLISECOND), Duration::ZERO);
        expected.acknowledged(20 * MILLISECOND, 1, 4 * MILLISECOND);
        expected.arrived();
        assert_eq!(expected.wait(20 * MILLISECOND), Duration::ZERO);
    }
}
