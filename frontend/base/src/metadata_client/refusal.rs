//! Refusals of the state machine.

use carnax_core::problem::{Problem, Reason};

/// Whether the state has no room for a command.
pub fn is_at_limit(problem: &Problem) -> bool {
    matches!(problem.reason(), Some(Reason::LimitReached | Reason::ShareUsedUp))
}

/// Adds the sentence to a refusal of the state machine. It also adds the reason, which nodes of version 0.4 and the
/// stored replies of their feature levels lack.
pub fn described(problem: Problem) -> Problem {
    problem.with_released_reason().described()
}
