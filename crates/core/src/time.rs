//! Timestamps, their dates, and delays. This module never reads a clock.

mod backoff;
mod iso_8601;

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use time::{Date, OffsetDateTime};

pub use self::backoff::{Backoff, jitter};
#[doc(hidden)]
pub use self::iso_8601::Syntax;
pub use self::iso_8601::iso_8601;

/// The calendar repeats after 400 years.
const CYCLE_MILLIS: i64 = 146_097 * 86_400_000;

/// Milliseconds since 1970-01-01T00:00:00Z, without leap seconds.
///
/// Used for record timestamps (any value, also negative), for wall clocks, and for *log time*: the time that the leader
/// sets on a command, which never decreases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(transparent)]
pub struct Timestamp(i64);

impl Timestamp {
    /// 1970-01-01T00:00:00Z.
    pub const EPOCH: Self = Self(0);
    /// The smallest timestamp.
    pub const MIN: Self = Self(i64::MIN);

    /// Creates a timestamp from milliseconds since the epoch.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// The start of a day in UTC; none if the date does not exist or is after the year 9999. January is month 1.
    pub fn from_date(year: u16, month: u8, day: u8) -> Option<Self> {
        let date = Date::from_calendar_date(year.into(), month.try_into().ok()?, day).ok()?;
        Some(Self(date.midnight().assume_utc().unix_timestamp() * 1_000))
    }

    /// The year, and the same day and time in a year from 1970 to 2369: not every timestamp is in the range of `time`.
    pub(crate) fn calendar(self) -> (i64, OffsetDateTime) {
        let in_cycle = Duration::from_millis(self.0.rem_euclid(CYCLE_MILLIS).unsigned_abs());
        let utc = OffsetDateTime::UNIX_EPOCH + in_cycle;
        (self.0.div_euclid(CYCLE_MILLIS) * 400 + i64::from(utc.year()), utc)
    }

    /// Milliseconds since the epoch.
    pub const fn millis(self) -> i64 {
        self.0
    }

    /// Adds a duration; saturates at the largest timestamp.
    #[must_use]
    pub fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(whole_millis(duration)))
    }

    /// Subtracts a duration; saturates at the smallest timestamp.
    #[must_use]
    pub fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(whole_millis(duration)))
    }

    /// The time since `earlier`; zero if `earlier` is not earlier.
    pub fn since(self, earlier: Self) -> Duration {
        let millis = i128::from(self.0) - i128::from(earlier.0);
        Duration::from_millis(u64::try_from(millis.max(0)).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Displays a time as in RFC 3339: in whole seconds, or with milliseconds as `{:.3}`.
#[derive(Debug, Clone, Copy)]
pub struct Utc(pub Timestamp);

impl fmt::Display for Utc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, utc) = self.0.calendar();
        let (hour, minute, second) = utc.to_hms();
        write!(
            f,
            "{year:04}-{:02}-{:02}T{hour:02}:{minute:02}:{second:02}",
            u8::from(utc.month()),
            utc.day()
        )?;
        if f.precision() == Some(3) {
            write!(f, ".{:03}", utc.millisecond())?;
        }
        f.write_str("Z")
    }
}

fn whole_millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_as_in_rfc_3339() {
        for (millis, expected) in [
            (0, "1970-01-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59Z"),
            (951_782_400_000, "2000-02-29T00:00:00Z"),
            (1_700_000_000_123, "2023-11-14T22:13:20Z"),
            (4_107_542_399_000, "2100-02-28T23:59:59Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00Z"),
            (16_725_225_600_000, "2500-01-01T00:00:00Z"),
        ] {
            assert_eq!(Utc(Timestamp::from_millis(millis)).to_string(), expected);
        }
        assert!(Utc(Timestamp::from_millis(i64::MAX)).to_string().starts_with("292278994-08-17T"));
        assert_eq!(format!("{:.3}", Utc(Timestamp::from_millis(-1))), "1969-12-31T23:59:59.999Z");
        assert!(Utc(Timestamp::MIN).to_string().ends_with('Z'));
    }

    #[test]
    fn dates_must_exist() {
        for (year, month, day) in [(0, 1, 1), (1969, 12, 31), (2000, 2, 29), (2370, 1, 1), (9999, 12, 31)] {
            let start = Timestamp::from_date(year, month, day).unwrap();
            assert_eq!(Utc(start).to_string(), format!("{year:04}-{month:02}-{day:02}T00:00:00Z"));
        }
        for (year, month, day) in [(2100, 2, 29), (2026, 0, 1), (2026, 13, 1), (2026, 4, 31), (2026, 1, 0)] {
            assert_eq!(Timestamp::from_date(year, month, day), None);
        }
    }
}
