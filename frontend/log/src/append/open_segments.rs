//! Chooses the open segment for each submission, and closes the open segments when the flush policy says so.
//!
//! Small appends to `quorum` topics have their own segments, so that they continue while the object store is slow or
//! unreachable. All other appends share one, which is uploaded.
//!
//! Design: `docs/dev/design/small-appends.md`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::accumulate::{ClosedSegment, OpenSegment};
use super::context::AppendContext;
use super::flush_policy::{Close, Destination, FREE_BYTES, FlushPolicy, INLINE_BYTES_MAX, Tariff};
use super::segment_queue::SegmentQueue;
use super::subjects::Subjects;
use super::submission::Submission;

/// The open segments, which share no subject.
#[derive(Debug)]
pub(super) struct OpenSegments {
    context: Arc<AppendContext>,
    pub(super) policy: FlushPolicy,
    /// One segment for each [`Kind`].
    segments: [OpenSegment; 3],
    /// The segments that were closed since they were last taken, in the order of closing.
    closed: VecDeque<(ClosedSegment, Destination)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Upload,
    /// Small appends that depend on no upload.
    Inline,
    /// Small appends that follow an upload in progress. If they joined the next upload instead, so would their successors,
    /// and a writer that always has a request in flight would never return to inline segments.
    InlineAfterUpload,
}

impl Kind {
    fn destination(self) -> Destination {
        if self == Self::Upload { Destination::ObjectStore } else { Destination::Inline }
    }
}

impl OpenSegments {
    pub(super) fn new(context: Arc<AppendContext>) -> Self {
        let spread = context.entropy.next_u64();
        Self {
            policy: FlushPolicy::new(&context.settings, context.put_budget),
            segments: std::array::from_fn(|_| OpenSegment::new(spread)),
            closed: VecDeque::new(),
            context,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.segments.iter().all(OpenSegment::is_empty)
    }

    /// Whether the segment for uploads is so large that it may be due.
    pub(super) fn is_large(&self) -> bool {
        self.segment(Kind::Upload).summary().bytes >= FREE_BYTES
    }

    /// Adds submissions to one segment, if they fit into one. This can close segments.
    pub(super) fn add(&mut self, group: Vec<Submission>, queue: &SegmentQueue, now: Duration) {
        let kind = self.choose(&group, queue, now);
        for submission in group {
            if kind == Kind::Upload && !self.segment(kind).has_room_for(std::slice::from_ref(&submission)) {
                self.close(kind, now);
            }
            if submission.request.has_successor() {
                self.policy.successor_arrived(now, kind.destination());
            }
            self.segments[kind as usize].push(submission, now);
        }
    }

    /// Returns the segment for a group, after closing those that must precede it.
    fn choose(&mut self, group: &[Submission], queue: &SegmentQueue, now: Duration) -> Kind {
        let has_quorum = group.iter().all(|submission| submission.content.has_quorum());
        let inline_kinds = [Kind::Inline, Kind::InlineAfterUpload];

        // Subjects are computed only where `quorum` topics are in use.
        let mut chosen = Kind::Upload;
        if has_quorum || inline_kinds.iter().any(|&kind| !self.segment(kind).is_empty()) {
            let subjects = Subjects::of(group);
            if has_quorum && self.admit_inline(group, &subjects, now) {
                let follows = queue.has_upload_with(&subjects)
                    || subjects.overlaps(self.segment(Kind::InlineAfterUpload).subjects());
                chosen = if follows { Kind::InlineAfterUpload } else { Kind::Inline };
            }
            for kind in inline_kinds {
                if kind != chosen && subjects.overlaps(self.segment(kind).subjects()) {
                    self.close(kind, now);
                }
            }
        }

        let segment = self.segment(chosen);
        let is_too_large = chosen != Kind::Upload && segment.object_bytes_with(group) > INLINE_BYTES_MAX;
        if is_too_large || !segment.has_room_for(group) {
            self.close(chosen, now);
        }
        chosen
    }

    /// An append must not pass an earlier one with the same subject, so it joins that one's upload.
    fn admit_inline(&mut self, group: &[Submission], subjects: &Subjects, now: Duration) -> bool {
        let bytes = OpenSegment::new(0).object_bytes_with(group);
        let sending = group.iter().map(|submission| submission.request.sending).min().unwrap_or_default();
        !subjects.overlaps(self.segment(Kind::Upload).subjects())
            && self.policy.admit_inline(now, bytes, sending)
    }

    /// Closes the segments that are due, and returns the time at which the next one is. With `is_last`, none waits for
    /// further appends.
    pub(super) fn close_due(
        &mut self,
        queue: &SegmentQueue,
        now: Duration,
        is_last: bool,
    ) -> Option<Duration> {
        let mut timers = Vec::new();
        for kind in [Kind::InlineAfterUpload, Kind::Inline, Kind::Upload] {
            match self.decide(kind, queue, now) {
                Close::At(due) if !is_last => timers.push(due),
                Close::At(_) | Close::Now => self.close(kind, now),
                Close::Later => {}
            }
        }
        timers.into_iter().min()
    }

    /// An inline segment stays open until it would be in the next commit, so that appends share it.
    fn decide(&self, kind: Kind, queue: &SegmentQueue, now: Duration) -> Close {
        let segment = self.segment(kind);
        match kind {
            _ if segment.is_empty() => Close::Later,
            Kind::Upload => self.policy.close_upload(now, &segment.summary(), queue.earlier_uploads()),
            _ if queue.is_committing() => Close::Later,
            Kind::Inline => self.policy.close_inline(now, &segment.summary()),
            Kind::InlineAfterUpload if queue.has_segment_with(segment.subjects()) => Close::Later,
            Kind::InlineAfterUpload => Close::Now,
        }
    }

    fn close(&mut self, kind: Kind, now: Duration) {
        if self.segment(kind).is_empty() {
            return;
        }
        let mut segment = self.take(kind);

        // The metadata nodes may have refused a segment since these appends were admitted.
        if kind != Kind::Upload && self.policy.allows_inline(now) {
            self.policy.inline_closed(now);
            self.closed.push_back((segment.close(), Destination::Inline));
            return;
        }

        let summary = segment.summary();
        if kind == Kind::Upload {
            segment.note_budget_wait(self.policy.paid_at(&summary).min(now));
        }
        let tariff = Tariff::from_segment(&summary);
        self.policy.pay_upload(now, tariff, summary.bytes);
        if tariff == Tariff::Blocked {
            self.context.metrics.blocked_uploads.inc();
        }
        self.closed.push_back((segment.close(), Destination::ObjectStore));
    }

    /// Removes the oldest of the segments that [`add`](Self::add) and [`close_due`](Self::close_due) have closed.
    pub(super) fn take_closed(&mut self) -> Option<(ClosedSegment, Destination)> {
        self.closed.pop_front()
    }

    /// Removes the open segments that `selects` chooses. The one for uploads is offered first.
    pub(super) fn take_if(
        &mut self,
        mut selects: impl FnMut(&Subjects, Destination) -> bool,
    ) -> Vec<ClosedSegment> {
        let mut taken = Vec::new();
        for kind in [Kind::Upload, Kind::Inline, Kind::InlineAfterUpload] {
            if selects(self.segment(kind).subjects(), kind.destination()) {
                taken.push(self.take(kind).close());
            }
        }
        taken
    }

    fn segment(&self, kind: Kind) -> &OpenSegment {
        &self.segments[kind as usize]
    }

    fn take(&mut self, kind: Kind) -> OpenSegment {
        let next = OpenSegment::new(self.context.entropy.next_u64());
        std::mem::replace(&mut self.segments[kind as usize], next)
    }
}
