//! Segment commits and their replies in columns, which take a few bytes for each Kafka batch.
//!
//! A *plain* unit has one slice, and at most a batch stamp with its link, a transaction and a token. It becomes a row of numbers. All
//! other units keep their form and their place, so each commit and each reply decodes to an equal one. The log stores this
//! form too: `docs/dev/formats.md` has the layout.
//!
//! Design: `docs/dev/design/rpc.md`.

mod links;
mod outcomes;
mod rows;
mod units;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::{CommitNumber, Incarnation, LogIndex, SegmentId, SessionId};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use self::outcomes::OutcomeColumns;
use self::units::UnitColumns;
use crate::{CommitSegments, SegmentCommit, SegmentOutcome, SegmentsCommitted};

/// A [`CommitSegments`] in columns. Both count in the same session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitColumns {
    incarnation: Incarnation,
    session: SessionId,
    number: CommitNumber,
    segments: Vec<SegmentColumns>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct SegmentColumns {
    segment: SegmentId,
    size: u64,
    units: UnitColumns,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content: Option<Bytes>,
}

/// The reply to [`CommitColumns`]: a [`SegmentsCommitted`] in columns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnsCommitted {
    log_time: Timestamp,
    applied: LogIndex,
    outcomes: Vec<Result<OutcomeColumns, Problem>>,
}

/// Columns that are truncated, exceed a limit, or have a number outside its range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid columns in a segment commit")]
pub struct InvalidColumns;

calls! {
    made by Frontends:
    CommitColumns => ColumnsCommitted;
}

impl CommitColumns {
    /// Encodes a commit with several units, of which most are plain. Other commits would gain nothing. One that exceeds a
    /// limit keeps its form too, so that the state machine refuses it.
    pub fn of(commit: &CommitSegments) -> Option<Self> {
        let CommitSegments { incarnation, session, number, ref segments } = *commit;
        let all = segments.iter().flat_map(|segment| &segment.units);
        let plain = all.clone().filter_map(units::plain_slice).count();
        let is_within_limits = segments.len() <= limits::COMMIT_SEGMENTS_MAX
            && segments.iter().all(|segment| segment.units.len() <= limits::SEGMENT_UNITS_MAX);
        if plain < 2 || plain <= all.count() / 2 || !is_within_limits {
            return None;
        }
        let encode = |SegmentCommit { segment, size, units, content }: &SegmentCommit| SegmentColumns {
            segment: *segment,
            size: *size,
            units: UnitColumns::encode(units),
            content: content.clone(),
        };
        Some(Self { incarnation, session, number, segments: segments.iter().map(encode).collect() })
    }
}

impl TryFrom<CommitColumns> for CommitSegments {
    type Error = InvalidColumns;

    fn try_from(columns: CommitColumns) -> Result<Self, InvalidColumns> {
        let CommitColumns { incarnation, session, number, segments } = columns;
        let segments = decode_segments(segments, |SegmentColumns { segment, size, units, content }| {
            Some(SegmentCommit { segment, size, units: units.decode()?, content })
        })?;
        Ok(Self { incarnation, session, number, segments })
    }
}

impl From<&SegmentsCommitted> for ColumnsCommitted {
    fn from(committed: &SegmentsCommitted) -> Self {
        let SegmentsCommitted { log_time, applied, ref outcomes } = *committed;
        let encode = |outcome: &SegmentOutcome| match outcome {
            SegmentOutcome::Decided(units) => Ok(OutcomeColumns::encode(units, log_time)),
            SegmentOutcome::Refused(problem) => Err(problem.clone()),
        };
        Self { log_time, applied, outcomes: outcomes.iter().map(encode).collect() }
    }
}

impl TryFrom<ColumnsCommitted> for SegmentsCommitted {
    type Error = InvalidColumns;

    fn try_from(columns: ColumnsCommitted) -> Result<Self, InvalidColumns> {
        let ColumnsCommitted { log_time, applied, outcomes } = columns;
        let outcomes = decode_segments(outcomes, |outcome| match outcome {
            Ok(units) => units.decode(log_time).map(SegmentOutcome::Decided),
            Err(problem) => Some(SegmentOutcome::Refused(problem)),
        })?;
        Ok(Self { log_time, applied, outcomes })
    }
}

impl InvalidColumns {
    /// The code for a request. An invalid reply leaves the outcome unknown.
    pub fn code(self) -> ErrorCode {
        ErrorCode::InvalidValue
    }
}

fn decode_segments<C, T>(
    segments: Vec<C>,
    decode: impl Fn(C) -> Option<T>,
) -> Result<Vec<T>, InvalidColumns> {
    if segments.len() > limits::COMMIT_SEGMENTS_MAX {
        return Err(InvalidColumns);
    }
    segments.into_iter().map(decode).collect::<Option<_>>().ok_or(InvalidColumns)
}
