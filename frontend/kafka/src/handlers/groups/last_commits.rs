//! What a connection remembers of its offset commits.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_frontend_services::offset_commit::KnownOffsets;

/// librdkafka repeats a failed commit after at most one second, and sends newer ones meanwhile. The rest is for its login.
const REPEAT_TIME: Duration = Duration::from_secs(10);

/// All times are by the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct LastCommits(Mutex<Remembered>);

#[derive(Debug, Default)]
struct Remembered {
    /// The offsets of one group. The next commit expects them, so that it needs no query.
    offsets: Option<(GroupName, KnownOffsets)>,
    /// Until when old commits may arrive; `None` for a client that keeps its commits in order.
    repeats_until: Option<Duration>,
}

impl LastCommits {
    /// Notes that the client is librdkafka. It repeats the commits that have failed with its last connection.
    pub(crate) fn expect_repeats(&self, now: Duration) {
        self.lock().repeats_until = Some(now + REPEAT_TIME);
    }

    /// Notes that a commit has failed, which the client may repeat.
    pub(super) fn note_failure(&self, now: Duration) {
        self.replace_repeats_until(now + REPEAT_TIME);
    }

    /// Notes that the client joins a group. Its earlier commits then have an old generation, and are refused for that.
    pub(super) fn note_join(&self) {
        self.replace_repeats_until(Duration::ZERO);
    }

    /// Whether a commit may be older than one that the client has sent before it.
    pub(super) fn may_be_outdated(&self, now: Duration) -> bool {
        self.lock().repeats_until.is_some_and(|until| now < until)
    }

    /// Removes the offsets, and returns them if they are of this group.
    pub(super) fn take(&self, group: &GroupName) -> KnownOffsets {
        let last = self.lock().offsets.take();
        last.filter(|(of, _)| of == group).map(|(_, offsets)| offsets).unwrap_or_default()
    }

    /// Stores the offsets, unless they are too many.
    pub(super) fn put(&self, group: GroupName, offsets: KnownOffsets) {
        if offsets.len() <= limits::GROUP_COMMIT_OFFSETS_MAX {
            self.lock().offsets = Some((group, offsets));
        }
    }

    fn replace_repeats_until(&self, time: Duration) {
        if let Some(until) = &mut self.lock().repeats_until {
            *until = time;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Remembered> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
