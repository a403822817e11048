//! The leader's backup: applied entries are written to the bucket, so that a new cluster can be created from it.
//!
//! ```text
//!  applied entries ─▶ <incarnation>/archive/<first>-<last>     new entries, every few seconds
//!  state           ─▶ <incarnation>/snapshot-parts/… , then    after many archived bytes, or if entries that are not
//!                     <incarnation>/snapshots/<last>           archived are no longer in memory
//! ```
//!
//! A restore reads the newest complete snapshot and the entries that follow it without a gap. Ranges of different
//! leaders may overlap, which is harmless because only applied entries are archived.
//!
//! A snapshot counts only after it was read back. If that fails, the archive continues and nothing is deleted.
//!
//! Once per `delete.grace.ms`, a write also checks that the bucket still has the backup.
//!
//! After a write, the leader notes in the log what the archive contains, which allows further inline appends.
//!
//! The incarnation is checked before and after each write. If a restore has replaced it, the write does not count, and
//! the node stops permanently, because its cluster no longer exists.
//! While there are no new entries, the bucket receives no requests, except for the [heartbeat] that a standby needs.
//!
//! Design: `docs/dev/design/backup.md`.

pub(crate) mod heartbeat;
mod history;
mod off;
mod settings;
mod snapshot;
#[cfg(test)]
pub(crate) mod tests;
mod vault;

use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::LogIndex;
use carnax_core::object_key::BackupOffKey;
use carnax_core::problem::Problem;
use carnax_core::time::{Backoff, Timestamp};
use carnax_metadata_state::archive::ArchivedEntry;
use carnax_metadata_state::restore::copy::delete_grace;
use carnax_metadata_state::{Command, InlineMark, LogCut, answer};
use carnax_object_store::ObjectStoreError;
use carnax_platform::entropy::Entropy;
use carnax_platform::log_repeated;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use off::BackupOff;
pub use settings::{BackupMode, BackupSettings};
use settings::{LAST_WRITE_TIMEOUT, POLL_INTERVAL, RETRY_PAUSE_MIN};
use snapshot::PART_BYTES;
pub use vault::VaultError;
pub(crate) use vault::{Vault, get_small, list_each};

use crate::handle::Handle;
use crate::metrics;
use crate::startup::bootstrap::BootstrapError;

/// Archive objects after a snapshot. A restore reads them one by one.
const ARCHIVE_OBJECTS_MAX: usize = 1_000;
/// Each attempt sends the whole state.
const SNAPSHOT_BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_mins(5) };
/// Bytes of applied entries that are kept in memory.
pub(crate) const ENTRIES_BYTES_KEPT: u64 = 64 * 1024 * 1024;

/// Writes the backup while this node leads.
pub(crate) struct Backup {
    handle: Handle,
    vault: Vault,
    settings: BackupSettings,
    entropy: Arc<dyn Entropy>,
    /// The progress in the current term; none while this node does not lead.
    progress: Option<Progress>,
    last_success: Option<Instant>,
    /// The time since which entries wait to be archived.
    waiting_since: Option<Instant>,
    next_write: Instant,
    /// After a failure, every write has to wait.
    retry_at: Instant,
    /// The optional snapshots that have failed in a row, and when the next one may be written.
    snapshot_failures: u32,
    next_snapshot: Instant,
    last_heartbeat: Option<Instant>,
    /// When the report of the standby was last read.
    last_report: Option<Instant>,
    /// When the backup was last compared with what this node knows about it.
    last_check: Instant,
}

/// The progress of a leader in one term.
#[derive(Debug, Clone, Copy)]
struct Progress {
    term: u64,
    /// The contents of the bucket, once this leader has listed them.
    stored: Option<Stored>,
    /// Bytes that this process had applied at its last write.
    applied_bytes: u64,
    /// The last cut of the log that has its snapshots.
    covered: Option<LogCut>,
    /// Objects must be deleted as soon as no restore has to reach a time before this one.
    prune_for: Option<Timestamp>,
}

/// The contents of the bucket.
#[derive(Debug, Clone, Copy)]
struct Stored {
    /// The last entry that a restore would recover.
    end: LogIndex,
    /// The size of the archive after the newest snapshot.
    archive_bytes: u64,
    archive_objects: usize,
    /// The size of the newest snapshot; zero if an earlier leader wrote it.
    snapshot_bytes: u64,
}

/// The reason why a write was not completed.
#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error(transparent)]
    Vault(#[from] VaultError),
    #[error("failed to access the backup in the object store")]
    ObjectStore(#[from] ObjectStoreError),
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    #[error("leadership not confirmed: {0}")]
    Unconfirmed(Problem),
    #[error("this node no longer leads")]
    LeaderChanged,
    #[error("the last snapshot has failed its read-back")]
    Unreadable,
}

impl Backup {
    pub(crate) fn new(
        handle: Handle,
        vault: Vault,
        settings: BackupSettings,
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        Self {
            handle,
            vault,
            settings,
            entropy,
            progress: None,
            last_success: None,
            waiting_since: None,
            next_write: Instant::now(),
            retry_at: Instant::now(),
            snapshot_failures: 0,
            next_snapshot: Instant::now(),
            last_heartbeat: None,
            last_report: None,
            last_check: Instant::now(),
        }
    }

    /// Runs until `shutdown`, or until the bucket shows that this cluster was replaced, which it returns.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) -> Option<BootstrapError> {
        tokio::select! {
            () = shutdown.cancelled() => {}
            superseded = self.write_periodically() => return Some(superseded),
        }
        self.next_write = Instant::now();
        if self.settings.at_shutdown
            && let Some(progress) = self.due()
            && !matches!(timeout(LAST_WRITE_TIMEOUT, Box::pin(self.write(progress))).await, Ok(Ok(())))
        {
            tracing::warn!("failed to complete the backup before stopping");
        }
        None
    }

    async fn write_periodically(&mut self) -> BootstrapError {
        loop {
            let (due, heartbeat) = (self.due(), self.due_heartbeat());
            if let Some(progress) = due.or(heartbeat.and(self.progress)) {
                let written = match heartbeat {
                    Some(period) => self.write_with_heartbeat(progress, period).await,
                    None => self.write(progress).await,
                };
                match written {
                    Ok(()) => {
                        self.last_success = Some(Instant::now());
                        self.next_write = Instant::now() + self.settings.interval();
                    }
                    Err(WriteError::Bootstrap(
                        superseded @ (BootstrapError::OtherIncarnation { .. } | BootstrapError::Standby),
                    )) => return superseded,
                    Err(error) => {
                        let pause = self.settings.interval().max(RETRY_PAUSE_MIN);
                        self.note_failure(error, pause);
                        self.next_write = Instant::now() + pause;
                        self.retry_at = self.next_write;
                    }
                }
            }
            self.export();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The progress, if this node leads and a write is due. A new leader writes immediately. If its cluster was
    /// replaced by a restore, it thus notices this before it acknowledges many appends.
    fn due(&mut self) -> Option<Progress> {
        let Some(term) = self.handle.raft().leading_term() else {
            self.progress = None;
            self.handle.backup_read_backs().clear();
            self.waiting_since = None;
            self.handle.findings().note_standby(None);
            self.last_report = None;
            return None;
        };
        let archivable = *self.handle.raft().watch_archivable().borrow();
        if self.progress.is_none_or(|progress| progress.term != term) {
            self.progress = Some(Progress {
                term,
                stored: None,
                applied_bytes: archivable.bytes,
                covered: None,
                prune_for: None,
            });
            self.next_write = Instant::now();
        }
        if archivable.worth <= self.handle.archived() {
            self.waiting_since = None;
            let has_work = self.uncovered_cut().is_some()
                || self.is_prune_due()
                || self.handle.backup_read_backs().is_retry_due();
            return self.progress.filter(|_| has_work && self.next_write <= Instant::now());
        }
        self.waiting_since.get_or_insert_with(Instant::now);
        let progress = self.progress?;
        let is_large = archivable.bytes.saturating_sub(progress.applied_bytes) >= self.settings.backup_bytes;
        let now = Instant::now();
        let is_urgent = || {
            let view = self.handle.raft().state();
            self.handle.is_backup_requested()
                || answer::is_archive_urgent(&view.state, self.handle.log_time())
        };
        let is_due = self.next_write <= now || self.retry_at <= now && (is_large || is_urgent());
        is_due.then_some(progress)
    }

    async fn write(&mut self, mut progress: Progress) -> Result<(), WriteError> {
        self.check_incarnation().await?;

        // Before the write, which therefore includes everything that the mark counts.
        let mark = answer::new_inline_mark(&self.handle.raft().state().state);
        progress.applied_bytes = self.handle.raft().watch_archivable().borrow().bytes;
        let cut = self.uncovered_cut();

        // A new leader learns from the bucket where its predecessors stopped. One of them may still be
        // writing. That is harmless, because all leaders archive the same bytes for an entry.
        let mut snapshot_written = false;
        let mut stored = match progress.stored {
            Some(stored) => stored,
            None => {
                let (mut stored, marks) = self.list_stored().await?;
                snapshot_written = self.close_gaps(&mut stored, progress.term, marks).await?;
                stored
            }
        };

        let began = Instant::now();
        let archived = self.archive(&mut stored).await;
        // After a failure, the next write continues with the entries that are still missing.
        self.progress = Some(Progress { stored: Some(stored), ..progress });
        snapshot_written |= archived?;
        snapshot_written |= self.replace_if_damaged(&mut stored).await?;
        snapshot_written |= self.snapshot_if_due(&mut stored).await;

        // `set_archived` allows the deletion of the objects that these entries have released, so every
        // restore must see the entries. A restore takes the incarnation before its last read of the backup.
        // If the incarnation is unchanged after the write, that read comes later. The check before the write
        // cannot show this: the node may have been paused in between.
        self.check_incarnation().await?;
        progress.stored = Some(stored);
        self.progress = Some(progress);
        self.handle.set_archived(stored.end);
        // A busy cluster always has entries that were applied during the write. No older ones wait.
        self.waiting_since = self.waiting_since.map(|_| began);
        self.note_archived(mark).await;

        if let Some(cut) = cut {
            let covered = self.cover(cut, &mut stored, progress.covered.is_none()).await;
            progress.stored = Some(stored);
            self.progress = Some(progress);
            covered?;
            progress.covered = Some(cut);
        }

        if snapshot_written || cut.is_some() || self.is_prune_due() {
            self.prune(progress).await?;
        }
        Ok(())
    }

    /// Writes a snapshot if the archive has become long, and returns whether it did. The archive is complete without it, so
    /// a failure stops nothing else.
    async fn snapshot_if_due(&mut self, stored: &mut Stored) -> bool {
        let is_large = stored.archive_bytes >= self.settings.archive_bytes_after(stored.snapshot_bytes);
        let is_retry = self.handle.backup_read_backs().is_retry_due();
        let is_due = is_large || is_retry || stored.archive_objects >= ARCHIVE_OBJECTS_MAX;
        if !is_due || Instant::now() < self.next_snapshot {
            return false;
        }

        match self.snapshot(stored).await {
            Ok(()) => {
                self.snapshot_failures = 0;
                return true;
            }
            // The read-back has its own retries.
            Err(WriteError::Unreadable) => {}
            Err(error) => {
                self.snapshot_failures = self.snapshot_failures.saturating_add(1);
                let pause = SNAPSHOT_BACKOFF.delay(self.snapshot_failures);
                self.next_snapshot = Instant::now() + pause;
                self.note_failure(error, pause);
            }
        }
        false
    }

    fn note_failure(&self, error: WriteError, pause: Duration) {
        self.handle.metrics().backup.failures.inc();
        self.handle.doubt_bucket();
        let error = anyhow::Error::from(error);
        self.handle.note_backup_failure(&error);
        log_repeated!(warn, error = format!("{error:#}"), ?pause, "failed to write backup, retrying");
    }

    /// Writes a snapshot if the bucket has lost a part of the backup, and returns whether it did. A restore or a standby would
    /// otherwise end before the damage, however much is archived after it.
    async fn replace_if_damaged(&mut self, stored: &mut Stored) -> Result<bool, WriteError> {
        if self.last_check.elapsed() < delete_grace(&self.handle.raft().state().state) {
            return Ok(false);
        }
        let is_damaged = !self.vault.reaches(stored.end, stored.archive_bytes).await?;
        if is_damaged {
            tracing::warn!("bucket has lost a part of the backup, writing a snapshot");
            self.vault.delete_damaged_snapshot().await?;
            match self.snapshot(stored).await {
                // The read-back has its own retries.
                Err(WriteError::Unreadable) => return Ok(false),
                written => written?,
            }
        }
        self.last_check = Instant::now();
        Ok(is_damaged)
    }

    /// Allows further small appends.
    async fn note_archived(&self, mark: Option<InlineMark>) {
        if mark.is_some()
            && let Err(problem) = self.handle.propose(Command::NoteArchived { inline: mark }).await
        {
            log_repeated!(info, %problem, "failed to record the progress of the archive, small appends may be uploaded");
        }
    }

    /// Leaders without a backup may have deleted objects that the archive refers to. Writes a snapshot that includes
    /// their changes. Returns whether it was necessary.
    async fn close_gaps(
        &self,
        stored: &mut Stored,
        term: u64,
        mut marks: Vec<BackupOffKey>,
    ) -> Result<bool, WriteError> {
        // Later leaders may continue to delete. A mark of this term was written by this node before a restart.
        marks.retain(|mark| mark.term <= term);
        let Some(first) = marks.first() else { return Ok(false) };
        tracing::warn!(since = %first.applied, "backup was off for some time, writing a snapshot");
        // A quorum confirms that this node has applied all changes of those leaders.
        self.handle.latest_state().await.map_err(WriteError::Unconfirmed)?;
        if self.handle.raft().leading_term() != Some(term) {
            return Err(WriteError::LeaderChanged);
        }
        self.snapshot(stored).await?;
        self.check_incarnation().await?;
        self.vault.delete_marks(&marks).await?;
        Ok(true)
    }

    /// Lists the backup of earlier leaders, and the marks of leaders without a backup.
    async fn list_stored(&self) -> Result<(Stored, Vec<BackupOffKey>), WriteError> {
        let inventory = self.vault.inventory().await?;
        let stored = Stored {
            end: inventory.holdings.end(),
            archive_bytes: inventory.archive_bytes,
            archive_objects: inventory.archive_objects,
            snapshot_bytes: 0,
        };
        Ok((stored, inventory.marks))
    }

    /// Archives all new entries. Writes a snapshot instead, and returns true, if this node no longer has all of them.
    async fn archive(&self, stored: &mut Stored) -> Result<bool, WriteError> {
        let raft = self.handle.raft();
        let end = raft.watch_archivable().borrow().worth;
        // A write begins a little after `backup_bytes`. The rest must not need a second object.
        let object_bytes = self.settings.backup_bytes.saturating_mul(2).max(1);
        while stored.end < end {
            match raft.applied_entries(stored.end, object_bytes) {
                None => {
                    self.snapshot(stored).await?;
                    return Ok(true);
                }
                Some(entries) if entries.is_empty() => break,
                Some(entries) => self.put_entries(&entries, stored).await?,
            }
        }
        Ok(false)
    }

    async fn put_entries(&self, entries: &[ArchivedEntry], stored: &mut Stored) -> Result<(), WriteError> {
        let Some(last) = entries.last() else { return Ok(()) };
        let bytes = self.vault.put_entries(entries).await?;
        self.handle.metrics().backup.bytes.with_label_values(&["archive"]).inc_by(bytes);
        stored.end = last.index;
        stored.archive_bytes += bytes;
        stored.archive_objects += 1;
        Ok(())
    }

    async fn snapshot(&self, stored: &mut Stored) -> Result<(), WriteError> {
        let (raft, read_backs) = (self.handle.raft(), self.handle.backup_read_backs());
        if read_backs.is_paused() {
            return Err(WriteError::Unreadable);
        }
        let (state, last) = raft.full_state().await.map_err(WriteError::Unconfirmed)?;
        // A restore from an older snapshot needs all entries, also those that this one includes.
        let mut missing = raft.applied_entries(stored.end, ENTRIES_BYTES_KEPT).unwrap_or_default();
        missing.retain(|entry| entry.index <= last);
        self.put_entries(&missing, stored).await?;
        let uploaded = self.vault.upload_snapshot(PART_BYTES, last, state, self.entropy.next_u64()).await?;
        let _turn = raft.read_back_turn().await;
        let bytes = match self.vault.complete_snapshot(&uploaded).await {
            Err(VaultError::Snapshot { reason, .. }) => {
                read_backs.fail("backup", reason);
                return Err(WriteError::Unreadable);
            }
            completed => completed?,
        };
        read_backs.succeed("backup");
        tracing::info!(index = %last, bytes, "snapshot written to the bucket");
        self.handle.metrics().backup.bytes.with_label_values(&["snapshot"]).inc_by(bytes);
        *stored =
            Stored { end: last.max(stored.end), archive_bytes: 0, archive_objects: 0, snapshot_bytes: bytes };
        Ok(())
    }

    async fn check_incarnation(&self) -> Result<(), BootstrapError> {
        self.handle.check_identity().await
    }

    fn export(&self) {
        let metrics = &self.handle.metrics().backup;
        let seconds = |since: Instant| i64::try_from(since.elapsed().as_secs()).unwrap_or(i64::MAX);
        metrics.age.set(self.last_success.map_or(-1, seconds));
        metrics.waiting.set(self.waiting_since.map_or(0, seconds));
        let overdue = self.erasure_overdue().as_secs();
        self.handle
            .metrics()
            .jobs
            .erasure_overdue
            .with_label_values(&["backup"])
            .set(metrics::signed(overdue));
        metrics.archived.set(metrics::signed(self.handle.archived().0));
    }
}
