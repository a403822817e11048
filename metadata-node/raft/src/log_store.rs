//! Stores votes and log entries.
//!
//! ```text
//! save_vote ─┐
//! append    ─┼─▶ one ordered queue ─▶ write ─▶ fsync (shared by all waiting writes) ─▶ callback
//! truncate  ─┤
//! purge     ─┘
//! ```
//!
//! Invariants:
//! - a callback is called only after the fsync that covers its write;
//! - votes and entries are written in one common order;
//! - after a failed write or fsync, nothing more is written, because the contents of the disk are unknown until the log
//!   is reopened;
//! - the contents of an opened log are durable, and include everything that was acknowledged.
//!
//! Design: `docs/dev/design/node-storage.md`.

mod disk;
mod end;
mod entries;
mod flushes;
mod group_commit;
mod log;
mod memory;
mod record;
mod recovery;
mod rewrite;
mod size;
mod tail;
#[cfg(test)]
mod tests;

pub use disk::OpenLogError;
pub(crate) use disk::{DiskLog, LogFiles};
pub(crate) use entries::LogPart;
pub(crate) use flushes::Flushes;
pub(crate) use log::Log;
pub use memory::MemoryDisk;
pub(crate) use memory::MemoryLog;
pub(crate) use size::LogSize;
