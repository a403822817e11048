//! The closed segments on their way to a commit: it starts their uploads, and commits them in the order of closing.

use std::collections::VecDeque;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_platform::requests::Causes;
use futures::StreamExt;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::FuturesUnordered;
use tokio::task::JoinError;

use super::commit::{CommitResult, Committer};
use super::context::AppendContext;
use super::flush_policy::EarlierUploads;
use super::in_flight::{InFlightSegment, Stage};
use super::subjects::Subjects;
use super::upload::{ReadySegment, Upload, upload};

/// The closed segments that are not acknowledged.
pub(super) struct SegmentQueue {
    context: Arc<AppendContext>,
    /// In the order of closing, without the segments that are being committed.
    pub(super) segments: VecDeque<InFlightSegment>,
    uploads: FuturesUnordered<BoxFuture<'static, UploadResult>>,
    /// `None` during a call: the session has one at a time.
    committer: Option<Committer>,
    session_call: Option<BoxFuture<'static, (Committer, Event)>>,
    /// The number of uploaded segments in the call.
    committing_uploads: usize,
}

/// The end of an upload or of a call in the session.
pub(super) enum Event {
    /// Segments may have become ready for the next step.
    Progressed,
    /// The upload of the segment at this position has failed.
    UploadFailed(usize, Problem),
    SessionFailed(Problem),
    Committed(Vec<InFlightSegment>, CommitResult),
}

struct UploadResult {
    number: u64,
    result: Result<Result<ReadySegment, Problem>, JoinError>,
}

impl SegmentQueue {
    pub(super) fn new(context: Arc<AppendContext>) -> Self {
        Self {
            committer: Some(Committer::new(Arc::clone(&context))),
            context,
            segments: VecDeque::new(),
            uploads: FuturesUnordered::new(),
            session_call: None,
            committing_uploads: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.segments.is_empty() && !self.is_committing()
    }

    pub(super) fn is_committing(&self) -> bool {
        self.session_call.is_some()
    }

    /// Whether a segment that waits for its commit shares a subject with these.
    pub(super) fn has_segment_with(&self, subjects: &Subjects) -> bool {
        self.segments.iter().any(|segment| subjects.overlaps(&segment.subjects))
    }

    /// As [`has_segment_with`](Self::has_segment_with), without the inline segments.
    pub(super) fn has_upload_with(&self, subjects: &Subjects) -> bool {
        self.segments.iter().any(|segment| !segment.is_inline() && subjects.overlaps(&segment.subjects))
    }

    pub(super) fn earlier_uploads(&self) -> EarlierUploads {
        let queued = self.segments.iter().filter(|segment| !segment.is_inline()).count();
        let has_waiting = self.segments.iter().any(|segment| matches!(segment.stage, Stage::Waiting(_)));
        EarlierUploads {
            unacknowledged: queued + self.committing_uploads,
            has_free_slot: !has_waiting && self.uploads.len() < self.context.settings.uploads_max,
        }
    }

    /// Starts uploads in the order of closing, within the upload slots.
    pub(super) fn start_uploads(&mut self) {
        if !self.context.log_clock.is_known() {
            return;
        }

        let free = self.context.settings.uploads_max.saturating_sub(self.uploads.len());
        let waiting = self.segments.iter_mut().filter(|segment| matches!(segment.stage, Stage::Waiting(_)));
        for segment in waiting.take(free) {
            let stage = std::mem::replace(&mut segment.stage, Stage::Waiting(Upload::New(Vec::new())));
            let Stage::Waiting(pending) = stage else { continue };

            let context = Arc::clone(&self.context);
            let causes = Causes::of(segment.causes());
            let span = tracing::info_span!(parent: causes.parent(), "upload", requests = causes.requests().map(display));
            let task =
                self.context.tasks.spawn(async move { causes.work(span, upload(&context, pending)).await });

            segment.stage = Stage::Uploading(task.abort_handle());
            segment.uploads += 1;
            let number = segment.number;
            self.uploads.push(Box::pin(async move { UploadResult { number, result: task.await } }));
        }
    }

    /// Opens a session if needed; otherwise, commits the segments that are ready.
    pub(super) fn start_session_call(&mut self) {
        if self.segments.is_empty() {
            return;
        }
        let Some(mut committer) = self.committer.take() else { return };

        if !self.context.log_clock.is_known() {
            self.session_call = Some(Box::pin(async move {
                let event = committer.open().await.map_or_else(Event::SessionFailed, |()| Event::Progressed);
                (committer, event)
            }));
            return;
        }

        let segments = self.take_ready();
        if segments.is_empty() {
            self.committer = Some(committer);
            return;
        }

        self.committing_uploads = segments.iter().filter(|segment| segment.uploads > 0).count();
        self.session_call = Some(Box::pin(async move {
            let commit = segments.iter().filter_map(InFlightSegment::commit).collect();
            let incarnations = segments.iter().filter_map(InFlightSegment::incarnation).collect();
            let causes = Causes::of(segments.iter().flat_map(InFlightSegment::causes));
            let span = tracing::info_span!(parent: causes.parent(), "commit", requests = causes.requests().map(display));
            let result = causes.work(span, committer.commit(&incarnations, commit)).await;
            (committer, Event::Committed(segments, result))
        }));
    }

    /// Removes and returns the segments that are ready, up to the first one that is not, and the later small ones that
    /// share no subject with those that they pass, as far as they fit into one command.
    fn take_ready(&mut self) -> Vec<InFlightSegment> {
        let context = &self.context;
        let mut ready = Vec::new();
        let mut passed = 0;
        let mut room = limits::COMMIT_BYTES_MAX;

        // Offsets follow the order of the commit, so a segment normally waits for all earlier ones. The first
        // `passed` segments stay behind. An inline segment may overtake them, so that it does not depend on
        // the object store, but only if it shares no partition, producer or group with any of them. An inline
        // segment that has to wait joins them, and holds back its own successors.
        while passed < self.segments.len() && ready.len() < limits::COMMIT_SEGMENTS_MAX {
            let segment = &self.segments[passed];
            let follows = |earlier: &InFlightSegment| segment.subjects.overlaps(&earlier.subjects);
            let is_next = passed == 0 || segment.is_inline() && !self.segments.range(..passed).any(follows);

            // A full commit ends the search: the next commit continues here. The first segment is always
            // taken, so that its size cannot stop the pipeline.
            let bytes = segment.commit_bytes;
            if is_next && bytes > room && !ready.is_empty() {
                break;
            }

            if is_next && self.segments[passed].make_ready(context) {
                room = room.saturating_sub(bytes);
                ready.extend(self.segments.remove(passed));
            } else {
                passed += 1;
            }
        }

        ready.iter_mut().for_each(|segment| segment.add_arrivals(context));
        ready
    }

    /// Waits for the next event; `None` if no upload or call is in progress. Dropping the future loses nothing.
    pub(super) async fn next_event(&mut self) -> Option<Event> {
        tokio::select! {
            biased;
            Some((committer, event)) = OptionFuture::from(self.session_call.as_mut()) => {
                self.session_call = None;
                self.committer = Some(committer);
                self.committing_uploads = 0;
                Some(event)
            }
            Some(upload) = self.uploads.next() => Some(self.end_upload(upload)),
            else => None,
        }
    }

    fn end_upload(&mut self, upload: UploadResult) -> Event {
        let position = self.segments.iter().position(|segment| segment.number == upload.number);
        // The segment has failed with an earlier one.
        let Some(position) = position else { return Event::Progressed };

        match upload.result {
            Ok(Ok(uploaded)) => {
                self.segments[position].stage = Stage::Ready(uploaded);
                Event::Progressed
            }
            Ok(Err(problem)) => Event::UploadFailed(position, problem),
            Err(error) => {
                tracing::error!(%error, "upload task failed");
                let problem = Problem::new(ErrorCode::ObjectStoreUnavailable, "segment upload failed");
                Event::UploadFailed(position, problem)
            }
        }
    }
}
