//! The task that takes every unit from the open segment to its acknowledgement.

mod held;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::metadata::{ProducerStamp, SegmentOutcome, UnitOutcome};
use carnax_core::problem::Problem;
use carnax_platform::requests::Causes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::Instant;

use super::accumulate::{CloseDecision, OpenSegment, Submission, SubmissionGroup, when_to_close};
use super::acknowledge::{UnitAck, not_sent, outcome_unknown, pretend_accepted};
use super::close_schedule::{CloseSchedule, EarlierSegments};
use super::commit::{CommitResult, Committer};
use super::context::AppendContext;
use super::counts::{count_outcome, count_usage};
use super::in_flight::{InFlightSegment, Stage};
use super::inline_budget::InlineBudget;
use super::put_budget::FREE_BYTES;
use super::sequence::Sequencer;
use super::upload::{ReadySegment, Upload, upload};
use crate::deliberate_bugs::DeliberateBug;

/// Uploads per segment. It is uploaded under a new id if the state machine rejects the previous one as too old.
const SEGMENT_UPLOADS_MAX: u32 = 3;

/// Submission groups that wait for the pipeline. Their bytes are limited by the memory for appends.
const SUBMISSIONS_MAX: usize = 4_096;

/// The input channel of the pipeline.
pub(crate) fn submissions() -> (mpsc::Sender<SubmissionGroup>, mpsc::Receiver<SubmissionGroup>) {
    mpsc::channel(SUBMISSIONS_MAX)
}

/// The result of a call in the session.
enum SessionResult {
    Opened(Result<(), Problem>),
    Committed(Vec<InFlightSegment>, CommitResult),
}

struct UploadResult {
    number: u64,
    result: Result<Result<ReadySegment, Problem>, JoinError>,
}

struct AppendPipeline {
    context: Arc<AppendContext>,
    started: Instant,
    /// Holds requests that arrived before their predecessors.
    sequencer: Sequencer<Submission>,
    /// Queries for predecessors that may have gone to other frontends. `None`: not stored in time.
    predecessors: FuturesUnordered<BoxFuture<'static, Option<ProducerStamp>>>,
    open: OpenSegment,
    schedule: CloseSchedule,
    inline: InlineBudget,
    next_number: u64,
    /// In the order of closing, without the segments that are being committed.
    in_flight: VecDeque<InFlightSegment>,
    uploads: FuturesUnordered<BoxFuture<'static, UploadResult>>,
    /// The start of the last segment commit.
    commit_started: Instant,
    /// `None` during a session call.
    committer: Option<Committer>,
    session_call: Option<BoxFuture<'static, (Committer, SessionResult)>>,
    input_closed: bool,
}

/// Runs until `submissions` is closed and every request has a result.
pub(crate) async fn run_pipeline(
    context: Arc<AppendContext>,
    mut submissions: mpsc::Receiver<SubmissionGroup>,
) {
    let mut pipeline = AppendPipeline::new(context);
    loop {
        let next_timer = pipeline.advance();
        if pipeline.is_done() {
            return;
        }
        let timer = async {
            match next_timer {
                Some(delay) => tokio::time::sleep(delay).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            (committer, result) = completed(&mut pipeline.session_call) => {
                pipeline.session_call = None;
                pipeline.committer = Some(committer);
                pipeline.on_session_result(result, &mut submissions);
            }
            Some(result) = pipeline.uploads.next() => pipeline.on_upload_result(result, &mut submissions),
            Some(stored) = pipeline.predecessors.next() => pipeline.on_predecessor(stored),
            group = submissions.recv(), if !pipeline.input_closed => match group {
                Some(group) => pipeline.accept_groups(group, &mut submissions),
                None => pipeline.input_closed = true,
            },
            () = timer => {}
        }
    }
}

async fn completed<T>(call: &mut Option<BoxFuture<'static, T>>) -> T {
    match call {
        Some(call) => call.await,
        None => std::future::pending().await,
    }
}

impl AppendPipeline {
    fn new(context: Arc<AppendContext>) -> Self {
        let committer = Committer::new(Arc::clone(&context));
        let spread = context.entropy.next_u64();
        let sequencer = Sequencer::new(context.settings.sequence_hold);
        let schedule = CloseSchedule::new(&context.settings);
        let inline = InlineBudget::new(context.settings.inline_bytes_per_second);
        Self {
            context,
            started: Instant::now(),
            sequencer,
            predecessors: FuturesUnordered::new(),
            open: OpenSegment::new(spread),
            schedule,
            inline,
            next_number: 0,
            in_flight: VecDeque::new(),
            uploads: FuturesUnordered::new(),
            commit_started: Instant::now(),
            committer: Some(committer),
            session_call: None,
            input_closed: false,
        }
    }

    fn is_done(&self) -> bool {
        let is_empty = self.open.is_empty() && self.sequencer.is_empty() && self.in_flight.is_empty();
        self.input_closed && is_empty && self.session_call.is_none()
    }

    /// Accepts a group and further small ones that are already queued.
    fn accept_groups(&mut self, first: SubmissionGroup, submissions: &mut mpsc::Receiver<SubmissionGroup>) {
        self.accept_group(first);
        for _ in 0..submissions.len() {
            // A large segment may be due for closing.
            if self.open.fill_level().bytes >= FREE_BYTES {
                return;
            }
            let Ok(group) = submissions.try_recv() else { return };
            self.accept_group(group);
        }
    }

    /// Adds submissions to one segment, if they fit into one.
    fn accept_group(&mut self, group: SubmissionGroup) {
        let needs_upload = group.iter().any(|submission| !submission.content.has_quorum());
        if !self.open.has_room_for(&group) || needs_upload && self.is_inline() {
            self.close();
        }
        group.into_iter().for_each(|submission| self.accept(submission));
    }

    fn accumulate(&mut self, submission: Submission) {
        if !self.open.has_room_for(std::slice::from_ref(&submission)) {
            self.close();
        }
        if self.open.is_empty() {
            self.schedule.opened(self.started.elapsed());
        }
        self.open.push(submission);
        self.schedule.added();
    }

    /// Starts all steps that are possible now. Returns the time until the next timer, if any.
    fn advance(&mut self) -> Option<Duration> {
        let release_after = self.release_expired();
        let close_after = self.close_if_due();
        self.start_uploads();
        self.start_session_call();
        [release_after, close_after].into_iter().flatten().min()
    }

    /// Whether the open segment can be committed without an upload.
    fn is_inline(&self) -> bool {
        let bytes = self.open.object_bytes();
        self.open.has_quorum()
            && bytes <= limits::INLINE_SEGMENT_BYTES_MAX as u64
            && self.inline.allows(self.started.elapsed(), bytes)
    }

    fn earlier_segments(&self) -> EarlierSegments {
        match self.in_flight.is_empty() && self.session_call.is_none() {
            true => EarlierSegments::Acknowledged,
            false => EarlierSegments::InProgress { uploads: self.uploads.len() },
        }
    }

    fn close_if_due(&mut self) -> Option<Duration> {
        if self.is_inline() {
            // While earlier segments are in progress, appends share the next one. It is committed right after them, which
            // is earlier than with an upload.
            let overtakes = self.context.bugs.makes(DeliberateBug::OvertakeUploads);
            if overtakes || self.earlier_segments() == EarlierSegments::Acknowledged {
                self.close();
            }
            return None;
        }
        let waiting = self.in_flight.iter().any(|segment| matches!(segment.stage, Stage::Waiting(_)));
        let slot_free = !waiting && self.uploads.len() < self.context.settings.uploads_max;
        let fill = self.open.fill_level();
        let wait = self.schedule.wait(self.started.elapsed(), fill.bytes, self.earlier_segments());
        match when_to_close(fill, self.context.settings.segment_bytes, wait, slot_free) {
            CloseDecision::Now => self.close(),
            // No further submissions will arrive, so waiting is useless.
            CloseDecision::After(_) if self.input_closed => self.close(),
            CloseDecision::After(rest) => return Some(rest),
            CloseDecision::Wait => {}
        }
        None
    }

    fn close(&mut self) {
        let bytes = self.open.fill_level().bytes;
        let is_inline = self.is_inline();
        let spread = self.context.entropy.next_u64();
        let closed = std::mem::replace(&mut self.open, OpenSegment::new(spread)).close();
        if closed.units.is_empty() {
            return;
        }
        let now = self.started.elapsed();
        let stage = match Stage::of_closed(closed.units, is_inline) {
            Ok(stage) => stage,
            Err(problem) => return self.fail_units(closed.acks, &problem),
        };
        match &stage {
            Stage::Inline(object) => self.inline.spend(now, object.payload.length()),
            _ => self.schedule.closed(now, bytes),
        }
        let number = self.next_number;
        self.next_number += 1;
        let closed_at = Instant::now();
        self.in_flight.push_back(InFlightSegment { number, acks: closed.acks, stage, uploads: 0, closed_at });
    }

    fn start_uploads(&mut self) {
        if !self.context.log_clock.is_known() {
            return;
        }
        let free = self.context.settings.uploads_max.saturating_sub(self.uploads.len());
        let waiting = self.in_flight.iter_mut().filter(|segment| matches!(segment.stage, Stage::Waiting(_)));
        for segment in waiting.take(free) {
            let context = Arc::clone(&self.context);
            let stage = std::mem::replace(&mut segment.stage, Stage::Waiting(Upload::New(Vec::new())));
            let Stage::Waiting(pending) = stage else { continue };
            let causes = Causes::of(segment.causes());
            let span = tracing::info_span!(parent: causes.parent(), "upload", requests = causes.requests().map(display));
            let task: JoinHandle<_> =
                self.context.tasks.spawn(async move { causes.work(span, upload(&context, pending)).await });
            segment.stage = Stage::Uploading(task.abort_handle());
            segment.uploads += 1;
            let number = segment.number;
            self.uploads.push(Box::pin(async move { UploadResult { number, result: task.await } }));
        }
    }

    /// Opens a session if needed; otherwise, commits the segments that are ready.
    fn start_session_call(&mut self) {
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
            let commits = segments.iter().filter_map(InFlightSegment::commit).collect();
            let incarnations = segments.iter().filter_map(InFlightSegment::incarnation).collect();
            let causes = Causes::of(segments.iter().flat_map(InFlightSegment::causes));
            let span = tracing::info_span!(parent: causes.parent(), "commit", requests = causes.requests().map(display));
            let result = causes.work(span, committer.commit(&incarnations, commits)).await;
            (committer, SessionResult::Committed(segments, result))
        }));
    }

    /// Removes and returns the segments that are ready, up to the first one that is not.
    fn take_ready(&mut self) -> Vec<InFlightSegment> {
        let context = &self.context;
        if context.bugs.makes(DeliberateBug::OvertakeUploads) {
            let is_uploaded = |segment: &InFlightSegment| !matches!(segment.stage, Stage::Inline(_));
            self.in_flight.make_contiguous().sort_by_key(is_uploaded);
        }
        let first = self.in_flight.iter_mut().take(limits::COMMIT_SEGMENTS_MAX);
        let ready = first.map(|segment| segment.make_ready(context)).take_while(|is_ready| *is_ready).count();
        let mut segments: Vec<InFlightSegment> = self.in_flight.drain(..ready).collect();
        segments.iter_mut().for_each(|segment| segment.add_arrivals(context));
        if self.context.bugs.makes(DeliberateBug::AcknowledgeBeforeCommit) {
            for ack in segments.iter_mut().flat_map(|segment| std::mem::take(&mut segment.acks)) {
                pretend_accepted(ack, self.context.clock.wall());
            }
        }
        segments
    }

    fn on_upload_result(&mut self, upload: UploadResult, submissions: &mut mpsc::Receiver<SubmissionGroup>) {
        let position = self.in_flight.iter().position(|segment| segment.number == upload.number);
        // The segment has failed with an earlier one.
        let Some(position) = position else { return };
        match upload.result {
            Ok(Ok(uploaded)) => self.in_flight[position].stage = Stage::Ready(uploaded),
            Ok(Err(problem)) => self.fail_from(position, &problem, submissions),
            Err(error) => {
                tracing::error!(%error, "upload task failed");
                let problem = Problem::new(ErrorCode::ObjectStoreUnavailable, "segment upload failed");
                self.fail_from(position, &problem, submissions);
            }
        }
    }

    fn on_session_result(
        &mut self,
        result: SessionResult,
        submissions: &mut mpsc::Receiver<SubmissionGroup>,
    ) {
        match result {
            SessionResult::Opened(Ok(())) => {}
            SessionResult::Opened(Err(problem)) => self.fail_from(0, &problem, submissions),
            SessionResult::Committed(segments, CommitResult::Decided(outcomes)) => {
                self.decided(segments, outcomes, submissions);
            }
            SessionResult::Committed(segments, CommitResult::NotDone(problem)) => {
                segments.into_iter().for_each(|segment| self.fail(segment, &problem));
                self.fail_from(0, &problem, submissions);
            }
            SessionResult::Committed(segments, CommitResult::Unknown) => {
                segments.into_iter().for_each(|segment| self.fail(segment, &outcome_unknown()));
                self.fail_from(0, &not_sent("has an unknown outcome"), submissions);
            }
        }
    }

    /// Completes the units of committed segments.
    ///
    /// Segments whose id was too old, or that the metadata nodes did not store themselves, are uploaded and keep their
    /// position. If one fails permanently, all later segments that are not committed fail too.
    fn decided(
        &mut self,
        segments: Vec<InFlightSegment>,
        outcomes: Vec<SegmentOutcome>,
        submissions: &mut mpsc::Receiver<SubmissionGroup>,
    ) {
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
            self.fail_from(0, &not_sent("failed"), submissions);
        }
        for segment in refused.into_iter().rev() {
            self.in_flight.push_front(segment);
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
            self.inline.refused(self.started.elapsed());
        }
        if ready.inline {
            self.schedule.closed(self.started.elapsed(), ready.object.payload.length());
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
                self.inline.accepted();
            } else {
                let appends = segment.acks.iter().map(|ack| ack.requests.len()).sum();
                self.schedule.committed(self.started.elapsed(), self.commit_started.elapsed(), appends);
            }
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
                released.extend(self.sequencer.decided(stamp, &outcome));
            }
            ack.decided(outcome);
        }
        released.into_iter().for_each(|submission| self.accumulate(submission));
    }

    fn fail(&mut self, segment: InFlightSegment, problem: &Problem) {
        if let Stage::Uploading(task) = &segment.stage {
            task.abort();
        }
        self.fail_units(segment.acks, problem);
    }

    fn fail_units(&mut self, acks: Vec<UnitAck>, problem: &Problem) {
        for ack in acks {
            if let Some(stamp) = &ack.producer {
                self.sequencer.failed(stamp, problem);
            }
            ack.failed(problem);
        }
    }

    /// Fails a segment and all later submissions: closed segments, the open segment and the queue. Submissions that are
    /// held for a predecessor stay held.
    fn fail_from(
        &mut self,
        position: usize,
        problem: &Problem,
        submissions: &mut mpsc::Receiver<SubmissionGroup>,
    ) {
        for segment in self.in_flight.split_off(position) {
            self.fail(segment, problem);
        }
        let spread = self.context.entropy.next_u64();
        let open = std::mem::replace(&mut self.open, OpenSegment::new(spread));
        self.fail_units(open.close().acks, problem);
        // Only the groups that are queued now: later ones may have been sent after these results.
        for _ in 0..submissions.len() {
            let Ok(group) = submissions.try_recv() else { return };
            for submission in group {
                let _ = submission.reply.send(Err(problem.clone()));
            }
        }
    }
}
