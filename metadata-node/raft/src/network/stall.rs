//! Notices that a leader gets no Raft commit for its entries. Its heartbeats and read indexes can still succeed, for example if the
//! network drops only large packets. Its followers cannot tell that from an idle log, so its messages say it.
//!
//! Design: `docs/dev/design/elections.md`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{EntryPayload, ServerState};
use tokio::time::Instant;

use crate::state_machine::Raft;
use crate::types::RaftEntry;

/// A follower sees nothing of an entry before its last byte, so a larger one gets more time.
const SMALL_ENTRY_BYTES_MAX: usize = 1024 * 1024;

/// Clones share their observations.
#[derive(Debug, Clone)]
pub(crate) struct Stall {
    large_entry_time: Duration,
    observed: Arc<Mutex<Observed>>,
}

#[derive(Debug, Default)]
struct Observed {
    /// The end of the committed log while this leader has further entries, and when that was first seen.
    waiting: Option<(Position, Instant)>,
    last_large_entry: Option<u64>,
    duration: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Position {
    term: u64,
    committed: Option<u64>,
}

impl Stall {
    pub(super) fn new(large_entry_time: Duration) -> Self {
        Self { large_entry_time, observed: Arc::default() }
    }

    pub(super) fn record_sent(&self, entries: &[RaftEntry]) {
        let is_large = |entry: &&RaftEntry| matches!(&entry.payload, EntryPayload::Normal(encoded) if encoded.0.len() > SMALL_ENTRY_BYTES_MAX);
        if let Some(entry) = entries.iter().rfind(is_large) {
            let mut observed = self.lock();
            observed.last_large_entry = observed.last_large_entry.max(Some(entry.log_id.index));
        }
    }

    /// Compares the log with that of the last check.
    pub(crate) fn check(&self, raft: &Raft) {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let committed = metrics.local_committed.map(|id| id.index);
        let waits = metrics.state == ServerState::Leader && metrics.last_log_index > committed;
        self.record(waits.then_some(Position { term: metrics.current_term, committed }));
    }

    /// For how long the entries had waited at the last check without any Raft commit, beyond the time for a large entry.
    pub(crate) fn duration(&self) -> Duration {
        self.lock().duration
    }

    fn record(&self, waiting_at: Option<Position>) {
        let now = Instant::now();
        let mut observed = self.lock();
        let unchanged = observed.waiting.filter(|(position, _)| Some(*position) == waiting_at);
        observed.waiting = unchanged.or(waiting_at.map(|position| (position, now)));

        observed.duration = match unchanged {
            Some((position, since)) if observed.last_large_entry > position.committed => {
                (now - since).saturating_sub(self.large_entry_time)
            }
            Some((_, since)) => now - since,
            None => Duration::ZERO,
        };
    }

    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{EncodedEntry, LeaderId, LogId};

    #[tokio::test(start_paused = true)]
    async fn each_commit_ends_a_stall_and_a_large_entry_delays_it() {
        let stall = Stall::new(Duration::from_secs(20));
        let after = async |seconds, committed: Option<u64>| {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            stall.record(committed.map(|index| Position { term: 1, committed: Some(index) }));
            stall.duration().as_secs()
        };
        assert_eq!([after(9, None).await, after(9, Some(1)).await, after(9, Some(2)).await], [0; 3]);
        assert_eq!([after(2, Some(2)).await, after(2, Some(2)).await, after(2, None).await], [2, 4, 0]);

        let payload = EntryPayload::Normal(EncodedEntry(vec![0; SMALL_ENTRY_BYTES_MAX + 1].into()));
        stall.record_sent(&[RaftEntry { log_id: LogId::new(LeaderId { term: 1, node_id: 1 }, 4), payload }]);
        assert_eq!([after(1, Some(3)).await, after(19, Some(3)).await, after(3, Some(3)).await], [0, 0, 2]);
        assert_eq!([after(1, Some(4)).await, after(1, Some(4)).await], [0, 1]);
    }
}
