//! Errors as transferred between metadata node and frontend, and (as RFC 9457 `application/problem+json`) to clients.

mod reason;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::reason::Reason;
use crate::error_code::{ErrorCode, SideEffects};
use crate::id::{NodeId, PartitionIndex, TopicId};
use crate::offset::Offset;

/// An error with the details that a caller can act on.
///
/// `Display` is `code: detail`, for logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code}: {detail}")]
pub struct Problem {
    /// The stable code of the error. Change it with [`with_code`](Self::with_code).
    pub code: ErrorCode,
    /// A human-readable description of this occurrence.
    pub detail: String,
    /// Structured details.
    #[serde(default, skip_serializing_if = "Facts::is_empty")]
    pub facts: Box<Facts>,
    /// The name of a [`Reason`] of the code. It is text, so that a frontend passes on the reasons of newer nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<Box<str>>,
}

/// Structured details of a problem. All fields are optional.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Facts {
    /// The topic name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The current id of the topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic_id: Option<TopicId>,
    /// The partition index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<PartitionIndex>,
    /// The current partition count of the topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition_count: Option<u32>,
    /// The first readable offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_start_offset: Option<Offset>,
    /// One past the last committed offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub high_watermark: Option<Offset>,
    /// The value that the request expected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// The actual value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actual: Option<String>,
    /// The limit that was exceeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The offset from which reading can continue after damaged records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_offset: Option<Offset>,
    /// The leader of the metadata nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// The address of the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader_address: Option<String>,
    /// Seconds to wait before a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_seconds: Option<u64>,
}

impl Facts {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Problem {
    /// A problem without facts.
    pub fn new(code: ErrorCode, detail: impl fmt::Display) -> Self {
        Self { code, detail: detail.to_string(), facts: Box::default(), reason: None }
    }

    /// A problem without a description, for a refusal of the state machine, whose results can never be reworded. The
    /// receiver calls [`described`](Self::described).
    pub fn of(code: ErrorCode) -> Self {
        Self::new(code, "")
    }

    /// A problem with a reason and its code. Like one from [`of`](Self::of), it has no description.
    pub fn because(reason: Reason) -> Self {
        Self::of(reason.code()).with_reason(reason)
    }

    /// Returns the reason, if the problem has one that this version knows.
    pub fn reason(&self) -> Option<Reason> {
        Reason::from_name(self.reason.as_deref()?)
    }

    /// Returns whether the problem has a reason, which may be newer than this version.
    pub fn has_reason(&self) -> bool {
        self.reason.is_some()
    }

    /// The same problem with this reason, if the reason belongs to its code. Otherwise the problem is unchanged.
    #[must_use]
    pub fn with_reason(mut self, reason: Reason) -> Self {
        if reason.code() == self.code {
            self.reason = Some(reason.as_str().into());
        }
        self
    }

    /// The same problem without its reason.
    #[must_use]
    pub fn without_reason(self) -> Self {
        Self { reason: None, ..self }
    }

    /// The same problem with this code. A reason belongs to one code, so another code removes it.
    #[must_use]
    pub fn with_code(self, code: ErrorCode) -> Self {
        if code == self.code { self } else { Self { code, ..self.without_reason() } }
    }

    /// The same problem with this description.
    #[must_use]
    pub fn with_detail(self, detail: String) -> Self {
        Self { detail, ..self }
    }

    /// The same problem, with a description if it has none: the sentence of its reason, or else its code and facts.
    #[must_use]
    pub fn described(mut self) -> Self {
        if !self.detail.is_empty() {
            return self;
        }
        if let Some(detail) = self.reason().and_then(|reason| reason.sentence(&self.facts)) {
            return Self { detail, ..self };
        }
        let Facts { topic, topic_id, partition, expected, actual, limit, .. } = &*self.facts;
        let facts = [
            ("topic", topic.clone().or_else(|| topic_id.map(|id| id.to_string()))),
            ("partition", partition.map(|partition| partition.to_string())),
            ("expected", expected.clone()),
            ("actual", actual.clone()),
            ("limit", limit.map(|limit| limit.to_string())),
        ];
        self.detail = self.code.as_str().replace('_', " ");
        let known = facts.into_iter().filter_map(|(name, value)| Some(format!("{name} {}", value?)));
        for (index, fact) in known.enumerate() {
            self.detail += if index == 0 { ": " } else { ", " };
            self.detail += &fact;
        }
        self
    }

    /// The same problem with facts.
    #[must_use]
    pub fn with(mut self, set: impl FnOnce(&mut Facts)) -> Self {
        set(&mut self.facts);
        self
    }
}

/// The body of an `application/problem+json` response (RFC 9457).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ProblemDocument {
    /// Always `about:blank`.
    #[serde(rename = "type", default)]
    pub problem_type: String,
    /// The code as words.
    #[serde(default)]
    pub title: String,
    /// The HTTP status.
    #[serde(default)]
    pub status: u16,
    /// The stable error code.
    pub code: String,
    /// The cause, if the code has several, such as `topic_read_only`. Later versions add reasons: handle an unknown or
    /// null one by the code.
    // Never omitted: the Rust SDK of 0.7 would guess a reason from the other fields.
    #[serde(default)]
    pub reason: Option<String>,
    /// Whether the same request can succeed later.
    pub retryable: bool,
    /// Whether the failed request may have had an effect.
    pub side_effects: SideEffects,
    /// A human-readable description of this occurrence.
    #[serde(default)]
    pub detail: String,
    /// Identifies the request in the server logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// Structured details.
    #[serde(flatten)]
    pub facts: Facts,
}

impl ProblemDocument {
    /// Creates the document of a problem.
    pub fn from_problem(problem: &Problem, request_id: Option<String>) -> Self {
        let Problem { code, detail, facts, reason } = problem.clone();
        Self {
            problem_type: "about:blank".to_owned(),
            title: code.as_str().replace('_', " "),
            status: code.status(),
            code: code.as_str().to_owned(),
            reason: reason.map(String::from),
            retryable: code.retryable(),
            side_effects: code.side_effects(),
            detail,
            request_id,
            facts: *facts,
        }
    }

    /// Returns the reason, if the problem has one that this version knows.
    pub fn reason(&self) -> Option<Reason> {
        Reason::from_name(self.reason_name()?)
    }

    /// Returns the reason as text, also if it is newer than this version.
    pub fn reason_name(&self) -> Option<&str> {
        self.reason.as_deref()
    }
}

#[cfg(test)]
mod tests;
