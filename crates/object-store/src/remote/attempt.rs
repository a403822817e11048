//! Failed attempts of a request, and their causes.

use std::error::Error;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::error::{ErrorMessage, ObjectStoreError, SharedError};
use crate::failure_cause::FailureCause;
use crate::verb::Verb;

pub(crate) const NO_BUCKET: &str = "bucket does not exist";

#[derive(Debug)]
pub(crate) struct FailedAttempt {
    pub(crate) cause: Cause,
    /// Whether a write may have been applied, or may still be applied, despite the error.
    pub(crate) maybe_applied: bool,
    source: SharedError,
}

#[derive(Debug)]
pub(crate) enum Cause {
    /// The store requests a lower rate.
    Throttled,
    /// The store or the connection failed.
    Unavailable,
    NotFound,
    /// The condition of a write does not hold.
    ConditionFailed,
    /// The range starts after the end of the object.
    RangeNotSatisfiable,
    Denied,
    Diagnosed(FailureCause),
    /// Wrong bucket or endpoint.
    Misconfigured(&'static str),
    /// The response was valid, and results in this error.
    Final(ObjectStoreError),
}

impl FailedAttempt {
    pub(crate) fn new(cause: Cause, maybe_applied: bool, source: SharedError) -> Self {
        Self { cause, maybe_applied, source }
    }

    pub(crate) fn timed_out(limit: Duration) -> Self {
        Self::new(Cause::Unavailable, true, ErrorMessage::shared(format!("timeout after {limit:?}")))
    }

    /// An invalid or incomplete response.
    pub(crate) fn unavailable(what: impl Into<String>) -> Self {
        Self::new(Cause::Unavailable, true, ErrorMessage::shared(what))
    }

    /// Adds the possible effect of an earlier attempt.
    pub(crate) fn after(mut self, earlier: &Self) -> Self {
        self.maybe_applied |= earlier.maybe_applied;
        self
    }

    /// Another copy of the request may have been applied.
    pub(crate) fn with_unknown_outcome(mut self) -> Self {
        self.maybe_applied = true;
        self
    }

    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self.cause,
            Cause::Throttled | Cause::Unavailable | Cause::Diagnosed(FailureCause::MissingPathStyle)
        )
    }

    pub(crate) fn is_throttled(&self) -> bool {
        matches!(self.cause, Cause::Throttled)
    }

    /// The error for the caller, unless the operation handles the cause itself.
    pub(crate) fn into_error(self, verb: Verb, key: &str, maybe_applied: bool) -> ObjectStoreError {
        let Self { cause, source, .. } = self;
        let is_unknown = maybe_applied && verb.writes();
        match cause {
            Cause::Final(error) => error,
            Cause::Diagnosed(cause) if is_unknown => {
                let error = ObjectStoreError::diagnosed(cause, verb, key, source);
                ObjectStoreError::outcome_unknown(verb, key, Arc::new(error) as SharedError)
            }
            Cause::Diagnosed(cause) => ObjectStoreError::diagnosed(cause, verb, key, source),
            _ if is_unknown => ObjectStoreError::outcome_unknown(verb, key, source),
            Cause::Throttled => ObjectStoreError::throttled(verb, key, source),
            Cause::Unavailable | Cause::ConditionFailed | Cause::RangeNotSatisfiable => {
                ObjectStoreError::unavailable(verb, key, source)
            }
            Cause::NotFound if verb.writes() || verb == Verb::List => misconfigured(NO_BUCKET, &source),
            Cause::NotFound => ObjectStoreError::not_found(key),
            Cause::Denied => ObjectStoreError::denied(verb, key, source),
            Cause::Misconfigured(detail) => misconfigured(detail, &source),
        }
    }
}

fn misconfigured(detail: &str, answer: &SharedError) -> ObjectStoreError {
    ObjectStoreError::Misconfigured { detail: format!("{detail}: {answer}"), source: None }
}

impl fmt::Display for FailedAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source.fmt(f)
    }
}

impl From<ObjectStoreError> for FailedAttempt {
    fn from(error: ObjectStoreError) -> Self {
        Self::new(Cause::Final(error), false, ErrorMessage::shared("request completed"))
    }
}

/// The cause of an error response that the service does not define more exactly, and whether a write may have been applied.
pub(crate) fn classify_status(status: u16, code: &str) -> (Cause, bool) {
    if let Some(cause) = FailureCause::from_response(status, code) {
        return (Cause::Diagnosed(cause), false);
    }

    match status {
        401 | 403 => (Cause::Denied, false),
        404 => (Cause::NotFound, false),
        // The body was not received completely.
        408 => (Cause::Unavailable, false),
        412 => (Cause::ConditionFailed, false),
        416 => (Cause::RangeNotSatisfiable, false),
        429 => (Cause::Throttled, false),
        501 => (
            Cause::Misconfigured("server does not support a required feature, such as conditional writes"),
            false,
        ),
        // This does not guarantee that nothing was done.
        503 => (Cause::Throttled, true),
        500..=599 => (Cause::Unavailable, true),
        _ => (Cause::Misconfigured("server rejected the request"), false),
    }
}

/// The cause of a request that was not sent, by the text of its error.
pub(crate) fn classify_unsent(message: &str) -> (Cause, bool) {
    (FailureCause::from_connect_error(message).map_or(Cause::Unavailable, Cause::Diagnosed), false)
}

/// Whether an error of the HTTP client occurred before the request was sent.
pub(crate) fn is_connect_error(error: &(dyn Error + 'static)) -> bool {
    find::<io::Error>(error).is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        || find::<hyper_util::client::legacy::Error>(error).is_some_and(|error| error.is_connect())
}

/// Formats an error and its sources in one line.
pub(crate) fn chain(error: &(dyn Error + 'static)) -> String {
    causes(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

pub(crate) fn find<'a, E: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a E> {
    causes(error).find_map(|cause| cause.downcast_ref())
}
