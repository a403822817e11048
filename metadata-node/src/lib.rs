//! The metadata node: one member of the Raft cluster that assigns offsets and tracks which bytes hold the records.
//!
//! ```text
//!  RPC calls ──────▶ handle ─▶ propose / read index ─▶ carnax-metadata-raft ─▶ carnax-metadata-state
//!                     ▲
//!  duties ────────────┤ (leader only: bootstrap, membership, frontend sessions, clocks)
//!  group sessions ────┤ (leader only: removal of expired group members)
//!  announce ──────────┤ (leader only: notifies queues of segment commits)
//!  due jobs ──────────┤ (leader only: wakes maintenance workers)
//!  retention ─────────┤ (leader only: moves log start offsets)
//!  page in ───────────┤ (leader only: loads manifest pages for key compaction)
//!  backup ────────────┤ (leader only: archive and snapshots in the bucket)
//!  address reporter ──┤ (followers only: reports a changed address to the leader)
//!  incarnation check ─┘ (nodes that answer reads: whether the bucket still belongs to this cluster)
//! ```
//!
//! This crate owns bootstrap, identity, membership, log time and the network ports. It never handles records or segment
//! objects, and it makes no decision that belongs to `apply`.

mod address_reporter;
mod announce;
mod backup;
mod bootstrap;
mod commit_feed;
mod components;
mod config;
mod disk_monitor;
mod disk_space;
mod due_jobs;
mod duties;
mod flush;
mod frontends;
mod group_sessions;
mod handle;
mod http;
mod identity;
mod incarnation_check;
mod job_scan;
mod join;
mod log_clock;
mod membership;
mod metrics;
mod page_in;
mod read_activity;
mod restore;
mod retention;
mod rpc;
mod run;
mod stamper;
mod tls;
mod usage;
mod usage_reporter;

pub use backup::{BackupMode, BackupSettings, VaultError};
pub use bootstrap::BootstrapError;
pub use components::Components;
pub use config::{ADMIN_TOKEN_VARIABLE, AdminTokenError, LogLength, Settings};
pub use identity::{Disk, IdentityError, MemoryNodeDisk, Space};
pub use restore::{
    Named, RestoreComponents, RestoreError, RestoreSettings, Restored, SkippedOffsets, WithoutBackup, restore,
};
pub use run::{Listening, RunError, run};
