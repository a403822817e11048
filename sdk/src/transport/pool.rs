//! The connector of the HTTP connection pool.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{self, Connected};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use tower::{BoxError, Service};

use super::connector::{Connection, Connector};
use super::failure::connection_error;
use super::proxy::{Proxies, is_https};
use super::tls::Tls;

/// Adapts a [`Connector`] to the connection pool, and adds proxies and TLS.
#[derive(Debug, Clone)]
pub(crate) struct PooledConnector {
    inner: Arc<dyn Connector>,
    pub(super) proxies: Proxies,
    /// Required for `https` endpoints and proxies.
    tls: Option<Tls>,
    timeout: Duration,
}

impl PooledConnector {
    pub(crate) fn new(
        inner: Arc<dyn Connector>,
        proxies: Proxies,
        tls: Option<Tls>,
        timeout: Duration,
    ) -> Self {
        Self { inner, proxies, tls, timeout }
    }

    async fn connect(&self, uri: &Uri, proxy: Option<&Intercept>) -> io::Result<Box<dyn Connection>> {
        let host = uri.host().unwrap_or_default();
        let port = uri.port_u16().unwrap_or(if is_https(uri) { 443 } else { 80 });
        let connection = match proxy {
            // As text, so that an error in the TLS of the proxy is not attributed to the server.
            Some(proxy) => self.connect_to_proxy(uri, proxy).await.map_err(|error| {
                io::Error::other(format!("proxy {} failed: {}", proxy.uri(), connection_error(&*error)))
            })?,
            None => self.inner.connect(&format!("{host}:{port}")).await?,
        };
        match &self.tls {
            Some(tls) if is_https(uri) => tls.connect(host, connection).await,
            None if is_https(uri) => Err(io::Error::other("client built without TLS")),
            _ => Ok(connection),
        }
    }

    /// For an `https` server, it also opens a tunnel.
    async fn connect_to_proxy(&self, uri: &Uri, proxy: &Intercept) -> Result<Box<dyn Connection>, BoxError> {
        if !matches!(proxy.uri().scheme_str(), Some("http" | "https")) {
            return Err("SOCKS is not supported, add the host to NO_PROXY".into());
        }
        let mut direct = Self { proxies: Proxies::default(), ..self.clone() };
        if !is_https(uri) {
            return Ok(direct.call(proxy.uri().clone()).await?.io.into_inner());
        }

        let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(tunnel.call(uri.clone()).await?.io.into_inner())
    }
}

impl Service<Uri> for PooledConnector {
    type Response = PooledConnection;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<PooledConnection>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let (timeout, proxy) = (connector.timeout, connector.proxies.select(&uri));
            let Ok(result) = tokio::time::timeout(timeout, connector.connect(&uri, proxy.as_ref())).await
            else {
                let route = proxy.map(|proxy| format!(" through proxy {}", proxy.uri())).unwrap_or_default();
                let text = format!("no connection{route} within {timeout:?}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            };
            Ok(PooledConnection { io: TokioIo::new(result?), is_proxied: proxy.is_some() && !is_https(&uri) })
        })
    }
}

/// Adapts a [`Connection`] to the connection pool.
pub(crate) struct PooledConnection {
    io: TokioIo<Box<dyn Connection>>,
    /// Whether a proxy reads the requests, which then have whole URLs.
    is_proxied: bool,
}

impl connect::Connection for PooledConnection {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl Read for PooledConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl Write for PooledConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }
}
