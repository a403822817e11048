//! The RPC server.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use carnax_core::call::{Call, Callers, StreamCall};
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use serde::Serialize;
use tonic::body::Body;
use tonic::{Code, Request, Response, Status};
use tracing::Instrument;

use super::codec::{Encoded, Frames, decode, decode_all, encode};
use super::connections::{Connections, Origin};
use super::{
    BidirectionalCall, Channel, FRAME_BYTES_MAX, LEVEL_HEADER, RELAY_HEADER, RELAYED_HEADER, TO_HEADER, path,
    status,
};
use crate::network::{Listener, Peer};
use crate::requests::RequestIds;
use crate::telemetry;
use crate::tls::Roles;

/// Maximum number of concurrent requests per connection.
const CONCURRENT_STREAMS_MAX: u32 = 4_096;
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// The requests of a bidirectional call; ends after the first error.
pub type RequestStream<T> = BoxStream<'static, Result<T, Problem>>;

type Handler = Arc<dyn Fn(http::Request<Body>) -> BoxFuture<'static, http::Response<Body>> + Send + Sync>;

type Responding = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// Decodes a request and starts its handler.
type UnaryHandler =
    Arc<dyn Fn(&[u8]) -> Result<BoxFuture<'static, Result<Encoded, Problem>>, Status> + Send + Sync>;

type Gate = Arc<dyn Fn(Incoming<'_>) -> Result<(), Problem> + Send + Sync>;

type Relay = Arc<dyn Fn(&str) -> Option<Channel> + Send + Sync>;

type Refusal = Arc<dyn Fn() -> Problem + Send + Sync>;

/// A call whose request is not read yet.
#[derive(Debug, Clone, Copy)]
pub struct Incoming<'a> {
    pub name: &'a str,
    pub callers: Callers,
    pub peer: Peer,
    /// The [`LEVEL`](super::LEVEL) of the caller, if it has sent one.
    pub level: Option<u32>,
    /// The caller's end of the connection; `None` if a node has relayed the call. A weak reference to it ends with the connection.
    pub address: Option<&'a Arc<SocketAddr>>,
}

/// Maps calls to handlers and allowed callers.
#[derive(Clone, Default)]
pub struct Router {
    handlers: BTreeMap<String, (Callers, Handler)>,
    gate: Option<Gate>,
    relay: Option<Relay>,
    name: Option<String>,
    refusal: Option<Refusal>,
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.handlers.keys()).finish()
    }
}

impl Router {
    /// Creates an empty router.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a router that answers all calls of all callers with a problem.
    pub fn refusing(refusal: impl Fn() -> Problem + Send + Sync + 'static) -> Self {
        Self { refusal: Some(Arc::new(refusal)), ..Self::default() }
    }

    /// Adds a call with one reply. The handler is cancelled when the client's deadline passes or it disconnects.
    ///
    /// # Panics
    /// If the call already has a handler.
    #[must_use]
    pub fn unary<C, H, F>(self, handler: H) -> Self
    where
        C: Call,
        H: Fn(C) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<C::Reply, Problem>> + Send + 'static,
    {
        let handler: UnaryHandler = Arc::new(move |frame| {
            let (handler, request) = (handler.clone(), decode(frame)?);
            Ok(Box::pin(async move { Ok(encode(&handler(request).await?)) }))
        });
        self.add_unary(C::NAME, C::CALLERS, handler)
    }

    /// Adds a call with a stream of replies. The stream is dropped when the client disconnects.
    ///
    /// # Panics
    /// If the call already has a handler.
    #[must_use]
    pub fn server_stream<C, H, F>(self, handler: H) -> Self
    where
        C: StreamCall,
        H: Fn(C) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<BoxStream<'static, Result<C::Item, Problem>>, Problem>> + Send + 'static,
    {
        self.add(C::NAME, C::CALLERS, move |request| {
            let handler = handler.clone();
            let service = tower::service_fn(move |request: Request<Bytes>| {
                let replies = decode(request.get_ref()).map(&handler);
                async move { reply_stream(replies?).await }
            });
            Box::pin(async move { grpc().server_streaming(service, request).await })
        })
    }

    /// Adds a call with streams in both directions.
    ///
    /// # Panics
    /// If the call already has a handler.
    #[must_use]
    pub fn bidirectional<C, H, F>(self, handler: H) -> Self
    where
        C: BidirectionalCall,
        H: Fn(RequestStream<C::Request>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<BoxStream<'static, Result<C::Reply, Problem>>, Problem>> + Send + 'static,
    {
        self.add(C::NAME, C::CALLERS, move |request| {
            let handler = handler.clone();
            let service = tower::service_fn(move |request: Request<tonic::Streaming<Bytes>>| {
                let messages = decode_all(request.into_inner())
                    .map(|message| message.map_err(|status| unreadable(&status)));
                reply_stream(handler(messages.boxed()))
            });
            Box::pin(async move { grpc().streaming(service, request).await })
        })
    }

    /// Lets a function refuse calls before their handlers start. It decides about callers [without the key](Peer::WithoutKey).
    #[must_use]
    pub fn with_gate(
        self,
        gate: impl Fn(Incoming<'_>) -> Result<(), Problem> + Send + Sync + 'static,
    ) -> Self {
        Self { gate: Some(Arc::new(gate)), ..self }
    }

    /// Passes admitted calls on if they [ask for it](Channel::relaying_to), and `relay` returns a channel for their target.
    #[must_use]
    pub fn with_relay(self, relay: impl Fn(&str) -> Option<Channel> + Send + Sync + 'static) -> Self {
        Self { relay: Some(Arc::new(relay)), ..self }
    }

    /// Refuses calls that are [addressed to](Channel::addressed_to) another name with `node_not_found`, unless it relays them.
    #[must_use]
    pub fn with_name(self, name: String) -> Self {
        Self { name: Some(name), ..self }
    }

    /// Adds the handlers of another router, but nothing else.
    ///
    /// # Panics
    /// If both have a handler for the same call.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        for (path, handler) in other.handlers {
            assert!(self.handlers.insert(path.clone(), handler).is_none(), "{path} has two handlers");
        }
        self
    }

    /// The path and the allowed callers of each call.
    pub fn calls(&self) -> impl Iterator<Item = (&str, Callers)> {
        self.handlers.iter().map(|(path, (callers, _))| (path.as_str(), *callers))
    }

    /// Checks that the caller has an allowed role, and passes the gate. Requests without a known origin are rejected.
    fn admit(&self, callers: Callers, request: &http::Request<Body>) -> Result<(), Problem> {
        let is_relayed = request.headers().contains_key(RELAYED_HEADER);
        let origin = request.extensions().get::<Origin>().filter(|origin| match origin.peer {
            Peer::Anyone => true,
            Peer::WithoutKey => self.gate.is_some(),
            // The node has checked the role of its own caller.
            Peer::Member(Roles { node: true, .. }) if is_relayed => true,
            Peer::Member(Roles { node, frontend }) => callers.include(node, frontend),
        });
        let Origin { address, peer } = origin.ok_or_else(|| forbidden(callers, request))?;

        let Some(gate) = &self.gate else { return Ok(()) };
        let level = request.headers().get(LEVEL_HEADER).and_then(|level| level.to_str().ok()?.parse().ok());
        gate(Incoming {
            name: call_name(request),
            callers,
            peer: *peer,
            level,
            address: (!is_relayed).then_some(address),
        })
    }

    fn check_addressee(&self, request: &http::Request<Body>) -> Result<(), Problem> {
        match (&self.name, request.headers().get(TO_HEADER)) {
            (Some(own), Some(addressee)) if addressee != own.as_str() => {
                Err(Problem::new(ErrorCode::NodeNotFound, format!("the call reached {own}")))
            }
            _ => Ok(()),
        }
    }

    /// Starts the response to a call.
    fn route(&self, request: http::Request<Body>) -> Result<Responding, Problem> {
        if let Some(refusal) = &self.refusal {
            return Err(refusal());
        }
        let Some((callers, handler)) = self.handlers.get(request.uri().path()) else {
            let unknown = Status::unimplemented(format!("no call at {}", request.uri().path()));
            return Ok(respond(unknown));
        };
        self.admit(*callers, &request)?;
        if let Some(target) = self.relay_for(&request) {
            return Ok(Box::pin(target.relay(request).map(Ok)));
        }

        self.check_addressee(&request)?;
        Ok(Box::pin(handle_call(handler, request).map(Ok)))
    }

    fn relay_for(&self, request: &http::Request<Body>) -> Option<Channel> {
        let target = request.headers().get(RELAY_HEADER)?.to_str().ok()?;
        (self.relay.as_ref()?)(target)
    }

    fn add_unary(self, name: &str, callers: Callers, handler: UnaryHandler) -> Self {
        self.add(name, callers, move |request| {
            let handler = Arc::clone(&handler);
            let service = tower::service_fn(move |request: Request<Bytes>| {
                let reply = handler(request.get_ref());
                async move { reply?.await.map(Response::new).map_err(|problem| status::from_problem(&problem)) }
            });
            Box::pin(async move { grpc().unary(service, request).await })
        })
    }

    fn add<H>(mut self, name: &str, callers: Callers, handler: H) -> Self
    where
        H: Fn(http::Request<Body>) -> BoxFuture<'static, http::Response<Body>> + Send + Sync + 'static,
    {
        assert!(
            self.handlers.insert(path(name), (callers, Arc::new(handler))).is_none(),
            "{name} has two handlers"
        );
        self
    }
}

/// Serves requests until `shutdown` resolves, then waits for running calls.
///
/// Handlers must end their streams. Dropping the future cancels the remaining calls.
///
/// # Errors
/// The listener failed permanently.
pub async fn serve(
    listener: Box<dyn Listener>,
    router: Router,
    shutdown: impl Future<Output = ()> + Send,
) -> io::Result<()> {
    serve_within(&Connections::default(), listener, router, shutdown).await
}

/// Same as [`serve`], with the given connection limit and metrics.
///
/// # Errors
/// Same as [`serve`].
pub async fn serve_within(
    connections: &Connections,
    listener: Box<dyn Listener>,
    router: Router,
    shutdown: impl Future<Output = ()> + Send,
) -> io::Result<()> {
    let accepted = futures::stream::unfold(listener, |mut listener: Box<dyn Listener>| async move {
        let accepted = listener.accept().await;
        if let Err(error) = &accepted {
            // Usually caused by a lack of file descriptors. Waits for connections to close.
            crate::log_repeated!(warn, %error, "failed to accept connection");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Some((accepted, listener))
    });
    let admitted = accepted.filter_map(|accepted| {
        let admitted = accepted.ok().and_then(|(connection, address)| connections.admit(connection, address));
        futures::future::ready(admitted.map(Ok::<_, Infallible>))
    });
    tonic::transport::Server::builder()
        .max_concurrent_streams(CONCURRENT_STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES * 2)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .add_service(Service(Arc::new(router)))
        .serve_with_incoming_shutdown(admitted.boxed(), shutdown)
        .await
        .map_err(io::Error::other)
}

fn grpc() -> tonic::server::Grpc<Frames> {
    tonic::server::Grpc::new(Frames)
        .max_decoding_message_size(limits::RPC_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::RPC_MESSAGE_BYTES_MAX)
}

async fn reply_stream<T: Serialize + 'static>(
    replies: impl Future<Output = Result<BoxStream<'static, Result<T, Problem>>, Problem>>,
) -> Result<Response<BoxStream<'static, Result<Encoded, Status>>>, Status> {
    let replies = replies.await.map_err(|problem| status::from_problem(&problem))?;
    let encoded = replies.map(|reply| match reply {
        Ok(reply) => Ok(encode(&reply)),
        Err(problem) => Err(status::from_problem(&problem)),
    });
    Ok(Response::new(encoded.boxed()))
}

fn unreadable(status: &Status) -> Problem {
    Problem::new(ErrorCode::Malformed, format!("failed to read request stream: {}", status.message()))
}

#[derive(Clone)]
struct Service(Arc<Router>);

impl tonic::server::NamedService for Service {
    const NAME: &'static str = super::SERVICE;
}

impl tower::Service<http::Request<Body>> for Service {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.0.route(request).unwrap_or_else(|problem| respond(status::from_problem(&problem)))
    }
}

fn respond(status: Status) -> Responding {
    Box::pin(std::future::ready(Ok(status.into_http())))
}

/// Handles a call with the request ids and the trace from its headers.
fn handle_call(
    handler: &Handler,
    call: http::Request<Body>,
) -> impl Future<Output = http::Response<Body>> + use<> {
    let requests = RequestIds::from_headers(call.headers());
    let name = call_name(&call);
    let span = tracing::info_span!("call", name, requests = requests.as_ref().map(tracing::field::display));
    telemetry::continue_trace(&span, call.headers());
    let reply = handler(call);
    let reply = async move {
        let reply = reply.await;
        let error = Status::from_header_map(reply.headers()).filter(|status| status.code() != Code::Ok);
        match error {
            Some(error) => tracing::debug!(error = error.message(), "call failed"),
            None => tracing::debug!("call completed"),
        }
        reply
    };
    async move {
        match requests {
            Some(requests) => requests.scope(reply).await,
            None => reply.await,
        }
    }
    .instrument(span)
}

fn call_name(call: &http::Request<Body>) -> &str {
    call.uri().path().rsplit('/').next().unwrap_or_default()
}

fn forbidden(callers: Callers, request: &http::Request<Body>) -> Problem {
    let path = request.uri().path();
    let allowed = callers.as_str();
    let detail =
        format!("{path} can only be called by {allowed}, but the caller's certificate has another role");
    Problem::new(ErrorCode::Forbidden, detail)
}
