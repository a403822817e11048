//! Reads PEM files up to a maximum size.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use carnax_core::pem::normalize;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::TlsError;

/// Maximum file size; enough for a few hundred authorities.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

pub(super) fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let failed = |source| TlsError::Read { path: path.to_owned(), source };
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let reason = format!("file too large: limit {FILE_BYTES_MAX} bytes");
        return Err(failed(io::Error::new(io::ErrorKind::InvalidData, reason)));
    }
    Ok(bytes)
}

/// Parses a certificate chain: the certificate, followed by intermediate authorities.
pub(super) fn chain(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let invalid = |reason: String| TlsError::Content { path: path.to_owned(), wanted: "certificate", reason };
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(normalize(pem).as_bytes()).collect();
    let chain = chain.map_err(|error| invalid(error.to_string()))?;
    if chain.is_empty() { Err(invalid("no certificate found, expected PEM".to_owned())) } else { Ok(chain) }
}

/// Parses the first private key.
pub(super) fn key(path: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = normalize(pem);
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| {
        let reason = if text.contains("ENCRYPTED") {
            "the key is encrypted: decrypt it with `openssl pkey`".to_owned()
        } else {
            format!("{error}, expected PEM")
        };
        TlsError::Content { path: path.to_owned(), wanted: "private key", reason }
    })
}

/// Parses a bundle of authorities. `path` is for errors.
///
/// # Errors
/// There is none, or one is invalid.
pub fn roots(path: &Path, pem: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in chain(path, pem)? {
        roots.add(certificate).map_err(|error| TlsError::Content {
            path: path.to_owned(),
            wanted: "authority certificate",
            reason: error.to_string(),
        })?;
    }
    Ok(roots)
}
