//! Responses and errors of the registry.

use std::fmt;

use axum::response::{IntoResponse, Response};
use carnax_core::problem::Problem;
use http::header::CONTENT_TYPE;
use serde::Serialize;

use crate::confluent::{self, Code, MEDIA_TYPE};
use crate::problem::{Failure, shorten};

pub(crate) type Reply = Result<Response, Error>;

#[derive(Debug)]
pub(crate) enum Error {
    /// An error for which the API has a code.
    Refused(Code, String),
    Failed(Problem),
}

pub(super) fn refused(code: Code, message: impl fmt::Display) -> Error {
    Error::Refused(code, message.to_string())
}

pub(super) fn reply(body: &impl Serialize) -> Reply {
    reply_text(serde_json::to_string(body).expect("all keys of responses are strings"))
}

pub(super) fn reply_text(body: String) -> Reply {
    Ok(([(CONTENT_TYPE, MEDIA_TYPE)], body).into_response())
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self::Failed(problem)
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        match self {
            Self::Failed(problem) => Failure(problem).into_response(),
            Self::Refused(code, mut message) => {
                shorten(&mut message);
                let mut response = Response::default();
                confluent::write_code(&mut response, code as u16, &message);
                response
            }
        }
    }
}
