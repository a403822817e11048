//! Connection limits and timeouts of the RPC server.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use prometheus::{IntCounter, IntGauge};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::transport::server::Connected;

use crate::network::{Connection, Peer};
use crate::timeout_stream::TimeoutStream;
use crate::tls::Roles;

/// Default limit for connections from frontends (including Lambda functions) and command-line tools.
pub const CONNECTIONS_MAX: usize = 10_000;
/// Timeout for the first bytes of a request.
const OPENING_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for pending writes if the peer does not receive data.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The connections of a server.
///
/// Metadata nodes with a certificate are always accepted, so that many clients cannot separate the nodes of a cluster.
/// Without TLS, nodes cannot be distinguished and count towards the limit.
#[derive(Debug)]
pub struct Connections {
    slots: Arc<Semaphore>,
    open: IntGauge,
    refused: IntCounter,
}

impl Connections {
    /// Creates a limit of `max` connections. `open` and `refused` are the metrics for current and rejected connections.
    pub fn new(max: usize, open: IntGauge, refused: IntCounter) -> Self {
        Self { slots: Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS))), open, refused }
    }

    /// Creates the default limit with metrics.
    pub fn shown(open: IntGauge, refused: IntCounter) -> Self {
        Self::new(CONNECTIONS_MAX, open, refused)
    }

    /// Applies limit and timeouts to a connection; `None` if the limit is reached, which closes the connection.
    pub(super) fn admit(&self, connection: Connection, address: SocketAddr) -> Option<Admitted> {
        let permit = match connection.peer() {
            Peer::Member(Roles { node: true, .. }) => None,
            Peer::Member(_) | Peer::Anyone | Peer::WithoutKey => {
                match Arc::clone(&self.slots).try_acquire_owned() {
                    Ok(slot) => Some(slot),
                    Err(_) => {
                        self.refused.inc();
                        tracing::debug!("connection rejected: limit reached");
                        return None;
                    }
                }
            }
        };
        self.open.inc();
        let peer = connection.peer();
        let slot = ConnectionSlot { open: self.open.clone(), _permit: permit };
        let stream = TimeoutStream::new(connection, OPENING_TIMEOUT, WRITE_TIMEOUT);
        let connection = Connection::of(peer, stream).with_guard(slot);
        Some(Admitted { connection, origin: Origin { peer, address: Arc::new(address) } })
    }
}

impl Default for Connections {
    /// The default limit without visible metrics.
    fn default() -> Self {
        let name = "connections";
        let valid = "the metric name is valid";
        Self::shown(IntGauge::new(name, name).expect(valid), IntCounter::new(name, name).expect(valid))
    }
}

/// Counts an open connection until it is dropped.
struct ConnectionSlot {
    open: IntGauge,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.open.dec();
    }
}

/// The other end of a connection, which each of its requests carries.
#[derive(Debug, Clone)]
pub(super) struct Origin {
    pub(super) peer: Peer,
    pub(super) address: Arc<SocketAddr>,
}

/// A connection within the limit.
pub(super) struct Admitted {
    connection: Connection,
    origin: Origin,
}

impl Connected for Admitted {
    type ConnectInfo = Origin;

    fn connect_info(&self) -> Origin {
        self.origin.clone()
    }
}

impl AsyncRead for Admitted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Admitted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}
