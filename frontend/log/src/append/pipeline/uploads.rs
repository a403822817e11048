//! Starts the uploads of closed segments, in the order of closing and within the upload slots.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_platform::requests::Causes;
use tokio::task::{JoinError, JoinHandle};

use super::AppendPipeline;
use crate::append::in_flight::Stage;
use crate::append::upload::{ReadySegment, Upload, upload};

pub(super) struct UploadResult {
    number: u64,
    result: Result<Result<ReadySegment, Problem>, JoinError>,
}

impl AppendPipeline {
    pub(super) fn start_uploads(&mut self) {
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

    pub(super) fn on_upload_result(&mut self, upload: UploadResult) {
        let position = self.in_flight.iter().position(|segment| segment.number == upload.number);
        // The segment has failed with an earlier one.
        let Some(position) = position else { return };
        match upload.result {
            Ok(Ok(uploaded)) => self.in_flight[position].stage = Stage::Ready(uploaded),
            Ok(Err(problem)) => self.fail_upload(position, &problem),
            Err(error) => {
                tracing::error!(%error, "upload task failed");
                let problem = Problem::new(ErrorCode::ObjectStoreUnavailable, "segment upload failed");
                self.fail_upload(position, &problem);
            }
        }
    }
}
