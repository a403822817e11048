//! The task that takes every unit from the open segment to its acknowledgement. This file has its state and its event loop;
//! each module adds one job.
//!
//! Design: `docs/dev/design/append.md`.

mod commits;
mod failure;
mod held;
mod open;
mod outcomes;
mod savings;
mod uploads;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use carnax_rpc::ProducerStamp;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::commits::SessionResult;
use self::uploads::UploadResult;
use super::accumulate::OpenSegment;
use super::allowance::ClaimError;
use super::commit::Committer;
use super::context::AppendContext;
use super::in_flight::InFlightSegment;
use super::schedule::close::CloseSchedule;
use super::schedule::inline_budget::{self, InlineBudget};
use super::sequence::Sequencer;
use super::submission::{Submission, SubmissionGroup};

/// Submission groups that wait for the pipeline. Their bytes are limited by the memory for appends.
const SUBMISSIONS_MAX: usize = 4_096;

/// The input channel of the pipeline.
pub fn submissions() -> (mpsc::Sender<SubmissionGroup>, mpsc::Receiver<SubmissionGroup>) {
    mpsc::channel(SUBMISSIONS_MAX)
}

struct AppendPipeline {
    context: Arc<AppendContext>,
    submissions: mpsc::Receiver<SubmissionGroup>,
    started: Instant,
    /// Holds requests that arrived before their predecessors.
    sequencer: Sequencer<Submission>,
    /// Queries for predecessors that may have gone to other frontends. `None`: not stored in time.
    predecessors: FuturesUnordered<BoxFuture<'static, Option<ProducerStamp>>>,
    open: OpenSegment,
    /// Small appends that wait for no upload. The three open segments share no subject.
    small: OpenSegment,
    small_closed_at: Duration,
    /// Small appends that follow an upload in progress.
    following: OpenSegment,
    schedule: CloseSchedule,
    /// The claim of the start allowance, while it is in progress. A frontend tries it once.
    allowance: Option<BoxFuture<'static, Result<(), ClaimError>>>,
    has_claimed_allowance: bool,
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
                    pipeline.on_session_result(result);
                }
                Some(result) = pipeline.uploads.next() => pipeline.on_upload_result(result),
                Some(stored) = pipeline.predecessors.next() => pipeline.on_predecessor(stored),
                claimed = completed(&mut pipeline.allowance) => pipeline.on_allowance(claimed),
                group = pipeline.submissions.recv(), if !pipeline.input_closed => match group {
                    Some(group) => pipeline.accept_groups(group),
                    None => pipeline.input_closed = true,
                },
                () = timer => {}
            }
        }
    })
}

async fn completed<T>(call: &mut Option<BoxFuture<'static, T>>) -> T {
    match call {
        Some(call) => call.await,
        None => std::future::pending().await,
    }
}

impl AppendPipeline {
    fn new(context: Arc<AppendContext>, submissions: mpsc::Receiver<SubmissionGroup>) -> Self {
        let committer = Committer::new(Arc::clone(&context));
        let spread = context.entropy.next_u64();
        let sequencer = Sequencer::new(context.settings.sequence_hold);
        let schedule = CloseSchedule::new(&context.settings);
        let inline_rate = context.settings.inline_bytes_per_second.unwrap_or(inline_budget::BYTES_PER_SECOND);
        Self {
            context,
            submissions,
            started: Instant::now(),
            sequencer,
            predecessors: FuturesUnordered::new(),
            open: OpenSegment::new(spread),
            small: OpenSegment::new(spread),
            small_closed_at: Duration::ZERO,
            following: OpenSegment::new(spread),
            schedule,
            allowance: None,
            has_claimed_allowance: false,
            inline: InlineBudget::new(inline_rate),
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
        let is_empty = self.open.is_empty()
            && self.small.is_empty()
            && self.following.is_empty()
            && self.sequencer.is_empty()
            && self.in_flight.is_empty();
        self.input_closed && is_empty && self.session_call.is_none()
    }

    /// Starts all steps that are possible now. Returns the time until the next timer, if any.
    fn advance(&mut self) -> Option<Duration> {
        let release_after = self.release_expired();
        let close_small_after = self.close_small_if_due();
        let close_after = self.close_open_if_due();
        self.start_uploads();
        self.start_session_call();
        [release_after, close_small_after, close_after].into_iter().flatten().min()
    }
}
