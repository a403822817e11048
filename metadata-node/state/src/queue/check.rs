//! Checks of requests to queues that do not depend on the state, and their refusals.

use std::ops::RangeInclusive;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{
    KeyHashes, MessageRange, QUEUE_ERROR_BYTES_MAX, ReceiveMessages, ReceiveScope, SettleAction,
    SettleMessages, Settlement,
};

pub(crate) fn check_receive(request: &ReceiveMessages) -> Result<(), Problem> {
    check_budget(request.max_messages)?;
    check_lease_ms(request.lease_ms)?;
    if let ReceiveScope::Partitions(partitions) = &request.scope {
        check_partitions(partitions.len())?;
    }
    check_settlements(&request.settlements)?;
    let records: usize = request.keys.iter().map(|keys| keys.records.len()).sum();
    let keys = records.max(request.keys.len());
    at_most(ErrorCode::TooLarge, "key hashes", keys as u64, limits::READ_AHEAD_MAX as u64)?;
    request.keys.iter().try_for_each(check_keys)
}

pub(crate) fn check_settle(request: &SettleMessages) -> Result<(), Problem> {
    check_partitions(request.release.as_ref().and_then(|held| held.partitions.as_ref()).map_or(0, Vec::len))?;
    check_settlements(&request.settlements)
}

pub(crate) fn check_budget(max_messages: u32) -> Result<(), Problem> {
    within("messages in a receive", max_messages, &(1..=limits::RECEIVE_MESSAGES_MAX))
}

pub(super) fn check_partitions(count: usize) -> Result<(), Problem> {
    let max = limits::QUEUE_REQUEST_PARTITIONS_MAX as u64;
    at_most(ErrorCode::TooLarge, "partitions in a request", count as u64, max)
}

pub(super) fn check_range(range: MessageRange) -> Result<(), Problem> {
    if range.from < range.to { Ok(()) } else { Err(invalid("a range with messages")) }
}

fn check_settlements(settlements: &[Settlement]) -> Result<(), Problem> {
    at_most(ErrorCode::TooLarge, "settlements", settlements.len() as u64, limits::SETTLEMENTS_MAX as u64)?;
    let mut messages = 0_u64;
    for Settlement { range, action, error, .. } in settlements {
        let error_bytes = error.as_ref().map_or(0, String::len) as u64;
        at_most(ErrorCode::TooLarge, "bytes in an error text", error_bytes, QUEUE_ERROR_BYTES_MAX as u64)?;
        check_range(*range)?;
        match action {
            SettleAction::Release { delay_ms }
            | SettleAction::Postpone { delay_ms }
            | SettleAction::Retry { default_delay_ms: delay_ms } => {
                within("ms of a delay", *delay_ms, &(0..=limits::QUEUE_DELAY_MS_MAX))?;
            }
            SettleAction::Renew { lease_ms } => check_lease_ms(*lease_ms)?,
            SettleAction::Skip => continue,
            SettleAction::Acknowledge | SettleAction::Reject | SettleAction::Return => {}
        }
        messages = messages.saturating_add(range.count());
    }
    at_most(ErrorCode::TooLarge, "settled messages", messages, limits::SETTLED_MESSAGES_MAX)
}

fn check_keys(KeyHashes { range, records }: &KeyHashes) -> Result<(), Problem> {
    let is_inside = records.iter().all(|(offset, _)| (range.from..range.to).contains(offset));
    if is_inside && records.is_sorted_by(|a, b| a.0 < b.0) {
        return Ok(());
    }
    Err(invalid("key hashes in order and inside their range"))
}

fn check_lease_ms(lease_ms: Option<u32>) -> Result<(), Problem> {
    let range = limits::QUEUE_LEASE_MS_MIN..=limits::QUEUE_LEASE_MS_MAX;
    lease_ms.map_or(Ok(()), |lease_ms| within("ms of a lease", lease_ms, &range))
}

fn within(what: &str, value: u32, range: &RangeInclusive<u32>) -> Result<(), Problem> {
    if range.contains(&value) {
        return Ok(());
    }
    let problem = invalid(&format!("{} to {} {what}", range.start(), range.end()));
    Err(problem.with(|facts| facts.actual = Some(value.to_string())))
}

/// The facts name the limit.
pub(super) fn at_most(code: ErrorCode, what: &str, wanted: u64, max: u64) -> Result<(), Problem> {
    if wanted <= max {
        return Ok(());
    }
    Err(Problem::of(code).with_reason(Reason::LimitReached).with(|facts| {
        facts.expected = Some(format!("fewer {what}"));
        facts.actual = Some(wanted.to_string());
        facts.limit = Some(max);
    }))
}

pub(super) fn invalid(expected: &str) -> Problem {
    Problem::of(ErrorCode::InvalidValue).with(|facts| facts.expected = Some(expected.to_owned()))
}

/// The refusal of a group or queue whose name belongs to one of the other kind.
pub(crate) fn name_in_use(kind: &str) -> Problem {
    Problem::of(ErrorCode::Conflict).with(|facts| {
        facts.expected = Some("a name that is not in use".to_owned());
        facts.actual = Some(format!("the name of a {kind}"));
    })
}
