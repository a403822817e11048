//! Reads certificates and keys from PEM, JKS and PKCS12. The content decides the format.

mod encryption;
mod entries;
mod jks;
mod pem;
mod pkcs12;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(super) use entries::Passwords;
use entries::{Key, Store, StoreError};
pub(super) use pem::combine;

/// A client certificate, followed by its issuers, and its key.
#[derive(PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

/// The certificates that Java trusts: those without a key, and the first of each key.
pub(super) fn authorities(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let Store { mut trusted, keys } = read(bytes, password)?;
    trusted.extend(keys.into_iter().filter_map(|key| key.chain.into_iter().next()));
    if trusted.is_empty() {
        return Err(StoreError::NoCertificate);
    }
    Ok(trusted.into_iter().map(CertificateDer::from).collect())
}

pub(super) fn identity(bytes: &[u8], passwords: Passwords<'_>) -> Result<Identity, StoreError> {
    let keys = read(bytes, passwords.store)?.keys;
    let [Key { bytes, is_encrypted, chain }] =
        <[Key; 1]>::try_from(keys).map_err(|keys| StoreError::Keys(keys.len()))?;
    if chain.is_empty() {
        return Err(StoreError::NoCertificate);
    }
    let plain = if is_encrypted {
        encryption::decrypt_key(&bytes, passwords.key.unwrap_or_default())?
    } else {
        bytes
    };
    let key = PrivateKeyDer::try_from(plain)
        .map_err(|_| if is_encrypted { StoreError::KeyPassword } else { StoreError::Format })?;
    Ok(Identity { chain: chain.into_iter().map(CertificateDer::from).collect(), key })
}

fn read(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, password),
        // A sequence with a long or an indefinite length, which is not text.
        [0x30, 0x80..=0x84, ..] => pkcs12::read(bytes, password),
        _ => pem::read(bytes),
    }
}
