//! Lets web pages of configured origins use the API from a browser (CORS), and keeps other pages from using open access.
//!
//! [`allow_origins`] is the outermost layer: a browser shows a page the errors of the API only with its headers, and
//! sends the preflight request without an access token.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::header;
use carnax_core::problem::{Problem, Reason};
use carnax_frontend_base::config::Settings;
use carnax_frontend_services::Services;
use carnax_platform::browser::{self, VerifiedHost};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use super::append_timing::SERVER_TIMING;

const METHODS: &str = "GET, POST, PUT, PATCH, DELETE";
/// The response headers that pages can read, besides those that browsers always show.
const EXPOSED: [&str; 10] = [
    header::REQUEST_ID,
    header::BACKUP,
    header::TOPIC_ID,
    header::PARTITION,
    header::NEXT_OFFSET,
    header::HIGH_WATERMARK,
    header::LOG_START_OFFSET,
    header::CAUGHT_UP,
    "retry-after",
    SERVER_TIMING,
];
/// Seconds for which a browser remembers the response to a preflight request; Chromium allows no more.
const MAX_AGE: &str = "7200";

pub(crate) async fn allow_origins(
    State(services): State<Arc<Services>>,
    request: Request,
    next: Next,
) -> Response {
    let origins = &services.settings.cors.cors_origins;
    let allowed = allowed_origin(origins, request.headers());
    let is_preflight =
        request.method() == Method::OPTIONS && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    let mut response = if is_preflight && allowed.is_some() {
        preflight_response(request.headers())
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    if let Some(origin) = allowed {
        // Without it, a browser hides `Server-Timing` in its timing of resources.
        headers.insert("timing-allow-origin", origin.clone());
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        let exposed = HeaderValue::try_from(EXPOSED.join(", ")).expect("header names are valid in a value");
        headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    }
    // Caches must not give the response for one origin to another.
    headers.append(VARY, HeaderValue::from_static("origin"));
    response
}

/// Checks a request that is admitted without credentials. Browsers send some requests to other origins without a preflight
/// request, and only hide the response.
///
/// # Errors
/// `host_not_allowed` or `origin_not_allowed`.
pub(crate) fn check_anonymous(settings: &Settings, request: &Parts) -> Result<(), Problem> {
    let Parts { uri, headers, extensions, .. } = request;
    if settings.https.https_cert.is_none() && extensions.get::<VerifiedHost>().is_none() {
        let advertised = settings.kafka.kafka_advertise.as_deref().unwrap_or_default();
        settings.cors.hosts.check(uri, headers, &[settings.listen.as_str(), advertised])?;
    }

    let is_allowed = allowed_origin(&settings.cors.cors_origins, headers).is_some();
    if is_allowed || !browser::is_from_other_origin(uri, headers) {
        return Ok(());
    }

    // Links and images have no origin, and that of a file or a sandbox is `null`.
    let origin =
        headers.get(ORIGIN).and_then(|origin| origin.to_str().ok()).filter(|origin| *origin != "null");
    let detail = match origin {
        Some(origin) => format!(
            "request without credentials from a web page of {origin}: if you trust it, add its origin to --cors-origins \
             (CARNAX_CORS_ORIGINS)"
        ),
        None => "request without credentials from a link, an image or a page without an origin: enter the URL in the \
                 address bar, or fetch it from a page whose origin is in --cors-origins (CARNAX_CORS_ORIGINS)"
            .to_owned(),
    };
    Err(Problem::new(ErrorCode::Forbidden, detail).with_reason(Reason::OriginNotAllowed))
}

/// The value that allows the origin of a request.
fn allowed_origin(origins: &[String], headers: &HeaderMap) -> Option<HeaderValue> {
    let origin = headers.get(ORIGIN)?;
    if origins.iter().any(|allowed| allowed == "*") {
        return Some(HeaderValue::from_static("*"));
    }
    origins.iter().any(|allowed| allowed.as_bytes() == origin.as_bytes()).then(|| origin.clone())
}

fn preflight_response(request: &HeaderMap) -> Response {
    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(MAX_AGE));
    // `*` would not include `authorization`.
    if let Some(requested) = request.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, requested.clone());
    }
    response
}
