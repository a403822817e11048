//! The snapshots that have failed their read-back.

use carnax_core::id::NodeId;
use carnax_metadata_raft::{ReadBacks, UnreadableSnapshot};

use super::Handle;

impl Handle {
    /// The nodes whose last snapshot on disk has failed its read-back. Their logs grow until one succeeds. The leader knows
    /// this of all nodes.
    #[expect(dead_code, reason = "for the status of the cluster")]
    pub(crate) fn unreadable_snapshots(&self) -> Vec<(NodeId, UnreadableSnapshot)> {
        self.raft().unreadable_snapshots()
    }

    /// Why the last snapshot in the backup has failed its read-back. None on a follower.
    #[expect(dead_code, reason = "for the status of the cluster")]
    pub(crate) fn unreadable_backup_snapshot(&self) -> Option<UnreadableSnapshot> {
        self.backup_read_backs().failure()
    }

    pub(crate) fn backup_read_backs(&self) -> &ReadBacks {
        &self.0.backup_read_backs
    }
}
