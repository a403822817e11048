//! Tells from the timestamps of a request whether a longer wait would make the client's next request larger.
//!
//! A request does not name `batch.size`. But a client with room in its batches adds records until it can send them, so their
//! timestamps cover that wait. A client without room sends records that have waited behind others.

use std::time::Duration;

use carnax_core::record::Batch;
use carnax_core::time::Timestamp;

/// Records that were written over at least this time were collected during an earlier request.
const COLLECTING_TIME: Duration = Duration::from_millis(10);
/// A smaller batch is not full: this is half of the default `batch.size` of the Java client and the Python clients.
const FULL_BYTES_MIN: usize = 8 * 1024;
/// A batch whose newest record is older has not been filled until it was sent.
const BACKLOG_TIME: Duration = Duration::from_millis(250);

/// The batches that a client has built for one request.
#[derive(Debug, Default)]
pub(crate) struct Batching {
    /// The earliest first timestamp of a batch, and the latest timestamp.
    times: Option<(Timestamp, Timestamp)>,
    largest_bytes: usize,
}

impl Batching {
    /// Adds a batch. Clients limit its size before compression, which is `record_bytes`.
    pub(crate) fn add(&mut self, batch: &Batch, record_bytes: usize) {
        let first = batch.header().base_timestamp;
        let last = batch.max_timestamp();
        let (earliest, latest) = self.times.unwrap_or((first, last));

        self.times = Some((earliest.min(first), latest.max(last)));
        self.largest_bytes = self.largest_bytes.max(record_bytes);
    }

    /// Whether the client has collected the records while it waited, and had room for more.
    pub(crate) fn can_grow(&self, now: Timestamp) -> bool {
        let Some((earliest, latest)) = self.times else { return false };
        // A client whose clock is ahead could hide any backlog.
        let age = now.since(latest).max(latest.since(now));
        let is_full = self.largest_bytes >= FULL_BYTES_MIN && age > BACKLOG_TIME;

        latest.since(earliest) >= COLLECTING_TIME && !is_full
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::record::{BatchBuilder, Compression, NewRecord};

    use super::*;

    const NOW_MS: i64 = 1_000_000;

    /// Each batch has the ages of its records, in milliseconds.
    fn can_grow(batches: &[&[i64]], record_bytes: usize) -> bool {
        let mut batching = Batching::default();
        for ages in batches {
            let mut builder = BatchBuilder::new(1_000);
            for age in *ages {
                let timestamp = Timestamp::from_millis(NOW_MS - age);
                builder.push(&NewRecord { timestamp, key: None, value: None, headers: &[] }).unwrap();
            }
            let batch = Batch::parse_all(builder.build(Compression::None)).unwrap().remove(0);
            batching.add(&batch, record_bytes);
        }
        batching.can_grow(Timestamp::from_millis(NOW_MS))
    }

    #[test]
    fn only_a_request_that_was_collected_with_room_to_spare_can_grow() {
        assert!(can_grow(&[&[200, 1]], 500), "a steady producer");
        assert!(can_grow(&[&[200, 1]], 500_000), "a steady producer with large batches");
        assert!(can_grow(&[&[200], &[1]], 100), "one record for each partition");
        assert!(can_grow(&[&[60_200, 60_000]], 500), "a steady producer of late events");

        assert!(!can_grow(&[], 0), "JSON");
        assert!(!can_grow(&[&[1]], 100), "a flush after each record");
        assert!(!can_grow(&[&[3, 1]], 16_000), "a burst");
        assert!(!can_grow(&[&[900, 800]], 16_000), "a steady producer that has fallen behind");
        assert!(!can_grow(&[&[-800, -900]], 16_000), "the same with a clock that is ahead");
        assert!(!can_grow(&[&[900_000, 100_000]], 100_000), "a copy of history with a larger batch.size");
    }
}
