//! Limits the log by entries and bytes.
//!
//! ```text
//!  purged │ kept for lagging followers │ newest snapshot │ written since
//!         └─ at most `log_entries_kept` ┘                                │
//!         └─ at most `log_bytes_kept`, if the snapshot is recent enough ┘
//! ```
//!
//! openraft can only limit the number of entries, so its own limit is disabled, and this module purges after each
//! snapshot. openraft never purges entries that are not in a snapshot. A leader also does not purge entries that it is
//! streaming, so the [`PurgeFloor`] closes the streams of followers that need such entries. They receive the snapshot
//! instead.

use tokio::sync::watch;

use crate::log_store::{LogPart, LogSize};
use crate::network::PurgeFloor;
use crate::settings::RaftSettings;
use crate::state_machine::Raft;

/// Purges the log of one node.
#[derive(Debug)]
pub(crate) struct LogLimit {
    log_size: LogSize,
    purge_floor: PurgeFloor,
    entries_kept: u64,
    bytes_kept: u64,
}

impl LogLimit {
    pub(crate) fn new(settings: &RaftSettings, log_size: LogSize, purge_floor: PurgeFloor) -> Self {
        Self {
            log_size,
            purge_floor,
            entries_kept: settings.log_entries_kept,
            bytes_kept: settings.log_bytes_kept,
        }
    }

    /// Purges the log after each snapshot until the node stops. `snapshot` contains the end of the newest one,
    /// including the snapshot that the node started from, because the previous process may have crashed before its
    /// purge.
    pub(crate) async fn enforce(self, raft: Raft, mut snapshot: watch::Receiver<u64>) {
        while snapshot.changed().await.is_ok() {
            let snapshot = *snapshot.borrow_and_update();
            let upto = self.purge_end(snapshot);
            if upto == 0 {
                continue;
            }
            if raft.trigger().purge_log(upto).await.is_err() {
                return;
            }
            // After the request: openraft only sends a snapshot instead of entries that it must purge.
            self.purge_floor.raise(upto + 1);
        }
    }

    /// The last index to purge if a snapshot ends at `snapshot`; 0 for none.
    fn purge_end(&self, snapshot: u64) -> u64 {
        let by_entries = snapshot.saturating_sub(self.entries_kept);
        if self.log_size.bytes() <= self.bytes_kept {
            return by_entries;
        }
        by_entries.max(excess_end(&self.log_size.parts(), snapshot, self.bytes_kept))
    }
}

/// The last index of the oldest parts that must be removed to reduce a log to `bytes_kept`. It includes only parts that
/// are in the snapshot.
fn excess_end(parts: &[LogPart], snapshot: u64, bytes_kept: u64) -> u64 {
    let mut bytes: u64 = parts.iter().map(|part| part.bytes).sum();
    let mut upto = 0;
    for part in parts {
        if bytes <= bytes_kept || part.last > snapshot {
            break;
        }
        bytes -= part.bytes;
        upto = upto.max(part.last);
    }
    upto
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_parts_are_purged_until_the_log_is_small_enough_but_only_up_to_the_snapshot() {
        let parts =
            [(10, 64), (20, 64), (20, 1), (30, 70), (35, 9)].map(|(last, bytes)| LogPart { last, bytes });
        assert_eq!(excess_end(&parts, 35, 208), 0, "the log is small enough");
        assert_eq!(excess_end(&parts, 35, 207), 10);
        assert_eq!(excess_end(&parts, 35, 80), 20, "a part without entries is purged with the previous one");
        assert_eq!(excess_end(&parts, 35, 0), 35);
        assert_eq!(excess_end(&parts, 29, 0), 20, "the snapshot ends within a part");
        assert_eq!(excess_end(&parts, 9, 0), 0);
    }
}
