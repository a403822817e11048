//! The conventions of Confluent's Schema Registry API: media types, the format of errors, and subjects of topics.

use axum::body::Body;
use axum::response::Response;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::content_type;
use carnax_core::problem::Problem;
use carnax_rpc::acl::Resource;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode, Uri};
use serde_json::json;

pub(super) const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Browsers send none of them to another origin without a CORS preflight request.
pub(super) const REQUEST_MEDIA_TYPES: &[&str] =
    &[MEDIA_TYPE, "application/vnd.schemaregistry+json", content_type::JSON, "application/octet-stream"];

/// The values of `error_code` beyond the HTTP status, with which they start.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Code {
    Incompatible = 409,
    Unauthenticated = 40101,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectDeleted = 40404,
    SubjectNotDeleted = 40405,
    VersionDeleted = 40406,
    VersionNotDeleted = 40407,
    NoCompatibility = 40408,
    NoMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
}

/// Whether a request is for the registry.
pub(super) fn is_registry(uri: &Uri) -> bool {
    let first = uri.path().split('/').nth(1);
    matches!(first, Some("registry" | "schemas" | "subjects" | "compatibility" | "config" | "mode"))
}

/// The address of a request for the registry without its doubled and trailing slashes, which Confluent's registry ignores.
/// `None` if it has none.
pub(super) fn without_extra_slashes(uri: &Uri) -> Option<Uri> {
    let parts: Vec<&str> = uri.path().split('/').filter(|part| !part.is_empty()).collect();
    let query = uri.query().map_or_else(String::new, |query| format!("?{query}"));
    let plain: Uri = format!("/{}{query}", parts.join("/")).parse().ok()?;
    (is_registry(&plain) && plain.path() != uri.path()).then_some(plain)
}

/// The second path of a route of the registry, for clients that ignore the path of its URL.
pub(super) fn root_path(path: &str) -> Option<&str> {
    path.strip_prefix("/registry").filter(|rest| rest.len() > 1)
}

/// The topic whose permissions apply to a subject.
pub(super) fn topic_of(subject: &str) -> Resource<'_> {
    Resource::Topic(
        subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key")).unwrap_or(subject),
    )
}

/// Replaces the body of an error response.
pub(super) fn write_error(response: &mut Response, problem: &Problem) {
    let code = match problem.code {
        ErrorCode::Unauthenticated => Code::Unauthenticated as u16,
        ErrorCode::Forbidden => Code::Forbidden as u16,
        other => other.status(),
    };
    write_code(response, code, &problem.detail);
}

pub(super) fn write_code(response: &mut Response, code: u16, message: &str) {
    let status = StatusCode::from_u16(if code < 1_000 { code } else { code / 100 });
    *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    *response.body_mut() = Body::from(json!({"error_code": code, "message": message}).to_string());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
}
