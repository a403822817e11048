//! Notices a store that works, but badly: many recent requests were slow, were throttled or have failed.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_object_store::{ObjectStoreError, Verb};
use tokio::time::Instant;

/// A small request that takes longer is slow.
pub(super) const SLOW: Duration = Duration::from_secs(2);
/// A transfer gets a further second for this many bytes.
const BYTES_PER_SECOND_MIN: u64 = 2 * 1024 * 1024;
const WINDOW: Duration = Duration::from_secs(30);
const PERIOD: Duration = Duration::from_secs(1);
const BAD_PERCENT_MIN: u64 = 10;
/// One stall, such as a pause of this process, ends all its requests in the same period.
const BAD_PERIODS_MIN: usize = 3;

#[derive(Debug, Default)]
pub(super) struct RecentRequests(Mutex<Tallies>);

/// Reads and writes are apart, so that many of one kind do not hide the other.
#[derive(Debug, Default)]
struct Tallies {
    reads: Tally,
    writes: Tally,
    throttled: Tally,
}

#[derive(Debug, Default)]
struct Tally {
    /// Oldest first.
    periods: VecDeque<Period>,
    last_cause: String,
}

#[derive(Debug)]
struct Period {
    start: Instant,
    total: u64,
    bad: u64,
}

/// A read or write in progress. It is counted when it is dropped, so also if its caller gives up.
#[derive(Debug)]
pub(super) struct Transfer<'a> {
    recent: &'a RecentRequests,
    verb: Verb,
    length: u64,
    started: Instant,
    failure: Option<String>,
}

impl RecentRequests {
    pub(super) fn begin(&self, verb: Verb, length: u64) -> Transfer<'_> {
        Transfer { recent: self, verb, length, started: Instant::now(), failure: None }
    }

    /// Counts a finished request, and the throttled attempts of any request since the previous one.
    pub(super) fn count_throttled(&self, attempts: u64) {
        self.tallies().throttled.add(attempts + 1, attempts);
    }

    pub(super) fn clear(&self) {
        *self.tallies() = Tallies::default();
    }

    pub(super) fn warning(&self) -> Option<String> {
        let Tallies { reads, writes, throttled } = &*self.tallies();
        if let Some(share) = throttled.bad_share() {
            return Some(format!("{share} requests in {WINDOW:?} were throttled"));
        }
        [("uploads", writes), ("reads", reads)].into_iter().find_map(|(noun, tally)| {
            let share = tally.bad_share()?;
            Some(format!(
                "{share} {noun} in {WINDOW:?} were slow or failed; the last one: {}",
                tally.last_cause
            ))
        })
    }

    fn tallies(&self) -> MutexGuard<'_, Tallies> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transfer<'_> {
    pub(super) fn fail(&mut self, error: &ObjectStoreError) {
        self.failure = Some(error.to_string());
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        let elapsed = self.started.elapsed();
        let is_slow = elapsed > SLOW + Duration::from_secs(self.length / BYTES_PER_SECOND_MIN);
        let slowness = is_slow.then(|| format!("{} ms for {} bytes", elapsed.as_millis(), self.length));
        let cause = self.failure.take().or(slowness);

        let mut tallies = self.recent.tallies();
        let tally = if self.verb.writes() { &mut tallies.writes } else { &mut tallies.reads };
        tally.add(1, cause.is_some().into());
        if let Some(cause) = cause {
            tally.last_cause = cause;
        }
    }
}

impl Tally {
    fn add(&mut self, total: u64, bad: u64) {
        let now = Instant::now();
        match self.periods.back_mut() {
            Some(period) if now < period.start + PERIOD => {
                period.total += total;
                period.bad += bad;
            }
            _ => {
                self.periods.retain(|period| now < period.start + WINDOW);
                self.periods.push_back(Period { start: now, total, bad });
            }
        }
    }

    /// The bad requests among all, as in `3 of 20`, if they are worth a warning.
    fn bad_share(&self) -> Option<String> {
        let recent = || self.periods.iter().filter(|period| period.start.elapsed() < WINDOW);
        let total: u64 = recent().map(|period| period.total).sum();
        let bad: u64 = recent().map(|period| period.bad).sum();
        let is_lasting = recent().filter(|period| period.bad > 0).count() >= BAD_PERIODS_MIN;
        (is_lasting && bad * 100 >= total * BAD_PERCENT_MIN).then(|| format!("{bad} of {total}"))
    }
}
