//! Conversions between timestamps and the time of the standard library.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use carnax_core::time::Timestamp;

/// The start of the year 1601 and the end of the year 9999, which all platforms can represent.
const PORTABLE_PAST: Duration = Duration::from_secs(11_644_473_600);
const PORTABLE_FUTURE: Duration = Duration::from_secs(253_402_300_799);

/// Converts the timestamps in requests and responses.
///
/// ```
/// use std::time::{Duration, UNIX_EPOCH};
///
/// use carnax::record::{Timestamp, TimestampExt};
///
/// let time = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
/// assert_eq!(Timestamp::from_system_time(time).to_system_time(), time);
/// ```
pub trait TimestampExt {
    /// Rounds down to a millisecond, and saturates.
    fn from_system_time(time: SystemTime) -> Self;

    /// A time that the platform cannot represent becomes one in the year 1601 or 9999.
    fn to_system_time(self) -> SystemTime;
}

impl TimestampExt for Timestamp {
    fn from_system_time(time: SystemTime) -> Self {
        match time.duration_since(UNIX_EPOCH) {
            Ok(after) => Self::EPOCH.saturating_add(after),
            Err(before) => {
                Self::EPOCH.saturating_sub(before.duration().saturating_add(Duration::from_nanos(999_999)))
            }
        }
    }

    fn to_system_time(self) -> SystemTime {
        let distance = Duration::from_millis(self.millis().unsigned_abs());
        if self < Self::EPOCH {
            UNIX_EPOCH.checked_sub(distance).unwrap_or_else(|| UNIX_EPOCH - PORTABLE_PAST)
        } else {
            UNIX_EPOCH.checked_add(distance).unwrap_or_else(|| UNIX_EPOCH + PORTABLE_FUTURE)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_down_on_both_sides_of_the_epoch() {
        let millis = |time| Timestamp::from_system_time(time).millis();
        let distance = Duration::from_micros(1_500);
        assert_eq!((millis(UNIX_EPOCH + distance), millis(UNIX_EPOCH - distance)), (1, -2));
        for expected in [-86_400_000, -1, 0, 1, 1_700_000_000_123] {
            assert_eq!(millis(Timestamp::from_millis(expected).to_system_time()), expected);
        }
        assert!(Timestamp::MIN.to_system_time() < Timestamp::from_millis(i64::MAX).to_system_time());
    }
}
