//! What each route that is no read changes, and its attempt in the audit log.

use axum::body::Body;
use axum::extract::{FromRequestParts, RawPathParams, Request};
use axum::middleware::Next;
use axum::response::Response;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::{Change, Origin, Outcome, cut};
use carnax_frontend_services::{Peer, Services};
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, USER_AGENT};
use serde_json::{Map, Value};

use super::{confluent, iceberg, parameters};
use crate::body::{discard_body, read_document_bytes};

/// The route, its action, and the fields of the body or query that are recorded. No field may contain a secret or a part
/// of a record. Dry runs are not recorded. A route without fields gets no body.
type Row = (&'static str, &'static str, &'static [&'static str]);

const CHANGES: &[Row] = &[
    ("put /v1/topics/{topic}", "topic.create", &["partitions", "config"]),
    ("patch /v1/topics/{topic}", "topic.alter", &["partitions", "config"]),
    ("delete /v1/topics/{topic}", "topic.delete", &[]),
    ("post /v1/deleted-topics/{topic}/{id}/undelete", "topic.undelete", &["name"]),
    ("delete /v1/deleted-topics/{topic}/{id}", "topic.purge", &[]),
    ("delete /v1/topics/{topic}/partitions/{partition}/records", "topic.trim", &["before"]),
    ("post /v1/topics/{topic}/erasures", "topic.erase", &["dry_run"]),
    ("put /v1/topics/{topic}/wakeups/{wakeup}", "wakeup.put", &["queue", "for_queue", "window_ms"]),
    ("delete /v1/topics/{topic}/wakeups/{wakeup}", "wakeup.delete", &[]),
    ("delete /v1/groups/{group}", "group.delete", &[]),
    ("post /v1/groups/{group}/offsets/reset", "group.reset", &["to", "topics", "partitions", "dry_run"]),
    ("post /v1/transactions/{transaction}/abort", "transaction.abort", &["number"]),
    ("put /v1/queues/{queue}", "queue.put", &["topics", "start", "config"]),
    ("delete /v1/queues/{queue}", "queue.delete", &[]),
    ("post /v1/queues/{queue}/pause", "queue.pause", &[]),
    ("post /v1/queues/{queue}/resume", "queue.resume", &[]),
    ("post /v1/queues/{queue}/redrive", "queue.redrive", &["all", "messages", "ids"]),
    ("post /v1/queues/{queue}/declare", "queue.declare", &["topics", "start", "config"]),
    ("post /v1/queues/{queue}/purge", "queue.purge", &["dry_run"]),
    ("post /v1/queues/{queue}/reset", "queue.reset", &["to"]),
    ("post /v1/queues/{queue}/cancel", "queue.cancel", &["ids"]),
    ("post /v1/queues/{queue}/reschedule", "queue.reschedule", &["ids", "deliver_at"]),
    ("post /v1/queues/{queue}/discard", "queue.discard", &["ids"]),
    ("delete /v1/tables/{topic}", "table.drop", &[]),
    ("post /v1/tables/{topic}/rebuild", "table.rebuild", &[]),
    ("post /v1/tables/{topic}/repair", "table.repair", &["step", "allow_empty", "max_removed"]),
    ("post /v1/tables/{topic}/rewrite", "table.rewrite", &[]),
    ("post /v1/tables/{topic}/skip-damaged", "table.skip", &[]),
    ("put /v1/mirrors/{mirror}", "mirror.put", &["topics", "exclude", "groups", "forward", "acls"]),
    ("delete /v1/mirrors/{mirror}", "mirror.delete", &[]),
    ("post /v1/mirrors/{mirror}/pause", "mirror.pause", &[]),
    ("post /v1/mirrors/{mirror}/resume", "mirror.resume", &["skip_deleted"]),
    ("post /v1/mirrors/{mirror}/take", "mirror.take", &["group", "force"]),
    ("post /v1/mirrors/{mirror}/return", "mirror.return", &["group", "force"]),
    (
        "post /v1/mirrors/{mirror}/promote",
        "mirror.promote",
        &["topics", "force", "writers_stopped", "dry_run"],
    ),
    ("patch /v1/cluster/settings", "settings.alter", &["settings"]),
    ("post /v1/cluster/nodes", "node.add", &["address", "promote"]),
    ("delete /v1/cluster/nodes/{node}", "node.remove", &[]),
    ("post /v1/cluster/leader", "leader.transfer", &["to"]),
    ("post /v1/cluster/upgrade", "cluster.upgrade", &["to", "dry_run"]),
    ("patch /v1/tokens/{token}", "token.alter", &["description", "grants", "expires_in_ms", "quotas"]),
    ("delete /v1/tokens/{token}", "token.revoke", &[]),
    ("post /v1/acls", "acl.change", &["add", "remove"]),
    ("patch /v1/users/{user}", "user.alter", &["quotas"]),
    ("delete /v1/users/{user}", "user.delete", &[]),
    ("put /v1/disabled-principals/{principal}", "principal.disable", &["reason"]),
    ("delete /v1/disabled-principals/{principal}", "principal.enable", &[]),
    ("delete /registry/subjects/{subject}", "schema.delete", &["permanent"]),
    ("delete /registry/subjects/{subject}/versions/{version}", "schema.delete", &["permanent"]),
    ("put /registry/config", "schema.config", &["compatibility", "normalize"]),
    ("put /registry/config/{subject}", "schema.config", &["compatibility", "normalize"]),
    ("delete /registry/config", "schema.config", &[]),
    ("delete /registry/config/{subject}", "schema.config", &[]),
    ("put /registry/mode", "schema.mode", &["mode", "force"]),
    ("put /registry/mode/{subject}", "schema.mode", &["mode", "force"]),
    ("delete /registry/mode", "schema.mode", &[]),
    ("delete /registry/mode/{subject}", "schema.mode", &[]),
];

/// The change that a route makes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Action(&'static Row);

impl Action {
    pub(super) fn of(method: &str, path: &str) -> Option<Self> {
        CHANGES.iter().find(|(route, ..)| route.split_once(' ') == Some((method, path))).map(Self)
    }

    /// Calls the handler between the attempt and the outcome. The first parameter of the path is the resource.
    pub(super) async fn run(
        self,
        services: &Services,
        caller: &Caller,
        request: Request,
        next: Next,
    ) -> Result<Response, Problem> {
        let &(_, action, fields) = self.0;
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
        let attempt = match values.remove("dry_run") {
            Some(Value::Bool(true)) => Default::default(),
            _ => services.attempt(caller, Change::new(action, resource).with(values)).await?,
        };
        drop(memory);
        let response = next.run(request).await;
        match response.extensions().get::<Problem>() {
            None if !response.status().is_success() => {
                attempt.end(Outcome::Failure, Some(response.status().to_string()))
            }
            problem => attempt.finish(problem),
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Their handlers call `Services::change`, because only they know the resource, or whether anything changes.
    const IN_HANDLER: &[&str] = &["post /v1/tokens", "post /registry/subjects/{subject}/versions"];
    /// The traffic of applications, and queries with a body.
    const NO_CHANGES: &[&str] = &[
        "post /v1/topics/{topic}/records",
        "post /v1/topics/{topic}/partitions/{partition}/records",
        "put /v1/topics/{topic}/partitions/{partition}/fencing-token",
        "post /v1/append",
        "post /v1/fetch",
        "post /v1/login",
        "post /v1/login/explain",
        "post /v1/mirrors/{mirror}/check",
        "post /v1/mirrors/{mirror}/verify",
        "post /v1/mirrors/{mirror}/verify/records",
        "post /v1/producers/{producer}/epoch",
        "post /v1/groups/{group}/members",
        "delete /v1/groups/{group}/members/{member}",
        "post /v1/groups/{group}/members/{member}/heartbeat",
        "post /v1/groups/{group}/offsets",
        "post /v1/queues/{queue}/receive",
        "post /v1/queues/{queue}/settle",
        "post /iceberg/v1/namespaces/{namespace}/tables/{topic}/sign",
        "post /registry/subjects/{subject}",
        "post /registry/compatibility/subjects/{subject}/versions",
        "post /registry/compatibility/subjects/{subject}/versions/{version}",
    ];

    #[test]
    fn every_route_that_is_no_read_declares_what_it_changes() {
        let routes = crate::routes().filter(|route| route.method != "get");
        let routes: Vec<String> = routes.map(|route| format!("{} {}", route.method, route.path)).collect();
        let changes: Vec<&str> = CHANGES.iter().map(|(route, ..)| *route).collect();
        let declared = [&changes, IN_HANDLER, NO_CHANGES].concat();
        for route in &routes {
            assert!(declared.contains(&route.as_str()), "{route} needs a row in this file");
        }
        assert_eq!(declared.len(), routes.len(), "a row has no route");
    }
}
