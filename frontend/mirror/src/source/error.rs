//! Why a call to a source has failed, and what to do about it.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_kafka::KafkaError;
use carnax_kafka::client::Code;

const FOREIGN_CHARS_MAX: usize = 300;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("source {name}: {cause}")]
pub struct SourceError {
    name: String,
    cause: Cause,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Cause {
    #[error("{0}")]
    File(String),
    #[error("failed to connect to {address}: {reason}; frontends must reach this address")]
    Unreachable { address: String, reason: String },
    #[error("TLS handshake with {address} failed: {reason}; {}", tls_advice(reason))]
    Tls { address: String, reason: String },
    #[error("login failed: {0}; check the sasl entries")]
    Login(String),
    #[error(
        "no response to {api} from {address}: {reason}; if this repeats, check security.protocol, the \
         credentials and the log of the broker"
    )]
    NoResponse { address: String, api: &'static str, reason: String },
    #[error("invalid response to {api}: {reason}")]
    Invalid { api: &'static str, reason: String },
    #[error(
        "the source lacks {api} version {version}: upgrade it to Kafka 2.1 or later, or copy it with MirrorMaker 2"
    )]
    Unsupported { api: &'static str, version: i16 },
    #[error("{subject}: {code}{}", advice(*code))]
    Refused { subject: String, code: Code },
    #[error("request to {url} failed: {reason}")]
    Http { url: String, reason: String },
}

impl SourceError {
    /// The error code, if a broker has sent one.
    pub fn code(&self) -> Option<Code> {
        if let Cause::Refused { code, .. } = self.cause { Some(code) } else { None }
    }

    /// Whether the error can pass without the help of an operator.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.cause, Cause::Unreachable { .. } | Cause::NoResponse { .. } | Cause::Http { .. })
            || self.code().is_some_and(Code::is_transient)
    }
}

impl From<SourceError> for Problem {
    fn from(error: SourceError) -> Self {
        Self::new(if error.is_transient() { ErrorCode::Unavailable } else { ErrorCode::Conflict }, error)
    }
}

impl Cause {
    pub(super) fn of(self, name: &str) -> SourceError {
        SourceError { name: name.to_owned(), cause: self }
    }
}

/// Text of a source, made fit for a log or a terminal.
pub(super) fn printable(text: &str) -> String {
    text.chars().take(FOREIGN_CHARS_MAX).map(|char| if char.is_control() { ' ' } else { char }).collect()
}

/// Java accepts some certificates that rustls refuses.
fn tls_advice(reason: &str) -> &'static str {
    if reason.contains("UnsupportedCertVersion") || reason.contains("CaUsedAsEndEntity") {
        "give the broker a certificate of X.509 version 3 that is not an authority"
    } else if reason.contains("not valid for name") {
        "add the host to the alternative names of the certificate, or set ssl.endpoint.identification.algorithm=none"
    } else {
        "check security.protocol and the ssl entries"
    }
}

fn advice(code: Code) -> &'static str {
    match code.known() {
        Some(
            KafkaError::TopicAuthorizationFailed
            | KafkaError::GroupAuthorizationFailed
            | KafkaError::ClusterAuthorizationFailed,
        ) => "; the mirror's user lacks a permission in the source, see `carnax mirror check`",
        Some(KafkaError::UnknownTopicOrPartition | KafkaError::UnknownTopicId) => {
            "; check whether it was deleted in the source"
        }
        _ if code.is_transient() => "; if this lasts, check the health of the source",
        _ => "",
    }
}
