//! Opens the connections to cloud services.
//!
//! It uses the proxies in `HTTPS_PROXY`, `HTTP_PROXY` and `ALL_PROXY`, except for the hosts in `NO_PROXY`. Requests to this machine, and to the
//! link-local services that give it credentials, never go through a proxy: they would reach those of the proxy's machine.

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http::{HeaderValue, Uri};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use rustls::ClientConfig;
use tower::{BoxError, Service, ServiceExt};

/// The timeout for connecting.
pub const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);
/// Keeps idle connections in the tables of NAT gateways.
const KEEPALIVE: Duration = Duration::from_secs(15);

#[derive(Debug, Clone)]
pub(super) struct Connector {
    direct: HttpsConnector<HttpConnector<Resolver>>,
    tls: Arc<ClientConfig>,
    proxies: Arc<Matcher>,
}

impl Connector {
    pub(super) fn new(mut tls: ClientConfig, proxies: Matcher) -> Self {
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let tls = Arc::new(tls);
        let mut tcp = HttpConnector::new_with_resolver(Resolver::default());
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        Self { direct: HttpsConnector::from((tcp, Arc::clone(&tls))), tls, proxies: Arc::new(proxies) }
    }

    /// The credentials for a request that the proxy reads. Requests in a tunnel must not have them.
    pub(super) fn proxy_credentials(&self, uri: &Uri) -> Option<HeaderValue> {
        self.proxy(uri).filter(|_| uri.scheme_str() == Some("http"))?.basic_auth().cloned()
    }

    pub(super) fn proxy(&self, uri: &Uri) -> Option<Intercept> {
        self.proxies.intercept(uri).filter(|_| !is_local(uri))
    }

    fn connect(&self, uri: Uri) -> BoxFuture<'static, Result<Stream, BoxError>> {
        let direct = self.direct.clone();
        let Some(proxy) = self.proxy(&uri) else { return Stream::open(direct.oneshot(uri), false) };
        if uri.scheme_str() == Some("http") {
            return Stream::open(direct.oneshot(proxy.uri().clone()), true);
        }
        let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Stream::open(HttpsConnector::from((tunnel, Arc::clone(&self.tls))).oneshot(uri), false)
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Stream, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        self.connect(uri)
    }
}

/// Starts each connection with another address of its host, so that one silent address does not fail them all.
#[derive(Debug, Clone, Default)]
struct Resolver {
    lookups: Arc<AtomicUsize>,
}

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let turn = self.lookups.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let mut addresses: Vec<SocketAddr> =
                tokio::net::lookup_host((name.to_string(), 0_u16)).await?.collect();
            // The preferred IP version stays first.
            for family in addresses.chunk_by_mut(|one, other| one.is_ipv4() == other.is_ipv4()) {
                let first = turn % family.len();
                family.rotate_left(first);
            }
            Ok(addresses.into_iter())
        })
    }
}

trait Io: Read + Write + Send {}

impl<T: Read + Write + Send> Io for T {}

pub(super) struct Stream {
    io: Pin<Box<dyn Io>>,
    /// Whether a proxy reads the requests, which then have whole URLs.
    is_proxied: bool,
}

impl Stream {
    fn open<T: Io + 'static>(
        connecting: impl Future<Output = Result<T, BoxError>> + Send + 'static,
        is_proxied: bool,
    ) -> BoxFuture<'static, Result<Self, BoxError>> {
        Box::pin(async move {
            match tokio::time::timeout(CONNECT_TIME_MAX, connecting).await {
                Ok(Ok(io)) => Ok(Self { io: Box::pin(io), is_proxied }),
                Ok(Err(error)) => Err(error),
                Err(_) => Err(BoxError::from(format!("connect timed out after {CONNECT_TIME_MAX:?}"))),
            }
        })
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        self.io.as_mut().poll_read(context, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.io.as_mut().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.io.as_mut().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.as_mut().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io.as_mut().poll_shutdown(context)
    }
}

fn is_local(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default();
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        // The second range has the instance services of AWS.
        Ok(IpAddr::V6(address)) => address.is_loopback() || address.segments()[..2] == [0xfd00, 0xec2],
        Err(_) => matches!(host, "localhost" | "metadata.google.internal") || host.ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_and_its_credential_services_are_local() {
        for host in [
            "127.0.0.1:9000",
            "[::1]",
            "localhost",
            "b.localhost:4566",
            "169.254.170.2",
            "[fd00:ec2::254]",
            "metadata.google.internal",
        ] {
            assert!(is_local(&format!("http://{host}/path").parse().unwrap()), "{host}");
        }
        for host in ["10.0.0.1", "s3.amazonaws.com", "localhost.example.com", "[fd00::1]"] {
            assert!(!is_local(&format!("https://{host}/localhost").parse().unwrap()), "{host}");
        }
    }
}
