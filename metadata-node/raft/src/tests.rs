//! Goal: a cluster keeps all acknowledged entries and never shows uncommitted ones, despite crashes of leaders,
//! restarts, snapshots, changes of the membership and network partitions.
//! Method: real nodes in this process, on real disks, connected by loopback TCP that can be interrupted.

mod changes;
mod cluster;
mod levels;
mod log_size;
mod older_copy;
mod reachability;
mod skipped_snapshot;
mod stalls;
mod stories;
mod takeover;
