//! Deliberate bugs that the checker of the simulation has to find, and [thresholds](Threshold) that tests lower. Both
//! require the feature `deliberate-bugs`.
//!
//! They apply to the whole process instead of one state, so that code that creates or restores states does not depend on
//! them.

use std::ops::RangeInclusive;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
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
    /// Followers ignore that the entries of their leader do not arrive.
    IgnoreStalledLeader,
    /// A starting node votes regardless of the backup and the fence in its bucket.
    VoteWithoutBucket,
    /// A starting node does not vote until it has read the newest archive object.
    RequireArchivedTerm,
    /// A leader never hands over to a fitter voter.
    LeadWhileUnfit,
    /// Log time follows the clocks of the voters, whatever the clock of the object store says.
    FollowWithoutWitness,
    /// A store whose clock is far ahead stops appends, although log time agrees with the voters.
    StoreClockStopsAppends,
    /// The tail of a commit feed keeps slices that were aborted or replaced.
    TailKeepsRemovedSlices,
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
    /// A temporary producer that was forgotten can start again with the same epoch.
    AcceptExpiredProducers,
    /// Workers that merge in parallel get the same plans.
    MergeTwice,
    /// Records get the current timestamp type of their topic instead of the one at their append.
    RewriteTimestamps,
    /// Kafka producers may skip sequence numbers.
    AcceptBatchGaps,
    /// A Kafka batch can begin a sequence although it has an unacknowledged predecessor.
    IgnorePredecessors,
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
    /// Waits for a frontend count against the timeout of a transaction.
    CountWaits,
    /// The commit feed does not report the end of a transaction.
    NoNoticeAtCommit,
    /// A message is due again half-way through its lease.
    LeaseTwice,
    /// A message is delivered while an earlier one with its key is unfinished.
    OvertakeKey,
    /// The reader of a snapshot checks scheduled records before it has stored the last topic.
    ReadMarksEarly,
    /// Queues that are restored from a snapshot treat all delivered messages as finished.
    SnapshotForgetsRuns,
    /// A dead-letter topic gets messages that the token which chose it may not read.
    LeakDeadLetters,
    /// One queue can take all unfinished messages of the cluster.
    QueuesShareOneLimit,
    /// A dead job does not hold its once key.
    DeadJobFreesKey,
    /// A job that is sent back from its dead letter gets a new id.
    RedriveLosesId,
    /// The log does not wait for the export to a table.
    RetainPastExport,
    /// A sweep also deletes files that could still be committed when its mark was set.
    SweepYoungFiles,
    /// Snapshots are inconsistent while a queue is named [`POISON`].
    WriteBadSnapshots,
    /// Creating a topic named [`POISON`] panics after it has changed the state.
    PanicInApply,
    /// A snapshot on disk replaces the older one without being read back.
    SkipReadBack,
}

/// The name that triggers the bugs of the tests of recovery.
pub const POISON: &str = "poison";

/// Enables a bug in this process. Only the first call has an effect.
pub fn make(bug: DeliberateBug) {
    let _ = MADE.set(bug);
}

/// Whether a bug is enabled.
pub fn makes(bug: DeliberateBug) -> bool {
    DELIBERATE_BUGS && MADE.get() == Some(&bug)
}

/// Declares [`Threshold`]. A row has the values with which a few rows reach it.
macro_rules! thresholds {
    ($($(#[$doc:meta])* $name:ident = $tiny:expr,)*) => {
        /// A constant that decides when work is split, cut or refused, and that a test can [lower](Self::lower).
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Threshold {
            $($(#[$doc])* $name,)*
        }

        impl Threshold {
            /// All thresholds.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Values that a few rows reach. Below them, work may make no progress.
            pub fn tiny(self) -> RangeInclusive<u64> {
                match self {
                    $(Self::$name => $tiny,)*
                }
            }
        }
    };
}

thresholds! {
    /// The rows of one kind that an entry removes or changes.
    StepRows = 2..=8,
    /// The inline offsets that the archive may lack.
    InlineOffsets = 4..=40,
    /// The unfinished messages that all queues share.
    UnfinishedMessages = 8..=60,
    /// The kept dead messages of a queue.
    KeptMessages = 1..=8,
    /// The kept dead messages that all queues share.
    AllKeptMessages = 4..=30,
    /// The bytes of the error texts of a queue.
    ErrorBytes = 200..=1_500,
    /// The bytes of error texts that all queues share.
    AllErrorBytes = 500..=5_000,
    /// The rows of each kind that the deletion of a topic copies at level 13.
    BookmarkRows = 1..=4,
    /// The ranges of dead messages that a queue remembers.
    Deaths = 1..=3,
    /// The bitmaps of ended messages in a queue.
    Bitmaps = 1..=4,
    /// The rescheduled messages of a queue.
    MovedMessages = 2..=8,
    /// The spans of holes in a partition.
    HoleSpans = 1..=3,
    /// The ranges of formerly scheduled records in a partition.
    PastRanges = 2..=4,
    /// The blocks of scheduled records that an entry turns into such ranges.
    ExpiredBlocks = 1..=2,
    /// The blocks of scheduled records that a receive passes.
    PassedBlocks = 1..=3,
    /// The partitions in which it passes them.
    PassedPartitions = 1..=2,
    /// The runs whose last leases a command ends.
    ExpiredRuns = 1..=3,
    /// The runs that a command skips, or releases for a holder.
    UnnamedRuns = 1..=3,
    /// The kept runs that retention searches for a recent death.
    SearchedKeptRuns = 1..=3,
    /// The runs of an ordered partition, at which redrives are refused.
    OrderedRuns = 2..=6,
    /// The slices that one `Retain` removes.
    RetainedSlices = 1..=3,
    /// The positions of queues that it moves.
    RetainedPositions = 1..=3,
    /// The transactions that a command aborts for their age.
    ExpiredTransactions = 1..=2,
    /// The ids of purged topics that are remembered.
    FormerTopics = 1..=3,
    /// The rows in a frame of a snapshot.
    FrameRows = 1..=4,
    /// The milliseconds for which a new leader aborts no transaction.
    ExpiryDelayMillis = 500..=500,
    /// The dead letters and redriven records whose jobs a queue remembers.
    Copies = 1..=6,
}

static LOWERED: [AtomicU64; Threshold::ALL.len()] =
    [const { AtomicU64::new(u64::MAX) }; Threshold::ALL.len()];

impl Threshold {
    /// Lowers the threshold in this process; `u64::MAX` restores it. All states must see the same value for an entry.
    pub fn lower(self, to: u64) {
        LOWERED[self as usize].store(to, Ordering::Relaxed);
    }

    /// The value of a constant, unless it was lowered. Without the feature, this compiles to the constant.
    #[inline]
    pub(crate) fn of<T: Copy + Ord + TryFrom<u64>>(self, constant: T) -> T {
        if !DELIBERATE_BUGS {
            return constant;
        }
        let lowered = LOWERED[self as usize].load(Ordering::Relaxed);
        T::try_from(lowered).map_or(constant, |lowered| lowered.min(constant))
    }
}

/// The number of inline offsets that the archive may lack.
pub(crate) fn inline_offsets_max() -> u64 {
    Threshold::InlineOffsets.of(limits::INLINE_OFFSETS_MAX)
}

/// The time for which a new leader aborts no transaction.
pub fn expiry_delay() -> Duration {
    limits::TRANSACTION_EXPIRY_DELAY.min(Duration::from_millis(Threshold::ExpiryDelayMillis.of(u64::MAX)))
}
