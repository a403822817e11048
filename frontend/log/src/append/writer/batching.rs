//! Tells from the batches of a request whether a longer wait would make the client's next request larger.
//!
//! A request does not name `batch.size`. But a client with room in its batches adds records until it can send them, so their
//! timestamps cover that wait. A client without room sends records that have waited behind others.

use std::time::Duration;

use carnax_core::record::{BATCH_HEADER_BYTES, Batch};
use carnax_core::time::Timestamp;

/// Records that were written over at least this time were collected during an earlier request.
const COLLECTING_TIME: Duration = Duration::from_millis(10);
/// The default `batch.size` of the Java client, kafka-python and aiokafka.
const DEFAULT_BATCH_BYTES: usize = 16 * 1024;
/// A large batch whose newest record is older has waited behind others.
const BACKLOG_TIME: Duration = Duration::from_millis(250);

/// Whether a request would have been larger after a longer wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Growth {
    /// Its records were collected over some time, and there was room for more.
    Possible,
    /// Its records were written together.
    Unlikely,
    /// A large batch has waited behind others.
    Backlog,
    /// A batch has reached the default size of Kafka's clients.
    AtLimit,
}

/// The batches that a client has built for one request.
#[derive(Debug)]
pub(crate) struct Batching {
    now: Timestamp,
    /// The earliest first timestamp of a batch, and the latest timestamp.
    times: Option<(Timestamp, Timestamp)>,
    /// What the sizes show. One full batch limits its partition, whatever the others do.
    by_size: Growth,
}

impl Batching {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self { now, times: None, by_size: Growth::Possible }
    }

    /// Adds a batch whose records have this size. Kafka's clients limit it before compression.
    pub(crate) fn add(&mut self, batch: &Batch, bytes: usize) {
        let first = batch.header().base_timestamp;
        let last = batch.max_timestamp();
        let (earliest, latest) = self.times.unwrap_or((first, last));
        self.times = Some((earliest.min(first), latest.max(last)));

        // The record that did not fit may be larger than the others.
        let record_bytes = bytes / batch.record_count().max(1) as usize;
        let is_at_limit =
            (bytes..bytes + 2 * record_bytes + BATCH_HEADER_BYTES).contains(&DEFAULT_BATCH_BYTES);
        // A client whose clock is ahead could hide any backlog.
        let age = self.now.since(last).max(last.since(self.now));

        if is_at_limit {
            self.by_size = Growth::AtLimit;
        } else if bytes >= DEFAULT_BATCH_BYTES / 2 && age > BACKLOG_TIME {
            self.by_size = self.by_size.max(Growth::Backlog);
        }
    }

    pub(crate) fn growth(&self) -> Growth {
        let is_collected =
            self.times.is_some_and(|(earliest, latest)| latest.since(earliest) >= COLLECTING_TIME);
        self.by_size.max(if is_collected { Growth::Possible } else { Growth::Unlikely })
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::record::{BatchBuilder, Compression, NewRecord};

    use super::Growth::{AtLimit, Backlog, Possible, Unlikely};
    use super::*;

    const NOW_MS: i64 = 1_000_000;

    /// Each batch has its size, and 100 records between two ages in milliseconds.
    fn growth(batches: &[(usize, [i64; 2])]) -> Growth {
        let mut batching = Batching::new(Timestamp::from_millis(NOW_MS));
        for (bytes, [oldest, newest]) in batches {
            let mut builder = BatchBuilder::new(10_000);
            for age in std::iter::once(oldest).chain([newest; 99]) {
                let timestamp = Timestamp::from_millis(NOW_MS - age);
                builder.push(&NewRecord { timestamp, key: None, value: None, headers: &[] }).unwrap();
            }
            let batch = Batch::parse_all(builder.build(Compression::None)).unwrap().remove(0);
            batching.add(&batch, *bytes);
        }
        batching.growth()
    }

    #[test]
    fn only_a_request_that_was_collected_with_room_to_spare_can_grow() {
        for bytes in [500, 15_000, 500_000] {
            assert_eq!(growth(&[(bytes, [200, 1])]), Possible, "a steady producer");
        }
        assert_eq!(growth(&[(100, [200, 200]), (100, [1, 1])]), Possible, "few records for each partition");
        assert_eq!(growth(&[(500, [60_200, 60_000])]), Possible, "a steady producer of late events");

        assert_eq!(growth(&[]), Unlikely, "JSON");
        assert_eq!(growth(&[(500, [3, 1])]), Unlikely, "a flush after each few records");
        assert_eq!(growth(&[(64_000, [900, 800])]), Backlog, "a backlog with a larger batch.size");
        assert_eq!(growth(&[(64_000, [-800, -900])]), Backlog, "the same with a clock that is ahead");
        assert_eq!(growth(&[(64_000, [900, 800]), (100, [1, 1])]), Backlog, "a backlog in one partition");

        assert_eq!(growth(&[(16_200, [200, 100])]), AtLimit, "a producer that waits for room in its batch");
        assert_eq!(growth(&[(16_200, [200, 100]), (100, [1, 1])]), AtLimit);
    }
}
