//! Reads a snapshot as a starting node does, and remembers the last one that failed.
//!
//! A new snapshot is read back before it replaces anything, on the disk and in the backup. Only the real reader can tell
//! whether a node could start from it, and its checks refer to most tables. So a read-back builds a second state.
//!
//! Design: `docs/dev/design/snapshots.md`.

use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::time::Backoff;
use carnax_metadata_state::snapshot::{self, Dropped, Limits, ReadError, Tolerance};
use carnax_metadata_state::{State, invariant};
use tokio::time::Instant;

const STATE_BYTES_MAX: u64 = 64 * 1024 * 1024 * 1024;
const RETRY: Backoff = Backoff { first: Duration::from_secs(5), max: Duration::from_secs(300) };
/// The cause is a part of the status of the cluster.
const CAUSE_CHARS_MAX: usize = 500;
/// The number of kinds of dropped rows that are logged for one snapshot.
const LOGGED_MAX: usize = 10;

/// Why a snapshot cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct UnreadableSnapshot {
    /// Whether the storage has returned other bytes than were written. Otherwise the state is inconsistent.
    pub damaged: bool,
    /// The error of the reader.
    pub cause: String,
}

impl UnreadableSnapshot {
    /// The storage has returned other bytes than were written.
    pub fn damage(cause: &str) -> Self {
        Self { damaged: true, cause: cause.chars().take(CAUSE_CHARS_MAX).collect() }
    }

    fn inconsistency(cause: &str) -> Self {
        Self { damaged: false, ..Self::damage(cause) }
    }

    /// The next step for the operator after a failed read-back.
    pub fn remedy(&self) -> &'static str {
        if self.damaged {
            "the storage returned other bytes than were written: check it, and replace a disk that does so again; see \
             docs/operate/recovery.md#a-snapshot-fails-its-read-back"
        } else {
            "the storage is intact, but the state is inconsistent: keep all folders, and see \
             docs/operate/recovery.md#a-snapshot-fails-its-read-back"
        }
    }
}

impl From<io::Error> for UnreadableSnapshot {
    fn from(error: io::Error) -> Self {
        Self::damage(&error.to_string())
    }
}

impl From<ReadError> for UnreadableSnapshot {
    fn from(error: ReadError) -> Self {
        let cause = match std::error::Error::source(&error) {
            Some(source) => format!("{error}: {source}"),
            None => error.to_string(),
        };
        if error.is_damage() { Self::damage(&cause) } else { Self::inconsistency(&cause) }
    }
}

/// Reads the state of a snapshot, and logs the rows that it drops. Blocks.
///
/// # Errors
/// Fails if the snapshot cannot be read, or if the reader panics.
pub fn read_state(
    mut from: &mut dyn Read,
    tolerance: Tolerance,
) -> Result<(State, Vec<Dropped>), UnreadableSnapshot> {
    let read = || snapshot::salvage(&mut from, Limits { bytes_max: STATE_BYTES_MAX }, tolerance);
    let Ok(read) = catch_unwind(AssertUnwindSafe(read)) else {
        return Err(UnreadableSnapshot::inconsistency("the reader of the snapshot has panicked"));
    };
    let (state, dropped) = read?;
    for rows in dropped.iter().take(LOGGED_MAX) {
        tracing::warn!(%rows, kinds = dropped.len(), "dropped inconsistent rows of a snapshot");
        invariant::inconsistent_snapshot(&rows.to_string());
    }
    Ok((state, dropped))
}

/// The outcome of the last read-back in one place, and the pause after a failure. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ReadBacks(Arc<Mutex<Option<Failure>>>);

#[derive(Debug)]
struct Failure {
    unreadable: UnreadableSnapshot,
    count: u32,
    retry_at: Instant,
}

impl ReadBacks {
    /// Why the last read-back has failed; none if it has succeeded.
    pub fn failure(&self) -> Option<UnreadableSnapshot> {
        self.lock().as_ref().map(|failure| failure.unreadable.clone())
    }

    /// Whether the next snapshot must still wait after a failure.
    pub fn is_paused(&self) -> bool {
        self.lock().as_ref().is_some_and(|failure| Instant::now() < failure.retry_at)
    }

    /// Whether the pause after a failure is over.
    pub fn is_retry_due(&self) -> bool {
        self.lock().as_ref().is_some_and(|failure| failure.retry_at <= Instant::now())
    }

    /// Logs a failure, and begins a pause that grows with each one in a row.
    pub fn fail(&self, place: &'static str, unreadable: UnreadableSnapshot) {
        let count = self.lock().as_ref().map_or(1, |failure| failure.count.saturating_add(1));
        let pause = RETRY.delay(count);
        tracing::error!(
            place,
            cause = unreadable.cause,
            remedy = unreadable.remedy(),
            ?pause,
            "new snapshot failed its read-back, keeping the older one and the log"
        );
        if !unreadable.damaged {
            invariant::inconsistent_snapshot(&unreadable.cause);
        }
        *self.lock() = Some(Failure { unreadable, count, retry_at: Instant::now() + pause });
    }

    /// Notes a readable snapshot.
    pub fn succeed(&self, place: &'static str) {
        if self.lock().take().is_some() {
            tracing::info!(place, "snapshots are readable again");
        }
    }

    /// Forgets the failure, because this node no longer writes to the place.
    pub fn clear(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<Failure>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_pause_grows_with_each_failure_and_ends_with_a_success() {
        let read_backs = ReadBacks::default();
        for seconds in [5, 10, 20, 40, 80, 160, 300, 300] {
            read_backs.fail("disk", UnreadableSnapshot::damage("checksum"));
            tokio::time::advance(Duration::from_secs(seconds - 1)).await;
            assert!(read_backs.is_paused() && !read_backs.is_retry_due());
            tokio::time::advance(Duration::from_secs(1)).await;
            assert!(!read_backs.is_paused() && read_backs.is_retry_due());
        }
        read_backs.succeed("disk");
        assert!(read_backs.failure().is_none() && !read_backs.is_retry_due());
    }
}
