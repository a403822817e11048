//! Waits until a restore cannot undo a change of access or a removal.
//!
//! Design: `docs/dev/design/access.md`, `docs/dev/design/erasure.md`.

use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_rpc::backup::RequestBackup;
use tokio::time::{sleep, timeout};

use super::MetadataClient;
use super::failure::CommandError;

/// How long a change waits for the backup.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(4);
const BACKUP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether a restore would keep a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupState {
    /// The backup has the change, or the cluster has no backup.
    Complete,
    /// The change has taken effect, but is not known to be in the backup.
    Pending,
}

impl MetadataClient {
    /// Waits until the backup has all acknowledged changes, or for a few seconds.
    pub async fn wait_for_backup(&self) -> BackupState {
        let cause = match timeout(BACKUP_TIMEOUT, Box::pin(self.complete_backup())).await {
            Ok(Ok(())) => return BackupState::Complete,
            Ok(Err(problem)) => problem.detail,
            Err(_) => "timeout".to_owned(),
        };
        tracing::warn!(%cause, "change is not in the backup yet");
        BackupState::Pending
    }

    async fn complete_backup(&self) -> Result<(), Problem> {
        let request = || self.idempotent_command(RequestBackup {});

        let mut progress = request().await.map_err(CommandError::into_problem)?;
        let needed = progress.requested;
        while progress.archived < needed {
            sleep(BACKUP_POLL_INTERVAL).await;
            progress = request().await.map_err(CommandError::into_problem)?;
        }
        Ok(())
    }
}
