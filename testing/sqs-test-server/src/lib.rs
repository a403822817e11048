//! An SQS server on loopback for tests. It implements the JSON protocol with in-memory queues and injects faults.
//!
//! The queues are [`MemoryQueue`]s that the test can also access, and whose clock it controls. Signatures are not
//! verified, responses contain no message checksums, and queues cannot be created or deleted by requests.

mod handler;
mod script;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use carnax_sqs::MemoryQueue;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

use handler::{ActionResult, ErrorResponse, Queues};
use script::Script;
pub use script::{Action, Fault};

/// An access key id for clients; credentials are not verified.
pub const ACCESS_KEY: &str = "test-access-key";
/// The secret access key.
pub const SECRET_KEY: &str = "test-secret-key";

const ACCOUNT: &str = "000000000000";
const REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The server. Dropping it closes all connections.
#[derive(Debug)]
pub struct SqsTestServer {
    address: SocketAddr,
    script: Arc<Script>,
    serving: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    queues: Queues,
    script: Arc<Script>,
}

impl SqsTestServer {
    /// Starts the server on a free loopback port.
    ///
    /// # Panics
    /// If there is no free port.
    pub async fn start(queues: impl IntoIterator<Item = Arc<MemoryQueue>>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free loopback port");
        let address = listener.local_addr().expect("a bound socket has an address");
        let script = Arc::new(Script::default());
        let queues = Queues::new(format!("http://{address}/{ACCOUNT}"), queues);
        let shared = Arc::new(Shared { queues, script: Arc::clone(&script) });
        Self { address, script, serving: tokio::spawn(serve(listener, shared)) }
    }

    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn queue_url(&self, name: &str) -> String {
        format!("{}/{ACCOUNT}/{name}", self.endpoint())
    }

    /// Adds faults for the next requests of an action, one per request.
    pub fn script(&self, action: Action, faults: impl IntoIterator<Item = Fault>) {
        self.script.add(action, faults);
    }

    /// Waits until exactly this number of requests is held. Requests of disconnected clients are not counted.
    pub async fn until_held(&self, count: usize) {
        self.script.until_held(count).await;
    }

    /// Number of received requests of an action.
    pub fn requests(&self, action: Action) -> u64 {
        self.script.requests(action)
    }

    /// Number of received requests, excluding unknown actions.
    pub fn requests_total(&self) -> u64 {
        self.script.requests_total()
    }
}

impl Drop for SqsTestServer {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Accepts connections until it is cancelled.
async fn serve(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        while connections.try_join_next().is_some() {}
        // Sends small responses without waiting for earlier acknowledgements.
        let _ = stream.set_nodelay(true);
        let shared = Arc::clone(&shared);
        let response = service_fn(move |request| respond(Arc::clone(&shared), request));
        connections.spawn(async move {
            // Errors are handled by the client.
            let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), response).await;
        });
    }
}

/// Handles a request. An error closes the connection without a response.
async fn respond(shared: Arc<Shared>, request: Request<Incoming>) -> io::Result<Response<Full<Bytes>>> {
    let target = request.headers().get("x-amz-target").and_then(|target| target.to_str().ok());
    let Some(action) = target.and_then(Action::named) else {
        return Ok(render(Err(ErrorResponse::new(400, "InvalidAction", "unknown action"))));
    };
    let body = Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect().await;
    let body = body.map_err(|error| io::Error::other(error.to_string()))?.to_bytes();
    let fault = shared.script.next(action);
    if fault == Fault::Hold {
        shared.script.hold().await;
    }
    if let Some(error) = error_of(fault) {
        return Ok(render(Err(error)));
    }
    let response = match serde_json::from_slice(&body) {
        Ok(input) => shared.queues.handle(action, &input).await,
        Err(_) => Err(ErrorResponse::new(400, "SerializationException", "invalid JSON")),
    };
    if fault == Fault::HoldAnswer {
        shared.script.hold().await;
    }
    match fault {
        Fault::LoseAnswer => Err(io::Error::other("response dropped by a fault")),
        _ => Ok(render(response)),
    }
}

fn error_of(fault: Fault) -> Option<ErrorResponse> {
    match fault {
        Fault::None | Fault::LoseAnswer | Fault::Hold | Fault::HoldAnswer => None,
        Fault::Throttle => Some(ErrorResponse::new(400, "RequestThrottled", "injected fault")),
        Fault::Fail => Some(ErrorResponse::new(500, "InternalFailure", "injected fault")),
        Fault::Deny => Some(ErrorResponse::new(403, "AccessDeniedException", "injected fault")),
    }
}

fn render(response: ActionResult) -> Response<Full<Bytes>> {
    let (status, code, body) = match response {
        Ok(body) => (200, None, body),
        Err(error) => (error.status, Some(error.code), error.body()),
    };
    let mut response =
        Response::builder().status(status).header("content-type", "application/x-amz-json-1.0");
    if let Some(code) = code {
        // Clients of the JSON protocol still use the error codes of the older query protocol.
        response = response.header("x-amzn-query-error", format!("{code};Sender"));
    }
    response.body(Full::from(body.to_string())).expect("a status and headers that are well formed")
}
