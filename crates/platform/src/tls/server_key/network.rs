//! Connections whose ends prove the server key.

use std::fmt::Debug;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::ServerKey;
use crate::network::{Connection, Duplex, Listener, Network, Peer};
use crate::tls::listener::{Acceptor, HANDSHAKE, TlsListener};

/// The first byte of a TLS connection. HTTP/2 begins with a letter.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;
/// A source that is slow or down must not use up the time for connecting.
const RELOAD_WAIT: Duration = Duration::from_millis(250);
/// How long a connection without the key can outlast the moment from which the key is required.
const WITHOUT_KEY_TIME: Duration = Duration::from_millis(500);
/// How long a caller has to begin its handshake while the key is not required. One without the key may only be probing the port,
/// and then waits for the server to speak first.
const FIRST_BYTE_WAIT: Duration = Duration::from_millis(50);
const BUFFER_BYTES: usize = 64 * 1024;

/// Where a server gets the key of its cluster.
pub trait KeySource: Debug + Send + Sync + 'static {
    /// Returns the last known key, or `None` if the cluster had none. It may wait or fail only until it first knows. Cancel safe.
    fn key(&self) -> BoxFuture<'_, io::Result<Option<ServerKey>>>;

    /// Looks for a newer key, because a peer has another one or none. It limits its own rate. Cancel safe.
    fn reload(&self) -> BoxFuture<'_, ()>;
}

/// A network whose connections prove the key of a [`KeySource`].
///
/// While the cluster has no key or does not require it, a failed handshake is followed by a plain connection.
#[derive(Debug, Clone)]
pub struct KeyNetwork {
    inner: Arc<dyn Network>,
    source: Arc<dyn KeySource>,
}

impl KeyNetwork {
    /// Wraps a network, unless it [needs no key](Network::admits_only_members).
    pub fn wrap(inner: Arc<dyn Network>, source: Arc<dyn KeySource>) -> Arc<dyn Network> {
        if inner.admits_only_members() { inner } else { Arc::new(Self { inner, source }) }
    }

    /// Wraps a listener. Its callers are [`Peer::WithoutKey`] unless they prove the key.
    pub fn listener(inner: Box<dyn Listener>, source: Arc<dyn KeySource>) -> Box<dyn Listener> {
        Box::new(TlsListener::new(inner, Arc::new(KeyAcceptor(source))))
    }

    async fn reloaded(&self) -> io::Result<Option<ServerKey>> {
        let _ = timeout(RELOAD_WAIT, self.source.reload()).await;
        self.source.key().await
    }
}

impl Network for KeyNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let connection = self.inner.connect(address).await?;
            let known = match self.source.key().await? {
                None => self.reloaded().await?,
                known => known,
            };
            let Some(tried) = known else { return Ok(connection) };
            let failure = match prove(&tried, connection).await {
                Err(failure) => failure,
                proved => return proved,
            };

            match self.reloaded().await? {
                Some(key) if key.public != tried.public => {
                    prove(&key, self.inner.connect(address).await?).await
                }
                Some(key) if key.is_required => Err(failure),
                _ => self.inner.connect(address).await,
            }
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(
            async move { Ok(Self::listener(self.inner.listen(address).await?, Arc::clone(&self.source))) },
        )
    }
}

#[derive(Debug)]
struct KeyAcceptor(Arc<dyn KeySource>);

impl Acceptor for KeyAcceptor {
    fn accept(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, io::Result<Connection>> {
        Box::pin(async move {
            let mut connection = BufReader::with_capacity(1, connection);
            let is_silent =
                !self.is_required().await && timeout(FIRST_BYTE_WAIT, connection.fill_buf()).await.is_err();
            if is_silent || !begins_handshake(&mut connection).await? {
                return Ok(self.until_key_is_required(connection));
            }

            let accepted = match self.0.key().await? {
                Some(key) => TlsAcceptor::from(key.server).accept(connection).await,
                None => Err(io::Error::other("this server has not read the server key yet")),
            };
            if accepted.is_err() {
                self.0.reload().await;
            }
            accepted.map(Connection::new)
        })
    }
}

impl KeyAcceptor {
    async fn is_required(&self) -> bool {
        matches!(self.0.key().await, Ok(Some(ServerKey { is_required: true, .. })))
    }

    /// The caller may have got the key by then, and proves it with its next connection. Or the source has lost the key.
    fn until_key_is_required(self: Arc<Self>, mut connection: impl Duplex) -> Connection {
        let (served, mut forwarded) = tokio::io::duplex(BUFFER_BYTES);
        let required = async move {
            tokio::time::sleep(WITHOUT_KEY_TIME).await;
            while !self.is_required().await {
                tokio::time::sleep(WITHOUT_KEY_TIME).await;
            }
            self.0.reload().await;
        };

        // The task ends with the connection.
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = tokio::io::copy_bidirectional(&mut connection, &mut forwarded) => {}
                () = required => {}
            }
        });
        Connection::of(Peer::WithoutKey, served)
    }
}

async fn begins_handshake(connection: &mut BufReader<Connection>) -> io::Result<bool> {
    let first = connection.fill_buf().await?.first().ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(*first == TLS_HANDSHAKE_RECORD)
}

async fn prove(key: &ServerKey, connection: Connection) -> io::Result<Connection> {
    // The key is the only identity, so no name is sent or checked.
    let unnamed = ServerName::from(Ipv4Addr::UNSPECIFIED);
    let handshake = TlsConnector::from(Arc::clone(&key.client)).connect(unnamed, connection);
    match timeout(HANDSHAKE, handshake).await? {
        Ok(stream) => Ok(Connection::new(stream)),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(io::Error::new(
            error.kind(),
            "it has not proved the server key of this object store: give all servers the same --object-store and \
             --tls options, and a version that supports the feature level",
        )),
        Err(error) => Err(error),
    }
}
