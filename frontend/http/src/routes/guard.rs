//! Admits or rejects a request before its handler, and keeps checking the caller of a stream.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{FromRequestParts, RawPathParams, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::content_type;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::admission::RequestPermit;
use carnax_frontend_base::access::{CACHE_TTL, Caller, Presented, SignedRead};
use carnax_frontend_base::audit::Origin;
use carnax_frontend_base::health::Status;
use carnax_frontend_base::health::requests::Timing;
use carnax_frontend_services::Services;
use carnax_rpc::acl::Operation::Read;
use carnax_rpc::acl::Resource;
use carnax_rpc::outcome::Feature;
use futures::{FutureExt, StreamExt};
use http::Uri;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use tokio::time::Instant;

use super::permission::Permission::{
    self, Checked, Cluster, Group, Public, ReadUrl, SomeTopic, Subject, Topic, Transaction,
};
use crate::actions::{self, Action};
use crate::api::ApiState;
use crate::handlers::cluster;
use crate::handlers::deduplication::ArrivalTime;
use crate::handlers::key_query::KeyQuery;
use crate::handlers::stream_permission::{reauthenticate, while_open, while_permitted};
use crate::plan::{self, Mode};
use crate::problem::{self, Failure};
use crate::{confluent, cors, dry_run, iceberg, parameters, request_memory};

/// The routes that explain an outage of the metadata nodes, and therefore answer during one.
const DIAGNOSIS_PATHS: [&str; 2] = ["/metrics", "/v1/cluster"];

/// What happens to a request before its handler.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    pub(super) permission: Permission,
    pub(super) action: Option<Action>,
    pub(super) dry_runs: DryRuns,
    /// How it counts for the health of the cluster.
    pub(super) counted: Option<(Feature, Timing)>,
}

/// Which requests to a path are dry runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DryRuns {
    Refused,
    OnRequest,
    Always,
}

pub(super) fn guarded(
    route: MethodRouter<ApiState>,
    services: &Arc<Services>,
    rules: Rules,
) -> MethodRouter<ApiState> {
    route.route_layer(middleware::from_fn_with_state((Arc::clone(services), rules), respond))
}

/// The only layer of a route, because each layer adds several allocations to every request.
async fn respond(
    State((services, rules)): State<(Arc<Services>, Rules)>,
    params: Result<RawPathParams, RawPathParamsRejection>,
    request: Request,
    next: Next,
) -> Response {
    let path = params.ok().as_ref().map(Path::of);
    let handle = |request| guard(&services, rules, path, request, next).map(IntoResponse::into_response);
    let Some((feature, timing)) = rules.counted else {
        return problem::render(&services, request, handle).await;
    };

    let counted = services.health.requests.begin(feature, timing);
    let response = counted.scope(problem::render(&services, request, handle)).await;
    counted.answered();
    response
}

/// Rejects requests without the required permission. `path` is `None` if a parameter is not UTF-8.
async fn guard(
    services: &Arc<Services>,
    Rules { permission, mut action, dry_runs, .. }: Rules,
    path: Option<Path>,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let path = path.ok_or_else(|| Problem::new(ErrorCode::Malformed, "path is not valid UTF-8"))?;
    if dry_runs == DryRuns::Refused {
        dry_run::check_query(request.method(), request.uri())?;
    }
    if permission == Public {
        return Ok(next.run(request).await);
    }
    let arrived = ArrivalTime(services.accept.context.log_time());
    let permit = services.requests.acquire()?;
    let origin = actions::origin(services, &request);
    let presented = Presented::of(&request);
    let (head, body) = request.into_parts();
    let caller = admit(services, origin, &head, presented, permission, &path).await?;
    let mut request = Request::from_parts(head, body);
    // Handlers do not need the secret; without it, they cannot log it.
    request.headers_mut().remove(AUTHORIZATION);
    request.extensions_mut().insert(caller.clone());
    request.extensions_mut().insert(arrived);
    // A diagnosis must also succeed while the caller cannot be checked again.
    let may_wait = request.method().is_safe() && !DIAGNOSIS_PATHS.contains(&request.uri().path());
    let started = Instant::now();
    request_memory::keep_caller(caller.clone(), started);
    if dry_runs != DryRuns::Refused {
        let is_asked;
        (request, is_asked) = Box::pin(plan::take_option(services, request)).await?;
        let mut dry_run_in = None;
        if is_asked || dry_runs == DryRuns::Always {
            dry_run_in = Some(Box::pin(cluster::name::of(services, &caller)).await?);
            if let Some(action) = action.take() {
                Box::pin(services.check_attempt(&caller, action.name)).await?;
            }
        }
        request.extensions_mut().insert(Mode::new(services, dry_run_in));
    }
    let response = match action {
        Some(action) => Box::pin(action.run(services, &caller, request, next)).await?,
        None => next.run(request).await,
    };
    // The token may have been revoked during a long poll. Errors contain no records and need no second check.
    if may_wait && caller.needs_recheck(started.elapsed()) && response.extensions().get::<Problem>().is_none()
    {
        check(&services.access.reauthenticate_after_poll(&caller).await?, permission, &path)?;
    }
    if !is_stream(&response) {
        return Ok(response);
    }
    match services.health.get(Status::cut_off) {
        Some(problem) => Err(Failure(problem)),
        None => Ok(keep_checking(response, Arc::clone(services), caller, permit, permission, path)),
    }
}

/// The resources named in the path.
#[derive(Debug, Default)]
struct Path {
    topic: Option<String>,
    subject: Option<String>,
    /// A group or a transactional id.
    group: Option<String>,
}

impl Path {
    fn of(params: &RawPathParams) -> Self {
        let named = |wanted: &str| {
            let found = params.iter().find(|(name, _)| *name == wanted);
            found.map(|(_, value)| value.to_owned())
        };
        Self {
            topic: named("topic"),
            subject: named("subject"),
            group: named("group").or_else(|| named("queue")).or_else(|| named("transaction")),
        }
    }
}

/// Returns the caller of a request, if it has the permission and the frontend can serve it.
async fn admit(
    services @ Services { access, health, .. }: &Services,
    origin: Origin,
    request @ Parts { uri, .. }: &Parts,
    presented: Presented,
    permission: Permission,
    path: &Path,
) -> Result<Caller, Problem> {
    let is_diagnosis = DIAGNOSIS_PATHS.contains(&uri.path());
    if !is_diagnosis
        && let Some(problem) = health.get(|status| status.fenced().or(status.cut_off_from_nodes()))
    {
        return Err(problem);
    }
    let signed = if permission == ReadUrl { signed_read(uri, path)? } else { None };
    let authenticated = match signed {
        Some(read) => access.authenticate_url(read).await,
        None if is_diagnosis => access.authenticate_for_diagnosis(presented, health).await,
        None if iceberg::is_catalog(uri) => access.authenticate_leniently(presented).await,
        None => access.authenticate(presented).await,
    };
    if authenticated.as_ref().is_ok_and(|caller| caller.is_anonymous() && caller.iam().is_none()) {
        cors::check_anonymous(&services.settings, request)?;
    }
    let caller = match authenticated {
        // Monitoring must not make an idle cluster write.
        Ok(caller) if is_diagnosis && check(&caller, permission, path).is_ok() => caller,
        authenticated => services.witness(origin, authenticated).await?,
    };
    check(&caller, permission, path)?;
    Ok(caller)
}

/// The permission in the URL. The handler parses the same parameters in the same way.
fn signed_read(uri: &Uri, path: &Path) -> Result<Option<SignedRead>, Problem> {
    let Some(query) = KeyQuery::of(uri)? else { return Ok(None) };
    query.signed(parameters::topic(path.topic.as_deref().unwrap_or_default())?)
}

fn check(caller: &Caller, permission: Permission, path: &Path) -> Result<(), Problem> {
    let missing = || Problem::new(ErrorCode::Internal, "route has no path parameter for its permission");
    match permission {
        Public | Checked => Ok(()),
        Topic(operation) => {
            caller.check(operation, Resource::Topic(path.topic.as_deref().ok_or_else(missing)?))
        }
        Subject(operation) => {
            caller.check(operation, confluent::topic_of(path.subject.as_deref().ok_or_else(missing)?))
        }
        ReadUrl => check(caller, Topic(Read), path),
        Transaction(operation) => {
            caller.check(operation, Resource::TransactionalId(path.group.as_deref().ok_or_else(missing)?))
        }
        Group(operation) => {
            caller.check(operation, Resource::Group(path.group.as_deref().ok_or_else(missing)?))
        }
        SomeTopic(operation) => caller.check_some_topic(operation),
        Cluster(operation) => caller.check(operation, Resource::Cluster),
    }
}

fn is_stream(response: &Response) -> bool {
    let kind = response.headers().get(CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(content_type::EVENT_STREAM.as_bytes()))
}

/// Checks the permission of the caller of a stream until the stream ends. Ends it when the frontend is cut off, so that
/// the client reconnects to another one.
fn keep_checking(
    response: Response,
    services: Arc<Services>,
    caller: Caller,
    permit: RequestPermit,
    permission: Permission,
    path: Path,
) -> Response {
    let (parts, body) = response.into_parts();
    let shutdown = services.draining.clone();
    let health = services.health.clone();
    let chunks = if caller.is_anonymous() {
        while_open(body.into_data_stream(), Arc::clone(&services), caller.clone()).boxed()
    } else {
        body.into_data_stream().boxed()
    };
    let checks = futures::stream::unfold((services, caller, path, permit), move |stream| async move {
        tokio::time::sleep(CACHE_TTL).await;
        let (services, caller, path, _) = &stream;
        let checked =
            reauthenticate(services, caller).await.and_then(|caller| check(&caller, permission, path));
        Some((checked, stream))
    });
    let chunks = while_permitted(chunks, checks, shutdown);
    let chunks = chunks.take_until(async move { health.when(Status::cut_off).await });
    Response::from_parts(parts, Body::from_stream(chunks))
}

impl FromRequestParts<ApiState> for Caller {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, Failure> {
        let missing = || Failure(Problem::new(ErrorCode::Internal, "no caller: the route is public"));
        parts.extensions.get::<Self>().cloned().ok_or_else(missing)
    }
}
