//! The certificate files of a cluster, which scenarios replace while the servers are running.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use carnax::Client;
use carnax_platform::clock::SystemClock;
use carnax_platform::network::TcpNetwork;
use carnax_platform::tls::{ClusterTls, ClusterTlsSettings, Part, TlsNetwork};
use carnax_test_certificates::{Authority, Files};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const CLUSTER: &str = "acceptance";
const NODE: &str = "node.acceptance.carnax.internal";
const FRONTEND: &str = "frontend.acceptance.carnax.internal";
/// The host name of the frontends for clients.
const SITE: &str = "127.0.0.1";

/// The certificate files of all servers. All nodes share one certificate, and so do all frontends.
#[derive(Debug, Clone)]
pub struct Certificates {
    node: Files,
    frontend: Files,
    site: Files,
}

impl Certificates {
    /// Writes the files into an existing folder, signed by `authority`.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn write(folder: &Path, authority: &Authority) -> Result<Self> {
        let files = |name: &str, server: &str| -> Result<Files> {
            let folder = folder.join(name);
            std::fs::create_dir(&folder).context("failed to create a certificate folder")?;
            Ok(Files::write(&folder, &authority.issue(&[server]), &[authority])?)
        };
        Ok(Self {
            node: files("node", NODE)?,
            frontend: files("frontend", FRONTEND)?,
            site: files("site", SITE)?,
        })
    }

    /// Sets the authorities that all servers and clients trust.
    ///
    /// # Errors
    /// The files cannot be replaced.
    pub fn trust(&self, authorities: &[&Authority]) -> Result<()> {
        self.node.trust(authorities)?;
        self.frontend.trust(authorities)?;
        Ok(self.site.trust(authorities)?)
    }

    /// Replaces the certificates of all servers.
    ///
    /// # Errors
    /// The files cannot be replaced.
    pub fn issue(&self, authority: &Authority) -> Result<()> {
        self.node.put(&authority.issue(&[NODE]))?;
        self.frontend.put(&authority.issue(&[FRONTEND]))?;
        Ok(self.site.put(&authority.issue(&[SITE]))?)
    }

    pub(crate) fn node_flags(&self) -> Vec<(&'static str, String)> {
        cluster_flags(&self.node)
    }

    pub(crate) fn frontend_flags(&self) -> Vec<(&'static str, String)> {
        let mut flags = cluster_flags(&self.frontend);
        flags.push(("--https-cert", self.site.cert.display().to_string()));
        flags.push(("--https-key", self.site.key.display().to_string()));
        flags
    }

    /// The CA bundle for clients (PEM).
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn authorities(&self) -> Result<Vec<u8>> {
        std::fs::read(&self.site.ca).context("failed to read the CA bundle")
    }

    /// The certificate that frontends must present to clients.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn site_certificate(&self) -> Result<CertificateDer<'static>> {
        let certificate = CertificateDer::from_pem_file(&self.site.cert);
        certificate.map_err(|error| anyhow::anyhow!("{}: {error}", self.site.cert.display()))
    }

    /// A client builder for https endpoints with this CA bundle (PEM).
    pub fn client(addresses: &[String], authorities: Vec<u8>) -> carnax::ClientBuilder {
        let endpoints = addresses.iter().map(|address| format!("https://{address}"));
        Client::builder().endpoints(endpoints).ca_certificates(authorities)
    }
}

/// The TLS network of a frontend whose certificate is signed by `signed_by`. The files are written to `folder`.
///
/// # Errors
/// The certificates are invalid.
pub fn frontend_network(folder: &Path, signed_by: &Authority, trusted: &[&Authority]) -> Result<TlsNetwork> {
    let files = Files::write(folder, &signed_by.issue(&[FRONTEND]), trusted)?;
    let settings = ClusterTlsSettings {
        tls_cert: Some(files.cert),
        tls_key: Some(files.key),
        tls_ca: Some(files.ca),
        tls_cluster: Some(CLUSTER.parse()?),
        ..ClusterTlsSettings::default()
    };
    let tls = ClusterTls::open(&settings, Part::Frontend, Arc::new(SystemClock::new()))?;
    Ok(tls.context("TLS settings are incomplete")?.network(Arc::new(TcpNetwork)))
}

fn cluster_flags(files: &Files) -> Vec<(&'static str, String)> {
    vec![
        ("--tls-cert", files.cert.display().to_string()),
        ("--tls-key", files.key.display().to_string()),
        ("--tls-ca", files.ca.display().to_string()),
        ("--tls-cluster", CLUSTER.to_owned()),
    ]
}

/// The response to [`get`].
#[derive(Debug)]
pub struct HttpsResponse {
    pub certificate: CertificateDer<'static>,
    pub body: String,
}

/// Sends `GET https://address/path` over a new connection. `authorities` is a CA bundle (PEM).
///
/// # Errors
/// The certificate is not trusted, or the status is not 200.
pub async fn get(address: &str, path: &str, authorities: &[u8]) -> Result<HttpsResponse> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(authorities) {
        roots.add(authority.map_err(|error| anyhow::anyhow!("invalid CA bundle: {error}"))?)?;
    }
    let provider = carnax_platform::tls::provider();
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let config = builder.with_root_certificates(roots).with_no_client_auth();
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from(SITE)?;
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    let certificates = stream.get_ref().1.peer_certificates();
    let certificate =
        certificates.and_then(<[_]>::first).context("no server certificate")?.clone().into_owned();
    let request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.contains(" 200 ") => {
            Ok(HttpsResponse { certificate, body: body.to_owned() })
        }
        _ => bail!("GET {path} from {address} failed: {:?}", response.lines().next()),
    }
}
