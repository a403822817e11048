//! Classifies the errors of Google Cloud Storage and Azure Blob Storage.

use crate::error::ErrorMessage;
use crate::remote::attempt::{
    Cause, FailedAttempt, NO_BUCKET, chain, classify_status, classify_unsent, find,
};

pub(super) const HIERARCHICAL_NAMESPACE: &str = "the storage account has a hierarchical namespace, whose listings are not in the order of the keys; use an account without one";

/// A failed HTTP request. The library does not reveal the status of all errors, so the HTTP client returns this error instead of a response.
#[derive(Debug, thiserror::Error)]
#[error("{}{message}", if *.is_for_credentials { "failed to get credentials: " } else { "" })]
pub(super) struct RequestFailure {
    pub(super) outcome: Outcome,
    pub(super) is_for_credentials: bool,
    pub(super) message: String,
}

#[derive(Debug)]
pub(super) enum Outcome {
    NotSent,
    NoResponse,
    Refused { status: u16, code: String },
    HierarchicalNamespace,
}

impl RequestFailure {
    /// The cause, and whether a write may have been applied.
    fn classify(&self) -> (Cause, bool) {
        match (&self.outcome, self.is_for_credentials) {
            // Azure's token service answers 404 and 410 while it is updated.
            (Outcome::Refused { status: 400..=403 | 405..=407, .. }, true) => (Cause::Denied, false),
            (_, true) | (Outcome::NotSent, false) => classify_unsent(&self.message),
            (Outcome::HierarchicalNamespace, false) => (Cause::Misconfigured(HIERARCHICAL_NAMESPACE), false),
            (Outcome::NoResponse, false) => (Cause::Unavailable, true),
            (Outcome::Refused { status, code }, false) => classify_response(*status, code),
        }
    }
}

fn classify_response(status: u16, code: &str) -> (Cause, bool) {
    let cause = match (status, code) {
        (404, "NoSuchBucket" | "ContainerNotFound") => Cause::Misconfigured(NO_BUCKET),
        // Azure's answer to `If-None-Match: *`.
        (409, "BlobAlreadyExists") => Cause::ConditionFailed,
        // Azure also uses these statuses for leases and retention policies, which are no conditions of ours.
        (412, code) if code.starts_with("Lease") => Cause::Denied,
        (409, code) if code.starts_with("BlobImmutable") => Cause::Denied,
        // A concurrent change was in progress, or the body was not received completely or correctly.
        (409, "Conflict" | "OperationAborted")
        | (400, "BadDigest" | "CrcMismatch" | "IncompleteBody" | "RequestTimeout") => Cause::Unavailable,
        _ => return classify_status(status, code),
    };
    (cause, false)
}

impl From<object_store::Error> for FailedAttempt {
    fn from(error: object_store::Error) -> Self {
        if let Some(failure) = find::<RequestFailure>(&error) {
            let (cause, maybe_applied) = failure.classify();
            return Self::new(cause, maybe_applied, ErrorMessage::shared(failure.to_string()));
        }
        match error {
            // A part of a batch, or a folder.
            object_store::Error::NotFound { .. } => {
                Self::new(Cause::NotFound, false, ErrorMessage::shared(chain(&error)))
            }
            _ => Self::unavailable(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(outcome: Outcome, is_for_credentials: bool) -> String {
        format!("{:?}", RequestFailure { outcome, is_for_credentials, message: String::new() }.classify())
    }

    #[test]
    fn only_answers_that_prove_it_count_as_not_applied() {
        for (status, code, expected) in [
            (409, "BlobAlreadyExists", "(ConditionFailed, false)"),
            (412, "ConditionNotMet", "(ConditionFailed, false)"),
            (412, "PreconditionFailed", "(ConditionFailed, false)"),
            (412, "LeaseIdMissing", "(Denied, false)"),
            (404, "BlobNotFound", "(NotFound, false)"),
            (404, "ContainerNotFound", "(Misconfigured(\"bucket does not exist\"), false)"),
            (429, "TooManyRequests", "(Throttled, false)"),
            (503, "ServerBusy", "(Throttled, true)"),
            (500, "OperationTimedOut", "(Unavailable, true)"),
        ] {
            assert_eq!(classified(Outcome::Refused { status, code: code.into() }, false), expected, "{code}");
        }
        assert_eq!(classified(Outcome::NotSent, false), "(Unavailable, false)");
        assert_eq!(classified(Outcome::NoResponse, false), "(Unavailable, true)");
    }

    #[test]
    fn failures_of_a_token_service_say_nothing_about_the_object() {
        let refused = |status| classified(Outcome::Refused { status, code: String::new() }, true);
        assert_eq!([400, 401, 403].map(refused), ["(Denied, false)"; 3]);
        assert_eq!([404, 408, 410, 429, 500].map(refused), ["(Unavailable, false)"; 5]);
        assert_eq!(classified(Outcome::NoResponse, true), "(Unavailable, false)");
    }
}
