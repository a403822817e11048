//! Chooses the segments of the next segment commit. The session has one call at a time.

use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_platform::requests::Causes;
use tokio::time::Instant;

use super::AppendPipeline;
use crate::append::acknowledge::{not_sent, outcome_unknown};
use crate::append::commit::CommitResult;
use crate::append::in_flight::InFlightSegment;

/// The result of a call in the session.
pub(super) enum SessionResult {
    Opened(Result<(), Problem>),
    Committed(Vec<InFlightSegment>, CommitResult),
}

impl AppendPipeline {
    /// Opens a session if needed; otherwise, commits the segments that are ready.
    pub(super) fn start_session_call(&mut self) {
        if self.in_flight.is_empty() {
            return;
        }
        let Some(mut committer) = self.committer.take() else { return };
        if !self.context.log_clock.is_known() {
            self.session_call = Some(Box::pin(async move {
                let opened = committer.open().await;
                (committer, SessionResult::Opened(opened))
            }));
            return;
        }
        let segments = self.take_ready();
        if segments.is_empty() {
            self.committer = Some(committer);
            return;
        }
        self.commit_started = Instant::now();
        self.session_call = Some(Box::pin(async move {
            let commit = segments.iter().filter_map(InFlightSegment::commit).collect();
            let incarnations = segments.iter().filter_map(InFlightSegment::incarnation).collect();
            let causes = Causes::of(segments.iter().flat_map(InFlightSegment::causes));
            let span = tracing::info_span!(parent: causes.parent(), "commit", requests = causes.requests().map(display));
            let result = causes.work(span, committer.commit(&incarnations, commit)).await;
            (committer, SessionResult::Committed(segments, result))
        }));
    }

    /// Removes and returns the segments that are ready, up to the first one that is not, and the later small ones that
    /// share no subject with those that they pass, as far as they fit into one command.
    fn take_ready(&mut self) -> Vec<InFlightSegment> {
        let context = &self.context;
        let mut segments = Vec::new();
        let mut passed = 0;
        let mut room = limits::COMMIT_BYTES_MAX;

        // Offsets follow the order of the commit, so a segment normally waits for all earlier ones. The first
        // `passed` segments stay behind. An inline segment may overtake them, so that it does not depend on
        // the object store, but only if it shares no partition, producer or group with any of them. An inline
        // segment that has to wait joins them, and holds back its own successors.
        while passed < self.in_flight.len() && segments.len() < limits::COMMIT_SEGMENTS_MAX {
            let segment = &self.in_flight[passed];
            let follows = |earlier: &InFlightSegment| segment.subjects.overlaps(&earlier.subjects);
            let is_next = passed == 0 || segment.is_inline() && !self.in_flight.range(..passed).any(follows);

            // A full commit ends the search: the next commit continues here. The first segment is always
            // taken, so that its size cannot stop the pipeline.
            let bytes = segment.commit_bytes;
            if is_next && bytes > room && !segments.is_empty() {
                break;
            }

            if is_next && self.in_flight[passed].make_ready(context) {
                room = room.saturating_sub(bytes);
                segments.extend(self.in_flight.remove(passed));
            } else {
                passed += 1;
            }
        }

        segments.iter_mut().for_each(|segment| segment.add_arrivals(context));
        segments
    }

    pub(super) fn on_session_result(&mut self, result: SessionResult) {
        match result {
            SessionResult::Opened(Ok(())) => {}
            SessionResult::Opened(Err(problem)) => self.fail_all(&problem),
            SessionResult::Committed(segments, CommitResult::Decided(outcomes)) => {
                self.decided(segments, outcomes);
            }
            SessionResult::Committed(segments, CommitResult::NotDone(problem)) => {
                segments.into_iter().for_each(|segment| self.fail(segment, &problem));
                self.fail_all(&problem);
            }
            SessionResult::Committed(segments, CommitResult::Unknown) => {
                segments.into_iter().for_each(|segment| self.fail(segment, &outcome_unknown()));
                self.fail_all(&not_sent("has an unknown outcome"));
            }
        }
    }
}
