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

/// Whether a refusal that was worth a retry tells a client more than `no_quorum`: it has a code for its cause, or names what it
/// waits for, such as a transaction or the sweep of a queue.
pub(super) fn names_cause(problem: &Problem) -> bool {
    if problem.code == ErrorCode::TooManyRequests {
        return problem.facts.topic.is_some() || problem.facts.expected.is_some();
    }
    is_node_error(problem.code) && !is_general(problem.code)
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
    is_general(code) || matches!(code, ErrorCode::DiskFull | ErrorCode::ClockUncertain)
}

/// Whether a code says only that a node cannot serve the call now.
fn is_general(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeader
            | ErrorCode::NoQuorum
            | ErrorCode::Unavailable
            | ErrorCode::Draining
            | ErrorCode::OutcomeUnknown
            | ErrorCode::TooManyRequests
    )
}
