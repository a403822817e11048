//! Requests to write the backup before its interval is over.
//!
//! Design: `docs/dev/design/access.md`.

use std::sync::atomic::Ordering;

use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_rpc::backup::{BackupRequested, RequestBackup};

use super::Handle;

impl Handle {
    pub(crate) async fn request_backup(&self, _: RequestBackup) -> Result<BackupRequested, Problem> {
        // A new leader may not have applied the caller's change yet.
        self.linearizable_at_leader().await?;
        if !self.0.parts.is_archived {
            return Ok(BackupRequested { requested: LogIndex(0), archived: LogIndex(0) });
        }

        let requested = self.raft().watch_archivable().borrow().worth;
        self.0.archive_requested.fetch_max(requested.0, Ordering::AcqRel);
        Ok(BackupRequested { requested, archived: self.archived() })
    }

    /// Whether a requested entry is not archived yet.
    pub(crate) fn is_backup_requested(&self) -> bool {
        self.archived() < LogIndex(self.0.archive_requested.load(Ordering::Acquire))
    }
}
