//! How long the backup keeps its past.
//!
//! ```text
//!  deleted │ kept snapshot │ now − delete.grace.ms │ later snapshots │ now
//!          └─ a restore can reach any time from here on ─────────────┘
//! ```
//!
//! A [cut](LogCut) of the log deletes nothing by itself. It gets two snapshots, and one grace later these replace everything
//! before it. That is the time for which the bucket also keeps other dead objects, so the deadline of erasure includes it.

use std::time::Duration;

use carnax_core::id::LogIndex;
use carnax_core::time::Timestamp;
use carnax_metadata_state::archive::Holdings;
use carnax_metadata_state::restore::copy::delete_grace;
use carnax_metadata_state::{Command, LogCut};
use carnax_object_store::ObjectStoreError;

use super::{Backup, Progress, Stored, Vault, VaultError, WriteError};

/// The result of [`Vault::prune_before`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pruned {
    pub(super) objects: usize,
    /// The backup has nothing from before this snapshot.
    pub(super) start: Option<LogIndex>,
    /// The log time of the oldest snapshot that is too young to replace anything.
    pub(super) next: Option<Timestamp>,
}

impl Backup {
    /// The last cut of the log, if this node leads and has not written its snapshots.
    pub(super) fn uncovered_cut(&self) -> Option<LogCut> {
        let covered = self.progress?.covered;
        self.handle.raft().state().state.log_cut().filter(|cut| Some(*cut) != covered)
    }

    /// Whether a deletion waited for the end of the grace, which is over.
    pub(super) fn is_prune_due(&self) -> bool {
        self.progress.and_then(|progress| progress.prune_for).is_some_and(|time| time <= self.horizon())
    }

    /// For how long a step of erasure has been due.
    pub(super) fn erasure_overdue(&self) -> Duration {
        let cut = self.uncovered_cut().map(|cut| self.handle.log_time().since(cut.time));
        let prune =
            self.progress.and_then(|progress| progress.prune_for).map(|time| self.horizon().since(time));
        cut.max(prune).unwrap_or_default()
    }

    /// Writes two snapshots after a cut, so that a restore can still do without one of them.
    pub(super) async fn cover(
        &self,
        cut: LogCut,
        stored: &mut Stored,
        is_first: bool,
    ) -> Result<(), WriteError> {
        if !is_first || !self.was_covered(cut).await? {
            self.snapshot(stored).await?;
            // The key of a snapshot is its last entry, so the second one needs another entry.
            self.handle.propose(Command::ExpireSessions).await.map_err(WriteError::Unconfirmed)?;
            self.snapshot(stored).await?;
        }
        self.check_incarnation().await?;
        if is_first {
            self.vault.delete_former().await?;
        }
        Ok(())
    }

    /// Whether an earlier leader has written the snapshots of a cut. One of version 0.4 has not read them back.
    async fn was_covered(&self, cut: LogCut) -> Result<bool, WriteError> {
        let holdings = self.vault.inventory().await?.holdings;
        if holdings.second_newest() < Some(cut.index) {
            return Ok(false);
        }
        let superseded = holdings.superseded();
        if superseded.snapshots.is_empty() && superseded.ranges.is_empty() {
            return Ok(true);
        }
        let _turn = self.handle.raft().read_back_turn().await;
        match self.vault.check_snapshot(holdings.base()).await {
            Ok(()) => Ok(true),
            Err(error @ VaultError::Snapshot { .. }) => {
                tracing::warn!(%error, "newest snapshot of the backup is unreadable, writing new ones");
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Deletes what no restore within the grace needs. The newest snapshot must have been read back.
    pub(super) async fn prune(&mut self, progress: Progress) -> Result<(), WriteError> {
        let horizon = self.horizon();
        // A failure is retried.
        let due = progress.prune_for.map_or(horizon, |time| time.min(horizon));
        self.progress = Some(Progress { prune_for: Some(due), ..progress });
        let Pruned { objects, start, next } = self.vault.prune_before(horizon).await?;
        if objects > 0 {
            tracing::info!(objects, "deleted old backup objects");
        }
        // Before the first cut, the backups of former clusters may exist.
        if let Some(start) = start.filter(|_| progress.covered.is_some()) {
            self.handle.set_backup_start(start);
        }
        // Without a cut, nothing is promised, and the next snapshot is early enough.
        let awaits_erasure = progress.covered.is_some_and(|cut| start < Some(cut.index));
        self.progress = Some(Progress { prune_for: next.filter(|_| awaits_erasure), ..progress });
        Ok(())
    }

    /// The earliest time that a restore must be able to reach.
    fn horizon(&self) -> Timestamp {
        let now = self.handle.log_time();
        let state = &self.handle.raft().state().state;
        state.deletion_time(now).saturating_sub(delete_grace(state))
    }
}

impl Vault {
    /// Deletes everything that a restore to `horizon` or later does not need, but keeps two snapshots.
    pub(super) async fn prune_before(&self, horizon: Timestamp) -> Result<Pruned, ObjectStoreError> {
        let holdings = self.inventory().await?.holdings;
        let (start, next) = self.oldest_needed(&holdings, horizon).await?;
        let objects =
            self.delete_superseded(start.map(|start| holdings.before(start)).unwrap_or_default()).await?;
        Ok(Pruned { objects, start, next })
    }

    /// The oldest snapshot to keep, if it replaces the archive before it, and the first time of one after `horizon`.
    async fn oldest_needed(
        &self,
        holdings: &Holdings,
        horizon: Timestamp,
    ) -> Result<(Option<LogIndex>, Option<Timestamp>), ObjectStoreError> {
        let mut old = None;
        for last in holdings.snapshots.iter().copied() {
            match self.snapshot_time(last).await? {
                Some(time) if time > horizon => return Ok((old, Some(time))),
                Some(_) => old = Some(last),
                None => {}
            }
        }
        Ok((holdings.second_newest(), None))
    }
}
