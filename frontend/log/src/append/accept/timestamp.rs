//! Rejects timestamps that are too far in the future (`message.timestamp.after.max.ms`), too far in the past
//! (`message.timestamp.before.max.ms`), or in seconds.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::{Timestamp, Utc};
use carnax_core::topic::{TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX};
use carnax_frontend_base::metadata_client::topics::Topic;

/// Numbers with ten digits: the years 2001 to 2286 in seconds, but January to April 1970 in milliseconds.
pub(super) const SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;
const NO_TIMESTAMP: Timestamp = Timestamp::from_millis(-1);
const DAY: u64 = 24 * 60 * 60;
/// The mean year of the Gregorian calendar.
const YEAR: u64 = 31_556_952;

/// The current time for the records of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestTime {
    /// The timestamp for records without one.
    pub(super) default: Timestamp,
    /// The reference for timestamps set by the client.
    pub(super) log_time: Timestamp,
}

/// Checks the timestamp of a JSON record; `subject` identifies the record in the error message.
pub(super) fn check_timestamp(
    topic: &Topic,
    subject: fmt::Arguments<'_>,
    timestamp: Timestamp,
    log_time: Timestamp,
) -> Result<(), Problem> {
    if SECONDS.contains(&timestamp.millis()) && !topic.log_append_time {
        let detail = format!(
            "timestamp of {subject} is in seconds: {timestamp} means {}; send milliseconds since 1970",
            Utc(timestamp)
        );
        return Err(Problem::new(ErrorCode::InvalidValue, detail));
    }
    check_range(topic, subject, Some(timestamp), timestamp, log_time)
}

/// Checks the smallest and the largest timestamp against the limits of the topic. Nothing else applies to a batch that a
/// client has encoded, because it may be a copy of another topic.
pub(super) fn check_range(
    topic: &Topic,
    subject: fmt::Arguments<'_>,
    smallest: Option<Timestamp>,
    largest: Timestamp,
    log_time: Timestamp,
) -> Result<(), Problem> {
    let ahead = largest.since(log_time);
    if let Some(max) = topic.timestamp_after_max.filter(|max| ahead > *max) {
        let what = format!("{subject} too far in the future: {}, {} ahead", Utc(largest), Distance(ahead));
        return Err(out_of_range(topic, &what, TIMESTAMP_AFTER_MAX, max).with_reason(Reason::TimestampTooNew));
    }
    // As in Kafka, a record without a timestamp passes.
    let Some(smallest) = smallest.filter(|smallest| *smallest != NO_TIMESTAMP) else { return Ok(()) };
    let behind = log_time.since(smallest);
    if let Some(max) = topic.timestamp_before_max.filter(|max| behind > *max) {
        let what = format!("{subject} too far in the past: {}, {} ago", Utc(smallest), Distance(behind));
        return Err(
            out_of_range(topic, &what, TIMESTAMP_BEFORE_MAX, max).with_reason(Reason::TimestampTooOld)
        );
    }
    Ok(())
}

fn out_of_range(topic: &Topic, what: &str, entry: &str, max: Duration) -> Problem {
    let max = max.as_millis();
    let detail = format!("timestamp of {what}; limit {max} ms ({entry} of topic {})", topic.name);
    Problem::new(ErrorCode::InvalidValue, detail).with(|facts| {
        facts.topic = Some(topic.name.to_string());
        facts.limit = u64::try_from(max).ok();
    })
}

/// Formats a long duration in years or days, and a short one in milliseconds, the unit of the limit.
struct Distance(Duration);

impl fmt::Display for Distance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_secs() {
            seconds if seconds >= 2 * YEAR => write!(f, "{} years", seconds / YEAR),
            seconds if seconds >= 2 * DAY => write!(f, "{} days", seconds / DAY),
            _ => write!(f, "{} ms", self.0.as_millis()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_durations_are_rounded_to_days_or_years() {
        let format = |seconds| Distance(Duration::from_secs(seconds)).to_string();
        assert_eq!(format(3_601), "3601000 ms");
        assert_eq!(format(2 * DAY), "2 days");
        assert_eq!(format(2 * YEAR - 1), "730 days");
        assert_eq!(format(474 * YEAR), "474 years");
    }
}
