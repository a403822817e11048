//! TLS of the ports for clients.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::listener::TlsListener;
use super::loaded::{HttpVersions, LoadedCertificates, Purpose, TlsSource, TlsStatus};
use super::{TlsError, TlsFiles};
use crate::clock::Clock;
use crate::network::Listener;

/// The certificate of an HTTP server. Clones share it.
#[derive(Debug, Clone)]
pub struct ServerTls {
    loaded: Arc<LoadedCertificates>,
    client_authorities: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl ServerTls {
    /// Reads certificate and key; blocking.
    ///
    /// # Errors
    /// A file is invalid.
    pub fn open(files: TlsFiles, versions: HttpVersions, clock: Arc<dyn Clock>) -> Result<Self, TlsError> {
        let client_authorities = Arc::default();
        let purpose = Purpose::Http(versions, Arc::clone(&client_authorities));
        let loaded = Arc::new(LoadedCertificates::new(TlsSource { files, purpose, clock })?);
        Ok(Self { loaded, client_authorities })
    }

    /// Asks new connections for an optional certificate of the authorities with these names (DER); blocking.
    pub fn ask_for_certificates(&self, authorities: Vec<Vec<u8>>) {
        *self.client_authorities.lock().unwrap_or_else(PoisonError::into_inner) = authorities;
        self.loaded.reload();
    }

    /// Wraps a listener with TLS.
    pub fn listener(&self, inner: Box<dyn Listener>) -> Box<dyn Listener> {
        Box::new(TlsListener::new(inner, Arc::<LoadedCertificates>::clone(&self.loaded)))
    }

    /// Reloads changed files periodically until the future is dropped. Only new connections use them.
    pub async fn keep_fresh(self, every: Duration) -> Infallible {
        self.loaded.keep_fresh(every).await
    }

    /// The current state of the certificate.
    pub fn status(&self) -> TlsStatus {
        self.loaded.status()
    }
}
