//! The entries of TLS, with the names of librdkafka and of Java.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::{CipherSuite, SupportedCipherSuite};

use crate::source::properties::{Properties, read_file, split};
use crate::source::stores::{self, Identity, Passwords};

#[derive(PartialEq, Eq)]
pub(in crate::source) struct Tls {
    /// `None` for those of the operating system.
    pub(in crate::source) authorities: Option<Vec<CertificateDer<'static>>>,
    pub(in crate::source) identity: Option<Identity>,
    /// The permitted suites, which also select the versions of TLS.
    pub(in crate::source) suites: Vec<CipherSuite>,
    pub(in crate::source) checks_host: bool,
}

/// The entries with one prefix.
struct Entries<'a> {
    file: &'a mut Properties,
    prefix: &'a str,
    folder: &'a Path,
}

/// The bytes of a file or of an entry, with the name of the entry.
type Content = (String, Vec<u8>);

impl Tls {
    pub(super) fn parse(file: &mut Properties, prefix: &str, folder: &Path) -> Result<Self, String> {
        let mut entries = Entries { file, prefix, folder };
        Ok(Self {
            authorities: entries.authorities()?,
            identity: entries.identity()?,
            suites: entries.suites()?,
            checks_host: entries.checks_host()?,
        })
    }
}

impl Entries<'_> {
    fn authorities(&mut self) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
        self.check_type("truststore.type")?;
        let parts = ["ca.location", "ca.pem", "truststore.location", "truststore.certificates"];
        let Some((name, bytes)) = self.content(&parts)? else { return Ok(None) };
        let password = self.take("truststore.password");
        stores::authorities(&bytes, password.as_deref()).map(Some).map_err(|error| format!("{name}: {error}"))
    }

    fn identity(&mut self) -> Result<Option<Identity>, String> {
        self.check_type("keystore.type")?;
        let chain =
            self.content(&["certificate.location", "certificate.pem", "keystore.certificate.chain"])?;
        let key = self.content(&["key.location", "key.pem", "keystore.key", "keystore.location"])?;
        let (name, bytes) = match (key, chain) {
            (None, None) => return Ok(None),
            (Some((name, bytes)), None) if name.ends_with("keystore.location") => (name, bytes),
            (Some((name, key)), Some((_, chain))) => (name, stores::combine(&key, &chain)),
            (Some((name, _)), None) | (None, Some((name, _))) => {
                return Err(format!("{name}: set both a certificate and its key, or neither"));
            }
        };
        let (store, key) = (self.take("keystore.password"), self.take("key.password"));
        let passwords = Passwords { store: store.as_deref(), key: key.as_deref().or(store.as_deref()) };
        stores::identity(&bytes, passwords).map(Some).map_err(|error| format!("{name}: {error}"))
    }

    fn suites(&mut self) -> Result<Vec<CipherSuite>, String> {
        let (versions, names) = (self.take("enabled.protocols"), self.take("cipher.suites"));
        // This entry names the newest version. Older ones than 1.2 are never offered.
        let is_limited = self.take("protocol").is_some_and(|last| last.eq_ignore_ascii_case("TLSv1.2"));
        let allows = |list: &Option<String>, name: &str| {
            list.as_ref().is_none_or(|list| split(list).any(|one| one.eq_ignore_ascii_case(name)))
        };
        let mut suites = rustls::crypto::ring::ALL_CIPHER_SUITES.to_vec();
        suites.retain(|suite| {
            let is_new = matches!(suite, SupportedCipherSuite::Tls13(_));
            allows(&names, &suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_"))
                && allows(&versions, if is_new { "TLSv1.3" } else { "TLSv1.2" })
                && !(is_new && is_limited && versions.is_none())
        });
        if suites.is_empty() {
            return Err(format!(
                "{0}.enabled.protocols and {0}.cipher.suites leave no cipher: allow TLSv1.3, or TLSv1.2 with ECDHE and \
                 GCM, by their names in Java",
                self.prefix
            ));
        }
        Ok(suites.iter().map(SupportedCipherSuite::suite).collect())
    }

    fn checks_host(&mut self) -> Result<bool, String> {
        let name = format!("{}.endpoint.identification.algorithm", self.prefix);
        let Some(entry) = self.file.take_entry(&name) else { return Ok(true) };
        let (checks, warning) = match (entry.value.to_ascii_lowercase().as_str(), self.file.is_java) {
            ("https", _) => return Ok(true),
            ("none", _) | ("", true) => {
                (false, "turns the check of host names off: any certificate of the authorities passes")
            }
            ("", false) => (true, "is empty, and host names are checked: `none` turns the check off"),
            _ => return Err(format!("{name} is not supported: expected https or none")),
        };
        self.file.warnings.push(format!("line {}: {name} {warning}", entry.line));
        Ok(checks)
    }

    /// The content decides how a store is read, as in Java.
    fn check_type(&mut self, part: &str) -> Result<(), String> {
        self.file.choose(&format!("{}.{part}", self.prefix), &["JKS", "PKCS12", "PEM"]).map(drop)
    }

    /// Reads the one entry that is set among alternatives.
    fn content(&mut self, parts: &[&str]) -> Result<Option<Content>, String> {
        let mut found: Option<Content> = None;
        for part in parts {
            let Some(value) = self.take(part) else { continue };
            let name = format!("{}.{part}", self.prefix);
            if let Some((other, _)) = found {
                return Err(format!("set only one of {other} and {name}"));
            }
            let is_file = part.ends_with("location");
            found =
                Some((name, if is_file { read_file(&self.folder.join(value))? } else { value.into_bytes() }));
        }
        Ok(found)
    }

    fn take(&mut self, part: &str) -> Option<String> {
        self.file.take(&format!("{}.{part}", self.prefix))
    }
}
