//! How a frontend waits until a change is in the backup.
//!
//! Design: `docs/dev/design/access.md`.

use carnax_core::id::LogIndex;
use serde::{Deserialize, Serialize};

/// Makes the leader archive all acknowledged entries without waiting for its interval. Returns at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestBackup {}

/// The reply to [`RequestBackup`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRequested {
    /// The entry up to which the backup is requested; 0 if the cluster has no backup.
    pub requested: LogIndex,
    /// The last entry that a restore would recover.
    pub archived: LogIndex,
}

calls! {
    made by Frontends:
    RequestBackup => BackupRequested;
}
