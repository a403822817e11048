//! TLS for connections to frontends, independent of the connector.

use std::error::Error;
use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use super::connector::Connection;
use crate::error::BuildError;

/// The TLS configuration of a client.
#[derive(Clone)]
pub(crate) struct Tls(Arc<ClientConfig>);

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// Trusts the CAs in `pem`, or those of the operating system.
    pub(crate) fn new(pem: Option<&[u8]>) -> Result<Self, BuildError> {
        let roots = match pem {
            Some(pem) => pem_roots(pem)?,
            None => native_roots()?,
        };
        #[expect(
            deprecated,
            reason = "the provider with post-quantum key exchange needs a second cryptography library"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| BuildError::Certificates { reason: error.to_string() })?;
        let mut config = builder.with_root_certificates(roots).with_no_client_auth();
        // The same protocol as without TLS: one request at a time per connection.
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self(Arc::new(config)))
    }

    /// Performs the handshake with the host of a URL.
    pub(crate) async fn connect(
        &self,
        host: &str,
        connection: Box<dyn Connection>,
    ) -> io::Result<Box<dyn Connection>> {
        // URLs have brackets around IPv6 addresses.
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(Arc::clone(&self.0)).connect(name, connection).await?;
        Ok(Box::new(stream))
    }
}

fn pem_roots(pem: &[u8]) -> Result<RootCertStore, BuildError> {
    let invalid = |reason: String| BuildError::Certificates { reason };
    let mut roots = RootCertStore::empty();
    let text = carnax_core::pem::normalize(pem);
    for certificate in CertificateDer::pem_slice_iter(text.as_bytes()) {
        let certificate = certificate.map_err(|error| invalid(error.to_string()))?;
        roots.add(certificate).map_err(|error| invalid(error.to_string()))?;
    }
    if roots.is_empty() { Err(invalid("no certificate found, expected PEM".to_owned())) } else { Ok(roots) }
}

fn native_roots() -> Result<RootCertStore, BuildError> {
    let native = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    // Skips old certificates that webpki cannot parse.
    roots.add_parsable_certificates(native.certs);
    if roots.is_empty() {
        let cause = native.errors.first().map(|error| format!(": {error}")).unwrap_or_default();
        let reason = format!("the operating system has no usable certificates, set ca_certificates{cause}");
        return Err(BuildError::Certificates { reason });
    }
    Ok(roots)
}

/// Whether the certificate is for another host or from an unknown CA, so that retries do not help. An expired
/// certificate, or one that is not valid yet, can be replaced between two attempts.
pub(crate) fn is_untrusted(error: &(dyn Error + 'static)) -> bool {
    let Some(rustls::Error::InvalidCertificate(reason)) = tls_error(error) else { return false };
    !matches!(
        reason,
        CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. }
    )
}

/// Whether the server responded to the handshake with something other than TLS.
pub(crate) fn is_plain_server(error: &(dyn Error + 'static)) -> bool {
    matches!(tls_error(error), Some(rustls::Error::InvalidMessage(_)))
}

/// The first TLS error among the causes.
fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next = Some(error);
    while let Some(cause) = next {
        let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        if let Some(found) = cause.downcast_ref().or_else(|| inner?.downcast_ref()) {
            return Some(found);
        }
        next = cause.source();
    }
    None
}
