//! The replicated log of the metadata cluster: the only crate that uses openraft.
//!
//! ```text
//!  propose ─▶ proposer ─▶ openraft ─▶ log store ─▶ disk          (fsync before any acknowledgement)
//!                            │  ▲
//!                            ▼  │ network: append, vote, snapshot (one channel each)
//!  read ◀── state machine ◀──┘  └── other nodes
//!              │
//!              └─▶ snapshot store
//! ```
//!
//! This crate owns consensus: log, votes, snapshots, replication and membership. It never decides the effect of a
//! command, reads the wall clock only to report it to peers, and never bootstraps a cluster by itself.
//!
//! Design: `docs/dev/design/raft.md`.

mod applied_log;
mod checkpoint;
mod format;
mod log_bytes;
mod log_erasure;
mod log_limit;
mod log_store;
mod membership;
mod monitor;
mod network;
mod node;
mod panics;
mod problems;
mod proposer;
mod read;
mod read_back;
mod runtime;
mod seed;
mod settings;
mod snapshot_store;
mod state_machine;
mod status;
mod storage;
mod tasks;
mod types;
mod vote_gate;
mod waits;

pub use applied_log::ArchiveProgress;
pub use log_store::{MemoryDisk, OpenLogError};
pub use network::{PeerClock, PromptApply};
pub use node::RaftNode;
pub use panics::try_apply;
pub use proposer::Applied;
pub use read_back::{ReadBacks, UnreadableSnapshot, read_state};
pub use runtime::seed_elections;
pub use seed::{seed, seeded_state};
pub use settings::{Components, LOG_ENTRIES_KEPT, RaftSettings, SNAPSHOT_LOG_BYTES, Storage};
pub use state_machine::{AppliedEntry, StateView};
pub use status::{Leadership, Member, NoLeader, RaftStatus, Role};
pub use storage::OpenError;
pub use types::REPLACE_DISK;
pub use vote_gate::RequiredEntry;

#[cfg(test)]
mod tests;
