//! Opens streams to the brokers of a source, with TLS if configured.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use carnax_platform::network::{Connection, Network};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use super::error::{Cause, printable};
use super::settings::Tls;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

static SYSTEM_AUTHORITIES: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

pub(super) struct Transport {
    network: Arc<dyn Network>,
    tls: Option<TlsConnector>,
}

impl Transport {
    pub(super) fn new(network: Arc<dyn Network>, tls: Option<&Tls>) -> Result<Self, String> {
        let config = tls.map(client_config).transpose()?;
        Ok(Self { network, tls: config.map(|config| Arc::new(config).into()) })
    }

    pub(super) async fn connect(&self, address: &str) -> Result<Connection, Cause> {
        let unreachable = |reason| Cause::Unreachable { address: printable(address), reason };
        let refused = |reason: String| Cause::Tls { address: printable(address), reason: printable(&reason) };
        let connecting = async {
            let stream =
                self.network.connect(address).await.map_err(|error| unreachable(error.to_string()))?;
            let Some(tls) = &self.tls else { return Ok(stream) };
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned()).map_err(|error| refused(error.to_string()))?;
            tls.connect(name, stream).await.map(Connection::new).map_err(|error| refused(error.to_string()))
        };
        let connected = tokio::time::timeout(CONNECT_TIME_MAX, Box::pin(connecting)).await;
        connected.map_err(|_| unreachable(format!("timed out after {CONNECT_TIME_MAX:?}")))?
    }
}

pub(super) fn client_config(tls: &Tls) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match &tls.authorities {
        Some(pem) => certificates(pem, "ca.location")?,
        None => SYSTEM_AUTHORITIES.clone(),
    });
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(roots);
    let config = match &tls.identity {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => {
            let key = PrivateKeyDer::from_pem_slice(key)
                .map_err(|_| "the file in key.location has no unencrypted private key in PEM format")?;
            builder
                .with_client_auth_cert(certificates(certificate, "certificate.location")?, key)
                .map_err(|error| format!("the client certificate cannot be used with its key: {error}"))?
        }
    };
    Ok(config)
}

fn certificates(pem: &[u8], entry: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().ok();
    let found = found.filter(|found| !found.is_empty());
    found.ok_or_else(|| format!("the file in {entry} has no certificates in PEM format"))
}
