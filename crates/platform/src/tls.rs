//! TLS for cluster traffic and HTTP servers.
//!
//! ```text
//!  ClusterTls ── network(plain) ──▶ TlsNetwork    both ends present a certificate of the cluster       (RPC)
//!  ServerTls ─── listener(plain) ─▶ TlsListener   certificates of clients are optional          (HTTP, Kafka)
//!      ▲
//!   keep_fresh: reloads changed files every few seconds for new connections
//! ```
//!
//! Certificates for cluster traffic contain one or both of two DNS names, independent of network addresses:
//! `node.<cluster>.carnax.internal` and `frontend.<cluster>.carnax.internal` ([`Roles`]). Clients require the first
//! name of the server; servers require either name of the client. The [RPC router](crate::rpc::Router) checks the role
//! for each call.
//!
//! Servers without certificates prove a [`ServerKey`] instead, through a [`KeyNetwork`].
//!
//! Invariants: connections are returned only after their handshake. Handshakes run concurrently with a timeout, and a
//! failed one does not affect other connections. Invalid files never replace valid certificates. Keys never appear in
//! logs, errors or `Debug` output.
//!
//! Design: `docs/dev/design/tls.md`.

mod certificates;
mod cluster;
mod expiry;
mod files;
mod listener;
mod loaded;
mod metrics;
mod possession;
mod roles;
mod server;
mod server_key;
mod settings;
#[cfg(test)]
mod tests;
mod verifier;

use std::path::PathBuf;

use carnax_core::time::{Timestamp, Utc};

pub use certificates::Certificates;
pub use cluster::{ClusterTls, Part, TlsNetwork};
pub use expiry::not_after;
pub use files::roots as parse_authorities;
pub use loaded::{HttpVersions, TlsStatus, provider};
pub use metrics::{TlsMetricNames, TlsMetrics};
pub use roles::{InvalidClusterName, Roles, TlsClusterName};
pub use server::ServerTls;
pub use server_key::{KeyNetwork, KeySource, ServerKey};
pub use settings::{ClusterTlsSettings, IncompleteTls, PlaintextRefused, TlsFiles};

/// Certificates are missing or invalid.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read.
    #[error("failed to read TLS file {}", path.display())]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A file is not PEM or does not contain the expected section.
    #[error("no valid {wanted} in TLS file {}: {reason}", path.display())]
    Content {
        /// The path of the file.
        path: PathBuf,
        /// The expected content.
        wanted: &'static str,
        reason: String,
    },
    /// Certificate and key do not match, or their type is not supported.
    #[error("certificate {} cannot be used with its key", path.display())]
    Unusable {
        /// The path of the certificate.
        path: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
    /// The certificate has another name.
    #[error("certificate {} is not valid for {wanted}, its names are: {presented}", path.display())]
    Name {
        /// The path of the certificate.
        path: PathBuf,
        /// The required name.
        wanted: String,
        /// The names in the certificate.
        presented: String,
    },
    /// The certificate has expired, or is not valid yet.
    #[error("certificate {} is valid from {} to {}, and the time is {}", path.display(), Utc(*from), Utc(*until), Utc(*now))]
    Validity {
        /// The path of the certificate.
        path: PathBuf,
        from: Timestamp,
        until: Timestamp,
        /// The wall clock of this machine.
        now: Timestamp,
    },
    /// Servers with the same CA file would refuse the certificate.
    #[error("certificate {} is not accepted by its CA file", path.display())]
    Untrusted {
        /// The path of the certificate.
        path: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
    /// Some settings are missing.
    #[error(transparent)]
    Incomplete(#[from] IncompleteTls),
    /// Traffic between machines would not be encrypted, and this was not explicitly allowed.
    #[error(transparent)]
    Plaintext(#[from] PlaintextRefused),
}
