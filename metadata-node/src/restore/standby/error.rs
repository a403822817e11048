//! The failures of a standby.

use std::time::Duration;

use carnax_core::id::{ClusterId, LogIndex};
use carnax_object_store::{ConditionalWriteError, ObjectStoreError};

use crate::restore::RestoreError;
use crate::startup::identity::IdentityError;
use crate::tasks::backup::VaultError;

/// The reason why a command of a standby failed. It may be repeated in every case.
#[derive(Debug, thiserror::Error)]
pub enum StandbyError {
    #[error(
        "no standby in this bucket: --object-store must be the standby's bucket and not the primary's, and `standby follow` must have started"
    )]
    NoStandby,
    #[error("no cluster in the primary's bucket: check --primary")]
    NoPrimary,
    #[error(
        "the primary has no backup: it runs with --backup off, has not written one yet, or has not started after a restore"
    )]
    NoBackup,
    #[error("the primary has run with --backup off since log entry {0}: turn its backup on")]
    BackupOff(LogIndex),
    #[error("the primary's backup cannot be read beyond log entry {0}: test it with `restore --dry-run`")]
    Stuck(LogIndex),
    #[error(
        "the primary's backup ends at log entry {0}, before the standby's: it has lost objects, or its bucket was rolled back"
    )]
    Shortened(LogIndex),
    #[error(
        "the primary's bucket lacks {0}: the copy is slower than its deletions, or `carnax cluster verify` fails there"
    )]
    Vanished(String),
    #[error("--object-store and --primary overlap: the standby needs a bucket or prefix of its own")]
    Overlap,
    #[error("--primary is the bucket of a standby: are --primary and --object-store exchanged?")]
    Exchanged,
    #[error("--dir is not empty: the first node of the promoted cluster needs a new folder")]
    FolderInUse,
    #[error(
        "the bucket is neither empty nor that of a former primary: check --object-store, or choose a new prefix"
    )]
    NotEmpty,
    #[error("cannot keep a standby in this object store")]
    Unfit(#[source] ConditionalWriteError),
    #[error(
        "this standby was created as {0}, which the files of its tables contain: use that --object-store"
    )]
    OtherLocation(String),
    #[error(
        "the primary's bucket has cluster {found}, which does not descend from the standby's cluster {own}: check --primary, or follow into an empty prefix"
    )]
    OtherCluster { own: ClusterId, found: ClusterId },
    #[error(
        "this bucket may have a lost tail: changes of cluster {cluster} that the primary lacks{}. Nothing was changed. Follow into \
         an empty prefix, or save them with `restore --into` and run `standby follow --discard-tail`. If this is a standby, \
         `standby promote --force` keeps them",
        .after.map(|after| format!(", after log entry {after}")).unwrap_or_default()
    )]
    LostTail { cluster: ClusterId, after: Option<LogIndex> },
    #[error(
        "the former primary in this bucket still runs: stop its nodes, or run `standby fence` for the promoted standby"
    )]
    StillRunning,
    #[error("the standby has no complete state yet: wait for the first copy of `standby follow`")]
    NoState,
    #[error("a planned promotion needs --primary; without the primary, use --force")]
    NeedsPrimary,
    #[error(
        "the primary does not look for a fence: set its cluster setting backup.heartbeat.ms, which needs feature level 14"
    )]
    NoHeartbeat,
    #[error(
        "the primary is fenced for another standby, {0}: run `standby cancel` for that one, if it was not promoted"
    )]
    OtherStandby(String),
    #[error(
        "the primary has not closed its fence within {0:?}, but may still do so: run the promotion again, add --force, or run \
         `standby cancel`"
    )]
    Timeout(Duration),
    #[error(
        "the standby lacks objects, and the primary is fenced: see `restore --dry-run`, then run `standby cancel` or add --skip-missing"
    )]
    Incomplete,
    #[error(
        "this standby is already promoted, and nothing is left to do: start the first node with the folder of that promotion. If \
         that folder is lost, run `carnax-metadata-node restore` on this bucket"
    )]
    Promoted,
    #[error(
        "too late to cancel: this standby is already promoted. If that was interrupted, run `standby promote` again. To \
         return to the former primary, let it follow this bucket, and promote it"
    )]
    TooLate,
    #[error("this standby is not promoted: `standby promote` fences the primary by itself")]
    NotPromoted,
    #[error("another follower, promotion or cancellation has taken over this standby")]
    Replaced,
    #[error(transparent)]
    Restore(RestoreError),
}

impl StandbyError {
    /// Whether only an operator can help, so that a follower stops.
    pub(super) fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::Overlap
                | Self::Exchanged
                | Self::NotEmpty
                | Self::Unfit(_)
                | Self::OtherLocation(_)
                | Self::OtherCluster { .. }
                | Self::LostTail { .. }
                | Self::StillRunning
                | Self::Promoted
        )
    }

    /// The message with its causes.
    pub(super) fn described(self) -> String {
        format!("{:#}", anyhow::Error::from(self))
    }
}

impl From<RestoreError> for StandbyError {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Vanished(key) => Self::Vanished(key),
            RestoreError::Overtaken => Self::Replaced,
            error => Self::Restore(error),
        }
    }
}

impl From<VaultError> for StandbyError {
    fn from(error: VaultError) -> Self {
        Self::Restore(error.into())
    }
}

impl From<ObjectStoreError> for StandbyError {
    fn from(error: ObjectStoreError) -> Self {
        Self::Restore(error.into())
    }
}

impl From<IdentityError> for StandbyError {
    fn from(error: IdentityError) -> Self {
        Self::Restore(error.into())
    }
}
