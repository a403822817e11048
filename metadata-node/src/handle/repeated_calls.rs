//! Answers a batch of the calls that idle consumers repeat, with the handlers of the single calls.
//!
//! Design: `docs/dev/design/idle-consumers.md`.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::{CallsRepeated, REPEATED_CALLS_MAX, RepeatCalls, RepeatedCall, RepeatedReply};
use futures::future::join_all;

use super::Handle;

impl Handle {
    pub(crate) async fn repeat_calls(
        &self,
        RepeatCalls { calls }: RepeatCalls,
    ) -> Result<CallsRepeated, Problem> {
        self.counted(self.check_leadership())?;
        if calls.len() > REPEATED_CALLS_MAX {
            let detail = format!("too many repeated calls: {}, limit {REPEATED_CALLS_MAX}", calls.len());
            return self.counted(Err(Problem::new(ErrorCode::TooLarge, detail)));
        }

        // Concurrent linearizable reads share their round of Raft.
        let replies = join_all(calls.into_iter().map(|call| self.repeat_call(call))).await;
        Ok(CallsRepeated { replies })
    }

    async fn repeat_call(&self, call: RepeatedCall) -> Option<RepeatedReply> {
        match call {
            RepeatedCall::Heartbeat(call) => RepeatedReply::from_assignment(self.heartbeat(call).await.ok()?),
            RepeatedCall::QueueHeartbeat(call) => {
                RepeatedReply::from_assignment(self.heartbeat_queue(call).await.ok()?)
            }
            RepeatedCall::ClassicHeartbeat(call) => {
                self.heartbeat_classic_group(call).await.ok().map(RepeatedReply::ClassicHeartbeat)
            }
            RepeatedCall::Commit(call) => {
                self.confirm_unchanged(&call).await.ok()?.then_some(RepeatedReply::CommitUnchanged)
            }
        }
    }
}
