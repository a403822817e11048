//! Limits of groups and of the members of groups and queues, and the errors beyond them.

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::MemberId;
use carnax_core::problem::{Problem, Reason};

/// Retry interval after a limit was reached.
const RETRY_AFTER_SECONDS: u64 = 10;

/// Part of stored replies: see `apply/unit.rs`.
pub(crate) fn at_most(what: &str, wanted: u64, max: u64) -> Result<(), Problem> {
    if wanted <= max {
        return Ok(());
    }
    let detail = format_args!("that would be {wanted} {what}, at most {max} are allowed");
    Err(Problem::new(ErrorCode::TooManyRequests, detail).with_reason(Reason::LimitReached).with(|facts| {
        facts.limit = Some(max);
        facts.retry_after_seconds = Some(RETRY_AFTER_SECONDS);
    }))
}

pub(crate) fn check_session_timeout(timeout: u64) -> Result<(), Problem> {
    let millis = |duration: std::time::Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let min = millis(limits::MEMBER_SESSION_MIN);
    let max = millis(limits::MEMBER_SESSION_MAX);
    if !(min..=max).contains(&timeout) {
        let detail = format_args!("session timeout out of range: {timeout} ms, allowed {min} to {max} ms");
        return Err(invalid(detail, if timeout < min { min } else { max }));
    }
    Ok(())
}

pub(crate) fn check_client(client: &str) -> Result<(), Problem> {
    let max = limits::ADDRESS_BYTES_MAX;
    if client.len() > max {
        let detail = format_args!("client description too long: {} bytes, limit {max}", client.len());
        return Err(invalid(detail, max as u64));
    }
    Ok(())
}

/// Part of stored replies: see `apply/unit.rs`.
pub(crate) fn unknown_member(member: &MemberId) -> Problem {
    let detail = format_args!("{member} is no member of the group (any more): join again");
    Problem::new(ErrorCode::UnknownMember, detail)
}

pub(crate) fn invalid(detail: impl std::fmt::Display, limit: u64) -> Problem {
    Problem::new(ErrorCode::InvalidValue, detail).with(|facts| facts.limit = Some(limit))
}
