//! Reset and refused connections between servers. turmoil only loses messages.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use carnax_platform::network::{Connection, Listener, Network};
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::SimulatedNetwork;

/// By the host that connects and the host that accepts. There is one simulation per process.
static LINKS: Mutex<BTreeMap<(String, String), Link>> = Mutex::new(BTreeMap::new());

#[derive(Debug, Default)]
struct Link {
    /// The number of faults that refuse new connections.
    refusals: u32,
    /// Cancelled to reset the open connections.
    reset: CancellationToken,
}

/// Resets all connections between two hosts, and refuses new ones in one direction until [`accept`].
pub(crate) fn refuse(from: &str, to: &str) {
    let mut links = links();
    link(&mut links, from, to).refusals += 1;
    std::mem::take(&mut link(&mut links, from, to).reset).cancel();
    std::mem::take(&mut link(&mut links, to, from).reset).cancel();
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
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let to = address.split(':').next().unwrap_or_default();
            let reset = match link(&mut links(), self.0, to) {
                Link { refusals: 0, reset } => Box::pin(reset.clone().cancelled_owned()),
                _ => return Err(io::ErrorKind::ConnectionRefused.into()),
            };
            Ok(Connection::new(Resettable { inner: SimulatedNetwork.connect(address).await?, reset }))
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
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Resettable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
