//! Mutual TLS between the members of a cluster.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio_rustls::TlsConnector;

use super::listener::{HANDSHAKE, TlsListener};
use super::loaded::{LoadedCertificates, Member, Purpose, TlsSource};
use super::roles::ClusterNames;
use super::{ClusterTlsSettings, Roles, TlsError, TlsStatus};
use crate::clock::Clock;
use crate::network::{Connection, Listener, Network, Peer};

/// The certificate and the trusted authorities of a member. Clones share them.
#[derive(Debug, Clone)]
pub struct ClusterTls {
    pub(super) loaded: Arc<LoadedCertificates>,
}

impl ClusterTls {
    /// Reads the configured files, if any; blocking. `part` is the role that the certificate must have.
    ///
    /// # Errors
    /// Settings are incomplete, or a file is invalid.
    pub fn open(
        settings: &ClusterTlsSettings,
        part: Part,
        clock: Arc<dyn Clock>,
    ) -> Result<Option<Self>, TlsError> {
        let Some((files, ca, cluster)) = settings.complete()? else { return Ok(None) };
        let names = ClusterNames::new(&cluster);
        let own = match part {
            Part::Node => names.node.clone(),
            Part::Frontend => names.frontend.clone(),
        };
        let purpose = Purpose::Member(Member { ca, names, own });
        Ok(Some(Self { loaded: Arc::new(LoadedCertificates::new(TlsSource { files, purpose, clock })?) }))
    }

    /// Wraps a network with mutual TLS.
    pub fn network(&self, inner: Arc<dyn Network>) -> TlsNetwork {
        TlsNetwork { inner, loaded: Arc::clone(&self.loaded) }
    }

    /// Reloads changed files periodically until the future is dropped. Only new connections use them.
    pub async fn keep_fresh(self, every: Duration) -> Infallible {
        self.loaded.keep_fresh(every).await
    }

    /// The current state of the certificate.
    pub fn status(&self) -> TlsStatus {
        self.loaded.status()
    }

    /// Why the certificate needs an operator: it is not valid, expires within `margin`, or its new files cannot be used.
    pub fn fault(&self, margin: Duration) -> Option<String> {
        self.loaded.fault(margin)
    }
}

/// The role of the certificate's owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// A metadata node, which accepts and opens connections.
    Node,
    /// A client of metadata nodes: a frontend, worker or command-line tool.
    Frontend,
}

/// A network with mutual TLS. Both ends have presented a certificate of the cluster when a connection is returned.
///
/// Connecting fails if the server is not a metadata node of the cluster. If the server rejects the client's
/// certificate, the client receives the error with its first read, because its part of the handshake is already
/// complete.
#[derive(Debug)]
pub struct TlsNetwork {
    inner: Arc<dyn Network>,
    pub(super) loaded: Arc<LoadedCertificates>,
}

impl Network for TlsNetwork {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Connection>> {
        Box::pin(async move {
            let connection = self.inner.connect(address).await?;
            let configs = self.loaded.configs();
            let (Some(client), Some(names)) = (&configs.client, self.loaded.names()) else {
                return Err(io::Error::other("certificate is not for cluster traffic"));
            };
            let handshake = TlsConnector::from(Arc::clone(client)).connect(names.node.clone(), connection);
            let done = tokio::time::timeout(HANDSHAKE, handshake).await;
            match done.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(stream) => {
                    let server = Roles { node: true, frontend: false };
                    Ok(Connection::of(Peer::Member(server), stream))
                }
                Err(error) => {
                    self.loaded.handshakes_failed.fetch_add(1, Ordering::Relaxed);
                    Err(error)
                }
            }
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let inner = self.inner.listen(address).await?;
            let listener: Box<dyn Listener> =
                Box::new(TlsListener::new(inner, Arc::<LoadedCertificates>::clone(&self.loaded)));
            Ok(listener)
        })
    }

    fn admits_only_members(&self) -> bool {
        true
    }
}
