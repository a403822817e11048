//! The erasure of keys from a topic. The names in these types are also part of the snapshot format.

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::id::{Incarnation, LogIndex, PartitionIndex, SegmentNumber, TopicId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::{MergePart, TopicRef};

/// Keys of one erasure.
pub const ERASURE_KEYS_MAX: usize = 1_000;
/// Digests of one erasure. A key has up to four for each version of its schema.
pub const ERASURE_DIGESTS_MAX: usize = 20_000;
/// Erasures of a topic that still search its log or table.
pub const TOPIC_ERASURE_SEARCHES_MAX: usize = 10;
/// The same in the cluster.
pub const ERASURE_SEARCHES_MAX: usize = 200;
/// Erasures of a topic. The oldest finished one is forgotten for a new one.
pub const TOPIC_ERASURES_MAX: usize = 1_000;
/// The same in the cluster.
pub const ERASURES_MAX: usize = 10_000;
/// Erasures in the cluster that keep a count for each key. The oldest one loses them for a new one.
pub const COUNTED_ERASURES_MAX: usize = 500;
/// Ranges of offsets in a report.
pub const ERASURE_RANGES_MAX: usize = 1_000;
/// Bytes of a text in a report.
pub const ERASURE_TEXT_BYTES_MAX: usize = 2_048;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErasureId {
    pub topic: TopicId,
    /// Increases with each erasure of the topic.
    pub number: u64,
}

/// Starts to erase the records that a topic now has with some keys. Idempotent for the same salt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseKeys {
    pub topic: TopicRef,
    /// Random; a part of each digest.
    pub salt: u128,
    /// Ascending. Only frontends compute and compare them.
    pub digests: Arc<[u128]>,
    /// Whether records and rows are only counted.
    pub dry_run: bool,
    /// From feature level 14 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<GivenKeys>,
}

/// The keys that the digests of an erasure stand for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenKeys {
    /// For each digest, the position of its key in the request. A digest of several keys is repeated.
    pub positions: Arc<[u16]>,
    /// Whether a key is more than its bytes, so that the keys of records must be decoded.
    pub need_decoding: bool,
}

/// The stages of an erasure, in order. A dry run has only the first two and the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErasureStage {
    /// Workers search and rewrite the partitions.
    Log,
    /// Workers search and rewrite the table.
    Table,
    /// Nothing is readable any more, but merges and exports that began earlier may still upload copies.
    Uploads,
    /// Objects with live slices, and the Raft log, may have copies.
    Rewrites,
    /// The remaining copies are in unused objects, which wait for deletion.
    Deletions,
    Done,
}

/// What an erasure has found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureCounts {
    pub records: u64,
    pub rows: u64,
    /// Offsets in slices that could not be searched or rewritten.
    pub skipped_offsets: u64,
}

/// What an erasure has found for one key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCounts {
    pub records: u64,
    pub rows: u64,
}

/// What a step has learned about the keys of its records or rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFindings {
    /// The counted records or rows, by the position of their key in the request.
    pub found: BTreeMap<u16, u64>,
    /// Those that stay because their keys could not be decoded.
    pub undecodable: u64,
    /// Where one of them is, and why.
    pub reason: Option<String>,
    /// Ranges that cover the counted records, whose error texts queues then forget. From feature level 17 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offsets: Vec<(Offset, Offset)>,
}

/// Requests the next step of an erasure (linearizable read at the leader).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanErasure {
    /// The lease of the worker, which gets no step while another one erases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<LogIndex>,
}

/// The reply to [`PlanErasure`], if a step is due.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasurePlan {
    pub log_time: Timestamp,
    pub incarnation: Incarnation,
    pub id: ErasureId,
    /// The number of reports so far.
    pub step: u64,
    pub request: EraseKeys,
    /// In a dead-letter topic: only the letters of this topic are erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub letters_of: Option<TopicName>,
    pub task: ErasureTask,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErasureTask {
    /// Removes the records below `end`, and counts those from `counted` on. The search has reached `searched`.
    Log {
        part: MergePart,
        counted: Offset,
        end: Offset,
        #[serde(default)]
        searched: Option<Offset>,
    },
    /// Removes the rows below the end of their partition. `cursor` is that of the last report.
    Table { ends: Arc<[Offset]>, cursor: Option<String> },
}

/// Reports a step. It is ignored if another report has followed its plan, so it is safe to repeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportErasure {
    pub incarnation: Incarnation,
    pub id: ErasureId,
    pub step: u64,
    pub progress: ErasureProgress,
    /// Present if the request has [`GivenKeys`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<KeyFindings>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErasureProgress {
    /// Records were found below an offset. Sent before their removal, after which no other worker could count them.
    Found { partition: PartitionIndex, until: Offset, records: u64 },
    /// Nothing is left to do below an offset.
    Searched { partition: PartitionIndex, until: Offset },
    /// The next slice is damaged. It is skipped if it is still in this segment.
    Damaged { segment: SegmentNumber, reason: String },
    /// Rows were removed or counted. The table is finished if there is no cursor.
    Rows { rows: u64, cursor: Option<String> },
    /// The step is repeated after a pause.
    Failed { reason: String },
}

/// The reply to [`ReportErasure`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureReported {}

/// Describes the erasures of a topic, or one of them (linearizable read at the leader).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListErasures {
    pub topic: TopicRef,
    pub number: Option<u64>,
}

/// The reply to [`ListErasures`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureList {
    /// Oldest first.
    pub erasures: Vec<ErasureDescription>,
    /// Below feature level 17: the dead-letter topics of the queues that now read the topic, which erasures do not reach.
    pub dead_letter_topics: Vec<TopicName>,
    /// Whether the cluster began with a restore or a promotion, so that the bucket may have objects that it does not know.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_predecessor: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureDescription {
    pub number: u64,
    pub dry_run: bool,
    pub started: Timestamp,
    pub stage: ErasureStage,
    /// The time of the last report or change of the stage.
    pub updated: Timestamp,
    pub counts: ErasureCounts,
    /// For each key of the request; only in the description of a single erasure that has kept them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<KeyCounts>,
    /// The part of the skipped offsets whose keys could not be decoded.
    #[serde(default)]
    pub undecodable: u64,
    /// The share of the offsets that was searched.
    pub percent: u64,
    pub waits_for: Option<ErasureWait>,
    /// The key of the object whose rewrite or deletion it waits for, once that is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// When the settings let the last copy be deleted at the latest; only between the search and the end.
    pub expected_by: Option<Timestamp>,
    /// The last failure, until a step succeeds, or else an overdue `object`, or else the last damage.
    pub error: Option<String>,
}

/// What must happen before an erasure continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErasureWait {
    Flush,
    PageIn,
    Rebuild,
    CommitDeadline,
    Rewrite,
    LogCut,
    DeadObjects,
    TableSweep,
    Orphans,
    Backup,
    /// The erasure of the originals of dead letters. From feature level 17 on.
    Originals,
}

calls! {
    made by Frontends:
    EraseKeys => ErasureId;
    PlanErasure => Option<ErasurePlan>;
    ReportErasure => ErasureReported;
    ListErasures => ErasureList;
}
