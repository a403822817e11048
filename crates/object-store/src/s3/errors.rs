//! Classifies the errors of the AWS SDK.

use std::error::Error;

use aws_credential_types::provider::error::CredentialsError;
use aws_sdk_s3::config::http::HttpResponse;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};

use crate::error::ErrorMessage;
use crate::remote::attempt::{
    Cause, FailedAttempt, NO_BUCKET, chain, classify_status, classify_unsent, find, is_connect_error,
};

impl<E> From<SdkError<E, HttpResponse>> for FailedAttempt
where
    E: ProvideErrorMetadata + Error + Send + Sync + 'static,
{
    fn from(error: SdkError<E, HttpResponse>) -> Self {
        let (cause, maybe_applied) = match &error {
            SdkError::ServiceError(context) => {
                classify_response(context.raw().status().as_u16(), context.err().code().unwrap_or(""))
            }
            _ => classify_transport_error(&error),
        };
        // The messages of the SDK have little detail and its errors cannot be cloned, so all details go into one
        // message.
        Self::new(cause, maybe_applied, ErrorMessage::shared(describe(&error)))
    }
}

fn describe<E: ProvideErrorMetadata + Error + 'static>(error: &SdkError<E, HttpResponse>) -> String {
    let SdkError::ServiceError(context) = error else {
        return chain(error);
    };
    let status = context.raw().status().as_u16();
    let error = context.err();
    let code = error.code().unwrap_or("no code");
    let message = error.message().unwrap_or("no message");
    let request = context.raw().headers().get("x-amz-request-id").unwrap_or("unknown");
    format!("status {status}, {code}: {message} (request {request})")
}

/// Returns the cause of an error response, and whether a write may have been applied.
fn classify_response(status: u16, code: &str) -> (Cause, bool) {
    let cause = match (status, code) {
        (
            _,
            "SlowDown" | "Throttling" | "ThrottlingException" | "RequestLimitExceeded" | "TooManyRequests",
        ) => Cause::Throttled,
        (404, "NoSuchBucket") => Cause::Misconfigured(NO_BUCKET),
        // A concurrent write of the key was in progress, or the body was not received completely or correctly.
        (409, "ConditionalRequestConflict" | "OperationAborted")
        | (400, "RequestTimeout" | "BadDigest" | "XAmzContentSHA256Mismatch" | "IncompleteBody") => {
            Cause::Unavailable
        }
        (300..=399, _) | (400, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
            Cause::Misconfigured("bucket is in another region, set AWS_REGION")
        }
        _ => return classify_status(status, code),
    };
    (cause, false)
}

/// Returns the cause of an error without a response, and whether a write may have been applied.
fn classify_transport_error<E: Error + 'static>(error: &SdkError<E, HttpResponse>) -> (Cause, bool) {
    match find::<CredentialsError>(error) {
        Some(CredentialsError::ProviderTimedOut(_) | CredentialsError::ProviderError(_)) => {
            return (Cause::Unavailable, false);
        }
        Some(_) => return (Cause::Denied, false),
        None => {}
    }
    if let SdkError::ConstructionFailure(_) = error {
        return (Cause::Misconfigured("request could not be created"), false);
    }
    if is_connect_error(error) { classify_unsent(&chain(error)) } else { (Cause::Unavailable, true) }
}

/// Whether the name of the host was not resolved. The HTTP client has no type for this error.
pub(super) fn is_lookup_failure(failed: &FailedAttempt) -> bool {
    matches!(failed.cause, Cause::Unavailable) && failed.to_string().contains("(Connect): dns error")
}
