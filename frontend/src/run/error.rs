//! Why a frontend cannot start.

use std::io;

use carnax_frontend_kafka::InvalidAddress;
use carnax_platform::tls::TlsError;

/// An error while starting a frontend.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The memory for appends is smaller than the largest request needs.
    #[error(
        "append memory too small: {bytes} bytes, minimum {minimum} (twice the maximum size of a request body)"
    )]
    AppendMemory {
        /// The configured memory.
        bytes: u64,
        /// The required memory.
        minimum: u64,
    },
    /// The ARN of a queue in the ingest rules is invalid.
    #[error("invalid queue {queue:?} in the ingest rules: {reason}")]
    Queue {
        /// The configured ARN.
        queue: String,
        /// What is invalid.
        reason: &'static str,
    },
    /// Access without tokens is enabled on a network address without confirmation.
    #[error(
        "open access on network address {listen}: use --access tokens, listen on 127.0.0.1, \
         or confirm with --access open-to-the-network"
    )]
    OpenAccess {
        /// The listen address.
        listen: String,
    },
    /// The access rule `iam` is set in a program whose requests have no IAM callers.
    #[error(
        "--access iam outside Lambda: only Lambda reports the IAM caller of a request; use --access tokens in a frontend \
         process"
    )]
    IamAccess,
    /// The addresses of the metadata nodes are missing or invalid.
    #[error("invalid addresses of metadata nodes")]
    Metadata(#[source] io::Error),
    /// The identity file, or a file that it names, is missing or invalid.
    #[error("invalid --identity")]
    Identity(#[source] anyhow::Error),
    /// A certificate is missing or invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The address for Kafka clients is invalid.
    #[error(transparent)]
    KafkaAddress(#[from] InvalidAddress),
    /// The listen address cannot be used.
    #[error("failed to listen on {address}")]
    Listen {
        /// The listen address.
        address: String,
        /// The cause.
        source: io::Error,
    },
}
