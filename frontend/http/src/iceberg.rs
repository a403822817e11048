//! The errors of the Iceberg REST catalog, which has a format of its own.

use axum::body::Body;
use axum::response::Response;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::content_type;
use carnax_core::problem::Problem;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode, Uri};
use serde_json::json;

/// Whether a request is for the catalog.
pub(super) fn is_catalog(uri: &Uri) -> bool {
    uri.path().starts_with("/iceberg/")
}

/// The answer to all requests that would change the catalog.
pub(super) fn read_only(uri: &Uri) -> Problem {
    let detail = if uri.path().ends_with("/oauth/tokens") {
        "OAuth2 credentials are not supported: configure an access token as the token of the catalog"
    } else {
        "the catalog is read-only: append to the topic, or use `carnax table`"
    };
    Problem::new(ErrorCode::Forbidden, detail)
}

/// Replaces the body of an error response. Clients choose their exception by its status and type.
pub(super) fn write_error(response: &mut Response, problem: &Problem) {
    let kind = match response.status() {
        StatusCode::NOT_FOUND if problem.code == ErrorCode::RouteNotFound => "NoSuchNamespaceException",
        StatusCode::NOT_FOUND => "NoSuchTableException",
        StatusCode::UNAUTHORIZED => "NotAuthorizedException",
        StatusCode::FORBIDDEN => "ForbiddenException",
        _ if problem.code.retryable() => "ServiceUnavailableException",
        status if status.is_client_error() => "BadRequestException",
        _ => "ServiceFailureException",
    };
    let error = json!({"message": problem.detail, "type": kind, "code": response.status().as_u16()});
    *response.body_mut() = Body::from(json!({"error": error}).to_string());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type::JSON));
}
