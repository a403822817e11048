//! A leader without a backup writes a mark to the bucket before the first object is deleted, because deletions no
//! longer wait for the archive.
//!
//! The marks stay until a leader with a backup has written a newer snapshot. A restore from an older archive would
//! refer to deleted objects.
//!
//! An earlier backup may contain small appends, so it is deleted up to each cut of the log, as with the backup on.

use carnax_core::id::LogIndex;
use carnax_core::object_key::BackupOffKey;
use carnax_metadata_state::restore::copy::delete_grace;
use carnax_metadata_state::{Command, LogCut, answer};
use carnax_object_store::ObjectStoreError;
use carnax_platform::log_repeated;
use tokio_util::sync::CancellationToken;

use super::WriteError;
use super::settings::{POLL_INTERVAL, RETRY_PAUSE_MIN};
use super::vault::{Vault, VaultError};
use crate::handle::Handle;
use crate::startup::bootstrap;

/// Writes the marks while this node leads.
pub(crate) struct BackupOff {
    pub(crate) handle: Handle,
    pub(crate) vault: Vault,
}

impl BackupOff {
    /// Runs until `shutdown`. Sends requests to the bucket only once per term, when the first object can be deleted, and
    /// once per cut.
    pub(crate) async fn run(self, shutdown: CancellationToken) {
        let mut marked_term = 0;
        loop {
            let mut pause = POLL_INTERVAL;
            self.end_inline_appends().await;
            if let Some(term) = self.handle.raft().leading_term().filter(|term| *term != marked_term) {
                match self.mark(term).await {
                    Ok(true) => marked_term = term,
                    Ok(false) => {}
                    Err(error) => {
                        log_repeated!(warn, %error, "failed to write backup mark, deleting no objects");
                        pause = RETRY_PAUSE_MIN;
                    }
                }
            }
            if let Some(cut) = self.due_cut()
                && let Err(error) = self.erase_before(cut).await
            {
                log_repeated!(warn, %error, "failed to erase the earlier backup, retrying");
                pause = RETRY_PAUSE_MIN;
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Without an archive, a restore could not tell how many offsets were assigned inline.
    async fn end_inline_appends(&self) {
        let accepts_inline = answer::accepts_inline(&self.handle.raft().state().state);
        if accepts_inline
            && self.handle.raft().leadership().leads
            && let Err(problem) = self.handle.propose(Command::NoteArchived { inline: None }).await
        {
            log_repeated!(info, %problem, "failed to end inline appends, retrying");
        }
    }

    /// The last cut, if this node leads, its grace is over, and the backup may have entries before it.
    fn due_cut(&self) -> Option<LogCut> {
        self.handle.raft().leading_term()?;
        let state = &self.handle.raft().state().state;
        let is_over =
            |cut: &LogCut| state.deletion_time(self.handle.log_time()).since(cut.time) >= delete_grace(state);
        state.log_cut().filter(|cut| self.handle.backup_start() < cut.index).filter(is_over)
    }

    /// Keeps the first snapshot after the cut and what follows it. Without one, nothing is left.
    async fn erase_before(&self, cut: LogCut) -> Result<(), WriteError> {
        let Vault { store, cluster, incarnation } = &self.vault;
        bootstrap::check_incarnation(&**store, *cluster, *incarnation).await?;
        let holdings = self.vault.inventory().await.map_err(VaultError::from)?.holdings;
        let start = holdings.snapshots.range(cut.index..).next().copied().unwrap_or(LogIndex(u64::MAX));
        self.vault.delete_superseded(holdings.before(start)).await.map_err(VaultError::from)?;
        self.vault.delete_former().await.map_err(VaultError::from)?;
        self.handle.set_backup_start(start);
        Ok(())
    }

    /// Writes a mark if there are objects to delete. Returns whether it did.
    async fn mark(&self, term: u64) -> Result<bool, ObjectStoreError> {
        let view = self.handle.raft().state();
        if answer::status(&view.state).dead_segments == 0 {
            return Ok(false);
        }
        let incarnation = self.vault.incarnation;
        let mark = BackupOffKey { incarnation, term, applied: view.applied };
        self.vault.put_mark(mark).await?;
        self.handle.set_off_term(term);
        // The oldest mark records the beginning. Those between it and this one are not needed.
        let mut others = self.vault.marks().await?;
        others.retain(|other| *other < mark);
        if others.len() > 1 {
            self.vault.delete_marks(&others[1..]).await?;
        }
        Ok(true)
    }
}
