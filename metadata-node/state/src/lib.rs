//! The deterministic state machine of the metadata core: the meaning of Raft's log entries.
//!
//! [`State::apply`] is the only way to change the state; [`answer`] and [`snapshot`] are the only ways to read it.
//!
//! The crate is pure: the same entries in the same order give the same replies and the same snapshot bytes on every
//! machine and in every build. There is no I/O, clock, randomness, hash order or floating point. Log time and new ids
//! are part of the entry.
//!
//! ```text
//!  bytes ──Entry::decode──▶ Entry { level, log_time, commands } ──State::apply──▶ one Outcome per command
//! ```
//!
//! Invariants (see [`invariant`]): the offsets of a partition are dense and never reassigned; a refused command or unit
//! changes nothing; log time never decreases; the live count of a segment is the number of slices that refer to it.
//!
//! Feature `deliberate-bugs` (off; for the simulation only) enables the bugs in [`deliberate_bugs`] and optional
//! invariant checks after every entry.
//!
//! Design: `docs/dev/design/state-machine.md`.

pub mod answer;
mod apply;
pub mod archive;
mod backlog;
mod budget;
mod cluster;
mod command;
pub mod deliberate_bugs;
mod entry;
mod feature_level;
mod group;
mod group_limits;
pub mod invariant;
mod limit_share;
mod log;
mod maintenance;
mod mirror;
mod producer;
mod queue;
mod registry;
pub mod restore;
pub mod snapshot;
mod state;
mod token;
mod usage;
mod wakeup;

pub use apply::{check_fence, check_level, check_open, due, fenced, is_commit_unchanged, is_time_known};
pub use cluster::fence::Fence;
pub use command::{Command, CommandRequest, Outcome, Reply, RequestVisitor, Trimmed, visit_requests};
pub use entry::{Entry, EntryError};
pub use feature_level::FeatureLevel;
pub use group::MEMBER_EPOCH as CLASSIC_MEMBER_EPOCH;
pub use log::inline::InlineMark;
pub use maintenance::erasure::LogCut;
pub use state::State;
