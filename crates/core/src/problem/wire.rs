//! The encoded forms of problems, and where their `reason` is kept in memory.
//!
//! Released programs list all fields of [`Problem`], [`Facts`] and [`ProblemDocument`], so these types cannot gain one.
//! They keep the reason as a URN in a field that is otherwise unused. Only this module knows that: encoded problems have
//! the field `reason`, and never the URN.
//!
//! | type | field | why it is free |
//! |---|---|---|
//! | `ProblemDocument` | `problem_type` | Servers always send `about:blank` |
//! | `Problem` | `facts.leader_address` | Only `not_leader` has an address, and that code has no reasons |
//!
//! Design: `docs/dev/design/errors.md`.

use serde::{Deserialize, Deserializer, Serialize};

use super::{Facts, Problem, ProblemDocument, Reason};
use crate::error_code::{ErrorCode, SideEffects};

pub(super) const NO_TYPE: &str = "about:blank";
const URN_PREFIX: &str = "urn:carnax:reason:";

impl Problem {
    /// The name of the reason, which may be newer than this version.
    pub(super) fn reason_name(&self) -> Option<&str> {
        let name = self.facts.leader_address.as_deref()?.strip_prefix(URN_PREFIX)?;
        // A problem loses its reason when its code is replaced.
        Reason::from_name(name).is_none_or(|reason| reason.code() == self.code).then_some(name)
    }

    pub(super) fn set_reason_name(&mut self, name: Option<&str>) {
        let address = self.facts.leader_address.take().filter(|text| !text.starts_with(URN_PREFIX));
        self.facts.leader_address = address.or_else(|| name.map(urn));
    }
}

impl ProblemDocument {
    /// Returns the reason as text, also if it is newer than this version.
    pub fn reason_name(&self) -> Option<&str> {
        self.stated_reason().filter(|name| !name.is_empty())
    }

    /// The name is empty if the server has stated that there is no reason.
    pub(super) fn stated_reason(&self) -> Option<&str> {
        self.problem_type.strip_prefix(URN_PREFIX)
    }

    pub(super) fn with_reason_name(mut self, name: Option<&str>) -> Self {
        if let Some(name) = name {
            self.problem_type = urn(name);
        }
        self
    }
}

fn urn(name: &str) -> String {
    format!("{URN_PREFIX}{name}")
}

/// A problem between servers and in snapshots. Without a reason, it has the bytes of version 0.4.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Problem")]
pub(super) struct EncodedProblem {
    code: ErrorCode,
    detail: String,
    #[serde(default, skip_serializing_if = "Facts::is_empty")]
    facts: Box<Facts>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl From<Problem> for EncodedProblem {
    fn from(problem: Problem) -> Self {
        let reason = problem.reason_name().map(str::to_owned);
        let Problem { code, detail, facts } = problem.without_reason();
        Self { code, detail, facts, reason }
    }
}

impl From<EncodedProblem> for Problem {
    fn from(EncodedProblem { code, detail, facts, reason }: EncodedProblem) -> Self {
        let mut problem = Self { code, detail, facts };
        problem.set_reason_name(reason.as_deref());
        problem
    }
}

/// The body of an `application/problem+json` response (RFC 9457).
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct EncodedDocument {
    /// Always `about:blank`.
    #[serde(rename = "type", default)]
    problem_type: String,
    /// The code as words.
    #[serde(default)]
    title: String,
    /// The HTTP status.
    #[serde(default)]
    status: u16,
    /// The stable error code.
    code: String,
    /// The cause, if the code has several, such as `topic_read_only`. Later versions add reasons: handle an unknown or
    /// null one by the code.
    #[serde(default, deserialize_with = "present")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    reason: Option<Option<String>>,
    /// Whether the same request can succeed later.
    retryable: bool,
    /// Whether the failed request may have had an effect.
    side_effects: SideEffects,
    /// A human-readable description of this occurrence.
    #[serde(default)]
    detail: String,
    /// Identifies the request in the server logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request_id: Option<String>,
    /// Structured details.
    #[serde(flatten)]
    facts: Facts,
}

/// Tells a null field from a missing one: only released servers omit the reason.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

impl From<ProblemDocument> for EncodedDocument {
    fn from(document: ProblemDocument) -> Self {
        let reason = Some(document.reason_name().map(str::to_owned));
        let has_urn = document.stated_reason().is_some();
        let ProblemDocument {
            problem_type,
            title,
            status,
            code,
            retryable,
            side_effects,
            detail,
            request_id,
            facts,
        } = document;
        let problem_type = if has_urn { NO_TYPE.to_owned() } else { problem_type };
        Self { problem_type, title, status, code, reason, retryable, side_effects, detail, request_id, facts }
    }
}

impl From<EncodedDocument> for ProblemDocument {
    fn from(encoded: EncodedDocument) -> Self {
        let EncodedDocument {
            problem_type,
            title,
            status,
            code,
            reason,
            retryable,
            side_effects,
            detail,
            request_id,
            facts,
        } = encoded;
        let document =
            Self { problem_type, title, status, code, retryable, side_effects, detail, request_id, facts };
        match reason {
            // The problem resembles one of a released server, for example because its text repeats the request.
            Some(None) if document.reason().is_some() => document.with_reason_name(Some("")),
            reason => document.with_reason_name(reason.flatten().as_deref()),
        }
    }
}

#[cfg(feature = "openapi")]
mod openapi {
    use utoipa::openapi::{RefOr, Schema};
    use utoipa::{PartialSchema, ToSchema};

    use super::{EncodedDocument, ProblemDocument};

    impl PartialSchema for ProblemDocument {
        fn schema() -> RefOr<Schema> {
            EncodedDocument::schema()
        }
    }

    impl ToSchema for ProblemDocument {
        fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
            EncodedDocument::schemas(schemas);
        }
    }
}
