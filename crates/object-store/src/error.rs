//! Errors of object store operations.

use std::error::Error;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::ByteRange;

use crate::failure_cause::FailureCause;
use crate::verb::Verb;
use crate::version::Version;

/// An error source that can be cloned, because one read can serve several callers.
pub type SharedError = Arc<dyn Error + Send + Sync>;

/// The error of an operation. `key` is the object key or the listing prefix.
///
/// Messages contain what the store answered, because most callers log only them. The fields `r#source` are therefore not
/// sources in the sense of [`Error`], which would repeat the text.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ObjectStoreError {
    #[error("object not found: {key}")]
    NotFound { key: String },
    #[error("object already exists: {key}")]
    AlreadyExists { key: String },
    /// The current version of the object differs from the expected one. Nothing was written.
    #[error("object version mismatch, read it again: {key}")]
    VersionMismatch {
        key: String,
        /// `None` if no object was expected.
        expected: Option<Version>,
    },
    /// The object ends before the requested range.
    #[error("object shorter than the requested range: {key}, range {range}, size {size}")]
    ShortRead { key: String, range: ByteRange, size: u64 },
    /// The object is larger than the limit of the reader.
    #[error("object too large: {key}, size {size}, limit {limit}")]
    TooLarge { key: String, size: u64, limit: u64 },
    /// The store requested a lower rate for longer than the retries lasted. Nothing was done.
    #[error("object store throttled the request, retry later: {verb} {key}: {source}")]
    Throttled { verb: Verb, key: String, r#source: SharedError },
    /// The store failed or could not be reached. Nothing was done.
    #[error("object store unavailable, retry later: {verb} {key}: {source}")]
    Unavailable { verb: Verb, key: String, r#source: SharedError },
    /// Credentials are missing or do not allow the operation, or the signature has a wrong time. Nothing was done.
    #[error(
        "object store access denied, check credentials, permissions and the clock: {verb} {key}: {source}"
    )]
    Denied { verb: Verb, key: String, r#source: SharedError },
    /// The store has failed for a cause with a known remedy. Nothing was done.
    #[error("{cause}: {verb} {key}: {source}; {remedy}", remedy = cause.remedy())]
    Diagnosed { cause: FailureCause, verb: Verb, key: String, r#source: SharedError },
    /// The result of a write is unknown: it may have been applied, or may still be applied.
    #[error(
        "outcome of object store write unknown, read the object before writing again: {verb} {key}: {source}"
    )]
    OutcomeUnknown { verb: Verb, key: String, r#source: SharedError },
    /// The store is not usable as configured: missing bucket, no conditional writes, not a folder. Nothing was done.
    #[error("object store misconfigured: {detail}")]
    Misconfigured {
        /// The problem and its correction.
        detail: String,
        source: Option<SharedError>,
    },
    /// The request is invalid for any store, which indicates a bug or unchecked input. Nothing was done.
    #[error("invalid object store request: {reason}: {key:?}")]
    Invalid {
        /// The key, truncated.
        key: String,
        reason: &'static str,
    },
}

impl ObjectStoreError {
    /// The error code that clients receive.
    ///
    /// `NotFound`, `ShortRead` and `TooLarge` mean that the stored data does not match the metadata. Callers that can
    /// request a new plan handle these errors first.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::NotFound { .. } | Self::ShortRead { .. } | Self::TooLarge { .. } => ErrorCode::DamagedBatch,
            Self::AlreadyExists { .. } | Self::VersionMismatch { .. } => ErrorCode::Conflict,
            Self::Throttled { .. }
            | Self::Unavailable { .. }
            | Self::Denied { .. }
            | Self::Diagnosed { .. }
            | Self::Misconfigured { .. } => ErrorCode::ObjectStoreUnavailable,
            Self::OutcomeUnknown { .. } => ErrorCode::OutcomeUnknown,
            Self::Invalid { .. } => ErrorCode::Internal,
        }
    }

    /// Whether the same call can succeed later without a change of configuration.
    pub const fn is_transient(&self) -> bool {
        match self {
            Self::Throttled { .. } | Self::Unavailable { .. } | Self::OutcomeUnknown { .. } => true,
            // The name service may have failed instead.
            Self::Diagnosed { cause, .. } => matches!(cause, FailureCause::MissingPathStyle),
            _ => false,
        }
    }

    pub(crate) fn not_found(key: &str) -> Self {
        Self::NotFound { key: key.to_owned() }
    }

    pub(crate) fn already_exists(key: &str) -> Self {
        Self::AlreadyExists { key: key.to_owned() }
    }

    pub(crate) fn version_mismatch(key: &str, expected: Option<Version>) -> Self {
        Self::VersionMismatch { key: key.to_owned(), expected }
    }

    pub(crate) fn throttled(verb: Verb, key: &str, source: impl Into<SharedError>) -> Self {
        Self::Throttled { verb, key: key.to_owned(), source: source.into() }
    }

    pub(crate) fn unavailable(verb: Verb, key: &str, source: impl Into<SharedError>) -> Self {
        Self::Unavailable { verb, key: key.to_owned(), source: source.into() }
    }

    pub(crate) fn denied(verb: Verb, key: &str, source: impl Into<SharedError>) -> Self {
        Self::Denied { verb, key: key.to_owned(), source: source.into() }
    }

    pub(crate) fn diagnosed(
        cause: FailureCause,
        verb: Verb,
        key: &str,
        source: impl Into<SharedError>,
    ) -> Self {
        Self::Diagnosed { cause, verb, key: key.to_owned(), source: source.into() }
    }

    pub(crate) fn outcome_unknown(verb: Verb, key: &str, source: impl Into<SharedError>) -> Self {
        Self::OutcomeUnknown { verb, key: key.to_owned(), source: source.into() }
    }

    pub(crate) fn invalid(key: &str, reason: &'static str) -> Self {
        Self::Invalid { key: key.chars().take(100).collect(), reason }
    }
}

/// An error source that consists only of a message.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ErrorMessage(pub(crate) String);

impl ErrorMessage {
    pub(crate) fn shared(text: impl Into<String>) -> SharedError {
        Arc::new(Self(text.into()))
    }
}
