//! The current certificates and the TLS configurations derived from them.

use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::time::{Timestamp, Utc};
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::possession::PossessionVerifier;
use super::roles::ClusterNames;
use super::verifier::{MemberVerifier, presented};
use super::{TlsError, TlsFiles, expiry, files};
use crate::clock::Clock;

/// Supported protocols; older clients of frontends use HTTP/1.1.
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// The state of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TlsStatus {
    /// Expiry of the certificate; `None` if unknown.
    pub expires: Option<Timestamp>,
    /// Time at which the certificate was loaded.
    pub loaded: Timestamp,
    /// Number of failed handshakes of incoming and outgoing connections since the start.
    pub handshakes_failed: u64,
}

/// The TLS configurations derived from the files.
pub(super) struct Configs {
    pub(super) server: Arc<ServerConfig>,
    /// The client configuration; `None` unless the process is a member of a cluster.
    pub(super) client: Option<Arc<ClientConfig>>,
}

/// The files and the settings needed to create the configurations.
pub(super) struct TlsSource {
    pub(super) files: TlsFiles,
    pub(super) purpose: Purpose,
    pub(super) clock: Arc<dyn Clock>,
}

/// The HTTP versions that a server offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpVersions {
    /// HTTP/1.1 without HTTP/2.
    Http1,
    /// HTTP/2 and HTTP/1.1.
    Http1And2,
}

/// The purpose of the certificate.
pub(super) enum Purpose {
    /// Cluster traffic.
    Member(Member),
    /// A server for clients, which are asked for a certificate of the authorities with these names (DER).
    Http(HttpVersions, Arc<Mutex<Vec<Vec<u8>>>>),
}

pub(super) struct Member {
    pub(super) ca: PathBuf,
    pub(super) names: ClusterNames,
    /// The name that the member's own certificate must contain.
    pub(super) own: ServerName<'static>,
}

/// The latest valid configurations.
pub(super) struct LoadedCertificates {
    source: TlsSource,
    state: Mutex<State>,
    pub(super) handshakes_failed: AtomicU64,
}

struct State {
    configs: Arc<Configs>,
    contents: Contents,
    invalid: Option<InvalidFiles>,
    expires: Option<Timestamp>,
    loaded: Timestamp,
}

/// The latest files that could not be used.
struct InvalidFiles {
    /// `None` if a file could not be read.
    contents: Option<Contents>,
    /// The error, once it has lasted for two checks.
    lasting_error: Option<String>,
}

#[derive(Clone, PartialEq, Eq)]
struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    ca: Option<Vec<u8>>,
    client_authorities: Vec<Vec<u8>>,
}

impl fmt::Debug for LoadedCertificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoadedCertificates").field("files", &self.source.files).finish_non_exhaustive()
    }
}

impl LoadedCertificates {
    /// Reads the files; blocking, which is acceptable at startup.
    pub(super) fn new(source: TlsSource) -> Result<Self, TlsError> {
        let contents = source.read()?;
        let (configs, expires) = source.make(&contents)?;
        let loaded = source.clock.wall();
        // The files can be replaced without a restart, and the clock may be what is wrong.
        if let Err(error) = source.check_validity(&contents, loaded) {
            tracing::error!(%error, "peers will refuse this server: replace the certificate, or correct the clock");
        }

        let state = State { configs: Arc::new(configs), contents, invalid: None, expires, loaded };
        Ok(Self { source, state: Mutex::new(state), handshakes_failed: AtomicU64::new(0) })
    }

    pub(super) fn configs(&self) -> Arc<Configs> {
        Arc::clone(&self.lock().configs)
    }

    pub(super) fn names(&self) -> Option<&ClusterNames> {
        self.source.member().map(|member| &member.names)
    }

    pub(super) fn status(&self) -> TlsStatus {
        let handshakes_failed = self.handshakes_failed.load(Ordering::Relaxed);
        let state = self.lock();
        TlsStatus { expires: state.expires, loaded: state.loaded, handshakes_failed }
    }

    pub(super) fn fault(&self, margin: Duration) -> Option<String> {
        let state = self.lock();
        let now = self.source.clock.wall();
        if let Err(error) = self.source.check_validity(&state.contents, now) {
            return Some(chain(&error));
        }

        let ignored = state.invalid.as_ref().and_then(|invalid| invalid.lasting_error.clone());
        let expires = state.expires.filter(|expires| expires.since(now) <= margin);
        ignored.or_else(|| Some(format!("it expires at {}", Utc(expires?))))
    }

    /// Checks the files periodically until it is dropped.
    pub(super) async fn keep_fresh(self: Arc<Self>, every: Duration) -> Infallible {
        loop {
            tokio::time::sleep(every).await;
            let loaded = Arc::clone(&self);
            if let Err(error) = tokio::task::spawn_blocking(move || loaded.reload()).await {
                tracing::error!(%error, "failed to check certificates");
            }
        }
    }

    /// Loads the files if they have changed and are valid. Because files are replaced one by one, the first error can
    /// be caused by an incomplete change; an error that persists is logged once.
    pub(super) fn reload(&self) {
        let read = self.source.read();
        if read.as_ref().is_ok_and(|contents| *contents == self.lock().contents) {
            self.lock().invalid = None;
            return;
        }
        let made = match read {
            Ok(contents) => match self.make_replacement(&contents) {
                Ok(made) => Ok((made, contents)),
                Err(error) => Err((error, Some(contents))),
            },
            Err(error) => Err((error, None)),
        };
        match made {
            Ok(((configs, expires), contents)) => self.replace(configs, expires, contents),
            Err((error, contents)) => self.report_invalid(&error, contents),
        }
    }

    /// Fails unless the files pass each check that the current ones pass. Those may fail one for a good reason: frontends can have
    /// another CA than the nodes.
    fn make_replacement(&self, contents: &Contents) -> Result<(Configs, Option<Timestamp>), TlsError> {
        let made = self.source.make(contents)?;
        let current = self.lock().contents.clone();
        let now = self.source.clock.wall();
        for check in [TlsSource::check_validity, TlsSource::check_trust] {
            if check(&self.source, &current, now).is_ok() {
                check(&self.source, contents, now)?;
            }
        }
        Ok(made)
    }

    fn replace(&self, configs: Configs, expires: Option<Timestamp>, contents: Contents) {
        let loaded = self.source.clock.wall();
        let configs = Arc::new(configs);
        *self.lock() = State { configs, contents, invalid: None, expires, loaded };
        tracing::info!(certificate = %self.source.files.cert.display(), "certificates reloaded");
    }

    fn report_invalid(&self, error: &TlsError, contents: Option<Contents>) {
        let mut state = self.lock();
        let previous = state.invalid.take().filter(|previous| previous.contents == contents);
        let lasting_error = previous.is_some().then(|| format!("new files are ignored: {}", chain(error)));
        if previous.is_some_and(|previous| previous.lasting_error.is_none()) {
            tracing::error!(
                error = chain(error),
                "new certificates are invalid, continuing with the old ones"
            );
        }
        state.invalid = Some(InvalidFiles { contents, lasting_error });
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Member {
    fn verifier(&self, roots: Arc<RootCertStore>) -> Result<MemberVerifier, rustls::Error> {
        MemberVerifier::new(roots, self.names.clone(), provider())
            .map_err(|error| rustls::Error::General(error.to_string()))
    }
}

impl TlsSource {
    fn member(&self) -> Option<&Member> {
        match &self.purpose {
            Purpose::Member(member) => Some(member),
            Purpose::Http(..) => None,
        }
    }

    fn read(&self) -> Result<Contents, TlsError> {
        Ok(Contents {
            certificate: files::read(&self.files.cert)?,
            key: files::read(&self.files.key)?,
            ca: self.member().map(|member| files::read(&member.ca)).transpose()?,
            client_authorities: match &self.purpose {
                Purpose::Http(_, names) => names.lock().unwrap_or_else(PoisonError::into_inner).clone(),
                Purpose::Member(_) => Vec::new(),
            },
        })
    }

    fn make(&self, contents: &Contents) -> Result<(Configs, Option<Timestamp>), TlsError> {
        let chain = files::chain(&self.files.cert, &contents.certificate)?;
        let key = files::key(&self.files.key, &contents.key)?;
        let expires = expiry::not_after(&chain[0]);
        let configs = match (&self.purpose, &contents.ca) {
            (Purpose::Member(member), Some(ca)) => {
                self.check_name(&chain[0], &member.own)?;
                let roots = Arc::new(files::roots(&member.ca, ca)?);
                self.member_configs(member, roots, chain, key)
            }
            (Purpose::Http(HttpVersions::Http1, _), _) => self.server_configs(chain, key, &[HTTP1], contents),
            _ => self.server_configs(chain, key, &[HTTP2, HTTP1], contents),
        };
        let unusable = |source| TlsError::Unusable { path: self.files.cert.clone(), source };
        Ok((configs.map_err(unusable)?, expires))
    }

    fn server_configs(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
        protocols: &[&[u8]],
        contents: &Contents,
    ) -> Result<Configs, rustls::Error> {
        let verifier = PossessionVerifier {
            authorities: contents.client_authorities.iter().cloned().map(Into::into).collect(),
            algorithms: provider().signature_verification_algorithms,
        };
        let builder = ServerConfig::builder_with_details(provider(), self.time());
        let mut server = builder
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_single_cert(chain, key)?;
        server.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        Ok(Configs { server: Arc::new(server), client: None })
    }

    /// Session resumption is disabled, so that each connection is verified against the current authorities.
    fn member_configs(
        &self,
        member: &Member,
        roots: Arc<RootCertStore>,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Configs, rustls::Error> {
        let verifier = member.verifier(Arc::clone(&roots))?;
        let mut server = ServerConfig::builder_with_details(provider(), self.time())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_single_cert(chain.clone(), key.clone_key())?;
        server.alpn_protocols = vec![HTTP2.to_vec()];
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let mut client = ClientConfig::builder_with_details(provider(), self.time())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)?;
        client.alpn_protocols = vec![HTTP2.to_vec()];
        client.resumption = Resumption::disabled();
        Ok(Configs { server: Arc::new(server), client: Some(Arc::new(client)) })
    }

    fn check_name(&self, certificate: &CertificateDer<'_>, own: &ServerName<'_>) -> Result<(), TlsError> {
        let path = self.files.cert.clone();
        let unusable = |source| TlsError::Unusable { path: path.clone(), source };
        let parsed = ParsedCertificate::try_from(certificate).map_err(unusable)?;
        if verify_server_name(&parsed, own).is_ok() {
            return Ok(());
        }
        let presented = presented(certificate, own);
        let presented = if presented.is_empty() { "none".to_owned() } else { presented.join(", ") };
        Err(TlsError::Name { path, wanted: own.to_str().into_owned(), presented })
    }

    fn check_validity(&self, contents: &Contents, now: Timestamp) -> Result<(), TlsError> {
        let chain = files::chain(&self.files.cert, &contents.certificate)?;
        let Some(validity) = expiry::validity(&chain[0]).filter(|validity| !validity.contains(&now)) else {
            return Ok(());
        };
        let (from, until) = validity.into_inner();
        Err(TlsError::Validity { path: self.files.cert.clone(), from, until, now })
    }

    /// Verifies the certificate of a member as its peers do.
    fn check_trust(&self, contents: &Contents, now: Timestamp) -> Result<(), TlsError> {
        let Some((member, ca)) = self.member().zip(contents.ca.as_ref()) else { return Ok(()) };
        let chain = files::chain(&self.files.cert, &contents.certificate)?;
        let roots = Arc::new(files::roots(&member.ca, ca)?);

        let now = UnixTime::since_unix_epoch(now.since(Timestamp::EPOCH));
        let verified = member
            .verifier(roots)
            .and_then(|verifier| verifier.verify_client_cert(&chain[0], &chain[1..], now));
        verified.map(drop).map_err(|source| TlsError::Untrusted { path: self.files.cert.clone(), source })
    }

    fn time(&self) -> Arc<dyn TimeProvider> {
        Arc::new(WallTime(Arc::clone(&self.clock)))
    }
}

/// The cryptography of all TLS connections.
#[expect(
    deprecated,
    reason = "the provider with post-quantum key exchange needs a second cryptography library"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn chain(error: &TlsError) -> String {
    let sources = std::iter::successors(std::error::Error::source(error), |error| error.source());
    sources.fold(error.to_string(), |text, source| format!("{text}: {source}"))
}

/// Makes rustls use the injected clock to check the validity of certificates.
#[derive(Debug)]
struct WallTime(Arc<dyn Clock>);

impl TimeProvider for WallTime {
    fn current_time(&self) -> Option<UnixTime> {
        let millis = u64::try_from(self.0.wall().millis()).ok()?;
        Some(UnixTime::since_unix_epoch(Duration::from_millis(millis)))
    }
}
