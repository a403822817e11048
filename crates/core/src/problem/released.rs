//! The reasons of problems from servers up to version 0.4, which send none.
//!
//! This is the only code that infers the kind of a problem from its facts or its text. It describes programs that no
//! longer change, so its texts are literals, and new reasons do not belong here.

use super::{Facts, Reason};
use crate::error_code::ErrorCode;

const REGISTRY_LIMITS: [&str; 6] =
    ["ids", "version_numbers", "versions", "versions_per_subject", "bytes", "subjects"];

pub(super) fn infer_reason(code: ErrorCode, detail: &str, facts: &Facts) -> Option<Reason> {
    let topic = facts.topic.as_deref();
    let expected = facts.expected.as_deref().unwrap_or_default();
    let actual = facts.actual.as_deref().unwrap_or_default();
    let has_limit = facts.limit.is_some();
    let is_share = expected == "share" && has_limit;
    let says = |words: &str| detail.contains(words);
    Some(match code {
        ErrorCode::Unauthenticated if says("login of User:") => Reason::LoginExpired,

        ErrorCode::Forbidden if actual == "read.only" => Reason::TopicReadOnly,
        ErrorCode::Forbidden if actual == "following" => Reason::RegistryFollowsMirror,
        ErrorCode::Forbidden if topic.is_some() && !expected.is_empty() => Reason::DeadLetterPermission,
        ErrorCode::Forbidden if topic == Some("__audit") || says("is the audit log") => {
            Reason::AuditLogProtected
        }
        ErrorCode::Forbidden if says(" not allow ") || says(": ACL `") => Reason::MissingPermission,

        ErrorCode::Conflict if topic.is_some() && actual == "deletion.protection" => {
            Reason::DeletionProtected
        }
        ErrorCode::Conflict if topic.is_some() && actual == "following" => Reason::ConfigFollowsMirror,

        ErrorCode::TooLarge if says("max.message.bytes") => Reason::BatchTooLarge,
        ErrorCode::TooLarge if REGISTRY_LIMITS.contains(&expected) => Reason::RegistryFull,
        ErrorCode::TransactionTooLarge if is_share => Reason::TransactionShareUsedUp,

        ErrorCode::InvalidValue if is_share => Reason::TopicShareUsedUp,
        ErrorCode::InvalidValue if says("record without a key") => Reason::KeyRequired,
        ErrorCode::InvalidValue if says("(message.timestamp.after.max.ms of") => Reason::TimestampTooNew,
        ErrorCode::InvalidValue if says("(message.timestamp.before.max.ms of") => Reason::TimestampTooOld,
        ErrorCode::InvalidValue if detail.is_empty() && expected.is_empty() && facts.actual.is_some() => {
            Reason::ReferenceDeleted
        }

        ErrorCode::TooManyRequests if is_share => Reason::ShareUsedUp,
        ErrorCode::TooManyRequests if facts.next_offset.is_some() => Reason::ExportPending,
        // An overloaded server names no limit.
        ErrorCode::TooManyRequests if !has_limit => return None,
        ErrorCode::TooManyRequests if says(" quota of ") => Reason::QuotaExceeded,
        ErrorCode::TooManyRequests
            if says("members in the group") || expected == "fewer members in the queue" =>
        {
            Reason::GroupFull
        }
        ErrorCode::TooManyRequests
            if says("too many unfinished messages")
                || expected.starts_with("fewer unfinished messages")
                || expected.starts_with("fewer unfinished ranges") =>
        {
            Reason::QueueFull
        }
        ErrorCode::TooManyRequests => Reason::LimitReached,

        ErrorCode::Unavailable if actual == "following" => Reason::TopicFollowsMirror,
        ErrorCode::Unavailable if actual == "at_source" => Reason::GroupAtSource,
        _ => return None,
    })
}
