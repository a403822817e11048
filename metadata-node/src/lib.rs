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
//!  start check ───────┤ (once: lets the node vote when it has read the bucket)
//!  address reporter ──┤ (followers only: reports a changed address to the leader)
//!  incarnation check ─┘ (nodes that answer reads: whether the bucket still belongs to this cluster)
//! ```
//!
//! This crate owns bootstrap, identity, membership, log time and the network ports. It never handles records or segment
//! objects, and it makes no decision that belongs to `apply`.

mod config;
mod handle;
mod http;
mod local;
mod metrics;
mod restore;
mod rpc;
mod run;
mod stamper;
mod startup;
mod tasks;
mod tls;

pub use config::{ADMIN_TOKEN_VARIABLE, AdminTokenError, LogLength, Settings};
pub use restore::standby;
pub use restore::{
    Copied, CopyOptions, CopyTarget, Named, Promoted, RestoreComponents, RestoreError, RestoreOptions,
    RestoreSettings, Restored, SkippedOffsets, Successor, WithoutBackup, restore, restore_copy, restore_with,
};
pub use run::{Listening, RunError, run};
pub use startup::bootstrap::BootstrapError;
pub use startup::components::Components;
pub use startup::identity::{Disk, IdentityError, MemoryNodeDisk, Space};
pub use startup::pairing::Pairing;
pub use tasks::backup::{BackupMode, BackupSettings, VaultError};
pub use tasks::start_check::preview_override;
