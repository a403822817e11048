//! The memory of requests and responses that contain no records, and what the reader of a body knows about its request.

use std::cell::RefCell;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_log::fetch::memory::FetchMemory;
use http_body::Body as _;
use http_body_util::BodyExt;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::confluent::is_registry;

/// Responses up to this size count as part of their connection.
const SMALL_RESPONSE_BYTES: u64 = 16 * 1024;

tokio::task_local! {
    static CURRENT: RefCell<Current>;
}

/// What is kept for the current request.
#[derive(Default)]
struct Current {
    /// The memory of its parsed body.
    document: Option<OwnedSemaphorePermit>,
    /// With the time of its authentication.
    caller: Option<(Caller, Instant)>,
}

/// The extension of a response whose body has reserved its memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reserved;

/// Calls `handle`, and releases what it has passed to [`keep_until_response`]. A large response to a read then needs memory
/// until it is sent, or is replaced by `too_many_requests`.
pub(crate) async fn account<F: Future<Output = Response>>(
    memory: &FetchMemory,
    request: Request,
    handle: impl FnOnce(Request) -> F,
) -> Result<Response, Problem> {
    // Metrics and the status of the cluster are needed most when the memory is exhausted.
    let path = request.uri().path();
    let is_api = path.starts_with("/v1/") || path.starts_with("/iceberg/") || is_registry(request.uri());
    let can_refuse = request.method().is_safe() && is_api && path != "/v1/cluster";
    let response = CURRENT.scope(RefCell::default(), handle(request)).await;
    if can_refuse { reserved(response, memory).await } else { Ok(response) }
}

/// Keeps memory reserved until the handler returns. Outside of [`account`], it is released at once.
pub(crate) fn keep_until_response(memory: OwnedSemaphorePermit) {
    let _outside = CURRENT.try_with(|current| current.borrow_mut().document = Some(memory));
}

pub(crate) fn keep_caller(caller: Caller, authenticated: Instant) {
    let _outside = CURRENT.try_with(|current| current.borrow_mut().caller = Some((caller, authenticated)));
}

/// The caller of the current request, if it was authenticated so long ago that its permissions may have ended.
pub(crate) fn outdated_caller() -> Option<Caller> {
    let outdated = |current: &RefCell<Current>| {
        let current = current.borrow();
        current
            .caller
            .as_ref()
            .filter(|(caller, time)| caller.needs_recheck(time.elapsed()))
            .map(|(caller, _)| caller.clone())
    };
    CURRENT.try_with(outdated).ok().flatten()
}

async fn reserved(response: Response, memory: &FetchMemory) -> Result<Response, Problem> {
    let is_large = response.body().size_hint().exact().is_some_and(|bytes| bytes > SMALL_RESPONSE_BYTES);
    if !is_large || response.extensions().get::<Reserved>().is_some() {
        return Ok(response);
    }
    let (parts, body) = response.into_parts();
    let body = body.collect().await.map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    Ok(Response::from_parts(parts, Body::from(memory.hold(body.to_bytes(), None)?)))
}
