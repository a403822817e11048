//! What the failure of a call says about its effect, and about another attempt.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_platform::rpc::CallError;

#[derive(Debug, Clone)]
pub enum CommandError {
    /// The command had no effect and will have none.
    NotDone(Problem),
    /// A retry was rejected after an attempt with an unknown outcome, which may have taken effect.
    RefusedRetry(Problem),
    /// The command may have taken effect or may still take effect.
    Unknown(Problem),
}

impl CommandError {
    pub fn into_problem(self) -> Problem {
        match self {
            Self::NotDone(problem) | Self::RefusedRetry(problem) | Self::Unknown(problem) => problem,
        }
    }
}

impl From<Problem> for CommandError {
    fn from(problem: Problem) -> Self {
        Self::NotDone(problem)
    }
}

impl From<CommandError> for Problem {
    fn from(error: CommandError) -> Self {
        error.into_problem()
    }
}

/// Whether every node would refuse the call. Only the state gives reasons: an overloaded node uses the same codes without
/// one.
pub(super) fn is_final(problem: &Problem) -> bool {
    !is_node_error(problem.code) || problem.has_reason()
}

/// The error of a command after its last attempt. A refusal that names what it waits for, such as a transaction or the sweep of
/// a queue, comes from the state, so the nodes work.
pub(super) fn not_done_in_time(call: &str, error: CallError) -> Problem {
    match error {
        CallError::Refused(problem)
            if problem.code == ErrorCode::TooManyRequests
                && (problem.facts.topic.is_some() || problem.facts.expected.is_some()) =>
        {
            problem
        }
        error => no_quorum(call, &error),
    }
}

pub(super) fn describe_refusal(error: CallError) -> CallError {
    match error {
        CallError::Refused(problem) => CallError::Refused(problem.described()),
        error => error,
    }
}

/// Whether the state has no room for a command.
pub fn is_at_limit(problem: &Problem) -> bool {
    matches!(problem.reason(), Some(Reason::LimitReached | Reason::ShareUsedUp))
}

/// Whether an error is caused by the state of the node, so that another node may succeed.
pub fn is_node_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeader
            | ErrorCode::NoQuorum
            | ErrorCode::Unavailable
            | ErrorCode::Draining
            | ErrorCode::OutcomeUnknown
            | ErrorCode::TooManyRequests
            | ErrorCode::DiskFull
            | ErrorCode::ClockUncertain
    )
}

pub fn no_quorum(call: &str, error: &CallError) -> Problem {
    Problem::new(ErrorCode::NoQuorum, format!("{call} failed on all metadata nodes; last error: {error}"))
        .with(|facts| facts.retry_after_seconds = Some(1))
}
