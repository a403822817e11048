//! Serves the wrappers in which frontends of version 0.7 send three commands.

use carnax_core::problem::Problem;
use carnax_platform::rpc::Router;
use carnax_rpc::{self as rpc, released};

use crate::handle::Handle;

pub(super) fn router(handle: &Handle) -> Router {
    Router::new()
        .unary(with(handle, |handle, request: released::CommitExtendedSegments| async move {
            handle.commit_segments(request.try_into()?).await
        }))
        .unary(with(handle, |handle, request: released::CreateScramToken| async move {
            handle.propose_request(rpc::CreateToken::from(request)).await
        }))
        .unary(with(handle, |handle, request: released::PutQueueWakeup| async move {
            handle.propose_request(rpc::PutWakeup::from(request)).await
        }))
}

fn with<C, R, F: Future<Output = Result<R, Problem>>>(
    handle: &Handle,
    serve: fn(Handle, C) -> F,
) -> impl Fn(C) -> F + Clone + use<C, R, F> {
    let handle = handle.clone();
    move |request| serve(handle.clone(), request)
}
