//! The entries of a source file. These types hold secrets, and so have no `Debug`.

use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::Uri;
use http::uri::Authority;

use super::properties::{Properties, read_file};

/// Entries for consumers and producers, which cloud providers put into their client files.
const IGNORED: &[&str] =
    &["acks", "auto.offset.reset", "client.dns.lookup", "group.id", "session.timeout.ms"];

#[derive(PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) bootstrap: Vec<String>,
    pub(super) client_id: String,
    pub(super) rack: String,
    pub(super) timeout: Duration,
    pub(super) tls: Option<Tls>,
    pub(super) sasl: Option<Sasl>,
    pub(super) registry: Option<Endpoint>,
}

/// The contents of PEM files.
#[derive(PartialEq, Eq)]
pub(super) struct Tls {
    /// `None` for those of the operating system.
    pub(super) authorities: Option<Vec<u8>>,
    /// A certificate and its key.
    pub(super) identity: Option<(Vec<u8>, Vec<u8>)>,
}

#[derive(PartialEq, Eq)]
pub(super) enum Sasl {
    Password { mechanism: &'static str, user: String, password: String },
    Bearer { provider: Endpoint, scope: Option<String>, extensions: Vec<String> },
}

/// A schema registry or an identity provider.
#[derive(PartialEq, Eq)]
#[expect(missing_debug_implementations, reason = "contains secrets, which must not be logged")]
pub struct Endpoint {
    pub(super) url: String,
    pub(super) authorization: Option<String>,
    pub(super) tls: Option<Tls>,
}

impl Settings {
    /// Parses a properties file, and reads the certificates that it names, relative to `folder`.
    pub(super) fn parse(bytes: &[u8], folder: &Path) -> Result<Self, String> {
        let mut file = Properties::parse(bytes)?;
        let protocol =
            file.choose("security.protocol", &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])?;
        file.choose("ssl.endpoint.identification.algorithm", &["https"])?;
        file.choose("basic.auth.credentials.source", &["USER_INFO"])?;
        let timeout = file.take("socket.timeout.ms").map_or(Some(30_000), |text| text.parse().ok());
        let timeout = timeout.filter(|ms| (1_000..=300_000).contains(ms));
        let settings = Self {
            bootstrap: addresses(&file.require("bootstrap.servers")?, protocol)?,
            client_id: file.take("client.id").unwrap_or_else(|| "carnax-mirror".to_owned()),
            rack: file.take("client.rack").unwrap_or_default(),
            timeout: Duration::from_millis(timeout.ok_or("socket.timeout.ms: expected 1000 to 300000")?),
            tls: protocol.ends_with("SSL").then(|| tls(&mut file, "ssl", folder)).transpose()?,
            sasl: protocol.starts_with("SASL").then(|| sasl(&mut file, folder)).transpose()?,
            registry: registry(&mut file, folder)?,
        };
        for name in IGNORED {
            file.take(name);
        }
        file.finish()?;
        Ok(settings)
    }
}

fn addresses(list: &str, protocol: &str) -> Result<Vec<String>, String> {
    let invalid = || "bootstrap.servers: expected host:port, separated by commas".to_owned();
    let mut addresses = Vec::new();
    for entry in split(list) {
        let (scheme, address) = entry.split_once("://").unwrap_or((protocol, entry));
        if !scheme.eq_ignore_ascii_case(protocol) {
            return Err(format!("bootstrap.servers: a prefix differs from security.protocol, {protocol}"));
        }
        let parsed: Authority = address.parse().map_err(|_| invalid())?;
        addresses.push(match parsed.port_u16() {
            _ if parsed.host().is_empty() || address.contains(['@', ';', '\'']) => return Err(invalid()),
            Some(_) => address.to_owned(),
            None if parsed.host() == address => format!("{address}:9092"),
            None => return Err(invalid()),
        });
    }
    if addresses.is_empty() { Err(invalid()) } else { Ok(addresses) }
}

fn tls(file: &mut Properties, prefix: &str, folder: &Path) -> Result<Tls, String> {
    let mut read = |part: &str| {
        file.take(&format!("{prefix}.{part}.location")).map(|path| read_file(&folder.join(path))).transpose()
    };
    let (certificate, key) = (read("certificate")?, read("key")?);
    if certificate.is_some() != key.is_some() {
        return Err(format!("set both {prefix}.certificate.location and {prefix}.key.location, or neither"));
    }
    Ok(Tls { authorities: read("ca")?, identity: certificate.zip(key) })
}

fn sasl(file: &mut Properties, folder: &Path) -> Result<Sasl, String> {
    let mechanism =
        file.choose("sasl.mechanism", &["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER"])?;
    if mechanism != "OAUTHBEARER" {
        let (user, password) = (file.require("sasl.username")?, file.require("sasl.password")?);
        return Ok(Sasl::Password { mechanism, user, password });
    }
    file.choose("sasl.oauthbearer.method", &["oidc"])?;
    let url = file.require("sasl.oauthbearer.token.endpoint.url")?;
    let id = file.require("sasl.oauthbearer.client.id")?;
    let authorization = Some(basic(&format!("{id}:{}", file.require("sasl.oauthbearer.client.secret")?)));
    let is_https = is_https("sasl.oauthbearer.token.endpoint.url", &url)?;
    let tls = is_https.then(|| tls(file, "https", folder)).transpose()?;
    let extensions = file.take("sasl.oauthbearer.extensions").unwrap_or_default();
    Ok(Sasl::Bearer {
        provider: Endpoint { url, authorization, tls },
        scope: file.take("sasl.oauthbearer.scope"),
        extensions: split(&extensions).map(str::to_owned).collect(),
    })
}

fn registry(file: &mut Properties, folder: &Path) -> Result<Option<Endpoint>, String> {
    let Some(url) = file.take("schema.registry.url") else { return Ok(None) };
    let is_https = is_https("schema.registry.url", &url)?;
    let tls = is_https.then(|| tls(file, "schema.registry.ssl", folder)).transpose()?;
    let authorization = file.take("basic.auth.user.info").as_deref().map(basic);
    Ok(Some(Endpoint { url: url.trim_end_matches('/').to_owned(), authorization, tls }))
}

fn is_https(name: &str, url: &str) -> Result<bool, String> {
    let uri = url.parse::<Uri>().ok().filter(|_| !url.contains(['@', ',']));
    match uri.as_ref().and_then(Uri::scheme_str) {
        Some(scheme @ ("http" | "https")) => Ok(scheme == "https"),
        _ => Err(format!("{name}: expected one http or https URL without credentials")),
    }
}

fn basic(credentials: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(credentials))
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}
