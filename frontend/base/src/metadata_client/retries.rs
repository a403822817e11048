//! When a call is repeated, and which of its failures the caller gets in the end.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::Backoff;
use carnax_platform::rpc::CallError;
use tokio::time::Instant;

use super::failure::names_cause;

const BACKOFF: Backoff = Backoff { first: Duration::from_millis(20), max: Duration::from_millis(500) };

/// The retries of a call. Delays start after each node has been tried once.
#[derive(Debug)]
pub struct Retries {
    call: &'static str,
    immediate_retries: usize,
    delays: u32,
    /// The last of the failures that say the most.
    kept: Option<CallError>,
}

/// How much a failure says about its cause, least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Detail {
    /// A follower has referred to the leader.
    Referral,
    NoAnswer,
    Refusal,
    Cause,
}

impl Retries {
    pub fn new(call: &'static str, nodes: usize) -> Self {
        Self { call, immediate_retries: nodes.saturating_sub(1), delays: 0, kept: None }
    }

    /// Waits before the attempt that follows `error`.
    ///
    /// # Errors
    /// There is no time for another attempt before `end`. Attempts go round all nodes, so the last one seldom knows the cause. The
    /// error is the last refusal that has named one, or else `no_quorum`.
    pub async fn wait_after(&mut self, error: CallError, end: Instant) -> Result<(), Problem> {
        let kept = self.kept.take().filter(|kept| detail(kept) > detail(&error)).unwrap_or(error);
        if !self.wait_until(end).await {
            return Err(self.problem(kept));
        }
        self.kept = Some(kept);
        Ok(())
    }

    async fn wait_until(&mut self, end: Instant) -> bool {
        if self.immediate_retries > 0 {
            self.immediate_retries -= 1;
            return Instant::now() < end;
        }
        self.delays += 1;
        let delay = BACKOFF.delay(self.delays);
        if Instant::now() + delay >= end {
            return false;
        }
        tokio::time::sleep(delay).await;
        true
    }

    fn problem(&self, error: CallError) -> Problem {
        match error {
            CallError::Refused(problem) if names_cause(&problem) => problem,
            error => {
                let detail = format!("{} failed on all metadata nodes: {error}", self.call);
                Problem::new(ErrorCode::NoQuorum, detail).with(|facts| facts.retry_after_seconds = Some(1))
            }
        }
    }
}

fn detail(error: &CallError) -> Detail {
    match error {
        CallError::Refused(problem) if names_cause(problem) => Detail::Cause,
        CallError::Refused(problem) if problem.code == ErrorCode::NotLeader => Detail::Referral,
        CallError::Refused(_) => Detail::Refusal,
        CallError::NotSent { .. } | CallError::NoAnswer { .. } => Detail::NoAnswer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error of a call whose attempts fail in this order.
    async fn outcome(errors: &[CallError]) -> Problem {
        let mut retries = Retries::new("Test", 3);
        let (last, earlier) = errors.split_last().unwrap();
        for error in earlier {
            retries.wait_after(error.clone(), Instant::now() + Duration::from_secs(60)).await.unwrap();
        }
        retries.wait_after(last.clone(), Instant::now()).await.unwrap_err()
    }

    fn refusal(code: ErrorCode) -> CallError {
        Problem::new(code, "why").into()
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_not_replaced_by_a_later_failure_that_says_less() {
        let unsent = CallError::NotSent { address: "a:1".to_owned(), reason: "refused".to_owned() };
        let referral = refusal(ErrorCode::NotLeader);

        for code in [ErrorCode::DiskFull, ErrorCode::ClockUncertain] {
            let errors = [refusal(code), refusal(ErrorCode::NoQuorum), unsent.clone(), referral.clone()];
            assert_eq!(outcome(&errors).await, Problem::new(code, "why"));
        }
        let errors = [refusal(ErrorCode::DiskFull), refusal(ErrorCode::ClockUncertain)];
        assert_eq!(outcome(&errors).await.code, ErrorCode::ClockUncertain);

        let problem = outcome(&[refusal(ErrorCode::Unavailable), unsent.clone(), referral.clone()]).await;
        assert_eq!(problem.to_string(), "no_quorum: Test failed on all metadata nodes: unavailable: why");
        assert!(outcome(&[unsent, referral]).await.detail.ends_with("a:1: refused"));
    }
}
