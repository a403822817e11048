//! Reset, refused and dropped connections between servers. turmoil only loses messages.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use carnax_platform::network::{Connection, Listener, Network};
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::SimulatedNetwork;

/// The size of the largest write that passes a link which drops large packets.
const PACKET_BYTES_MAX: usize = 1_400;

/// By the host that connects and the host that accepts. There is one simulation per process.
static LINKS: Mutex<BTreeMap<(String, String), Link>> = Mutex::new(BTreeMap::new());

#[derive(Debug, Clone, Default)]
struct Link {
    /// The number of faults that refuse new connections.
    refusals: u32,
    /// Cancelled to reset the open connections.
    reset: CancellationToken,
    /// Whether new connections get no response.
    drops_handshakes: bool,
    /// Whether the open connections lose all bytes.
    drops_bytes: Arc<AtomicBool>,
    drops_large_packets: Arc<AtomicBool>,
}

/// Resets all connections between two hosts, and refuses new ones in one direction until [`accept`].
pub(crate) fn refuse(from: &str, to: &str) {
    refuse_connections(from, to);
    std::mem::take(&mut link(&mut links(), to, from).reset).cancel();
}

/// Resets and refuses only the connections that `from` opens.
pub(crate) fn refuse_connections(from: &str, to: &str) {
    let mut links = links();
    link(&mut links, from, to).refusals += 1;
    std::mem::take(&mut link(&mut links, from, to).reset).cancel();
}

/// Permanently drops all packets of the connections that `from` opens or has opened.
pub(crate) fn drop_connections(from: &str, to: &str) {
    drop_handshakes(from, to);
    link(&mut links(), from, to).drops_bytes.store(true, Ordering::Relaxed);
}

/// Permanently leaves new connections without a response.
pub(crate) fn drop_handshakes(from: &str, to: &str) {
    link(&mut links(), from, to).drops_handshakes = true;
}

/// Drops large packets that either host sends on its own connections to the other, or stops that.
pub(crate) fn drop_large_packets(one: &str, other: &str, drops: bool) {
    for (from, to) in [(one, other), (other, one)] {
        link(&mut links(), from, to).drops_large_packets.store(drops, Ordering::Relaxed);
    }
}

pub(crate) fn accept(from: &str, to: &str) {
    link(&mut links(), from, to).refusals -= 1;
}

fn links() -> MutexGuard<'static, BTreeMap<(String, String), Link>> {
    LINKS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn link<'a>(links: &'a mut BTreeMap<(String, String), Link>, from: &str, to: &str) -> &'a mut Link {
    links.entry((from.to_owned(), to.to_owned())).or_default()
}

/// The network of the server with this name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ServerNetwork(pub(crate) &'static str);

impl Network for ServerNetwork {
    fn admits_only_members(&self) -> bool {
        SimulatedNetwork.admits_only_members()
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let to = address.split(':').next().unwrap_or_default();
            let Link { refusals, reset, drops_handshakes, drops_bytes, drops_large_packets } =
                link(&mut links(), self.0, to).clone();
            if drops_handshakes {
                return std::future::pending().await;
            }
            if refusals > 0 {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }

            let reset = Box::pin(reset.cancelled_owned());
            let inner = SimulatedNetwork.connect(address).await?;
            Ok(Connection::new(Resettable {
                inner,
                reset,
                drops_bytes,
                drops_large_packets,
                is_stuck: false,
            }))
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        SimulatedNetwork.listen(address)
    }
}

/// A connection of HTTP/2, which is always being read.
struct Resettable {
    inner: Connection,
    reset: Pin<Box<WaitForCancellationFutureOwned>>,
    drops_bytes: Arc<AtomicBool>,
    drops_large_packets: Arc<AtomicBool>,
    /// Whether a packet was dropped. TCP delivers no later bytes before it.
    is_stuck: bool,
}

impl Resettable {
    fn drops_bytes(&self) -> bool {
        self.drops_bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Resettable {
    fn drop(&mut self) {
        if self.drops_bytes() {
            // The peer must not learn that the connection was closed.
            let unused = Connection::new(tokio::io::duplex(1).0);
            std::mem::forget(std::mem::replace(&mut self.inner, unused));
        }
    }
}

impl AsyncRead for Resettable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.reset.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if self.drops_bytes() {
            return Poll::Pending;
        }
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Resettable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if bytes.len() > PACKET_BYTES_MAX && self.drops_large_packets.load(Ordering::Relaxed) {
            self.is_stuck = true;
        }
        if self.is_stuck || self.drops_bytes() {
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.drops_bytes() {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
