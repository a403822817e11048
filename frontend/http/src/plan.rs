//! The two halves of a route that destroys data. Its handler makes the checks, and gives the rest to [`Mode`], which either
//! counts or executes. Only that yields the [`Outcome`] that such a handler must return, so it cannot forget the option.
//!
//! Design: `docs/dev/design/dry-runs.md`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_services::Services;
use carnax_rpc::CheckCommand;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http::request::Parts;
use serde_json::{Map, Value};

use crate::body::read_document_bytes;
use crate::dry_run::{DryRun, check_query, check_query_text, refuse_if};
use crate::parameters;
use crate::problem::Failure;

/// Whether a request is a dry run. The router adds it to the request.
#[derive(Debug, Clone)]
pub(crate) struct Mode {
    services: Arc<Services>,
    /// The name of the cluster; none if the request is to be executed.
    dry_run_in: Option<String>,
}

/// The response to a dry run, or to an execution.
pub(crate) struct Outcome(Response);

impl Mode {
    pub(crate) fn new(services: &Arc<Services>, dry_run_in: Option<String>) -> Self {
        Self { services: Arc::clone(services), dry_run_in }
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.dry_run_in.is_some()
    }

    /// Runs one of the two futures. An execution does not count, because it may be the remedy for what cannot be read.
    pub(crate) async fn run<R: IntoResponse>(
        &self,
        counts: impl Future<Output = Result<DryRun, Problem>>,
        execution: impl Future<Output = Result<R, Problem>>,
    ) -> Result<Outcome, Problem> {
        let response = match &self.dry_run_in {
            Some(cluster) => Box::pin(counts).await?.in_cluster(cluster).into_response(),
            None => Box::pin(execution).await?.into_response(),
        };
        Ok(Outcome(response))
    }

    /// As [`run`](Self::run), if the execution sends a command. A dry run gets the refusal of that command.
    pub(crate) async fn run_command<C, E, R>(
        &self,
        command: C,
        counts: impl Future<Output = Result<DryRun, Problem>>,
        execute: impl FnOnce(C) -> E,
    ) -> Result<Outcome, Problem>
    where
        C: Clone + Into<CheckCommand>,
        E: Future<Output = Result<R, Problem>>,
        R: IntoResponse,
    {
        if self.is_dry_run() {
            self.check(command.clone().into()).await?;
        }
        Box::pin(self.run(counts, async { execute(command).await })).await
    }

    pub(crate) async fn check(&self, command: CheckCommand) -> Result<(), Problem> {
        self.services.client.query(command).await.map(drop)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Mode {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        let missing = || Failure(Problem::new(ErrorCode::Internal, "route has no attribute dry_run"));
        parts.extensions.remove::<Self>().ok_or_else(missing)
    }
}

impl IntoResponse for Outcome {
    fn into_response(self) -> Response {
        self.0
    }
}

/// A handler that returns an [`Outcome`].
pub(crate) trait Planner<Arguments> {}

macro_rules! planners {
    ($(($($argument:ident),*))*) => {
        $(impl<Handler, Handling, Error, $($argument),*> Planner<($($argument,)*)> for Handler
        where
            Handler: FnOnce(Mode, $($argument),*) -> Handling,
            Handling: Future<Output = Result<Outcome, Error>>,
        {
        })*
    };
}

planners! { (A) (A, B) (A, B, C) (A, B, C, D) (A, B, C, D, E) (A, B, C, D, E, F) (A, B, C, D, E, F, G) }

/// Compiles only for a [`Planner`].
pub(crate) fn planner<Arguments, Handler: Planner<Arguments>>(handler: Handler) -> Handler {
    handler
}

/// Removes `dry_run` from the query and the document of a request, and returns whether either asks for it.
pub(crate) async fn take_option(services: &Services, request: Request) -> Result<(Request, bool), Problem> {
    let (mut parts, body) = request.into_parts();
    let pairs = parts.uri.query().unwrap_or_default().split('&');
    let (own, others): (Vec<_>, Vec<_>) =
        pairs.partition(|pair| matches!(*pair, "dry_run=true" | "dry_run=false"));
    let mut is_asked = own.contains(&"dry_run=true");
    if !own.is_empty() {
        let uri = format!("{}?{}", parts.uri.path(), others.join("&"));
        parts.uri = uri.parse().map_err(|error| parameters::invalid(&format!("invalid query: {error}")))?;
    }
    check_query(&parts.method, &parts.uri)?;
    check_query_text(&parts.uri)?;

    let (mut bytes, _memory) = read_document_bytes(services, body, &parts.headers).await?;
    parts.headers.remove(CONTENT_ENCODING);
    parts.headers.remove(CONTENT_LENGTH);
    if let Ok(mut fields) = serde_json::from_slice::<Map<_, _>>(&bytes)
        && let Some(Value::Bool(value)) = fields.remove("dry_run")
    {
        // The parser keeps only the last of several values.
        let is_repeated = String::from_utf8_lossy(&bytes).matches(r#""dry_run""#).count() > 1;
        refuse_if(!value && is_repeated, "is given twice")?;
        is_asked |= value;
        bytes = Value::Object(fields).to_string().into();
    }
    Ok((Request::from_parts(parts, Body::from(bytes)), is_asked))
}
