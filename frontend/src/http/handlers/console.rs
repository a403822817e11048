//! `/console`: the files of the web console.

use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::header::LOCATION;
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::console::serve;
use crate::http::problem::Failure;

pub(crate) async fn page(headers: HeaderMap) -> Result<Response, Failure> {
    serve("index.html", &headers).map_err(Failure)
}

/// Redirects `/` to the console. The path is relative, because a gateway can add a prefix.
pub(crate) async fn home() -> Response {
    (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, HeaderValue::from_static("console"))]).into_response()
}

/// Redirects `/console/` to `/console`, because the page refers to its files by relative paths.
pub(crate) async fn redirect() -> Response {
    (StatusCode::PERMANENT_REDIRECT, [(LOCATION, HeaderValue::from_static("../console"))]).into_response()
}

pub(crate) async fn asset(Path(name): Path<String>, headers: HeaderMap) -> Result<Response, Failure> {
    serve(&name, &headers).map_err(Failure)
}
