//! The network of the current test. It is in memory, unless the test is about sockets.

use std::cell::OnceCell;
use std::fmt::Display;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use carnax_platform::network::{Connection, Listener, MemoryNetwork, Network, TcpNetwork};
use futures::future::BoxFuture;
use http::Uri;
use http_body_util::Full;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{self, Connected};
use hyper_util::rt::{TokioExecutor, TokioIo};

thread_local! {
    /// Each test has its own thread.
    static NETWORK: OnceCell<Arc<dyn Network>> = const { OnceCell::new() };
}

pub type HttpClient = Client<HttpConnector, Full<Bytes>>;

#[derive(Clone)]
pub struct HttpConnector(Arc<dyn Network>);

pub struct HttpConnection(TokioIo<Connection>);

/// Must be called on the thread of the test, like all functions of this module.
pub fn current() -> Arc<dyn Network> {
    NETWORK.with(|network| Arc::clone(network.get_or_init(|| Arc::new(MemoryNetwork::new()))))
}

/// Lets this test use real sockets. Its time must not be paused.
pub fn use_sockets() {
    NETWORK.with(|network| network.set(Arc::new(TcpNetwork))).expect("the network is not in use yet");
}

pub async fn connect(address: impl Display) -> Connection {
    current().connect(&address.to_string()).await.unwrap()
}

/// Returns a listener on a new port, and its address.
pub async fn listen() -> (Box<dyn Listener>, String) {
    let listener = current().listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_address().unwrap().to_string();
    (listener, address)
}

/// A client that keeps its idle connections, because hyper would expire them in real time.
pub fn http_client() -> HttpClient {
    Client::builder(TokioExecutor::new()).pool_idle_timeout(None).build(HttpConnector(current()))
}

impl tower::Service<Uri> for HttpConnector {
    type Response = HttpConnection;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<HttpConnection>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let network = Arc::clone(&self.0);
        Box::pin(async move {
            let connection = network.connect(uri.authority().unwrap().as_str()).await?;
            Ok(HttpConnection(TokioIo::new(connection)))
        })
    }
}

impl connect::Connection for HttpConnection {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for HttpConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl Write for HttpConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
