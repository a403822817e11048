//! Deliberate bugs that the checker of the simulation has to find. They require the feature `deliberate-bugs`.
//!
//! A bug is enabled for the whole process instead of one state, so that code that creates or restores states does not
//! depend on it.

use std::sync::OnceLock;
use std::time::Duration;

use carnax_core::limits;
use carnax_rpc::DELIBERATE_BUGS;

static MADE: OnceLock<DeliberateBug> = OnceLock::new();

/// A bug that can be enabled. Each proves a different check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliberateBug {
    /// States that are restored from a snapshot have no producers and idempotency keys.
    ForgetDuplicates,
    /// Group offsets of a unit move regardless of the committed offset.
    SkipFromCheck,
    /// A partition is assigned to its next member before the previous one has released it.
    GiveBeforeRelease,
    /// Objects can be deleted as soon as nothing refers to them.
    DeletesOneGraceEarly,
    /// The Raft log reports entries as durable before they are.
    SkipFsync,
    /// A node that believes to be the leader answers reads without a quorum.
    AnswerWithoutQuorum,
    /// Retention removes one slice too many.
    RetireTooMuch,
    /// Objects that contain deleted records beside live ones are never rewritten.
    KeepDeadBytes,
    /// A restored cluster reuses offsets that the former one may have assigned.
    ReuseOffsets,
    /// Units are accepted regardless of their conditions.
    SkipConditions,
    /// Producers may skip sequences.
    AcceptGaps,
    /// Workers that merge in parallel get the same plans.
    MergeTwice,
    /// Records get the current timestamp type of their topic instead of the one at their append.
    RewriteTimestamps,
    /// Kafka producers may skip sequence numbers.
    AcceptBatchGaps,
    /// A rebalance of a classic group does not change its generation.
    KeepGeneration,
    /// A flush takes one run of adjacent slices per partition, and the next one waits although further runs are due.
    FlushFallsBehind,
    /// Fetch plans for committed records end at the end of the partition.
    ReadPastStable,
    /// `EndTransaction` ends the open transaction regardless of its number.
    IgnoreTransactionNumber,
    /// Pending offsets are not reported.
    IgnorePendingOffsets,
    /// Readers of open records get the stable offset as the end of the partition.
    StableAsEnd,
    /// Key compaction includes open records.
    CompactPastStable,
    /// Transactions never time out.
    ForgetDeadline,
    /// The commit feed does not report the end of a transaction.
    NoNoticeAtCommit,
    /// A message is due again half-way through its lease.
    LeaseTwice,
    /// A message is delivered while an earlier one with its key is unfinished.
    OvertakeKey,
    /// Queues that are restored from a snapshot treat all delivered messages as finished.
    SnapshotForgetsRuns,
    /// A dead-letter topic gets messages that the token which chose it may not read.
    LeakDeadLetters,
    /// One queue can take all unfinished messages of the cluster.
    QueuesShareOneLimit,
    /// The log does not wait for the export to a table.
    RetainPastExport,
    /// A sweep also deletes files that could still be committed when its mark was set.
    SweepYoungFiles,
}

/// Enables a bug in this process. Only the first call has an effect.
pub fn make(bug: DeliberateBug) {
    let _ = MADE.set(bug);
}

/// Whether a bug is enabled.
pub fn makes(bug: DeliberateBug) -> bool {
    DELIBERATE_BUGS && MADE.get() == Some(&bug)
}

static INLINE_OFFSETS_MAX: OnceLock<u64> = OnceLock::new();

/// Lowers [`INLINE_OFFSETS_MAX`](limits::INLINE_OFFSETS_MAX), so that a short simulation reaches it.
pub fn lower_inline_offsets_max(to: u64) {
    let _ = INLINE_OFFSETS_MAX.set(to);
}

/// The number of inline offsets that the archive may lack.
pub(crate) fn inline_offsets_max() -> u64 {
    if DELIBERATE_BUGS && let Some(lowered) = INLINE_OFFSETS_MAX.get() {
        return *lowered;
    }
    limits::INLINE_OFFSETS_MAX
}

static EXPIRY_DELAY: OnceLock<Duration> = OnceLock::new();

/// Lowers [`TRANSACTION_EXPIRY_DELAY`](limits::TRANSACTION_EXPIRY_DELAY), so that a short simulation outlasts it.
pub fn lower_expiry_delay(to: Duration) {
    let _ = EXPIRY_DELAY.set(to);
}

/// The time for which a new leader aborts no transaction.
pub fn expiry_delay() -> Duration {
    if DELIBERATE_BUGS && let Some(lowered) = EXPIRY_DELAY.get() {
        return *lowered;
    }
    limits::TRANSACTION_EXPIRY_DELAY
}

static UNFINISHED_MESSAGES_MAX: OnceLock<u64> = OnceLock::new();

/// Lowers [`UNFINISHED_MESSAGES_MAX`](limits::UNFINISHED_MESSAGES_MAX), so that a short simulation reaches it.
pub fn lower_unfinished_messages_max(to: u64) {
    let _ = UNFINISHED_MESSAGES_MAX.set(to);
}

/// The number of unfinished messages that all queues share.
pub(crate) fn unfinished_messages_max() -> u64 {
    if DELIBERATE_BUGS && let Some(lowered) = UNFINISHED_MESSAGES_MAX.get() {
        return *lowered;
    }
    limits::UNFINISHED_MESSAGES_MAX
}
