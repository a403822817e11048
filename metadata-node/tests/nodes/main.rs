//! Goal: metadata nodes form a cluster automatically, keep all acknowledged entries if any one of them fails, and never
//! let an empty disk vote because of its flags. Retries are recognized after a change of leadership, group members are
//! not removed because of a failed leader, and queues are notified of every segment commit.
//! Method: real nodes in one process, and a bucket in memory. Within `simulate`, time, network and disks are simulated. The
//! other tests are about files, sockets or threads, and use real ones.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod backup;
mod checksums;
mod classic_groups;
mod clocks;
mod cluster;
mod damaged_disks;
mod disks;
mod feeds;
mod floor;
mod flush;
mod groups;
mod guarantees;
mod guards;
mod hand_over;
mod identity;
mod jobs;
mod leases;
mod lifecycle;
mod lost_disks;
mod members;
mod offset_commits;
mod queues;
mod readiness;
mod restores;
mod server_key;
mod standby;
mod starts;
mod store_faults;
mod stories;
mod tls;
mod tokens;
mod transactions;
mod upgrades;
mod wakeups;
mod writer;
