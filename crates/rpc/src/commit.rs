//! Sessions and segment commits: the calls that add records to the log.

use bytes::Bytes;
use carnax_core::id::{CommitNumber, Incarnation, LogIndex, PartitionIndex, SegmentId, SessionId, TopicId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::UnitCommit;

/// Opens a session, in which a frontend sends numbered segment commits (Raft dissertation, 6.3).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    /// The name or address of the frontend, for operators.
    pub frontend: String,
}

/// The reply to [`OpenSession`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionOpened {
    /// The session id; the first commit has the number [`CommitNumber::FIRST`].
    pub session: SessionId,
    /// The incarnation under which objects are written.
    pub incarnation: Incarnation,
    /// The leader's clock, used for the time of new segment ids.
    pub log_time: Timestamp,
}

/// Adds segments to the log, in this order. Each unit is decided separately.
///
/// A retry with the same session and number gets the stored reply. An older number is rejected with
/// `stale_commit_number`, an unknown session with `session_expired`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitSegments {
    /// The incarnation that the frontend expects.
    pub incarnation: Incarnation,
    pub session: SessionId,
    /// The last number of the session plus one.
    pub number: CommitNumber,
    /// Segments in the order of sealing; 1 to [`COMMIT_SEGMENTS_MAX`](carnax_core::limits::COMMIT_SEGMENTS_MAX).
    pub segments: Vec<SegmentCommit>,
}

/// A segment object and its units.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentCommit {
    /// The segment id; its time must be within the commit deadline of log time.
    pub segment: SegmentId,
    /// Size of the object in bytes.
    pub size: u64,
    /// Units in the order in which they are decided.
    pub units: Vec<UnitCommit>,
    /// The object itself, if it was not uploaded. The metadata nodes store it until their leader moves its records to
    /// the object store. If they cannot, the segment is rejected with `upload_required`. Feature level 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Bytes>,
}

/// The reply to [`CommitSegments`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentsCommitted {
    /// The log time of the command, used for the time of new segment ids.
    pub log_time: Timestamp,
    /// The Raft log index of the command.
    pub applied: LogIndex,
    /// One outcome per segment, in order.
    pub outcomes: Vec<SegmentOutcome>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SegmentOutcome {
    /// One outcome per unit, in order.
    Decided(Vec<UnitOutcome>),
    /// The whole segment was rejected (`stale_segment`, `upload_required`).
    Refused(Problem),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnitOutcome {
    /// The unit was added to the log.
    Accepted {
        /// The assigned offsets: one entry per slice of the unit, in order.
        slices: Vec<AppendedSlice>,
        /// The log time of the command.
        append_time: Timestamp,
    },
    /// The unit is a retry of an accepted one, whose outcome is returned.
    Duplicate {
        /// The offsets assigned to the first attempt; empty if no longer stored.
        slices: Vec<AppendedSlice>,
        /// The log time of the command that accepted it, or a later one if the outcome is no longer stored.
        append_time: Timestamp,
    },
    /// The unit was rejected as a whole.
    Refused(Problem),
}

/// The assigned offsets `base_offset .. base_offset + records` of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendedSlice {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Number of offsets.
    pub records: u32,
}

/// Returns the stored response of a unit, if it is a retry (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindAppend {
    /// The unit to look for. Only its stamps, link and transaction are read, and the partition and record count of a Kafka batch.
    pub unit: UnitCommit,
}

/// The reply to [`FindAppend`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendFound {
    /// `None` unless a segment commit would answer the unit as a duplicate.
    pub outcome: Option<UnitOutcome>,
}

calls! {
    made by Frontends:
    OpenSession => SessionOpened;
    CommitSegments => SegmentsCommitted;
    FindAppend => AppendFound;
}
