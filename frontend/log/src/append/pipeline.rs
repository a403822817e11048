//! The task that moves submissions through the stages of the append path, and returns their results.
//!
//! ```text
//! submissions ─▶ HeldSubmissions ─▶ OpenSegments ─▶ SegmentQueue ─▶ outcomes, failure
//!                producer order     flush policy    upload, commit   acknowledge
//! ```
//!
//! Design: `docs/dev/design/append.md`.

mod failure;
mod outcomes;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::acknowledge::{not_sent, outcome_unknown};
use super::commit::CommitResult;
use super::context::AppendContext;
use super::held::HeldSubmissions;
use super::in_flight::{InFlightSegment, Stage};
use super::open_segments::OpenSegments;
use super::segment_queue::{Event, SegmentQueue};
use super::submission::{Submission, SubmissionGroup};

/// Submission groups that wait for the pipeline. Their bytes are limited by the memory for appends.
const SUBMISSIONS_MAX: usize = 4_096;

/// The input channel of the pipeline.
pub fn submissions() -> (mpsc::Sender<SubmissionGroup>, mpsc::Receiver<SubmissionGroup>) {
    mpsc::channel(SUBMISSIONS_MAX)
}

struct AppendPipeline {
    context: Arc<AppendContext>,
    /// The start of the clock that the stages use.
    started: Instant,
    submissions: mpsc::Receiver<SubmissionGroup>,
    input_closed: bool,
    held: HeldSubmissions,
    open: OpenSegments,
    next_number: u64,
    queue: SegmentQueue,
}

/// Runs until `submissions` is closed and every request has a result.
pub fn run_pipeline(
    context: Arc<AppendContext>,
    submissions: mpsc::Receiver<SubmissionGroup>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut pipeline = AppendPipeline::new(context, submissions);
        loop {
            let next_timer = pipeline.advance();
            if pipeline.is_done() {
                return;
            }

            let timer = OptionFuture::from(next_timer.map(|due| sleep_until(pipeline.started + due)));
            tokio::select! {
                biased;
                Some(event) = pipeline.queue.next_event() => pipeline.handle(event),
                Some(released) = pipeline.held.next_released() => pipeline.accumulate_each(released),
                group = pipeline.submissions.recv(), if !pipeline.input_closed => match group {
                    Some(group) => pipeline.accept_groups(group),
                    None => pipeline.input_closed = true,
                },
                Some(()) = timer => {}
            }
        }
    })
}

impl AppendPipeline {
    fn new(context: Arc<AppendContext>, submissions: mpsc::Receiver<SubmissionGroup>) -> Self {
        Self {
            started: Instant::now(),
            submissions,
            input_closed: false,
            held: HeldSubmissions::new(Arc::clone(&context)),
            open: OpenSegments::new(Arc::clone(&context)),
            next_number: 0,
            queue: SegmentQueue::new(Arc::clone(&context)),
            context,
        }
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn is_done(&self) -> bool {
        self.input_closed && self.held.sequencer.is_empty() && self.open.is_empty() && self.queue.is_empty()
    }

    /// Starts all steps that are possible now. Returns the time of the next timer, if any.
    fn advance(&mut self) -> Option<Duration> {
        let released = self.held.release_expired(self.now(), self.input_closed);
        self.accumulate_each(released);

        let close_at = self.open.close_due(&self.queue, self.now(), self.input_closed);
        self.enqueue_closed();

        self.queue.start_uploads();
        self.queue.start_session_call();
        [self.held.sequencer.next_deadline(), close_at].into_iter().flatten().min()
    }

    /// Accepts a group and further ones that are already queued.
    fn accept_groups(&mut self, first: SubmissionGroup) {
        self.accept_group(first);
        for _ in 0..self.submissions.len() {
            if self.open.is_large() {
                return;
            }
            let Ok(group) = self.submissions.try_recv() else { return };
            self.accept_group(group);
        }
    }

    fn accept_group(&mut self, group: SubmissionGroup) {
        // Only HTTP requests can be held for a predecessor, and they come one at a time.
        match <[Submission; 1]>::try_from(group) {
            Ok([submission]) => {
                let released = self.held.arrive(submission, self.now());
                self.accumulate_each(released);
            }
            Err(group) if group.is_empty() => {}
            Err(group) => self.accumulate(group),
        }
    }

    fn accumulate_each(&mut self, submissions: Vec<Submission>) {
        submissions.into_iter().for_each(|submission| self.accumulate(vec![submission]));
    }

    fn accumulate(&mut self, group: SubmissionGroup) {
        self.open.add(group, &self.queue, self.now());
        self.enqueue_closed();
    }

    fn enqueue_closed(&mut self) {
        while let Some((closed, destination)) = self.open.take_closed() {
            let stage = match Stage::from_closed(closed.units, destination) {
                Ok(stage) => stage,
                Err(problem) => {
                    self.fail_units(closed.acks, &problem);
                    continue;
                }
            };

            self.queue.segments.push_back(InFlightSegment {
                number: self.next_number,
                acks: closed.acks,
                subjects: closed.subjects,
                commit_bytes: closed.commit_bytes + stage.inline_bytes(),
                stage,
                uploads: 0,
                closed_at: Instant::now(),
            });
            self.next_number += 1;
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Progressed => {}
            Event::UploadFailed(position, problem) => self.fail_upload(position, &problem),
            Event::SessionFailed(problem) => self.fail_all(&problem),
            Event::Committed(segments, CommitResult::Decided(outcomes)) => self.decided(segments, outcomes),
            Event::Committed(segments, CommitResult::NotDone(problem)) => {
                segments.into_iter().for_each(|segment| self.fail(segment, &problem));
                self.fail_all(&problem);
            }
            Event::Committed(segments, CommitResult::Unknown) => {
                segments.into_iter().for_each(|segment| self.fail(segment, &outcome_unknown()));
                self.fail_all(&not_sent("has an unknown outcome"));
            }
        }
    }
}
