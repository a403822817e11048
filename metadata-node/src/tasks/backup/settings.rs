//! The settings of the backup.

use std::time::Duration;

use clap::{Args, ValueEnum};

/// How often a leader checks whether a write is due.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time for the write at a shutdown.
pub(super) const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum pause after a failure.
pub(super) const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Larger snapshots are written less often than the settings say, so that most bytes of the backup are the archive.
const SMALL_SNAPSHOT_BYTES: u64 = 16 * 1024 * 1024;

/// The settings of the backup in the bucket.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Backup")]
pub struct BackupSettings {
    /// Keep snapshots and an archive of the Raft log in the bucket, from which `restore` can create a new cluster. All
    /// nodes need the same value.
    #[arg(long, env = "CARNAX_BACKUP", default_value = "on", value_name = "on|off")]
    pub backup: BackupMode,

    /// Interval between writes to the archive, in milliseconds. Appends of the last interval can be lost if all metadata disks
    /// are lost. An idle cluster writes nothing.
    #[arg(long, env = "CARNAX_BACKUP_INTERVAL_MS", default_value_t = 10_000, value_name = "MS", value_parser = carnax_platform::quantity::whole_millis::<u64>)]
    pub backup_interval_ms: u64,

    /// Number of log bytes that cause a write to the archive before the interval is over.
    #[arg(long, env = "CARNAX_BACKUP_BYTES", default_value_t = 4 * 1024 * 1024, value_name = "BYTES")]
    pub backup_bytes: u64,

    /// Size of the archive after which a new snapshot is written; for snapshots above 16 MiB, at least four times their
    /// size. A restore reads about as much.
    #[arg(
        long,
        env = "CARNAX_BACKUP_SNAPSHOT_BYTES",
        default_value_t = 64 * 1024 * 1024,
        value_name = "BYTES"
    )]
    pub backup_snapshot_bytes: u64,

    /// Whether the leader completes the archive when it stops. In a cluster of several nodes, its successor does.
    #[arg(skip)]
    pub at_shutdown: bool,
}

/// Whether the cluster has a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BackupMode {
    /// Snapshots and the archive are written to the bucket.
    On,
    /// The bucket contains only records. They become unreadable if a majority of the metadata disks is lost.
    Off,
}

impl BackupSettings {
    /// No backup, for temporary clusters.
    pub fn off() -> Self {
        Self {
            backup: BackupMode::Off,
            backup_interval_ms: 10_000,
            backup_bytes: 4 * 1024 * 1024,
            backup_snapshot_bytes: 64 * 1024 * 1024,
            at_shutdown: false,
        }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.backup == BackupMode::On
    }

    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis(self.backup_interval_ms)
    }

    /// The size of the archive at which a snapshot of this size is followed by the next one.
    pub(super) fn archive_bytes_after(&self, snapshot_bytes: u64) -> u64 {
        let large = if snapshot_bytes > SMALL_SNAPSHOT_BYTES { snapshot_bytes } else { 0 };
        self.backup_snapshot_bytes.max(large.saturating_mul(4))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_snapshot_is_followed_by_an_archive_of_four_times_its_size() {
        let mebibytes = |settings: &BackupSettings, size: u64| settings.archive_bytes_after(size << 20) >> 20;
        let default = BackupSettings::off();
        assert_eq!([0, 16, 17, 1_000].map(|size| mebibytes(&default, size)), [64, 64, 68, 4_000]);
        let frequent = BackupSettings { backup_snapshot_bytes: 1 << 20, ..default };
        assert_eq!([16, 17].map(|size| mebibytes(&frequent, size)), [1, 68]);
    }
}
