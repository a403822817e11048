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
/// A batch whose newest record is older than this is overdue. Hardly any client lingers that long.
const OVERDUE_TIME: Duration = Duration::from_secs(3);
/// A smaller batch may have only a late event of a quiet partition.
const OVERDUE_BYTES_MIN: usize = 1024;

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
    /// Whether a batch has no room within the default size. One full batch limits its partition, whatever the others do.
    is_at_limit: bool,
    has_backlog: bool,
    /// Whether a batch of several records is larger than the default size, so that its client has another limit.
    pub(super) exceeds_default: bool,
    /// Whether a record has about the current time as its timestamp.
    pub(super) has_current_time: bool,
    /// Whether a batch has waited in its client for seconds, unless its timestamps are those of old events.
    pub(super) is_overdue: bool,
}

impl Batching {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            now,
            times: None,
            is_at_limit: false,
            has_backlog: false,
            exceeds_default: false,
            has_current_time: false,
            is_overdue: false,
        }
    }

    /// Adds a batch whose records have this size. Kafka's clients limit it before compression.
    pub(crate) fn add(&mut self, batch: &Batch, bytes: usize) {
        let first = batch.header().base_timestamp;
        let last = batch.max_timestamp();
        let (earliest, latest) = self.times.unwrap_or((first, last));
        self.times = Some((earliest.min(first), latest.max(last)));

        // The record that did not fit may be larger than the others. One large record shows no wait for room.
        let records = batch.record_count() as usize;
        self.is_at_limit |= records > 1
            && (bytes..bytes + 2 * bytes / records + BATCH_HEADER_BYTES).contains(&DEFAULT_BATCH_BYTES);
        self.exceeds_default |= records > 1 && bytes > DEFAULT_BATCH_BYTES;

        // A client whose clock is ahead could hide any backlog.
        let age = self.now.since(last).max(last.since(self.now));
        self.has_current_time |= age <= BACKLOG_TIME;
        self.is_overdue |= bytes >= OVERDUE_BYTES_MIN && age > OVERDUE_TIME;
        self.has_backlog |= bytes >= DEFAULT_BATCH_BYTES / 2 && age > BACKLOG_TIME;
    }

    /// Judges the request. `has_default_limit` tells whether its client may have the default `batch.size`.
    pub(crate) fn growth(&self, has_default_limit: bool) -> Growth {
        if self.is_at_limit && has_default_limit {
            Growth::AtLimit
        } else if self.has_backlog {
            Growth::Backlog
        } else if self.times.is_some_and(|(earliest, latest)| latest.since(earliest) >= COLLECTING_TIME) {
            Growth::Possible
        } else {
            Growth::Unlikely
        }
    }
}
