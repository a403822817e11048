//! The HTTP API: routes, parameters, responses and errors.
//!
//! Handlers only translate: they parse parameters, call the append path, the fetch path or a metadata node, and build
//! the response. Errors are converted to `application/problem+json` only in [`problem`].

pub(crate) mod admission;
mod api;
mod append;
mod atomic;
pub(crate) mod body;
mod body_buffer;
mod cluster;
mod content_coding;
mod cors;
mod deduplication;
mod fencing;
mod fetch;
mod fetch_partitions;
mod groups;
mod key_query;
mod openapi;
mod operations;
mod parameters;
pub(crate) mod problem;
mod producers;
mod request_memory;
pub(crate) mod routes;
pub(crate) mod server;
mod stream_permission;
mod tokens;
mod topic_records;
mod topics;
mod unread_body;
mod usage;
mod wakeups;

use std::sync::Arc;

use axum::Router;
use axum::middleware;

pub(crate) use api::Api;
pub use api::Deadline;
pub use routes::{Permission, Route, routes};

/// The router for the configured roles.
pub(crate) fn router(api: Arc<Api>) -> Router {
    let mut router = routes::all(&api)
        .fallback(problem::no_such_route)
        .method_not_allowed_fallback(problem::no_such_method);
    // Each layer adds several allocations to every request.
    if !api.settings.cors.cors_origins.is_empty() {
        router = router.layer(middleware::from_fn_with_state(Arc::clone(&api), cors::allow_origins));
    }
    router.with_state(api)
}
