//! The failures of a standby.

use std::time::Duration;

use carnax_core::id::{ClusterId, LogIndex};
use carnax_object_store::{ContractError, ObjectStoreError};

use crate::restore::{Named, RestoreError};
use crate::startup::identity::IdentityError;
use crate::startup::lifecycle::HarmfulRules;
use crate::tasks::backup::VaultError;

/// The keys in a message.
const NAMED_MAX: usize = 3;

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
    #[error(
        "the primary's backup cannot be read beyond log entry {0}: its leader replaces missing parts within delete.grace.ms, or \
         at its restart. Until then, `restore --dry-run` shows the damage"
    )]
    Stuck(LogIndex),
    #[error(
        "the primary's backup ends at log entry {0}, before the standby's: it has lost objects, or its bucket was rolled back"
    )]
    Shortened(LogIndex),
    #[error("the primary has deleted {0} before it was copied: the copy is slower than its deletions")]
    Vanished(String),
    #[error(
        "both buckets lack {count} needed objects, or have them damaged: {named}{more}. Put them back, or delete their records on \
         the primary. The standby deletes nothing until then. To give the records up, promote with --skip-missing",
        count = .0.count,
        named = .0.first[..NAMED_MAX.min(.0.first.len())].join(", "),
        more = if .0.count > NAMED_MAX as u64 { ", …" } else { "" }
    )]
    Missing(Named),
    #[error("--object-store and --primary name the same bucket, or a copy of it that Carnax has not made")]
    SameBucket,
    #[error(
        "--primary is a copy that was restored into another place, not the successor of this bucket's cluster: check \
         --primary, or follow into an empty prefix"
    )]
    Copy,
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
    Unfit(#[source] ContractError),
    #[error("cannot keep a standby: {0}; {remedy}", remedy = HarmfulRules::REMEDY)]
    HarmfulRules(HarmfulRules),
    #[error(
        "this standby was created as {0}, which the files of its tables contain: use that --object-store"
    )]
    OtherLocation(String),
    #[error(
        "the primary's bucket has cluster {found}, which does not descend from the standby's cluster {own}: check --primary, or follow into an empty prefix"
    )]
    OtherCluster { own: ClusterId, found: ClusterId },
    #[error(
        "this bucket may have the last changes of cluster {cluster}: the primary lacks {lost}. Nothing was changed. Follow into an \
         empty prefix, or save this bucket with `restore --into` and run `standby follow --discard-tail`. If this is a standby, \
         `standby promote --force` keeps them. See docs/moving/fail-over.md#going-back"
    )]
    LostTail { cluster: ClusterId, lost: String },
    #[error(
        "the primary was replaced again, and lacks changes that this bucket has. Nothing was changed, because --discard-tail \
         applies only to the incident for which it was first given: run `standby follow` without it"
    )]
    OutdatedDiscard,
    #[error(
        "the former primary in this bucket still runs: stop its nodes, or run `standby fence` for the promoted standby"
    )]
    StillRunning,
    #[error("the standby has no complete state yet: wait for the first copy of `standby follow`")]
    NoState,
    #[error(
        "the standby has only the state of the cluster that ran in its bucket before: wait for the first copy of `standby \
         follow`. If the primary is lost, add --force, which loses everything that the primary has acknowledged"
    )]
    FormerState,
    #[error(
        "--primary does not offer the cluster of this standby, which follows {0}. Nothing was changed. Check --primary, or omit it \
         to promote without the last changes"
    )]
    OtherPrimary(String),
    #[error("a planned promotion needs --primary; without the primary, use --force")]
    NeedsPrimary,
    #[error("the primary does not look for a fence: set its cluster setting backup.heartbeat.ms")]
    NoHeartbeat,
    #[error(
        "the primary has written no heartbeat for {0:?}, so it would not close its fence. Nothing was changed. When it has a \
         leader, run the promotion again; if it is lost, add --force"
    )]
    Silent(Duration),
    #[error(
        "the primary is fenced for another standby, {0}: run `standby cancel` for that one. If it is lost, add \
         --force there, and then restore the primary"
    )]
    OtherStandby(String),
    #[error(
        "the primary has not closed its fence within {0:?}, but may still do so: run the promotion again, add --force, or run \
         `standby cancel`"
    )]
    Timeout(Duration),
    #[error("{}, or run `standby cancel`: the primary is fenced", Self::Missing(.0.clone()))]
    Incomplete(Named),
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
    #[error(
        "a restore of the primary has not ended, so nothing there accepts writes: if that restore is completed, run this command again"
    )]
    Restoring,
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
                | Self::SameBucket
                | Self::Copy
                | Self::OutdatedDiscard
                | Self::Exchanged
                | Self::NotEmpty
                | Self::Unfit(_)
                | Self::HarmfulRules(_)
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
