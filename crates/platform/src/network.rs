//! Network connections.

mod memory;

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

pub use memory::MemoryNetwork;

/// The host of a server that has no port, because its callers are in its own process.
pub const IN_PROCESS: &str = "in-process";

/// Opens and accepts connections. A trait, so that simulations can drop, delay and cut them.
///
/// Addresses have the form `host:port`. Host names are resolved for each connection.
pub trait Network: Debug + Send + Sync + 'static {
    /// Connects to an address. There is no timeout except that of the operating system, so callers must set one. Cancel
    /// safe.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>>;

    /// Starts to listen. Connections are queued even before the first [`Listener::accept`].
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;

    /// Whether only the servers of the cluster can use its connections. Otherwise they prove a [key](crate::tls::ServerKey).
    fn admits_only_members(&self) -> bool {
        false
    }
}

/// Accepts connections at an address.
pub trait Listener: Debug + Send + Sync + 'static {
    /// Returns the next connection. Cancel safe: no connection is lost.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>>;

    /// The local address, including the port that was chosen for port 0.
    fn local_address(&self) -> io::Result<SocketAddr>;
}

/// A bidirectional byte stream.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Duplex for T {}

/// The identity of the other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    /// Not authenticated by TLS. Access control is based on tokens, or on the network.
    Anyone,
    /// A caller that was expected to prove the server key, and has not.
    WithoutKey,
    /// A member of the cluster, authenticated by its certificate.
    Member(Roles),
}

/// The roles in a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Roles {
    /// Metadata node.
    pub node: bool,
    /// Frontend, worker or command-line tool.
    pub frontend: bool,
}

/// A connection of any [`Network`].
pub struct Connection {
    inner: Box<dyn Duplex>,
    peer: Peer,
    chain: Vec<CertificateDer<'static>>,
    /// A value that is dropped together with the connection.
    _guard: Option<Box<dyn Any + Send>>,
}

impl Connection {
    /// Creates a connection to [`Peer::Anyone`].
    pub fn new(inner: impl Duplex) -> Self {
        Self::of(Peer::Anyone, inner)
    }

    /// Creates a connection to a peer.
    pub fn of(peer: Peer, inner: impl Duplex) -> Self {
        Self { inner: Box::new(inner), peer, chain: Vec::new(), _guard: None }
    }

    /// Attaches a value that is dropped together with the connection. Replaces the previous one.
    pub(crate) fn with_guard(self, guard: impl Any + Send) -> Self {
        Self { _guard: Some(Box::new(guard)), ..self }
    }

    pub(crate) fn with_chain(self, chain: Vec<CertificateDer<'static>>) -> Self {
        Self { chain, ..self }
    }

    /// The certificates that a client has presented, if any. It has the key of the first; nothing else is verified.
    pub fn unverified_chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// The identity of the other end.
    pub fn peer(&self) -> Peer {
        self.peer
    }
}

impl Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

/// Whether an address (`host:port`) is only reachable from this machine: a loopback IP address, `localhost` or [`IN_PROCESS`].
pub fn is_loopback(address: &str) -> bool {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return address.ip().is_loopback();
    }
    address.rsplit_once(':').is_some_and(|(host, _)| host == "localhost" || host == IN_PROCESS)
}

/// TCP sockets of the operating system, without Nagle's algorithm.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpNetwork;

impl Network for TcpNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Connection::new(stream))
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener: Box<dyn Listener> = Box::new(TcpListener::bind(address).await?);
            Ok(listener)
        })
    }
}

impl Listener for TcpListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async move {
            let (stream, peer) = TcpListener::accept(self).await?;
            stream.set_nodelay(true)?;
            Ok((Connection::new(stream), peer))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_addresses_are_recognized() {
        for address in ["127.0.0.1:1", "127.9.0.1:1", "[::1]:0", "localhost:80"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in
            ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "localhost.example:1", "localhost", "127.0.0.1", ":1", ""]
        {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
