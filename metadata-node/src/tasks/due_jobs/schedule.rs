//! Decides when a due job is announced.
//!
//! A worker can finish a job, and more of its kind can become due, between two scans. So a job that each scan finds due may
//! have no message in the queue any more.
//!
//! | since the last announcement of the kind | the next one is sent |
//! |---|---|
//! | no worker has asked for work, so the message may still be in the queue | after [`REPEAT_AFTER`] |
//! | a worker has asked, and other work is due now | at once |
//! | a worker has asked, and the same work is still due, perhaps because it fails | with backoff |

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::time::{Backoff, Timestamp};
use carnax_metadata_state::answer::DueJob;
use carnax_rpc::JobKind;
use tokio::time::Instant;

const REPEAT_AFTER: Duration = Duration::from_secs(120);
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(4), max: REPEAT_AFTER };
/// When a failed announcement is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The last announcement of each kind that is due.
#[derive(Debug, Default)]
pub(super) struct Schedule(BTreeMap<JobKind, Announced>);

/// A time, and the number of requests for work until then.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) time: Instant,
    pub(super) requests: u64,
}

#[derive(Debug)]
struct Announced {
    at: Moment,
    due_since: Timestamp,
    /// The announcements of the same work so far.
    count: u32,
    is_accepted: bool,
}

impl Schedule {
    /// Selects the jobs to announce from all that are due.
    pub(super) fn select(&mut self, mut due: Vec<DueJob>, now: Moment) -> Vec<DueJob> {
        // A job that is no longer due, or has enough workers, is announced immediately the next time it is due.
        self.0.retain(|kind, _| due.iter().any(|job| job.kind == *kind));
        due.retain(|job| {
            self.0.get(&job.kind).is_none_or(|last| last.at.time + last.pause(job, now) <= now.time)
        });
        due
    }

    /// Records an announcement. The requests in `at` were counted before it was sent.
    pub(super) fn record(&mut self, job: DueJob, at: Moment, is_accepted: bool) {
        let same_work = self.0.get(&job.kind).filter(|last| last.due_since == job.since);
        let count = same_work.map_or(0, |last| last.count).saturating_add(is_accepted.into());
        self.0.insert(job.kind, Announced { at, due_since: job.since, count, is_accepted });
    }
}

impl Announced {
    fn pause(&self, job: &DueJob, now: Moment) -> Duration {
        if !self.is_accepted {
            RETRY_AFTER
        } else if now.requests == self.at.requests {
            REPEAT_AFTER
        } else if job.since == self.due_since {
            BACKOFF.delay(self.count)
        } else {
            Duration::ZERO
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a job is announced in five minutes of scans. `scan` returns for a second since when the job is due,
    /// and the number of requests.
    fn announced(kind: JobKind, is_accepted: bool, scan: impl Fn(u32) -> (Option<u32>, u32)) -> Vec<u32> {
        let (start, mut schedule, mut seconds) = (Instant::now(), Schedule::default(), Vec::new());
        for second in (0..300).step_by(2) {
            let (since, requests) = scan(second);
            let now = Moment { time: start + Duration::from_secs(second.into()), requests: requests.into() };
            let due = since.map(|since| DueJob { kind, since: Timestamp::from_millis(since.into()) });
            for job in schedule.select(Vec::from_iter(due), now) {
                schedule.record(job, now, is_accepted);
                seconds.push(second);
            }
        }
        seconds
    }

    #[test]
    fn work_that_is_due_again_after_a_worker_is_announced_at_the_next_scan() {
        for kind in JobKind::ALL {
            let seconds = announced(kind, true, |second| ((second < 8).then_some(second), second));
            assert_eq!(seconds, [0, 2, 4, 6], "{kind:?}");
        }
    }

    #[test]
    fn the_queue_is_not_flooded_if_workers_are_absent_or_make_no_progress() {
        let kind = JobKind::Merge;
        assert_eq!(announced(kind, true, |second| (Some(second), 0)), [0, 120, 240]);
        assert_eq!(announced(kind, true, |second| (Some(0), second)), [0, 4, 12, 28, 60, 124, 244]);
        assert_eq!(announced(kind, false, |second| ((second < 30).then_some(second), second)), [0, 10, 20]);
        assert_eq!(announced(kind, true, |second| (None, second)), [0; 0]);
    }
}
