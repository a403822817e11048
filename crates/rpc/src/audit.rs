//! The topic of the audit log.

use carnax_core::id::TopicId;
use serde::{Deserialize, Serialize};

/// Its name, which is reserved from feature level 13 on.
pub const AUDIT_TOPIC: &str = "__audit";

/// Its id, which distinguishes it from an older topic with that name.
pub fn audit_topic_id() -> TopicId {
    TopicId::from_bytes(*b"\0\0\0\0carnax.audit")
}

/// Returns whether the cluster has an audit log (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeAudit {}

/// Creates the topic, unless it exists or auditing is off. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenAudit {}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditState {
    /// The name is an ordinary one: the feature level is too low, or an older topic has it.
    Unavailable,
    /// `audit.enabled` is 0.
    Off,
    /// The cluster has no token, and has never had an authenticated caller.
    Unused,
    On,
}

calls! {
    made by Frontends:
    DescribeAudit => AuditState;
    OpenAudit => AuditState;
}
