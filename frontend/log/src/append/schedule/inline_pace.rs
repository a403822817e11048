//! Spaces the inline segments of producers that trickle records.
//!
//! Such a producer always has a request ready, so its segment commits would follow each other without a pause, each with a
//! few records and with a sync on every node. Its batches grow while it waits, so a pause costs it no throughput.

use std::time::Duration;

/// As the default `linger.ms` of librdkafka, and of Java from version 4.
const INTERVAL: Duration = Duration::from_millis(5);
/// A segment of this size may have a full batch, which cannot grow.
const FULL_BYTES: u64 = 8 * 1024;

/// The time for which a segment stays open, if the previous one was closed this long ago.
pub(crate) fn wait(since_previous: Duration, bytes: u64, is_urgent: bool) -> Duration {
    if is_urgent || bytes >= FULL_BYTES { Duration::ZERO } else { INTERVAL.saturating_sub(since_previous) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_batches_of_producers_that_keep_writing_wait() {
        let since = Duration::from_millis(2);
        assert_eq!(wait(since, 1_000, false), Duration::from_millis(3));
        assert_eq!(
            [wait(INTERVAL, 1_000, false), wait(since, 1_000, true), wait(since, FULL_BYTES, false)],
            [Duration::ZERO; 3]
        );
    }
}
