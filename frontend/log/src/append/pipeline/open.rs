//! Chooses the open segment for each submission, and closes the open segments.
//!
//! Small appends to `quorum` topics have their own segments, so that they continue while the object store is slow or
//! unreachable. All other appends share one, which is not uploaded either if it has only small appends.
//!
//! | segment | stored by | if a writer waits for it | otherwise paid by |
//! |---|---|---|---|
//! | only `quorum` topics, small | the metadata nodes | no budget | the inline budget |
//! | only `quorum` topics, large | the object store | no budget | the PUT budget; if that is used up, the inline budget |
//! | all others | the object store | the PUT budget, with its savings; none if it has a large part for `quorum` topics | the PUT budget |
//!
//! Design: `docs/dev/design/small-appends.md`.

use std::time::Duration;

use carnax_core::limits;
use tokio::time::Instant;

use super::AppendPipeline;
use crate::append::accumulate::{CloseDecision, OpenSegment, when_to_close};
use crate::append::in_flight::{InFlightSegment, Stage};
use crate::append::schedule::close::EarlierSegments;
use crate::append::schedule::inline_pace;
use crate::append::schedule::put_budget::FREE_BYTES;
use crate::append::subjects::Subjects;
use crate::append::submission::{Sending, Submission, SubmissionGroup};

/// Above this size, an upload costs less than the traffic of the same bytes between the metadata nodes.
const LARGE_BYTES: u64 = limits::INLINE_SEGMENT_BYTES_MAX as u64;

/// The open segments that have only small appends to `quorum` topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SmallSegment {
    /// Its appends depend on no upload.
    Independent,
    /// Its appends follow an upload in progress. If they joined the next upload instead, so would their successors, and a
    /// writer that always has a request in flight would never return to inline segments.
    Following,
}

impl SmallSegment {
    pub(super) const ALL: [Self; 2] = [Self::Independent, Self::Following];
}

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

        // Subjects are computed only where `quorum` topics are in use.
        if has_quorum || !self.small.is_empty() || !self.following.is_empty() {
            let subjects = Subjects::of(submissions);
            let chosen = if has_quorum { self.choose_small(submissions, &subjects) } else { None };
            for kind in SmallSegment::ALL {
                let segment = self.small_segment(kind);
                let must_close = if chosen == Some(kind) {
                    !segment.has_room_for(submissions) || segment.object_bytes_with(submissions) > LARGE_BYTES
                } else {
                    subjects.overlaps(segment.subjects())
                };
                if must_close {
                    self.close_small(kind);
                }
            }
            if let Some(kind) = chosen {
                let segment = self.small_segment_mut(kind);
                return group.into_iter().for_each(|submission| segment.push(submission, now));
            }
        }

        let stays_inline = || has_quorum && self.open.object_bytes_with(submissions) <= LARGE_BYTES;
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

    /// The segment for appends to `quorum` topics; none if they are too large, exceed the budget, or must follow an append
    /// in the open segment.
    fn choose_small(&self, submissions: &[Submission], subjects: &Subjects) -> Option<SmallSegment> {
        let now = self.started.elapsed();
        let bytes = OpenSegment::new(0).object_bytes_with(submissions);
        let is_awaited = submissions.iter().any(|submission| submission.sending != Sending::Continues);
        let is_paid = self.time_until_paid(bytes, is_awaited).is_zero() && self.inline.pause(now).is_zero();
        if bytes > LARGE_BYTES || !is_paid || subjects.overlaps(self.open.subjects()) {
            return None;
        }

        let uploads = self.in_flight.iter().filter(|segment| !segment.is_inline());
        let mut earlier = uploads.map(|segment| &segment.subjects).chain([self.following.subjects()]);
        if earlier.any(|earlier| subjects.overlaps(earlier)) {
            Some(SmallSegment::Following)
        } else {
            Some(SmallSegment::Independent)
        }
    }

    /// Whether writers that wait need no budget. The operator's own limit applies to all writers.
    fn exempts_waiting_writers(&self) -> bool {
        self.context.settings.inline_bytes_per_second.is_none()
    }

    /// The bytes of a segment that the inline budget has to pay.
    fn charged_bytes(&self, segment: &OpenSegment) -> u64 {
        let exempt = if self.exempts_waiting_writers() { segment.awaited_bytes() } else { 0 };
        if segment.is_empty() { 0 } else { segment.object_bytes().saturating_sub(exempt) }
    }

    /// The time until the inline budget pays for these bytes, after the small segments; the maximum if that is never.
    fn time_until_paid(&self, bytes: u64, is_awaited: bool) -> Duration {
        if is_awaited && self.exempts_waiting_writers() {
            return Duration::ZERO;
        }
        let earlier = self.charged_bytes(&self.small) + self.charged_bytes(&self.following);
        self.inline.time_until(self.started.elapsed(), earlier + bytes)
    }

    /// Whether the open segment can be committed without an upload.
    pub(super) fn is_open_inline(&self) -> bool {
        self.open.object_bytes() <= LARGE_BYTES && self.inline_wait().is_zero()
    }

    /// The time until the open segment can be closed without the PUT budget; the maximum if that is never.
    fn inline_wait(&self) -> Duration {
        let bytes = self.open.object_bytes();
        // These appends would justify an upload of their own, so those of other topics do not hold them back.
        if self.open.awaited_bytes().min(bytes) > LARGE_BYTES && self.exempts_waiting_writers() {
            return Duration::ZERO;
        }

        if !self.open.has_quorum() {
            return Duration::MAX;
        }
        let unpaid = self.time_until_paid(bytes, self.open.awaited_bytes() > 0);
        if bytes > LARGE_BYTES { unpaid } else { unpaid.max(self.inline.pause(self.started.elapsed())) }
    }

    /// Whether a segment without an upload would be in the next commit. Until then, it stays open, so that appends share it.
    fn can_commit(&self, segment: &OpenSegment) -> bool {
        let follows = |earlier: &InFlightSegment| segment.subjects().overlaps(&earlier.subjects);
        self.session_call.is_none() && !self.in_flight.iter().any(follows)
    }

    fn earlier_segments(&self) -> EarlierSegments {
        match self.in_flight.is_empty() && self.session_call.is_none() {
            true => EarlierSegments::Acknowledged,
            false => EarlierSegments::InProgress { uploads: self.uploads.len() },
        }
    }

    /// Returns the time after which a small segment is due, if it waits for a timer.
    pub(super) fn close_small_if_due(&mut self) -> Option<Duration> {
        if !self.following.is_empty() && self.can_commit(&self.following) {
            self.close_small(SmallSegment::Following);
        }
        if self.small.is_empty() || self.session_call.is_some() {
            return None;
        }

        let now = self.started.elapsed();
        let wait =
            inline_pace::wait(now - self.small_closed_at, self.small.object_bytes(), self.small.is_urgent());
        if !wait.is_zero() {
            return Some(wait);
        }
        self.close_small(SmallSegment::Independent);
        self.small_closed_at = now;
        None
    }

    /// Returns the time after which the open segment is due, if it waits for a timer.
    pub(super) fn close_open_if_due(&mut self) -> Option<Duration> {
        // Read once: a small segment must not be uploaded because the budget has grown between two calls.
        let inline_wait = self.inline_wait();
        if inline_wait.is_zero() && self.open.object_bytes() <= LARGE_BYTES {
            if self.can_commit(&self.open) {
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

    pub(super) fn small_segment(&self, kind: SmallSegment) -> &OpenSegment {
        match kind {
            SmallSegment::Independent => &self.small,
            SmallSegment::Following => &self.following,
        }
    }

    fn small_segment_mut(&mut self, kind: SmallSegment) -> &mut OpenSegment {
        match kind {
            SmallSegment::Independent => &mut self.small,
            SmallSegment::Following => &mut self.following,
        }
    }

    /// Replaces a small segment with an empty one.
    pub(super) fn take_small(&mut self, kind: SmallSegment) -> OpenSegment {
        let next = self.new_segment();
        std::mem::replace(self.small_segment_mut(kind), next)
    }

    fn close_open(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let now = self.started.elapsed();
        self.open.note_budget_wait(self.schedule.unpaid_until(now));
        let is_inline = self.is_open_inline();

        // An upload that needs no budget leaves the PUT budget to the other topics.
        let mut put_bytes = self.open.fill_level().bytes;
        if !is_inline && self.inline_wait().is_zero() {
            if self.open.awaited_bytes() > 0 && self.exempts_waiting_writers() {
                put_bytes = FREE_BYTES;
            } else if !self.schedule.is_paid(now, put_bytes) {
                self.inline.spend(now, self.open.object_bytes());
                put_bytes = FREE_BYTES;
            }
        }

        let next = self.new_segment();
        let segment = std::mem::replace(&mut self.open, next);
        self.close(segment, is_inline, put_bytes);
    }

    /// Its appends were paid for when they arrived, but the metadata nodes may have refused a segment since.
    fn close_small(&mut self, kind: SmallSegment) {
        if !self.small_segment(kind).is_empty() {
            let segment = self.take_small(kind);
            let is_inline = self.inline.pause(self.started.elapsed()).is_zero();
            let bytes = segment.fill_level().bytes;
            self.close(segment, is_inline, bytes);
        }
    }

    /// If the segment is uploaded, the PUT budget pays the price of `put_bytes`.
    fn close(&mut self, segment: OpenSegment, is_inline: bool, put_bytes: u64) {
        let mut commit_bytes = segment.fill_level().commit_bytes;
        let charged_bytes = self.charged_bytes(&segment);
        let closed = segment.close();
        let now = self.started.elapsed();
        let stage = match Stage::of_closed(closed.units, is_inline.then_some(LARGE_BYTES)) {
            Ok(stage) => stage,
            Err(problem) => return self.fail_units(closed.acks, &problem),
        };

        if let Stage::Inline(object) = &stage {
            self.inline.spend(now, charged_bytes.min(object.payload.length()));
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
