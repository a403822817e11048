//! The HTTP port for operators and load balancers: liveness, readiness, metrics, and the cluster status of this node.
//!
//! It is read-only and works without a quorum. It sends no CORS headers, so a browser hides its responses from other origins.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Json, Response};
use axum::routing::get;
use carnax_core::error_code::ErrorCode;
use carnax_core::http::content_type;
use carnax_core::problem::{Problem, ProblemDocument};
use carnax_platform::browser::AllowedHosts;
use carnax_platform::log_repeated;
use carnax_platform::network::{Connection, Listener};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use prometheus::TextEncoder;
use prometheus::proto::MetricFamily;
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::Settings;
use crate::handle::Handle;
use crate::startup::waiting::Waiting;

/// Connections beyond this wait to be accepted.
const CONNECTIONS_MAX: usize = 256;
/// How long a client may take to send a request, and how long a connection may take to close.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The longest life of a connection, so that a client that does not read its response cannot occupy a place forever.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(5 * 60);

/// The handle of this node, once it has joined a cluster.
pub(crate) type Joined = Arc<OnceLock<Handle>>;

#[derive(Debug, Clone, Default)]
struct Node {
    joined: Joined,
    waiting: Waiting,
}

impl Node {
    /// The error says why the node does not serve yet.
    fn handle(&self) -> Result<&Handle, Problem> {
        self.joined.get().ok_or_else(|| Problem::new(ErrorCode::Unavailable, self.waiting.reason()))
    }
}

#[derive(Debug, Serialize)]
struct Ready {
    ready: bool,
    reasons: Vec<String>,
}

/// The routes of a node.
pub(crate) fn routes(settings: &Settings, joined: Joined, waiting: Waiting) -> Router {
    let routes = router(Node { joined, waiting });
    if settings.http_tls {
        return routes;
    }

    let addresses =
        [&settings.http_listen, &settings.node_listen].into_iter().chain(&settings.node_advertise);
    for_known_hosts(routes, settings.hosts.clone(), addresses.cloned().collect())
}

/// Refuses a web page that has pointed its own name at this machine. Health probes may use any name.
pub(crate) fn for_known_hosts(routes: Router, hosts: AllowedHosts, own_addresses: Vec<String>) -> Router {
    routes.layer(middleware::from_fn(move |request: Request, next: Next| {
        let is_probe = matches!(request.uri().path(), "/healthz" | "/readyz");
        let own_addresses: Vec<&str> = own_addresses.iter().map(String::as_str).collect();
        let checked = hosts.check(request.uri(), request.headers(), &own_addresses);
        async move {
            match checked {
                Err(refusal) if !is_probe => problem(&refusal),
                _ => next.run(request).await,
            }
        }
    }))
}

/// Serves until `shutdown`, then closes idle connections and waits for responses in progress.
pub(crate) async fn serve_routes(
    mut listener: Box<dyn Listener>,
    routes: Router,
    shutdown: CancellationToken,
) {
    let service = TowerToHyperService::new(routes);
    let connections = TaskTracker::new();
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let accepted = tokio::select! {
            () = shutdown.cancelled() => break,
            accepted = accept(&mut listener, &permits) => accepted,
        };
        let (connection, permit) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                log_repeated!(warn, %error, "failed to accept connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let service = service.clone();
        let shutdown = shutdown.clone();
        connections.spawn(async move {
            serve_connection(connection, service, shutdown).await;
            drop(permit);
        });
    }
    connections.close();
    connections.wait().await;
}

/// Serves one connection. It supports only HTTP/1, where every wait for data from the client has a time limit.
async fn serve_connection(
    connection: Connection,
    service: TowerToHyperService<Router>,
    shutdown: CancellationToken,
) {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX).half_close(false);
    let serving = builder.serve_connection(TokioIo::new(connection), service);
    let mut serving = std::pin::pin!(serving);
    let ended = tokio::select! {
        ended = serving.as_mut() => Some(ended),
        () = shutdown.cancelled() => None,
        () = tokio::time::sleep(CONNECTION_AGE_MAX) => None,
    };
    let ended = match ended {
        Some(ended) => Ok(ended),
        None => {
            serving.as_mut().graceful_shutdown();
            tokio::time::timeout(IDLE_MAX, serving).await
        }
    };
    match ended {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "connection failed"),
        Err(_) => tracing::debug!("connection closed after timeout"),
    }
}

type Accepted = (Connection, tokio::sync::OwnedSemaphorePermit);

async fn accept(listener: &mut Box<dyn Listener>, permits: &Arc<Semaphore>) -> io::Result<Accepted> {
    let permit = Arc::clone(permits).acquire_owned().await.map_err(io::Error::other)?;
    let (connection, _) = listener.accept().await?;
    Ok((connection, permit))
}

fn router(node: Node) -> Router {
    Router::new()
        .route("/healthz", get(alive))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .route("/v1/cluster", get(cluster))
        .fallback(|| async { problem(&Problem::new(ErrorCode::RouteNotFound, "no such path on this port")) })
        .with_state(node)
}

/// Fails only if a restart can help, so not for the lack of a quorum.
async fn alive(State(node): State<Node>) -> Response {
    match node.joined.get().and_then(|handle| handle.raft().failure()) {
        Some(reason) => {
            let body = Json(serde_json::json!({"alive": false, "reason": reason}));
            (StatusCode::SERVICE_UNAVAILABLE, body).into_response()
        }
        None => Json(serde_json::json!({"alive": true})).into_response(),
    }
}

async fn ready(State(node): State<Node>) -> Response {
    let reasons = match node.handle() {
        Ok(handle) => handle.why_not_ready().await,
        Err(waiting) => vec![waiting.detail],
    };
    let status = if reasons.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(Ready { ready: reasons.is_empty(), reasons })).into_response()
}

async fn cluster(State(node): State<Node>) -> Response {
    match node.handle() {
        Ok(handle) => Json(handle.cluster_status()).into_response(),
        Err(waiting) => problem(&waiting),
    }
}

async fn metrics(State(node): State<Node>) -> Response {
    match node.handle() {
        Ok(handle) => encode_metrics(&handle.scrape().await),
        Err(waiting) => problem(&waiting),
    }
}

pub(crate) fn encode_metrics(metrics: &[MetricFamily]) -> Response {
    match TextEncoder::new().encode_to_string(metrics) {
        Ok(text) => ([("content-type", prometheus::TEXT_FORMAT)], text).into_response(),
        Err(error) => {
            problem(&Problem::new(ErrorCode::Internal, format!("failed to encode metrics: {error}")))
        }
    }
}

fn problem(problem: &Problem) -> Response {
    let status = StatusCode::from_u16(problem.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let document = ProblemDocument::from_problem(problem, None);
    (status, [("content-type", content_type::PROBLEM)], Json(document)).into_response()
}

#[cfg(test)]
mod tests {
    use carnax_platform::network::{Network, TcpNetwork};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn idle_connections_are_closed_and_requests_are_answered() {
        let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_address().unwrap();
        let shutdown = CancellationToken::new();
        let serving = tokio::spawn(serve_routes(listener, router(Node::default()), shutdown.clone()));
        for opening in [
            "",
            "PRI * HT",
            "GET /healthz HTTP/1.1\r\nhost: x\r\n",
            "GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n",
        ] {
            let mut peer = TcpStream::connect(address).await.unwrap();
            peer.write_all(opening.as_bytes()).await.unwrap();
            let mut response = Vec::new();
            let closed = tokio::time::timeout(IDLE_MAX * 3, peer.read_to_end(&mut response)).await;
            assert!(closed.is_ok(), "{opening:?}: connection not closed");
            let answered = response.starts_with(b"HTTP/1.1 200");
            assert_eq!(answered, opening.ends_with("\r\n\r\n"), "{opening:?}");
        }
        shutdown.cancel();
        serving.await.unwrap();
    }

    #[tokio::test]
    async fn only_probes_are_answered_under_an_unknown_host() {
        let mut settings = Settings::local("unused".into(), "memory://unused".parse().unwrap());
        settings.node_advertise = Some("node.example.com:7001".to_owned());
        settings.hosts.allowed_hosts.push("alias.example.com".to_owned());
        let listener = TcpNetwork.listen("127.0.0.1:0").await.unwrap();
        let address = listener.local_address().unwrap();
        let shutdown = CancellationToken::new();
        let serving = tokio::spawn(serve_routes(
            listener,
            routes(&settings, Joined::default(), Waiting::default()),
            shutdown.clone(),
        ));

        for (path, host, is_refused) in [
            ("/v1/cluster", "page.example.com", true),
            ("/metrics", "page.example.com", true),
            ("/readyz", "page.example.com", false),
            ("/metrics", "node.example.com:7101", false),
            ("/metrics", "alias.example.com", false),
        ] {
            let mut peer = TcpStream::connect(address).await.unwrap();
            let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
            peer.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            peer.read_to_string(&mut response).await.unwrap();
            assert_eq!(response.contains("--allowed-hosts"), is_refused, "{path} of {host}: {response}");
        }

        shutdown.cancel();
        serving.await.unwrap();
    }
}
