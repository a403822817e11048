//! Batches of repeated calls, which are counted and can be lost.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use carnax_core::problem::Problem;
use carnax_metadata_state::{answer, is_commit_unchanged};
use carnax_platform::rpc::Router;
use carnax_rpc::{CallsRepeated, RepeatCalls, RepeatedCall, RepeatedReply};

use super::{FakeMetadata, Inner, classic_groups};

#[derive(Default)]
pub(super) struct Batches {
    counts: Mutex<BatchCounts>,
    are_lost: AtomicBool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BatchCounts {
    pub batches: usize,
    /// The calls that the batches have answered.
    pub replies: usize,
}

impl FakeMetadata {
    /// Returns the counts since the last call.
    pub fn take_batch_counts(&self) -> BatchCounts {
        std::mem::take(&mut self.inner.batches.counts.lock().unwrap())
    }

    /// Answers no batch from now on.
    pub fn lose_batches(&self) {
        self.inner.batches.are_lost.store(true, Ordering::SeqCst);
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    let inner = Arc::clone(inner);
    router.unary(move |request: RepeatCalls| {
        let inner = Arc::clone(&inner);
        async move { repeat_calls(&inner, request).await }
    })
}

async fn repeat_calls(inner: &Inner, request: RepeatCalls) -> Result<CallsRepeated, Problem> {
    inner.check_quorum()?;
    inner.batches.counts.lock().unwrap().batches += 1;
    if inner.batches.are_lost.load(Ordering::SeqCst) {
        std::future::pending::<()>().await;
    }

    let mut replies = Vec::new();
    for call in request.calls {
        replies.push(repeat_call(inner, call).await);
    }
    inner.batches.counts.lock().unwrap().replies += replies.iter().flatten().count();
    Ok(CallsRepeated { replies })
}

async fn repeat_call(inner: &Inner, call: RepeatedCall) -> Option<RepeatedReply> {
    match call {
        RepeatedCall::Heartbeat(call) => RepeatedReply::from_assignment(inner.heartbeat(call).await.ok()?),
        RepeatedCall::QueueHeartbeat(call) => {
            RepeatedReply::from_assignment(answer::queue_assignment(&inner.log().state, &call).ok()?)
        }
        RepeatedCall::ClassicHeartbeat(call) => {
            classic_groups::heartbeat(&inner.log().state, &call).ok().map(RepeatedReply::ClassicHeartbeat)
        }
        RepeatedCall::Commit(call) => {
            let log = inner.log();
            is_commit_unchanged(&log.state, &call, log.time).then_some(RepeatedReply::CommitUnchanged)
        }
    }
}
