//! Refusals at the limits of the cluster.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::DELETION_PROTECTION;
use carnax_rpc::mirror::{AT_SOURCE, FOLLOWING, READ_ONLY};

/// Whether the state has no room for a command. An overloaded node uses the same code, but names no limit.
pub fn is_at_limit(problem: &Problem) -> bool {
    problem.code == ErrorCode::TooManyRequests && problem.facts.limit.is_some()
}

/// Whether a group is refused because it is active at the source of a mirror.
pub fn is_at_source(problem: &Problem) -> bool {
    problem.code == ErrorCode::Unavailable && problem.facts.actual.as_deref() == Some(AT_SOURCE)
}

/// Adds the sentence to a refusal of the state machine.
pub fn described(problem: Problem) -> Problem {
    let facts = &problem.facts;
    if problem.code == ErrorCode::Forbidden && facts.topic.as_deref() == Some(carnax_rpc::AUDIT_TOPIC) {
        return Problem { detail: crate::audit::PROTECTED.to_owned(), ..problem };
    }
    if let (ErrorCode::Conflict, Some(DELETION_PROTECTION), Some(topic)) =
        (problem.code, facts.actual.as_deref(), &facts.topic)
    {
        let detail =
            format!("topic {topic} is protected from deletion: set {DELETION_PROTECTION}=false first");
        return Problem { detail, ..problem };
    }
    if let Some(mirror) = &facts.expected {
        if is_at_source(&problem) {
            let detail =
                format!("the group is active at the source of a mirror: see `carnax mirror status {mirror}`");
            return Problem { detail, ..problem };
        }
        if (problem.code, facts.actual.as_deref()) == (ErrorCode::Forbidden, Some(FOLLOWING)) {
            let detail = format!(
                "the registry follows mirror {mirror}: register schemas at its source until the promotion"
            );
            return Problem { detail, ..problem };
        }
    }
    let reason = match (problem.code, facts.actual.as_deref()) {
        (ErrorCode::Forbidden, Some(READ_ONLY)) => {
            Some("is read-only (read.only): it may have moved to another cluster")
        }
        (ErrorCode::Unavailable, Some(FOLLOWING)) => {
            Some("follows a mirror: append at its source, or run `carnax mirror promote`")
        }
        (ErrorCode::Conflict, Some(FOLLOWING)) => {
            Some("follows a mirror: change its partitions and timestamp type at the source")
        }
        _ => None,
    };
    if let Some((topic, reason)) = facts.topic.as_ref().zip(reason) {
        return Problem { detail: format!("topic {topic} {reason}"), ..problem };
    }
    let (Some(carnax_rpc::SHARE), Some(name), Some(limit)) =
        (facts.expected.as_deref(), &facts.actual, facts.limit)
    else {
        return problem.described();
    };
    let name = name.replace('_', " ");
    let detail = if problem.code == ErrorCode::TransactionTooLarge {
        format!(
            "transaction too large: its share of {name} is used up, limit {limit}; abort it, and commit more often"
        )
    } else {
        let hint = if matches!(&*name, "topics" | "partitions") {
            "; deleted topics count until they are purged"
        } else {
            ""
        };
        format!(
            "share of {name} used up: limit {limit} in the cluster, part of which is kept for other clients{hint}"
        )
    };
    Problem { detail, ..problem }
}
