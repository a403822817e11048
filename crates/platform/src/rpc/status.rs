//! Converts between problems and gRPC statuses.

use carnax_core::problem::Problem;
use tonic::{Code, Status};

/// Converts a problem. The gRPC code is only informative; Carnax clients read the problem from the details.
pub(super) fn from_problem(problem: &Problem) -> Status {
    let code = match problem.code.status() {
        400 | 413 | 422 => Code::InvalidArgument,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::NotFound,
        408 | 504 => Code::DeadlineExceeded,
        409 | 412 => Code::FailedPrecondition,
        410 | 416 => Code::OutOfRange,
        429 => Code::ResourceExhausted,
        503 => Code::Unavailable,
        _ => Code::Internal,
    };
    match rmp_serde::to_vec_named(problem) {
        Ok(details) => Status::with_details(code, problem.to_string(), details.into()),
        Err(error) => Status::internal(format!("failed to encode problem: {error}: {problem}")),
    }
}

/// Returns the problem in the details of a status, if there is one.
pub(super) fn to_problem(status: &Status) -> Option<Problem> {
    if status.details().is_empty() {
        return None;
    }
    carnax_msgpack::decode(status.details()).ok()
}
