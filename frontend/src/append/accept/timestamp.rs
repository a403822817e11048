//! Rejects timestamps that are too far in the future (`message.timestamp.after.max.ms`).

use std::fmt;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::record::Batch;
use carnax_core::time::{Timestamp, Utc};
use carnax_core::topic::TIMESTAMP_AFTER_MAX;

use crate::metadata_client::topics::Topic;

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

/// Checks a timestamp set by the client; `subject` identifies the record or batch in the error message.
pub(super) fn check_timestamp(
    topic: &Topic,
    subject: fmt::Arguments<'_>,
    timestamp: Timestamp,
    log_time: Timestamp,
) -> Result<(), Problem> {
    let ahead = timestamp.since(log_time);
    let Some(max) = topic.timestamp_after_max.filter(|max| ahead > *max) else { return Ok(()) };
    let max = max.as_millis();
    let detail = format!(
        "timestamp of {subject} too far in the future: {}, {} ahead; limit {max} ms \
         ({TIMESTAMP_AFTER_MAX} of topic {})",
        Utc(timestamp),
        Ahead(ahead),
        topic.name,
    );
    Err(Problem::new(ErrorCode::InvalidValue, detail).with(|facts| {
        facts.topic = Some(topic.name.to_string());
        facts.limit = u64::try_from(max).ok();
    }))
}

/// Checks the timestamps of a batch that a client has encoded.
pub(super) fn check_batch_timestamps(
    topic: &Topic,
    subject: fmt::Arguments<'_>,
    batch: &Batch,
    log_time: Timestamp,
) -> Result<(), Problem> {
    check_timestamp(topic, subject, batch.max_timestamp(), log_time)
}

/// Formats a long duration in years or days, and a short one in milliseconds, the unit of the limit.
struct Ahead(Duration);

impl fmt::Display for Ahead {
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
        let format = |seconds| Ahead(Duration::from_secs(seconds)).to_string();
        assert_eq!(format(3_601), "3601000 ms");
        assert_eq!(format(2 * DAY), "2 days");
        assert_eq!(format(2 * YEAR - 1), "730 days");
        assert_eq!(format(474 * YEAR), "474 years");
    }
}
