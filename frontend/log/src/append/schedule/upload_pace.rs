//! Spaces segments, so that appends which arrive at almost the same time share one.
//!
//! An upload and a commit cost as much CPU time as dozens of small appends. On a busy machine, fewer segments therefore
//! also shorten the response time. The waits follow the time of a commit, which rises with the load of the machines. That
//! of an upload would not fit: it mostly depends on the kind of object store.

use std::time::Duration;

/// The time between two segments, in commits. With a fast object store, a segment is acknowledged within this time, so that
/// all writers share the next one.
const INTERVAL_COMMITS: u32 = 4;
/// The time in which writers are expected to send their next appends after their responses, in commits.
const RETURN_COMMITS: u32 = 2;
/// Longer commits, such as those during an election, count with this time.
const COMMIT_TIME_MAX: Duration = Duration::from_millis(25);

/// Times are those of a monotonic clock that starts at zero.
#[derive(Debug, Default)]
pub(crate) struct UploadPace {
    /// Moving average of the time of a segment commit.
    commit_time: Duration,
    closed_at: Duration,
}

impl UploadPace {
    pub(crate) fn closed(&mut self, now: Duration) {
        self.closed_at = now;
    }

    pub(crate) fn committed(&mut self, commit_time: Duration) {
        self.commit_time = (self.commit_time * 7 + commit_time.min(COMMIT_TIME_MAX)) / 8;
    }

    /// The time for which the open segment waits for writers that have just got their responses.
    pub(crate) fn return_time(&self) -> Duration {
        self.commit_time * RETURN_COMMITS
    }

    /// The time for which the open segment waits for more appends while earlier segments are in progress.
    pub(crate) fn wait(&self, now: Duration) -> Duration {
        (self.closed_at + self.commit_time * INTERVAL_COMMITS).saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_four_recent_commit_times_apart() {
        const MILLISECOND: Duration = Duration::from_millis(1);
        let mut pace = UploadPace::default();
        assert_eq!(pace.wait(Duration::ZERO), Duration::ZERO);
        (0..200).for_each(|_| pace.committed(2 * MILLISECOND));
        pace.closed(100 * MILLISECOND);
        let wait = pace.wait(102 * MILLISECOND);
        assert!(wait > 5 * MILLISECOND && wait <= 6 * MILLISECOND, "{wait:?}");
        assert_eq!(pace.wait(108 * MILLISECOND), Duration::ZERO);

        (0..200).for_each(|_| pace.committed(Duration::from_secs(9)));
        assert!(pace.wait(100 * MILLISECOND) <= 100 * MILLISECOND);
    }
}
