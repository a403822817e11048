//! TLS settings, and the check against unencrypted traffic between machines.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::TlsClusterName;
use crate::network::is_loopback;

/// Interval at which certificate files are checked for changes.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Paths of a certificate and its key (PEM).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate, followed by intermediate authorities.
    pub cert: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Settings for traffic between metadata nodes and frontends.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "TLS between metadata nodes and frontends")]
pub struct ClusterTlsSettings {
    /// Certificate of this process (PEM). It must be valid for node.NAME.carnax.internal (metadata nodes) or
    /// frontend.NAME.carnax.internal, where NAME is the value of --tls-cluster.
    #[arg(long, env = "CARNAX_TLS_CERT", value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(long, env = "CARNAX_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// CA bundle for certificates of the cluster (PEM).
    #[arg(long, env = "CARNAX_TLS_CA", value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// Name of the cluster in certificates: lower-case letters, digits and hyphens.
    #[arg(long, env = "CARNAX_TLS_CLUSTER", value_name = "NAME")]
    pub tls_cluster: Option<TlsClusterName>,
    /// Allow unencrypted traffic between machines if TLS is not configured. It includes metadata, records and tokens.
    #[arg(long, env = "CARNAX_PLAINTEXT_BETWEEN_MACHINES")]
    pub plaintext_between_machines: bool,
    /// Interval at which certificate files are checked for changes.
    #[arg(skip = LOOK_EVERY)]
    pub look_every: Duration,
}

impl Default for ClusterTlsSettings {
    /// No TLS, and no traffic between machines.
    fn default() -> Self {
        Self {
            tls_cert: None,
            tls_key: None,
            tls_ca: None,
            tls_cluster: None,
            plaintext_between_machines: false,
            look_every: LOOK_EVERY,
        }
    }
}

/// Some TLS settings are missing.
#[derive(Debug, thiserror::Error)]
#[error("incomplete TLS settings: {missing} is required with {given}")]
pub struct IncompleteTls {
    /// The first missing setting.
    pub missing: &'static str,
    /// The first given setting.
    pub given: &'static str,
}

/// An address on another machine would be used without encryption.
#[derive(Debug, thiserror::Error)]
#[error(
    "unencrypted traffic between machines: {address} ({what}) is not on this machine; configure {remedy} \
     (docs/security/tls.md), or set --plaintext-between-machines (CARNAX_PLAINTEXT_BETWEEN_MACHINES=true) in a trusted network"
)]
pub struct PlaintextRefused {
    /// The address.
    pub address: String,
    /// The purpose of the address.
    pub what: &'static str,
    /// The flags that enable encryption.
    pub remedy: &'static str,
}

impl ClusterTlsSettings {
    /// Returns certificate, CA bundle and cluster name; `None` if none of them is set.
    ///
    /// # Errors
    /// Some of the settings are set, but not all.
    pub(super) fn complete(&self) -> Result<Option<(TlsFiles, PathBuf, TlsClusterName)>, IncompleteTls> {
        let Self { tls_cert, tls_key, tls_ca, tls_cluster, .. } = self;
        if let (Some(cert), Some(key), Some(ca), Some(cluster)) = (tls_cert, tls_key, tls_ca, tls_cluster) {
            let files = TlsFiles { cert: cert.clone(), key: key.clone() };
            return Ok(Some((files, ca.clone(), cluster.clone())));
        }
        let flags = [
            ("--tls-cert", tls_cert.is_some()),
            ("--tls-key", tls_key.is_some()),
            ("--tls-ca", tls_ca.is_some()),
            ("--tls-cluster", tls_cluster.is_some()),
        ];
        let first = |is_set: bool| flags.iter().find(|(_, set)| *set == is_set).map(|(name, _)| *name);
        match (first(false), first(true)) {
            (Some(missing), Some(given)) => Err(IncompleteTls { missing, given }),
            _ => Ok(None),
        }
    }

    /// Whether cluster traffic is encrypted.
    pub fn is_on(&self) -> bool {
        self.tls_cert.is_some()
    }

    /// Checks the addresses of cluster traffic: without TLS, they must be on this machine unless plaintext is allowed.
    /// `what` is the purpose of the addresses, for errors.
    ///
    /// # Errors
    /// An address is on another machine, and plaintext is not allowed.
    pub fn check_cluster<'a>(
        &self,
        what: &'static str,
        addresses: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), PlaintextRefused> {
        let remedy = "--tls-cert, --tls-key, --tls-ca and --tls-cluster";
        let mut addresses = addresses.into_iter();
        addresses.try_for_each(|address| self.check_open(self.is_on(), what, address, remedy))
    }

    /// Checks a listener address: without encryption, it must be on this machine unless plaintext is allowed. `remedy`
    /// names the flags that enable encryption.
    ///
    /// # Errors
    /// The address is reachable from other machines, and plaintext is not allowed.
    pub fn check_open(
        &self,
        encrypted: bool,
        what: &'static str,
        address: &str,
        remedy: &'static str,
    ) -> Result<(), PlaintextRefused> {
        if encrypted || self.plaintext_between_machines || is_loopback(address) {
            return Ok(());
        }
        Err(PlaintextRefused { address: address.to_owned(), what, remedy })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plaintext_between_machines_must_be_allowed_explicitly() {
        let plain = ClusterTlsSettings::default();
        let allowed = ClusterTlsSettings { plaintext_between_machines: true, ..plain.clone() };
        let secure = ClusterTlsSettings { tls_cert: Some("cert.pem".into()), ..plain.clone() };
        for (address, here) in
            [("127.0.0.1:1", true), ("localhost:1", true), ("node-1:1", false), ("0.0.0.0:1", false)]
        {
            assert_eq!(plain.check_cluster("to dial", ["[::1]:1", address]).is_ok(), here, "{address}");
            assert_eq!(plain.check_open(false, "to listen on", address, "x").is_ok(), here, "{address}");
            assert!(allowed.check_cluster("to dial", [address]).is_ok());
            assert!(secure.check_cluster("to dial", [address]).is_ok());
            assert!(plain.check_open(true, "to listen on", address, "x").is_ok());
            assert_eq!(
                secure.check_open(false, "to listen on", address, "x").is_ok(),
                here,
                "cluster TLS does not encrypt other listeners"
            );
        }
        let error = plain.check_cluster("to dial", ["node-1:7001"]).unwrap_err().to_string();
        for word in ["node-1:7001", "--tls-ca", "--plaintext-between-machines", "docs/security/tls.md"] {
            assert!(error.contains(word), "{error}");
        }
    }
}
