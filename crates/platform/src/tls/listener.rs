//! Accepts connections and runs their TLS handshakes concurrently.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use rustls::ServerConnection;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio_rustls::TlsAcceptor;

use super::loaded::LoadedCertificates;
use super::roles::Roles;
use crate::log_rate::LogRate;
use crate::network::{Connection, Listener, Peer};

/// Maximum number of concurrent handshakes. Beyond it, the oldest is cancelled; legitimate handshakes take
/// milliseconds.
const HANDSHAKES_MAX: usize = 1_024;
/// Timeout of a handshake.
pub(super) const HANDSHAKE: Duration = Duration::from_secs(5);

/// The server's part of a handshake.
pub(super) trait Acceptor: Debug + Send + Sync + 'static {
    fn accept(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, io::Result<Connection>>;

    fn count_failure(&self) {}
}

/// Returns connections after their handshake, in the order of completion.
///
/// Handshakes continue between calls of `accept` and are cancelled on drop.
#[derive(Debug)]
pub(super) struct TlsListener {
    inner: Box<dyn Listener>,
    acceptor: Arc<dyn Acceptor>,
    handshakes: JoinSet<(SocketAddr, io::Result<Connection>)>,
    oldest_first: VecDeque<AbortHandle>,
    failures: LogRate<IpAddr>,
}

impl TlsListener {
    pub(super) fn new(inner: Box<dyn Listener>, acceptor: Arc<dyn Acceptor>) -> Self {
        Self {
            inner,
            acceptor,
            handshakes: JoinSet::new(),
            oldest_first: VecDeque::new(),
            failures: LogRate::default(),
        }
    }

    fn begin(&mut self, connection: Connection, address: SocketAddr) {
        self.oldest_first.retain(|handshake| !handshake.is_finished());
        if self.oldest_first.len() >= HANDSHAKES_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            oldest.abort();
        }
        let accepted = Arc::clone(&self.acceptor).accept(connection);
        let handshake = async move {
            let done = tokio::time::timeout(HANDSHAKE, accepted).await;
            (address, done.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())))
        };
        self.oldest_first.push_back(self.handshakes.spawn(handshake));
    }

    fn ended(
        &self,
        handshake: Result<(SocketAddr, io::Result<Connection>), JoinError>,
    ) -> Option<(Connection, SocketAddr)> {
        match handshake {
            Ok((address, Ok(connection))) => return Some((connection, address)),
            Ok((address, Err(error))) => self.log_failure(address, &error),
            Err(error) if error.is_cancelled() => {
                tracing::debug!("TLS handshake cancelled: too many handshakes")
            }
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
        self.acceptor.count_failure();
        None
    }

    fn log_failure(&self, address: SocketAddr, error: &io::Error) {
        // Health checks connect and close the connection again.
        let has_left = matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset);
        if !has_left && let Some(suppressed) = self.failures.admit(address.ip()) {
            let port = self.inner.local_address().map_or(0, |local| local.port());
            tracing::warn!(%address, port, %error, suppressed, "TLS handshake failed");
        } else {
            tracing::debug!(%address, %error, "TLS handshake failed");
        }
    }
}

impl Listener for TlsListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async move {
            loop {
                tokio::select! {
                    Some(handshake) = self.handshakes.join_next(), if !self.handshakes.is_empty() => {
                        if let Some(accepted) = self.ended(handshake) {
                            return Ok(accepted);
                        }
                    }
                    accepted = self.inner.accept() => {
                        let (connection, address) = accepted?;
                        self.begin(connection, address);
                    }
                }
            }
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        self.inner.local_address()
    }
}

impl Acceptor for LoadedCertificates {
    fn accept(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, io::Result<Connection>> {
        Box::pin(async move {
            let configs = self.configs();
            let stream = TlsAcceptor::from(Arc::clone(&configs.server)).accept(connection).await?;
            let peer = peer(&self, stream.get_ref().1)?;
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
            Ok(Connection::of(peer, stream).with_chain(chain))
        })
    }

    fn count_failure(&self) {
        self.handshakes_failed.fetch_add(1, Ordering::Relaxed);
    }
}

fn peer(loaded: &LoadedCertificates, session: &ServerConnection) -> io::Result<Peer> {
    let Some(names) = loaded.names() else { return Ok(Peer::Anyone) };
    let certificate = session.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.ok_or_else(|| io::Error::other("client presented no certificate"))?;
    let roles = Roles::of(certificate, names).map_err(io::Error::other)?;
    Ok(Peer::Member(roles))
}
