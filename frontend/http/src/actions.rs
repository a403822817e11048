//! Records the change that a request attempts, and its outcome, in the audit log. A removal then waits for the backup.

use axum::body::Body;
use axum::extract::{FromRequestParts, RawPathParams, Request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::{Change, Origin, Outcome, cut};
use carnax_frontend_services::{Peer, Services};
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, USER_AGENT};
use serde_json::{Map, Value};

use super::{confluent, iceberg, parameters};
use crate::backup::backup_header;
use crate::body::{discard_body, read_document_bytes};

/// The change that a route makes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Action {
    pub(super) name: &'static str,
    /// The fields of the body or query that are recorded.
    pub(super) fields: &'static [&'static str],
    /// Whether it removes data. An action with the field `discard_dead` does if that is set.
    pub(super) is_removal: bool,
}

impl Action {
    /// Calls the handler between the attempt and the outcome. The first parameter of the path is the resource.
    pub(super) async fn run(
        self,
        services: &Services,
        caller: &Caller,
        request: Request,
        next: Next,
    ) -> Result<Response, Problem> {
        let Self { name: action, fields, is_removal } = self;
        let (mut parts, mut body) = request.into_parts();
        let path = RawPathParams::from_request_parts(&mut parts, &()).await.ok();
        let path: Vec<(&str, &str)> = path.iter().flatten().collect();
        let mut values: Map<String, Value> = parameters::query(&parts.uri).unwrap_or_default();
        let mut memory = None;
        if !fields.is_empty() && parts.method != http::Method::DELETE {
            let (bytes, permit) = read_document_bytes(services, body, &parts.headers).await?;
            // The handler refuses an invalid body.
            values.extend(serde_json::from_slice::<Map<_, _>>(&bytes).unwrap_or_default());
            parts.headers.remove(CONTENT_ENCODING);
            parts.headers.remove(CONTENT_LENGTH);
            (body, memory) = (Body::from(bytes), Some(permit));
        } else {
            discard_body(services, std::mem::take(&mut body), &parts.headers).await?;
        }
        let request = Request::from_parts(parts, body);
        let sets_password = action == "user.alter" && values.get("password").is_some_and(Value::is_string);
        values.retain(|name, _| fields.contains(&name.as_str()));
        values.extend(sets_password.then(|| ("password".to_owned(), "set".into())));
        values.extend(path.iter().skip(1).map(|&(name, value)| (name.to_owned(), value.into())));
        let resource = match path.first() {
            Some(("queue", name)) => format!("group/{name}"),
            Some((kind, name)) => format!("{kind}/{name}"),
            None => "cluster".to_owned(),
        };
        let is_dry_run = values.remove("dry_run") == Some(Value::Bool(true));
        let removes = is_removal || values.get("discard_dead") == Some(&Value::Bool(true));

        let attempt = if is_dry_run {
            Default::default()
        } else {
            services.attempt(caller, Change::new(action, resource).with(values)).await?
        };
        drop(memory);
        let response = next.run(request).await;
        match response.extensions().get::<Problem>() {
            None if !response.status().is_success() => {
                attempt.end(Outcome::Failure, Some(response.status().to_string()))
            }
            problem => attempt.finish(problem),
        }

        if removes && !is_dry_run && response.status().is_success() {
            return Ok((backup_header(services.client.wait_for_backup().await), response).into_response());
        }
        Ok(response)
    }
}

/// The sender of a request, before its authentication.
pub(super) fn origin(services: &Services, request: &Request) -> Origin {
    let client = request.headers().get(USER_AGENT).and_then(|name| name.to_str().ok());
    let protocol = match request.uri() {
        uri if confluent::is_registry(uri) => "registry",
        uri if iceberg::is_catalog(uri) => "catalog",
        _ => "http",
    };
    let peer = request.extensions().get::<Peer>().map(|peer| peer.0);
    let proxies = services.settings.trusted_proxies.as_ref();
    let forwarded = proxies.and_then(|proxies| proxies.client(peer, request.headers()));
    let (address, proxy) = (forwarded.or(peer), forwarded.and(peer));
    Origin { address, proxy, client: cut(client.unwrap_or_default()), protocol, ..Origin::default() }
}
