//! The settings of a Raft node.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{ClusterId, LogIndex, NodeId};
use carnax_core::time::Timestamp;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::clock::Clock;
use carnax_platform::network::Network;
use openraft::{Config, SnapshotPolicy};

use crate::log_store::MemoryDisk;

/// Suitable for nodes with gigabytes of memory. A restart reads about this much log.
pub const SNAPSHOT_LOG_BYTES: u64 = 256 * 1024 * 1024;
/// Enough for a follower to catch up without a snapshot after a short absence.
pub const LOG_ENTRIES_KEPT: u64 = 200_000;
/// Together with the log until the next snapshot, this is less than 1 GiB, a tenth of a small volume.
const LOG_BYTES_KEPT: u64 = 512 * 1024 * 1024;
/// The number of log files that contain the kept log. Only whole files are removed.
const LOG_FILES_KEPT: u64 = 8;

/// The settings of a Raft node.
#[derive(Debug, Clone)]
pub struct RaftSettings {
    /// The cluster. Messages of other clusters are refused.
    pub cluster: ClusterId,
    /// The id of the node. It must never be used with another disk.
    pub node: NodeId,
    /// The interval between heartbeats of the leader.
    pub heartbeat: Duration,
    /// The minimum election timeout; at least four heartbeats. Replies to heartbeats and pre-votes may take as long.
    pub election_min: Duration,
    /// The maximum election timeout.
    pub election_max: Duration,
    /// Bytes of log applied since the last snapshot that trigger a new one.
    pub snapshot_log_bytes: u64,
    /// Bytes of applied entries that are kept in memory for the archive; 0 without an archive.
    pub archive_bytes: u64,
    /// Entries that are kept before the end of a snapshot, for lagging followers.
    pub log_entries_kept: u64,
    /// Bytes of log that are kept after a snapshot is written. This limits the number of large entries.
    pub log_bytes_kept: u64,
    /// The highest feature level that the node supports. One below that of the build holds the cluster at that level.
    pub level_max: FeatureLevel,
    /// How long an fsync may take before the node gives up leadership and fails.
    pub fsync_age_max: Duration,
    /// Entries that are skipped if they panic. All nodes need the same ones.
    pub skip_entries: Vec<LogIndex>,
    /// The entry that the log of a candidate must reach. With none, the node takes no part in elections until it is
    /// [told](crate::RaftNode::vote_from).
    pub required_entry: Option<LogIndex>,
}

impl RaftSettings {
    /// The defaults, which suit nodes in three zones of a region.
    pub fn new(cluster: ClusterId, node: NodeId) -> Self {
        Self {
            cluster,
            node,
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_millis(1_000),
            election_max: Duration::from_millis(2_000),
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            archive_bytes: 0,
            log_entries_kept: LOG_ENTRIES_KEPT,
            log_bytes_kept: LOG_BYTES_KEPT,
            level_max: FeatureLevel::CURRENT,
            fsync_age_max: Duration::from_secs(10),
            skip_entries: Vec::new(),
            required_entry: Some(LogIndex(0)),
        }
    }

    /// The lowest feature level at which the node serves, and that its peers must support. It is below that of the build only
    /// for a node that a test runs as an older release.
    pub fn floor(&self) -> FeatureLevel {
        FeatureLevel::FLOOR.min(self.level_max)
    }

    /// The maximum size of a log file.
    pub(crate) fn log_file_bytes(&self) -> usize {
        usize::try_from(self.log_bytes_kept / LOG_FILES_KEPT).unwrap_or(usize::MAX).max(1)
    }

    /// The time for a reply that needs an fsync, which may wait behind another one. Keep-alive probes find a broken connection
    /// sooner.
    pub(crate) fn write_timeout(&self) -> Duration {
        self.fsync_age_max * 2
    }

    pub(crate) fn config(&self, storage: &Storage) -> Result<Config, openraft::ConfigError> {
        Config {
            cluster_name: self.cluster.to_string(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            enable_pre_vote: Some(true),
            // `vote_gate` enables them.
            enable_elect: false,
            install_snapshot_timeout: 10 * 60 * 1_000,
            // The log reader also limits the size in bytes.
            max_payload_entries: 1_024,
            snapshot_policy: SnapshotPolicy::Never,
            // Disables purges by openraft. `log_limit` purges instead.
            max_in_snapshot_log_to_keep: u64::MAX,
            // A lagging follower receives log entries, not a snapshot, while the log still contains them.
            replication_lag_threshold: u64::MAX / 2,
            // A follower that starts from an older copy of its folder receives the lost entries again. Otherwise the leader
            // would never go back to them. A simulated disk is no copy: there, openraft's assertion finds lost writes.
            allow_log_reversion: Some(matches!(storage, Storage::Directory(_))),
            // A restarted leader would start an election without a pre-vote, and so depose its successor.
            enable_leader_restore: Some(false),
            ..Config::default()
        }
        .validate()
    }
}

/// The environment of a node.
#[derive(Clone)]
pub struct Components {
    /// The wall clock, which is reported to peers.
    pub clock: Arc<dyn Clock>,
    /// Connects to peers.
    pub network: Arc<dyn Network>,
    /// The storage of log and snapshots.
    pub storage: Storage,
    /// Returns the log time of the next entry that this node proposes.
    pub stamp: StampEntry,
}

/// Returns the log time of an entry immediately before it is proposed.
pub(crate) type StampEntry = Arc<dyn Fn() -> Timestamp + Send + Sync>;

/// The storage of log and snapshots.
#[derive(Debug, Clone)]
pub enum Storage {
    Directory(PathBuf),
    /// Memory, for simulations.
    Memory(MemoryDisk),
}

impl Storage {
    /// A file beside log and snapshots; none in memory.
    pub(crate) fn file(&self, name: &str) -> Option<PathBuf> {
        match self {
            Self::Directory(directory) => Some(directory.join(name)),
            Self::Memory(_) => None,
        }
    }
}

impl fmt::Debug for Components {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Components").field("storage", &self.storage).finish_non_exhaustive()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
