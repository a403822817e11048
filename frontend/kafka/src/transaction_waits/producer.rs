//! Decides which of the time between the requests of one producer is a wait. Pure: time is passed as an argument.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use carnax_core::record::{BatchHeader, Compression};
use carnax_core::time::Timestamp;
use carnax_rpc::REPORTED_WAITS_MAX;
use tokio::time::Instant;

/// After this time without a request, a wait is reported although the next request might have shortened it.
pub(super) const LONG_SILENCE: Duration = Duration::from_millis(500);
/// Shorter waits count against the timeout, as the latency of Kafka's brokers does.
const WAIT_MIN: Duration = Duration::from_millis(10);
/// With the smallest common `batch.size`, a full batch has at least this size.
const FULL_BATCH_BYTES_MIN: usize = 8 * 1024;

/// The timestamps of an append without a full batch. Its client has no backlog, so they show for how long the application has
/// kept writing while earlier appends were in flight.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SmallBatches {
    pub(super) first: Timestamp,
    pub(super) last: Timestamp,
}

#[derive(Debug)]
pub(super) struct Producer {
    unanswered: usize,
    last_request: Instant,
    /// The last response, plus the delay that it causes.
    held_until: Instant,
    /// The last timestamp of the last request, if it had small batches.
    last_timestamp: Option<Timestamp>,
    /// The waits before the last request, ascending. A report has room for one more.
    waits: VecDeque<Range<Instant>>,
}

impl SmallBatches {
    /// `None` if a batch may be full. The size of a compressed one does not tell.
    pub(crate) fn of<'a>(batches: impl IntoIterator<Item = &'a [u8]>) -> Option<Self> {
        let mut all: Option<Self> = None;
        for batch in batches {
            let (header, _) = BatchHeader::peek(batch).ok()?;
            let may_be_full = batch.len() >= FULL_BATCH_BYTES_MIN
                || (header.record_count > 1 && header.attributes.compression() != Some(Compression::None));
            if may_be_full {
                return None;
            }
            let own = Self { first: header.base_timestamp, last: header.max_timestamp };
            all =
                Some(all.map_or(own, |all| Self {
                    first: all.first.min(own.first),
                    last: all.last.max(own.last),
                }));
        }
        all
    }
}

impl Producer {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            unanswered: 0,
            last_request: now,
            held_until: now,
            last_timestamp: None,
            waits: VecDeque::new(),
        }
    }

    pub(super) fn note_request(&mut self, now: Instant, batches: Option<SmallBatches>) {
        let wait = self.certain_wait(now).unwrap_or_else(|| {
            let writing = batches.map_or(Duration::ZERO, |batches| self.writing_time(batches));
            let end = self.held_until.max(self.last_request);
            self.last_request + writing.min(end - self.last_request)..end
        });
        self.add(wait);

        self.unanswered += 1;
        self.last_request = now;
        self.held_until = now;
        self.last_timestamp = batches.map(|batches| batches.last);
    }

    pub(super) fn note_response(&mut self, now: Instant, delay: Duration) {
        self.unanswered -= 1;
        self.held_until = self.held_until.max(now + delay);
    }

    pub(super) fn is_answered(&self) -> bool {
        self.unanswered == 0
    }

    /// The waits in milliseconds before now.
    pub(super) fn ages(&self, now: Instant) -> Vec<Range<u64>> {
        let age = |time| u64::try_from(now.duration_since(time).as_millis()).unwrap_or(u64::MAX);
        let current = self.certain_wait(now).filter(is_noticeable);
        self.waits.iter().chain(&current).map(|wait| age(wait.end)..age(wait.start)).collect()
    }

    /// Forgets the waits that had ended for longer than `age` at a time. Returns whether anything is left.
    pub(super) fn forget_older(&mut self, age: Duration, time: Instant) -> bool {
        self.waits.retain(|wait| wait.end + age >= time);
        !self.is_answered() || self.held_until + age >= time
    }

    /// The wait since the last request, if it does not depend on the next one.
    fn certain_wait(&self, now: Instant) -> Option<Range<Instant>> {
        let is_certain = self.held_until > now || now.duration_since(self.last_request) >= LONG_SILENCE;
        let end = if self.is_answered() { self.held_until.min(now) } else { now };
        is_certain.then_some(self.last_request..end)
    }

    /// For how long the application has kept writing since the last request. If all requests were answered, it may have begun only
    /// with its first record.
    fn writing_time(&self, batches: SmallBatches) -> Duration {
        let previous = self.last_timestamp.filter(|_| !self.is_answered());
        batches.last.since(previous.unwrap_or(batches.first))
    }

    fn add(&mut self, wait: Range<Instant>) {
        if let Some(last) = self.waits.back_mut().filter(|last| last.end >= wait.start) {
            last.end = wait.end;
        } else if is_noticeable(&wait) {
            self.waits.push_back(wait);
        }
        if self.waits.len() >= REPORTED_WAITS_MAX {
            self.waits.pop_front();
        }
    }
}

fn is_noticeable(wait: &Range<Instant>) -> bool {
    wait.end.duration_since(wait.start) >= WAIT_MIN
}
