//! The keys of the documents through which a cluster and its standby communicate.

/// In the bucket of the primary: up to when its backup is complete.
pub const HEARTBEAT: &str = "cluster/heartbeat.json";
/// In the bucket of the primary: whether it must refuse writes.
pub const FENCE: &str = "cluster/fence.json";
/// In the bucket of the standby: its progress, and the process that may change it.
pub const STANDBY: &str = "cluster/standby.json";
