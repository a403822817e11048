//! Opens streams to the brokers of a source, with TLS if configured.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use carnax_platform::network::{Connection, Network};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_rustls::TlsConnector;

use super::error::{Cause, printable};
use super::settings::Tls;
use super::stores::Identity;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

static SYSTEM_AUTHORITIES: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

pub(super) struct Transport {
    network: Arc<dyn Network>,
    tls: Option<TlsConnector>,
}

/// Checks the issuers of a certificate, but not its names.
#[derive(Debug)]
struct AnyHost {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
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
            let name =
                ServerName::try_from(host(address).to_owned()).map_err(|error| refused(error.to_string()))?;
            tls.connect(name, stream).await.map(Connection::new).map_err(|error| refused(error.to_string()))
        };
        let connected = tokio::time::timeout(CONNECT_TIME_MAX, Box::pin(connecting)).await;
        connected.map_err(|_| unreachable(format!("timed out after {CONNECT_TIME_MAX:?}")))?
    }
}

pub(super) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

pub(super) fn client_config(tls: &Tls) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        tls.authorities.as_ref().unwrap_or_else(|| &SYSTEM_AUTHORITIES).iter().cloned(),
    );
    let mut provider = Arc::unwrap_or_clone(carnax_platform::tls::provider());
    provider.cipher_suites.retain(|suite| tls.suites.contains(&suite.suite()));
    let mut versions = rustls::ALL_VERSIONS.to_vec();
    versions.retain(|version| provider.cipher_suites.iter().any(|suite| suite.version() == *version));
    let algorithms = provider.signature_verification_algorithms;
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&versions)
        .map_err(|error| error.to_string())?;
    let builder = if tls.checks_host {
        builder.with_root_certificates(roots)
    } else {
        builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyHost { roots, algorithms }))
    };
    let Some(Identity { chain, key }) = &tls.identity else { return Ok(builder.with_no_client_auth()) };
    builder.with_client_auth_cert(chain.clone(), key.clone_key()).map_err(|error| {
        format!("the client certificate cannot be used with its key: {error}; it must be of X.509 version 3")
    })
}

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, issuers, now, self.algorithms.all)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
