//! The HTTP API: routes, parameters, responses and errors.
//!
//! Handlers only translate: they parse parameters, call the append path, the fetch path or a metadata node, and build
//! the response. Errors are converted to `application/problem+json` only in `problem`.

mod actions;
mod api;
mod append_timing;
mod backup;
pub mod body;
mod body_buffer;
mod confluent;
mod content_coding;
mod cors;
mod dry_run;
mod handlers;
mod iceberg;
mod openapi;
mod parameters;
mod plan;
mod problem;
mod request_memory;
mod routes;
mod schemas;
pub mod server;
mod units;
mod unread_body;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware;
use tower::ServiceExt;

use self::api::ApiState;

pub use api::{Api, Asset};
pub use routes::{Permission, Route, routes};

/// The router for the configured roles.
pub fn router(api: Arc<Api>) -> Router {
    let services = &api.services;
    let routes = routes::all(services).method_not_allowed_fallback(problem::no_such_method);
    let exact: Router =
        routes.clone().fallback(problem::no_such_route).with_state(ApiState(Arc::clone(&api)));
    let mut router =
        routes.fallback_service(exact.into_service::<Body>().map_request(|mut request: Request| {
            if let Some(plain) = confluent::without_extra_slashes(request.uri()) {
                *request.uri_mut() = plain;
            }
            request
        }));
    // Each layer adds several allocations to every request.
    if !services.settings.cors.cors_origins.is_empty() {
        router = router.layer(middleware::from_fn_with_state(Arc::clone(services), cors::allow_origins));
    }
    router.with_state(ApiState(api))
}
