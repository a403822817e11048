//! Segment commits: the step of an append that assigns offsets.
//!
//! A refused *command* (session, number, incarnation) uses no commit number. A refused *segment* (its time) leaves its
//! units undecided. Each *unit* is decided alone, in order: see [`unit`](super::unit).
//!
//! Design: `docs/dev/design/append.md`.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{CommitNumber, Incarnation, SegmentId};
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_rpc::{CommitSegments, SegmentCommit, SegmentOutcome, SegmentsCommitted, UnitOutcome};

use super::unit::{PendingSegment, at_most, invalid};
use crate::cluster::session::CommitStatus;
use crate::command::{Apply, Outcome, Reply};
use crate::log::segment::{Moment, Segment};
use crate::state::State;

impl Apply for CommitSegments {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let committed = state.commit_segments(at, self)?;
        let units = self.segments.iter().flat_map(|segment| &segment.units);
        let woken = state.woken_by(at, units.filter_map(|unit| unit.settlement.as_ref()));
        if woken.is_empty() {
            return Ok(Reply::SegmentsCommitted(committed));
        }
        Ok(Reply::SegmentsSettled { committed, woken })
    }
}

impl State {
    fn commit_segments(
        &mut self,
        at: Moment,
        commit: &CommitSegments,
    ) -> Result<Arc<SegmentsCommitted>, Problem> {
        let CommitSegments { incarnation, session, number, segments } = commit;
        // The log contains the records even if they are refused.
        if self.erases() && segments.iter().any(|segment| segment.content.is_some()) {
            self.erasure.logged_since.get_or_insert(at.time);
        }
        let cluster = self.cluster()?;
        if *incarnation != cluster.incarnation {
            return Err(stale_incarnation(*incarnation, cluster.incarnation));
        }
        if let CommitStatus::Retry(reply) = self.sessions.check_number(*session, *number, at.time)? {
            self.sessions.record(*session, *number, &reply, at.time);
            self.jobs.note_write(at);
            return Ok(reply);
        }
        if !cluster.appends_open {
            let wanted = cluster.voters_wanted;
            let detail = format_args!("appends are refused until {wanted} metadata nodes vote");
            return Err(Problem::new(ErrorCode::Unavailable, detail));
        }
        check_segment_count(segments, *number)?;
        let outcomes = self.commit_in_order(at, *incarnation, segments);
        let reply = Arc::new(SegmentsCommitted { log_time: at.time, applied: at.index, outcomes });
        self.sessions.record(*session, *number, &reply, at.time);
        self.jobs.note_write(at);
        Ok(reply)
    }

    /// The frontend uploads a stale segment, or one that cannot be stored inline, and all segments after it: the log
    /// keeps the order in which they were sealed.
    fn commit_in_order(
        &mut self,
        at: Moment,
        incarnation: Incarnation,
        segments: &[SegmentCommit],
    ) -> Vec<SegmentOutcome> {
        let mut outcomes = Vec::with_capacity(segments.len());
        let mut refused = None;
        for segment in segments {
            let outcome = match refused {
                None => self.commit_segment(at, incarnation, segment),
                Some((before, code)) => {
                    let state = if code == ErrorCode::StaleSegment { "is stale" } else { "must be uploaded" };
                    let detail =
                        format_args!("segment {before} before {} in its commit {state}", segment.segment);
                    SegmentOutcome::Refused(Problem::new(code, detail))
                }
            };
            if let SegmentOutcome::Refused(problem) = &outcome
                && matches!(problem.code, ErrorCode::StaleSegment | ErrorCode::UploadRequired)
            {
                refused = refused.or(Some((segment.segment, problem.code)));
            }
            outcomes.push(outcome);
        }
        outcomes
    }

    fn commit_segment(
        &mut self,
        at: Moment,
        incarnation: Incarnation,
        commit: &SegmentCommit,
    ) -> SegmentOutcome {
        let size = match self.check_segment(at, commit) {
            Ok(size) => size,
            Err(problem) => return SegmentOutcome::Refused(problem),
        };
        let number = self.segments.next_number();
        let mut pending = PendingSegment::new(number, commit.segment.time(), size);
        let mut outcomes = Vec::with_capacity(commit.units.len());
        for unit in &commit.units {
            outcomes.push(self.decide_unit(at, &mut pending, unit));
        }
        self.segments.remember(commit.segment, at.time, self.settings.typed.commit_deadline);
        let segment =
            Segment { id: commit.segment, incarnation, append_time: at.time, size, live: pending.live };
        match &commit.content {
            Some(content) => {
                self.insert_inline(at, segment, content, &outcomes);
                self.count_inline(at, content, &commit.units, &outcomes);
            }
            None => self.segments.insert(segment, at),
        }
        if self.erases() && outcomes.iter().any(|outcome| !matches!(outcome, UnitOutcome::Accepted { .. })) {
            self.segments.mark_partly_dead(number, at.time);
        }
        SegmentOutcome::Decided(outcomes)
    }

    /// Checks the segment before its units; returns its size.
    fn check_segment(&self, at: Moment, commit: &SegmentCommit) -> Result<u32, Problem> {
        let SegmentCommit { segment, size, units, content } = commit;
        self.check_id(at, *segment)?;
        let slices = units.iter().fold(0_usize, |sum, unit| sum.saturating_add(unit.slices.len()));
        at_most("units in a segment", units.len(), limits::SEGMENT_UNITS_MAX)?;
        at_most("slices of units in a segment", slices, limits::SEGMENT_BATCHES_MAX)?;
        let size = check_size(*size)?;
        if let Some(content) = content {
            self.check_inline(at, commit, content)?;
        }
        Ok(size)
    }

    /// Checks that an uploaded object may be added to the log now.
    pub(super) fn check_id(&self, at: Moment, segment: SegmentId) -> Result<(), Problem> {
        let time = segment.time();
        let oldest = self.segments.open_from(at.time, self.settings.typed.commit_deadline);
        let newest = at.time.saturating_add(limits::CLOCK_AHEAD_MAX);
        if time < oldest || time > newest {
            let detail = format_args!("the time of segment {segment} is too far from log time {}", at.time);
            return Err(Problem::new(ErrorCode::StaleSegment, detail).with(|facts| {
                facts.expected = Some(format!("{oldest} to {newest}"));
                facts.actual = Some(time.to_string());
            }));
        }
        if self.segments.recent().contains(&segment) {
            // Its units may be in the log under another session, so the client must not assume that nothing was stored.
            let detail = format_args!("segment {segment} was committed before");
            return Err(Problem::new(ErrorCode::OutcomeUnknown, detail));
        }
        Ok(())
    }
}

pub(super) fn check_size(size: u64) -> Result<u32, Problem> {
    match u32::try_from(size) {
        Ok(small) if size <= limits::SEGMENT_BYTES_MAX => Ok(small),
        _ => {
            let problem = Problem::new(ErrorCode::TooLarge, format_args!("a segment of {size} bytes"));
            Err(problem.with(|facts| facts.limit = Some(limits::SEGMENT_BYTES_MAX)))
        }
    }
}

fn check_segment_count(segments: &[SegmentCommit], number: CommitNumber) -> Result<(), Problem> {
    if segments.is_empty() {
        return Err(invalid(format_args!("commit {number} has no segment")));
    }
    at_most("segments in a commit", segments.len(), limits::COMMIT_SEGMENTS_MAX)
}

pub(super) fn stale_incarnation(believed: Incarnation, actual: Incarnation) -> Problem {
    let detail = format_args!("incarnation mismatch: expected {actual}, request has {believed}");
    Problem::new(ErrorCode::StaleIncarnation, detail).with(|facts| {
        facts.expected = Some(believed.to_string());
        facts.actual = Some(actual.to_string());
    })
}
