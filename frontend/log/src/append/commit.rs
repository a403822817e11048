//! Sends numbered segment commits in a session with the metadata cluster, one at a time.
//!
//! | result of an attempt | meaning |
//! |---|---|
//! | reply | decided; the next commit has the next number |
//! | no response, or an error with possible side effects | unknown: retried with the same number |
//! | an error without side effects, or not sent | this attempt had no effect; an earlier one may have had |
//! | `session_expired` on the first attempt | no effect: a new session is opened |
//! | `session_expired` or `stale_incarnation` after an unknown attempt | permanently unknown |
//!
//! Design: `docs/dev/design/append.md`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::id::Incarnation;
use carnax_core::object_key::SegmentKey;
use carnax_core::problem::Problem;
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_frontend_base::metadata_client::Retries;
use carnax_platform::rpc::CallError;
use carnax_rpc::{CommitSegments, SegmentCommit, SegmentOutcome};
use tokio::time::Instant;

use super::context::AppendContext;
use super::session::{Session, is_worth_retrying};

/// Sends segment commits.
#[derive(Debug)]
pub(crate) struct Committer {
    context: Arc<AppendContext>,
    session: Option<Session>,
}

/// The result of a segment commit.
#[derive(Debug)]
pub(crate) enum CommitResult {
    /// One outcome per segment.
    Decided(Vec<SegmentOutcome>),
    /// It had no effect and will have none.
    NotDone(Problem),
    /// It may have taken effect. The session is closed.
    Unknown,
}

/// The result of one attempt.
enum Attempt {
    Finished(CommitResult),
    Retry(CallError),
    /// The session has expired, and no earlier attempt can have taken effect.
    OpenSession(CallError),
}

impl Committer {
    pub(crate) fn new(context: Arc<AppendContext>) -> Self {
        Self { context, session: None }
    }

    /// Opens a session if there is none, so that the incarnation and the log time are known before the first upload.
    ///
    /// # Errors
    /// `no_quorum` if no metadata node opened a session in time.
    pub(crate) async fn open(&mut self) -> Result<(), Problem> {
        self.open_until(Instant::now() + self.context.settings.commit_deadline).await
    }

    async fn open_until(&mut self, end: Instant) -> Result<(), Problem> {
        if self.session.is_none() || !self.context.log_clock.is_known() {
            self.session = Some(self.context.open_session(end).await?.into());
        }
        Ok(())
    }

    /// Commits segments, with retries until the commit deadline.
    ///
    /// `incarnations` are those under which the segments were uploaded. The state machine looks for objects under the
    /// incarnation of the session, so segments of another one must not be committed.
    ///
    /// Cancellation: must not be dropped before it completes. The outcome would be unknown and the number would be
    /// reused.
    pub(crate) async fn commit(
        &mut self,
        incarnations: &BTreeSet<Incarnation>,
        segments: Vec<SegmentCommit>,
    ) -> CommitResult {
        let started = Instant::now();
        let end = started + self.context.settings.commit_deadline;
        let mut retries = Retries::new("segment commit", 2);
        let mut may_be_done = false;
        self.cache_inline_segments(incarnations, &segments);

        // Only here: all attempts of a commit with an unknown outcome need the same session.
        self.session = self.context.take_unused_session().or(self.session);
        loop {
            if let Err(problem) = self.open_until(end).await {
                return CommitResult::NotDone(problem);
            }
            let Some(session) = self.session else { continue };
            if incarnations.iter().any(|incarnation| *incarnation != session.incarnation) {
                return self.finish(CommitResult::NotDone(Problem::new(
                    ErrorCode::StaleIncarnation,
                    "cluster restored after the records were uploaded",
                )));
            }
            let attempt = self.try_commit(session, segments.clone(), end, &mut may_be_done).await;
            let error = match attempt {
                Attempt::Finished(result) => {
                    self.context.metrics.commit_seconds.observe(started.elapsed().as_secs_f64());
                    return self.finish(result);
                }
                Attempt::OpenSession(error) => {
                    self.session = None;
                    error
                }
                Attempt::Retry(error) => error,
            };
            tracing::debug!(%error, number = %session.next, may_be_done, "segment commit failed, retrying");
            if let Err(problem) = retries.wait_after(error, end).await {
                let result = if may_be_done { CommitResult::Unknown } else { CommitResult::NotDone(problem) };
                return self.finish(result);
            }
        }
    }

    /// Caches the segments before their commit, because a reader can learn of them before this task does.
    fn cache_inline_segments(&self, incarnations: &BTreeSet<Incarnation>, segments: &[SegmentCommit]) {
        // Segments of several incarnations are never committed.
        let Some(&incarnation) = incarnations.first() else { return };
        for SegmentCommit { segment, content, .. } in segments {
            if let Some(object) = content {
                self.context
                    .cache
                    .insert_inline_segment(SegmentKey::appended(incarnation, *segment), object.clone());
            }
        }
    }

    async fn try_commit(
        &mut self,
        session: Session,
        segments: Vec<SegmentCommit>,
        end: Instant,
        may_be_done: &mut bool,
    ) -> Attempt {
        let Session { id, incarnation, next } = session;
        let commit = CommitSegments { incarnation, session: id, number: next, segments };
        let timeout = end.duration_since(Instant::now()).min(self.context.try_timeout);
        let timeout = timeout.max(Duration::from_millis(1));
        let error = match self.context.client.try_commit(commit, timeout).await {
            Ok(reply) => {
                self.context.log_clock.update(incarnation, reply.log_time, self.context.clock.as_ref());
                self.session = Some(Session { next: next.next(), ..session });
                return Attempt::Finished(CommitResult::Decided(reply.outcomes));
            }
            Err(error) => error,
        };
        if self.context.bugs.makes(DeliberateBug::TakeUnknownForFailure)
            && error.code().side_effects() == SideEffects::Possible
        {
            self.session = None;
            return Attempt::Finished(CommitResult::NotDone(Problem::new(ErrorCode::NoQuorum, &error)));
        }
        classify(error, may_be_done)
    }

    /// Closes the session after an unknown outcome or if the incarnation has changed.
    fn finish(&mut self, result: CommitResult) -> CommitResult {
        match &result {
            CommitResult::Unknown => {
                tracing::warn!("segment commit outcome unknown, closing session");
                self.context.metrics.sessions_abandoned.inc();
                self.session = None;
            }
            CommitResult::NotDone(problem) if problem.code == ErrorCode::StaleIncarnation => {
                self.session = None;
                self.context.log_clock.reset();
            }
            CommitResult::NotDone(_) | CommitResult::Decided(_) => {}
        }
        result
    }
}

/// Interprets a failed attempt. `may_be_done`: whether this or an earlier attempt may have taken effect.
fn classify(error: CallError, may_be_done: &mut bool) -> Attempt {
    let problem = match error {
        CallError::NotSent { .. } => return Attempt::Retry(error),
        CallError::NoAnswer { .. } => {
            *may_be_done = true;
            return Attempt::Retry(error);
        }
        CallError::Refused(problem) => problem,
    };
    match problem.code {
        // The number was used or skipped, so the session cannot continue.
        ErrorCode::StaleCommitNumber => Attempt::Finished(CommitResult::Unknown),
        code if code.side_effects() == SideEffects::Possible => {
            *may_be_done = true;
            Attempt::Retry(CallError::Refused(problem))
        }
        _ if is_worth_retrying(&problem) => Attempt::Retry(CallError::Refused(problem)),
        _ if *may_be_done => Attempt::Finished(CommitResult::Unknown),
        ErrorCode::SessionExpired => Attempt::OpenSession(CallError::Refused(problem)),
        _ => Attempt::Finished(CommitResult::NotDone(problem)),
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::problem::Reason;

    use super::*;

    fn refused(code: ErrorCode) -> CallError {
        CallError::Refused(Problem::new(code, "test"))
    }

    fn no_answer() -> CallError {
        CallError::NoAnswer { address: "a:1".to_owned(), call: "CommitSegments", reason: "test".to_owned() }
    }

    #[test]
    fn a_commit_definitely_failed_only_if_no_attempt_was_unknown() {
        let mut may_be_done = false;
        assert!(matches!(classify(refused(ErrorCode::NotLeader), &mut may_be_done), Attempt::Retry(_)));
        assert!(matches!(classify(refused(ErrorCode::NoQuorum), &mut may_be_done), Attempt::Retry(_)));
        let expired = classify(refused(ErrorCode::SessionExpired), &mut may_be_done);
        assert!(matches!(expired, Attempt::OpenSession(_)));
        let stale = classify(refused(ErrorCode::StaleIncarnation), &mut may_be_done);
        assert!(matches!(stale, Attempt::Finished(CommitResult::NotDone(_))));
        let fenced = || CallError::Refused(Problem::because(Reason::ClusterFenced));
        assert!(matches!(classify(fenced(), &mut may_be_done), Attempt::Finished(CommitResult::NotDone(_))));
        assert!(matches!(classify(fenced(), &mut true), Attempt::Finished(CommitResult::Unknown)));
        assert!(!may_be_done);

        assert!(matches!(classify(no_answer(), &mut may_be_done), Attempt::Retry(_)));
        assert!(may_be_done);
        for code in [ErrorCode::SessionExpired, ErrorCode::StaleIncarnation, ErrorCode::TooLarge] {
            let attempt = classify(refused(code), &mut may_be_done);
            assert!(matches!(attempt, Attempt::Finished(CommitResult::Unknown)), "{code}");
        }
        assert!(matches!(classify(refused(ErrorCode::NotLeader), &mut may_be_done), Attempt::Retry(_)));
        assert!(may_be_done, "the earlier attempt may still have taken effect");
    }
}
