//! Acts on the outcome of each segment of a commit: acknowledges it, uploads it again, or fails it.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::{SegmentOutcome, UnitOutcome};

use super::AppendPipeline;
use crate::append::acknowledge::{not_sent, outcome_unknown};
use crate::append::counts::{count_outcome, count_usage};
use crate::append::flush_policy::{Destination, Tariff};
use crate::append::in_flight::{InFlightSegment, Stage};
use crate::append::upload::{ReadySegment, Upload};

/// Uploads per segment. It is uploaded under a new id if the state machine rejects the previous one as too old.
const SEGMENT_UPLOADS_MAX: u32 = 3;

impl AppendPipeline {
    /// Completes the units of committed segments.
    ///
    /// Segments whose id was too old, or that the metadata nodes did not store themselves, are uploaded and keep their
    /// position. If one fails permanently, all later segments that are not committed fail too.
    pub(super) fn decided(&mut self, segments: Vec<InFlightSegment>, outcomes: Vec<SegmentOutcome>) {
        let mut refused = Vec::new();
        let mut has_failed = false;
        let mut outcomes = outcomes.into_iter();
        for mut segment in segments {
            match outcomes.next() {
                Some(SegmentOutcome::Decided(units)) => self.acknowledge(segment, units),
                Some(SegmentOutcome::Refused(problem)) => {
                    let can_retry = match problem.code {
                        ErrorCode::StaleSegment => segment.uploads < SEGMENT_UPLOADS_MAX,
                        ErrorCode::UploadRequired => true,
                        _ => false,
                    };
                    match segment.stage {
                        Stage::Ready(ready) if can_retry && !has_failed => {
                            segment.stage = self.retry(ready, &problem);
                            refused.push(segment);
                        }
                        stage => {
                            self.fail(InFlightSegment { stage, ..segment }, &problem);
                            has_failed = true;
                        }
                    }
                }
                None => self.fail(segment, &outcome_unknown()),
            }
        }
        if has_failed {
            self.fail_all(&not_sent("failed"));
        }
        for segment in refused.into_iter().rev() {
            self.queue.segments.push_front(segment);
        }
    }

    /// The next stage of a segment that was refused, but can still be committed.
    fn retry(&mut self, ready: ReadySegment, problem: &Problem) -> Stage {
        if problem.code == ErrorCode::UploadRequired && !ready.inline {
            // Only an earlier segment of the commit must be uploaded.
            return Stage::Ready(ready);
        }
        if problem.code == ErrorCode::UploadRequired {
            tracing::debug!(%problem, "segment not stored by the metadata nodes, uploading it");
            self.context.metrics.inline.refused.inc();
            self.open.policy.inline_refused(self.now());
        }
        if ready.inline {
            self.open.policy.pay_upload(self.now(), Tariff::Shared, ready.object.payload.length());
        }
        Stage::Waiting(Upload::Again(ready.object))
    }

    /// Completes the units of a segment and accumulates held submissions that waited for one of them.
    fn acknowledge(&mut self, segment: InFlightSegment, outcomes: Vec<UnitOutcome>) {
        let metrics = &self.context.metrics;
        if let Stage::Ready(ReadySegment { object, inline, .. }) = &segment.stage {
            let bytes = object.payload.length();
            metrics.segments.inc();
            metrics.appended_bytes.inc_by(bytes);
            count_usage(&self.context.usage, &object.units, &segment.acks, &outcomes);
            if *inline {
                metrics.inline.bytes.inc_by(bytes);
                self.open.policy.inline_accepted();
            }

            let destination = if *inline { Destination::Inline } else { Destination::ObjectStore };
            let requests = segment.acks.iter().flat_map(|ack| &ack.requests);
            let successors = requests.filter(|waiting| waiting.request.has_successor()).count();
            self.open.policy.expect_successors(self.now(), destination, successors);
        }
        let mut outcomes = outcomes.into_iter();
        let mut released = Vec::new();
        for ack in segment.acks {
            let Some(outcome) = outcomes.next() else {
                ack.failed(&outcome_unknown());
                continue;
            };
            count_outcome(&outcome, &ack, metrics);
            if let Some(stamp) = &ack.producer {
                released.extend(self.held.sequencer.decided(stamp, &outcome));
            }
            ack.decided(outcome);
        }
        self.accumulate_each(released);
    }
}
