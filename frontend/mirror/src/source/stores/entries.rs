//! What a store contains, in any format.

use carnax_platform::der::InvalidDer;

/// Maximum number of iterations to derive one key. Java uses 10,000.
pub(super) const ITERATIONS_MAX: u32 = 1_000_000;

/// Certificates and keys are in DER.
#[derive(Default)]
pub(super) struct Store {
    pub(super) trusted: Vec<Vec<u8>>,
    pub(super) keys: Vec<Key>,
}

pub(super) struct Key {
    pub(super) bytes: Vec<u8>,
    /// Whether the bytes are an `EncryptedPrivateKeyInfo` of PKCS #8.
    pub(super) is_encrypted: bool,
    pub(super) chain: Vec<Vec<u8>>,
}

#[derive(Clone, Copy)]
pub(in crate::source) struct Passwords<'a> {
    pub(in crate::source) store: Option<&'a str>,
    pub(in crate::source) key: Option<&'a str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(in crate::source) enum StoreError {
    #[error(
        "invalid content: expected PEM, JKS or PKCS12; convert other stores with `keytool -importkeystore`"
    )]
    Format,
    #[error("wrong or missing password of the store, or a damaged file")]
    StorePassword,
    #[error("wrong or missing password of the key: check key.password")]
    KeyPassword,
    #[error(
        "unsupported encryption: convert the file with `keytool -importkeystore` or `openssl pkcs8 -topk8`"
    )]
    Encryption,
    #[error("too many iterations to derive a key: limit {ITERATIONS_MAX}")]
    Iterations,
    #[error("no certificates found: expected PEM, or a store with entries that `keytool -list` shows")]
    NoCertificate,
    #[error("expected one private key, found {0}; `keytool -importkeystore -srcalias` copies a single one")]
    Keys(usize),
}

impl From<InvalidDer> for StoreError {
    fn from(_: InvalidDer) -> Self {
        Self::Format
    }
}

/// A password as Java's stores hash it.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
