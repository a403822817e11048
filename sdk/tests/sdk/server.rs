//! An HTTP server whose responses are determined by a handler.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use carnax::client::RetrySettings;
use carnax::error::ProblemDocument;
use carnax::{Client, ClientBuilder, ErrorCode};
use carnax_core::problem::{Facts, Problem};
use futures::future::BoxFuture;
use http::{HeaderMap, Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

#[derive(Debug, Clone)]
pub(crate) struct Received {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) query: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Received {
    pub(crate) fn param(&self, name: &str) -> Option<&str> {
        self.query
            .split('&')
            .filter_map(|pair| pair.split_once('='))
            .find(|(key, _)| *key == name)
            .map(|pair| pair.1)
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }
}

/// The result of a handler.
pub(crate) enum Reply {
    Response(Response<Full<Bytes>>),
    /// Closes the connection without a response.
    Disconnect,
}

impl Reply {
    pub(crate) fn json<T: serde::Serialize>(document: &T) -> Self {
        Self::Response(Response::new(Full::new(serde_json::to_vec(document).unwrap().into())))
    }

    pub(crate) fn problem(code: ErrorCode, set: impl FnOnce(&mut Facts)) -> Self {
        Self::refusal(&Problem::new(code, "injected by the test").with(set))
    }

    pub(crate) fn refusal(problem: &Problem) -> Self {
        let (code, document) = (problem.code, ProblemDocument::from_problem(problem, None));
        let mut response =
            Response::builder().status(code.status()).header("content-type", "application/problem+json");
        if let Some(seconds) = document.facts.retry_after_seconds {
            response = response.header("retry-after", seconds);
        }
        Self::Response(response.body(Full::new(serde_json::to_vec(&document).unwrap().into())).unwrap())
    }
}

pub(crate) type Handler = dyn Fn(Received) -> BoxFuture<'static, Reply> + Send + Sync;

/// Stops when it is dropped.
pub(crate) struct Server {
    pub(crate) url: String,
    received: Arc<Mutex<Vec<Received>>>,
    task: JoinHandle<()>,
}

impl Server {
    pub(crate) async fn start<F>(handler: impl Fn(Received) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Reply> + Send + 'static,
    {
        Self::start_with_tls(None, handler).await
    }

    pub(crate) async fn start_with_tls<F>(
        tls: Option<TlsAcceptor>,
        handler: impl Fn(Received) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Reply> + Send + 'static,
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let received = Arc::new(Mutex::new(Vec::new()));
        let handler: Arc<Handler> = Arc::new(move |request| Box::pin(handler(request)));
        let task = tokio::spawn(accept(listener, tls, handler, Arc::clone(&received)));
        Self { url, received, task }
    }

    pub(crate) fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }

    pub(crate) fn received_count(&self) -> usize {
        self.received.lock().unwrap().len()
    }

    /// The received requests with this method, in order.
    pub(crate) fn received_with(&self, method: &Method) -> Vec<Received> {
        self.received().into_iter().filter(|received| received.method == method).collect()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    handler: Arc<Handler>,
    received: Arc<Mutex<Vec<Received>>>,
) {
    // Connections are closed when the server stops.
    let mut connections = tokio::task::JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let handler = Arc::clone(&handler);
        let received = Arc::clone(&received);
        let service = service_fn(move |request: Request<Incoming>| {
            let handler = Arc::clone(&handler);
            let received = Arc::clone(&received);
            async move {
                let (head, body) = request.into_parts();
                let request = Received {
                    method: head.method,
                    path: head.uri.path().to_owned(),
                    query: head.uri.query().unwrap_or_default().to_owned(),
                    headers: head.headers,
                    body: body.collect().await.map_err(|_| "client disconnected")?.to_bytes(),
                };
                received.lock().unwrap().push(request.clone());
                match handler(request).await {
                    Reply::Response(response) => Ok(response),
                    Reply::Disconnect => Err("injected by the test"),
                }
            }
        });
        let tls = tls.clone();
        connections.spawn(async move {
            let builder = hyper::server::conn::http1::Builder::new();
            let _ = match tls {
                Some(tls) => match tls.accept(stream).await {
                    Ok(stream) => builder.serve_connection(TokioIo::new(stream), service).await,
                    Err(_) => Ok(()),
                },
                None => builder.serve_connection(TokioIo::new(stream), service).await,
            };
            Ok::<(), Infallible>(())
        });
    }
}

/// A client with short delays and constant random numbers. Producers of two such clients need different ids.
pub(crate) fn client_builder<'a>(servers: impl IntoIterator<Item = &'a Server>) -> ClientBuilder {
    Client::builder()
        .endpoints(servers.into_iter().map(|server| server.url.clone()))
        .retry(RetrySettings { backoff_min: Duration::from_millis(1), backoff_max: Duration::from_millis(5) })
        .random(|| 7)
}

pub(crate) fn client(server: &Server) -> Client {
    client_builder([server]).build().unwrap()
}

/// Fails after 30 seconds. Many callers wait for records, so this is not reported as an exceeded deadline.
pub(crate) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), Box::pin(future)).await.expect("done within 30 s")
}
