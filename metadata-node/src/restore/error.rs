//! The failures of a restore.

use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_core::time::{Timestamp, Utc};
use carnax_metadata_state::EntryError;
use carnax_object_store::ObjectStoreError;

use super::report::Named;
use crate::startup::bootstrap::BootstrapError;
use crate::startup::identity::IdentityError;
use crate::tasks::backup::VaultError;

/// The reason why a restore failed. The restore may be repeated in every case.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The bucket never had a cluster.
    #[error(
        "no cluster in this bucket: it has neither cluster/incarnation nor a backup; check --object-store"
    )]
    NoCluster,
    /// No incarnation has a snapshot or a complete archive.
    #[error(
        "no backup in this bucket: the cluster ran with --backup off or has not written a backup yet, or the first objects of the backup are lost"
    )]
    NoBackup,
    /// All snapshots are damaged, or inconsistent beyond repair.
    #[error("no usable snapshot in this bucket: {}", .0.join("; "))]
    Unusable(Vec<String>),
    /// The former cluster seems to run.
    #[error(
        "the former cluster is still running: {}; nothing was changed. Stop its nodes first, or test the backup with \
         --dry-run. Use --force if this bucket is a copy, or to stop that cluster permanently. \
         See docs/reference/restore.md#the-former-cluster-is-still-running",
        .0.join("; ")
    )]
    StillRunning(Vec<String>),
    /// The standby of the cluster may have been promoted.
    #[error(
        "this cluster is fenced for the standby in {0}, which may accept writes; nothing was changed. To copy this bucket, \
         use `restore --into`. To recover the promoted cluster, restore with its --object-store. If that standby was not \
         promoted, or is lost for good, first run `standby cancel --force` with this bucket as --primary. \
         See docs/reference/restore.md#this-cluster-is-fenced"
    )]
    Fenced(String),
    /// A promotion has requested the fence after the first check.
    #[error(
        "the standby in {0} has fenced this cluster during the restore, and may accept writes. The former nodes can no longer \
         start. Use the promoted cluster; otherwise run `standby cancel`, with --force if that standby is lost, and restore again"
    )]
    FencedMeanwhile(String),
    /// The backup does not have the wanted time.
    #[error("--until {:.3} is outside the backup: choose a time from {:.3} until now", Utc(*.until), Utc(*.complete_from))]
    OutsideBackup { until: Timestamp, complete_from: Timestamp },
    /// The bucket lacks objects of the wanted time.
    #[error(
        "the bucket lacks objects of that time; nothing was changed. It keeps them from {:.3} on \
         (delete.grace.ms, table.grace.ms). --dry-run lists what is missing, and --skip-missing restores the rest. \
         See docs/reference/restore.md#the-bucket-lacks-objects-of-that-time",
        Utc(*.complete_from)
    )]
    Incomplete { complete_from: Timestamp },
    /// The original cluster has deleted an object before it was copied.
    #[error(
        "{0} was deleted before it was copied: raise delete.grace.ms and table.grace.ms of the original cluster, then \
         choose a later time or add --skip-missing"
    )]
    Vanished(String),
    /// An object is damaged.
    #[error("cannot copy {key}: {reason}")]
    Damaged { key: String, reason: String },
    /// The place for a copy has other objects.
    #[error("--into is not empty: choose a new bucket or prefix")]
    TargetNotEmpty,
    /// The place for a copy has a part of another one.
    #[error("--into has an unfinished copy of another time: continue it with --until {:.3}, or choose a new place", Utc(*.0))]
    OtherCopy(Timestamp),
    /// A follower may still write to the bucket.
    #[error(
        "this bucket is a standby: check --object-store, use `carnax-metadata-node standby promote`, or add --into for a drill"
    )]
    Standby,
    /// Another restore is running.
    #[error("another restore has started meanwhile: let it finish, or run this one again")]
    Overtaken,
    /// The folder belongs to a node.
    #[error("the folder is not empty: restore into a new one")]
    NotEmpty,
    /// The backup cannot be read.
    #[error(transparent)]
    Vault(#[from] VaultError),
    /// The object store failed.
    #[error("failed to access the object store")]
    ObjectStore(#[from] ObjectStoreError),
    /// A document of the cluster cannot be read or written.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// An entry needs a newer version.
    #[error("cannot apply log entry {index}: use the version that wrote it, or a later one")]
    Entry {
        /// The index of the entry.
        index: LogIndex,
        /// The reason.
        source: EntryError,
    },
    /// An entry of the archive panics in this version.
    #[error(
        "log entry {index} of {:.3} panics: use the version that wrote it, or restore an earlier time with --until and --into",
        Utc(*.time)
    )]
    Panicked { index: LogIndex, time: Timestamp },
    /// The restored state has inconsistent parts that can be dropped.
    #[error(
        "the restored state is inconsistent in {} parts: {}. Add --drop-inconsistent to restore everything else, or restore an \
         earlier time with --until and --into. See docs/reference/restore.md#the-restored-state-is-inconsistent",
        .0.count,
        .0.first.join("; ")
    )]
    Inconsistent(Named),
    /// The restored state violates an invariant, in a part that is never dropped.
    #[error(
        "the restored state is inconsistent, and cannot be repaired: {}. Restore an earlier time with --until and --into",
        .0.join("; ")
    )]
    Unsound(Vec<String>),
    /// A setting is invalid.
    #[error("cannot create the new cluster: {0}")]
    Refused(Box<Problem>),
    /// The identity of the new node cannot be written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The snapshot of the new node cannot be written.
    #[error("failed to write the snapshot into the folder")]
    Disk(#[from] std::io::Error),
}

impl From<Problem> for RestoreError {
    fn from(problem: Problem) -> Self {
        Self::Refused(Box::new(problem))
    }
}
