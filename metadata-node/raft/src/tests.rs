//! Goal: a cluster keeps all acknowledged entries and never shows uncommitted ones, despite crashes of leaders,
//! restarts, snapshots, changes of the membership and network partitions.
//! Method: real nodes in this process, with connections that can be interrupted. Most tests have paused time, and disks and
//! network in memory. Those about files have real disks, loopback TCP and real time.

mod changes;
mod cluster;
mod commit_notices;
mod levels;
mod log_size;
mod older_copy;
mod reachability;
mod skipped_snapshot;
mod stalls;
mod stories;
mod takeover;
