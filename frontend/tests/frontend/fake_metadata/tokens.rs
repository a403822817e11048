//! Tokens as earlier releases created them, and the backup for which changes of access and removals wait.

use std::sync::atomic::Ordering;

use carnax_core::access::{Grant, Token};
use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_metadata_state::Command;
use carnax_rpc::CreateToken;
use carnax_rpc::backup::{BackupRequested, RequestBackup};

use super::{FakeMetadata, Inner};

impl Inner {
    /// The fake node has no backup, or one that makes no progress.
    pub(super) fn request_backup(&self, _: &RequestBackup) -> Result<BackupRequested, Problem> {
        self.check_quorum()?;
        let requested = LogIndex(self.is_backup_stalled.load(Ordering::SeqCst).into());
        Ok(BackupRequested { requested, archived: LogIndex(0) })
    }
}

impl FakeMetadata {
    pub fn stall_backup(&self) {
        self.inner.is_backup_stalled.store(true, Ordering::SeqCst);
    }

    pub fn create_token_without_scram(&self, token: &Token) {
        let request = CreateToken {
            id: token.id().clone(),
            hash: token.hash(),
            description: String::new(),
            grants: vec![Grant::admin()],
            expires: None,
            quotas: Quotas::default(),
            only_without_admin: false,
            keys: None,
        };
        self.inner.apply(Command::CreateToken(request)).unwrap();
    }
}
