//! Chooses the open segment for each submission, and closes the open segments.
//!
//! Small appends that depend on no upload have their own segment, so that they continue while the object store is slow or
//! unreachable. All other appends share the other one, which is not uploaded either if it has only small appends.
//!
//! | segment | stored by | paid by |
//! |---|---|---|
//! | only `quorum` topics, small | the metadata nodes | the inline budget |
//! | only `quorum` topics, large | the object store | the PUT budget; if that is used up, the inline budget |
//! | all others | the object store | the PUT budget |
//!
//! Design: `docs/dev/design/small-appends.md`.

use std::time::Duration;

use carnax_core::limits;
use tokio::time::Instant;

use super::AppendPipeline;
use super::failure::unless_overtaking;
use crate::append::accumulate::{CloseDecision, OpenSegment, when_to_close};
use crate::append::in_flight::{InFlightSegment, Stage};
use crate::append::schedule::close::EarlierSegments;
use crate::append::schedule::put_budget::FREE_BYTES;
use crate::append::subjects::Subjects;
use crate::append::submission::{Submission, SubmissionGroup};

/// Above this size, an upload costs less than the traffic that the inline budget allows for the same bytes.
const LARGE_BYTES: u64 = limits::INLINE_SEGMENT_BYTES_MAX as u64;

impl AppendPipeline {
    /// Accepts a group and further small ones that are already queued.
    pub(super) fn accept_groups(&mut self, first: SubmissionGroup) {
        self.accept_group(first);
        for _ in 0..self.submissions.len() {
            // A large segment may be due for closing.
            if self.open.fill_level().bytes >= FREE_BYTES {
                return;
            }
            let Ok(group) = self.submissions.try_recv() else { return };
            self.accept_group(group);
        }
    }

    pub(super) fn accept_group(&mut self, group: SubmissionGroup) {
        let group: SubmissionGroup = group.into_iter().filter_map(unless_overtaking).collect();

        // Only HTTP requests can be held for a predecessor, and they come one at a time.
        match <[Submission; 1]>::try_from(group) {
            Ok([submission]) => self.accept(submission),
            Err(group) if group.is_empty() => {}
            Err(group) => self.accumulate_together(group),
        }
    }

    pub(super) fn accumulate(&mut self, submission: Submission) {
        self.accumulate_together([submission]);
    }

    /// Adds submissions to one segment, if they fit into one.
    fn accumulate_together(&mut self, group: impl AsRef<[Submission]> + IntoIterator<Item = Submission>) {
        let now = self.started.elapsed();
        let submissions = group.as_ref();
        let has_quorum = submissions.iter().all(|submission| submission.content.has_quorum());
        self.has_seen_quorum |= has_quorum;
        if has_quorum && self.needs_no_upload(submissions) {
            if !self.small.has_room_for(submissions)
                || self.small.object_bytes_with(submissions) > self.inline_bytes_max
            {
                self.close_small();
            }
            group.into_iter().for_each(|submission| self.small.push(submission, now));
            return;
        }
        if !self.small.is_empty() && self.small.subjects().overlaps(&Subjects::of(submissions)) {
            self.close_small();
        }
        let stays_inline = || has_quorum && self.open.object_bytes_with(submissions) <= self.inline_bytes_max;
        if !self.open.has_room_for(submissions) || self.is_open_inline() && !stays_inline() {
            self.close_open();
        }
        for submission in group {
            if !self.open.has_room_for(std::slice::from_ref(&submission)) {
                self.close_open();
            }
            if self.open.is_empty() {
                self.schedule.opened(now);
            }
            self.open.push(submission, now);
            self.schedule.added();
        }
    }

    /// Whether appends to quorum topics are small, within the budget, and independent of all earlier appends that may wait
    /// for the object store.
    fn needs_no_upload(&self, submissions: &[Submission]) -> bool {
        let bytes = self.small.object_bytes_with(submissions);
        let alone = OpenSegment::new(0).object_bytes_with(submissions);
        if alone > self.inline_bytes_max || !self.inline.allows(self.started.elapsed(), bytes) {
            return false;
        }
        let subjects = Subjects::of(submissions);
        let uploads = self.in_flight.iter().filter(|segment| !segment.is_inline());
        let mut earlier = uploads.map(|segment| &segment.subjects).chain([self.open.subjects()]);
        !earlier.any(|earlier| subjects.overlaps(earlier))
    }

    /// Whether the open segment can be committed without an upload.
    pub(super) fn is_open_inline(&self) -> bool {
        self.open.object_bytes() <= self.inline_bytes_max && self.inline_wait().is_zero()
    }

    /// The time until the inline budget pays for the open segment, after the small one; the maximum if that is never.
    fn inline_wait(&self) -> Duration {
        let bytes = self.open.object_bytes();
        if !self.open.has_quorum() || bytes > self.inline_bytes_max && bytes <= LARGE_BYTES {
            return Duration::MAX;
        }
        self.inline.time_until(self.started.elapsed(), bytes + self.small.object_bytes())
    }

    fn earlier_segments(&self) -> EarlierSegments {
        match self.in_flight.is_empty() && self.session_call.is_none() {
            true => EarlierSegments::Acknowledged,
            false => EarlierSegments::InProgress { uploads: self.uploads.len() },
        }
    }

    /// Returns the time after which a segment is due, if it waits for a timer.
    pub(super) fn close_if_due(&mut self) -> Option<Duration> {
        // A segment without an upload stays open until it can be committed, so that appends share it.
        let can_commit = self.session_call.is_none();
        if can_commit {
            self.close_small();
        }
        // Read once: a small segment must not be uploaded because the budget has grown between two calls.
        let inline_wait = self.inline_wait();
        if inline_wait.is_zero() && self.open.object_bytes() <= self.inline_bytes_max {
            let follows = |earlier: &InFlightSegment| self.open.subjects().overlaps(&earlier.subjects);
            if can_commit && !self.in_flight.iter().any(follows) {
                self.close_open();
            }
            return None;
        }
        let waiting = self.in_flight.iter().any(|segment| matches!(segment.stage, Stage::Waiting(_)));
        let slot_free = !waiting && self.uploads.len() < self.context.settings.uploads_max;
        self.offer_savings();
        let fill = self.open.fill_level();
        let wait =
            self.schedule.wait(self.started.elapsed(), fill.bytes, self.earlier_segments(), inline_wait);
        match when_to_close(fill, self.context.settings.segment_bytes, wait, slot_free) {
            CloseDecision::Now => self.close_open(),
            // No further submissions will arrive, so waiting is useless.
            CloseDecision::After(_) if self.input_closed => self.close_open(),
            CloseDecision::After(rest) => return Some(rest),
            CloseDecision::Wait => {}
        }
        None
    }

    pub(super) fn new_segment(&self) -> OpenSegment {
        OpenSegment::new(self.context.entropy.next_u64())
    }

    fn close_open(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let now = self.started.elapsed();
        self.open.note_budget_wait(self.schedule.unpaid_until(now));
        let is_inline = self.is_open_inline();
        let mut put_bytes = self.open.fill_level().bytes;
        if !is_inline && !self.schedule.is_paid(now, put_bytes) && self.inline_wait().is_zero() {
            self.inline.spend(now, self.open.object_bytes());
            put_bytes = FREE_BYTES;
        }
        let next = self.new_segment();
        let segment = std::mem::replace(&mut self.open, next);
        self.close(segment, is_inline, put_bytes);
    }

    fn close_small(&mut self) {
        if !self.small.is_empty() {
            let next = self.new_segment();
            let segment = std::mem::replace(&mut self.small, next);
            let is_inline = self.inline.allows(self.started.elapsed(), segment.object_bytes());
            let bytes = segment.fill_level().bytes;
            self.close(segment, is_inline, bytes);
        }
    }

    /// If the segment is uploaded, the PUT budget pays the price of `put_bytes`.
    fn close(&mut self, segment: OpenSegment, is_inline: bool, put_bytes: u64) {
        let mut commit_bytes = segment.fill_level().commit_bytes;
        let closed = segment.close();
        let now = self.started.elapsed();
        let stage = match Stage::of_closed(closed.units, is_inline.then_some(self.inline_bytes_max)) {
            Ok(stage) => stage,
            Err(problem) => return self.fail_units(closed.acks, &problem),
        };
        if let Stage::Inline(object) = &stage {
            self.inline.spend(now, object.payload.length());
            commit_bytes += usize::try_from(object.payload.length()).expect("an inline segment is small");
        } else {
            self.schedule.closed(now, put_bytes);
            self.context.metrics.saved_puts.set(self.schedule.budget().saved_puts());
        }
        self.in_flight.push_back(InFlightSegment {
            number: self.next_number,
            acks: closed.acks,
            subjects: closed.subjects,
            stage,
            commit_bytes,
            uploads: 0,
            closed_at: Instant::now(),
        });
        self.next_number += 1;
    }
}
