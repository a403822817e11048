//! The kinds of faults.

use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Partition {
        from: &'static str,
        to: &'static str,
        one_way: bool,
        duration: Duration,
    },
    /// The connections between two servers are reset, and new ones are refused in one direction.
    Reset {
        from: &'static str,
        to: &'static str,
        duration: Duration,
    },
    CrashNode {
        node: usize,
        downtime: Duration,
        /// Writes without an fsync that are on the disk nevertheless.
        writes_kept: usize,
    },
    CrashFrontend {
        frontend: usize,
        downtime: Duration,
    },
    StepClock {
        node: usize,
        millis: i64,
    },
    LeapClock {
        node: usize,
        duration: Duration,
    },
    SlowFsync {
        node: usize,
        millis: u64,
    },
    /// The node is replaced by a newer version.
    ReplaceNode {
        node: usize,
        downtime: Duration,
    },
    /// The node restarts with an empty disk.
    LoseDisk {
        node: usize,
        downtime: Duration,
    },
    FillDisk {
        node: usize,
        duration: Duration,
        /// The disk reports free space, but a write fails after this many bytes.
        unreported_after: Option<usize>,
    },
    /// An fsync fails once. The node exits and restarts, without a loss of power.
    FailFsync {
        node: usize,
        downtime: Duration,
    },
    /// No task of a server runs. Its host accepts connections and buffers their bytes.
    Pause {
        host: &'static str,
        duration: Duration,
    },
    /// A node loses the other nodes.
    IsolateNode {
        node: usize,
        /// It also loses the frontends and the object store.
        from_all: bool,
        duration: Duration,
    },
    CutOffFromStore {
        frontend: usize,
        duration: Duration,
    },
    CutOffFromNodes {
        frontend: usize,
        duration: Duration,
    },
}
