//! Errors as transferred between metadata node and frontend, and (as RFC 9457 `application/problem+json`) to clients.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error_code::ErrorCode;
use crate::id::{NodeId, PartitionIndex, TopicId};
use crate::offset::Offset;

/// An error with the details that a caller can act on.
///
/// `Display` is `code: detail`, for logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code}: {detail}")]
pub struct Problem {
    /// The stable code of the error.
    pub code: ErrorCode,
    /// A human-readable description of this occurrence.
    pub detail: String,
    /// Structured details.
    #[serde(default, skip_serializing_if = "Facts::is_empty")]
    pub facts: Box<Facts>,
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
        Self { code, detail: detail.to_string(), facts: Box::default() }
    }

    /// A problem without a description, for a refusal of the state machine, whose results can never be reworded. The
    /// receiver calls [`described`](Self::described).
    pub fn of(code: ErrorCode) -> Self {
        Self::new(code, "")
    }

    /// The same problem, with a description of its code and facts if it has none.
    #[must_use]
    pub fn described(mut self) -> Self {
        if !self.detail.is_empty() {
            return self;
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
    /// Whether the same request can succeed later.
    pub retryable: bool,
    /// Whether the failed request may have had an effect.
    pub side_effects: crate::error_code::SideEffects,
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
        Self {
            problem_type: "about:blank".to_owned(),
            title: problem.code.as_str().replace('_', " "),
            status: problem.code.status(),
            code: problem.code.as_str().to_owned(),
            retryable: problem.code.retryable(),
            side_effects: problem.code.side_effects(),
            detail: problem.detail.clone(),
            request_id,
            facts: (*problem.facts).clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_description_is_written_from_the_facts() {
        let set = |facts: &mut Facts| {
            facts.partition = Some(PartitionIndex(3));
            facts.limit = Some(7);
        };
        let described = Problem::of(ErrorCode::InvalidValue).with(set).described();
        assert_eq!(
            described,
            Problem::new(ErrorCode::InvalidValue, "invalid value: partition 3, limit 7").with(set)
        );
        assert_eq!(Problem::of(ErrorCode::Conflict).described().detail, "conflict");
        assert_eq!(Problem::new(ErrorCode::Conflict, "taken").with(set).described().detail, "taken");
    }
}
