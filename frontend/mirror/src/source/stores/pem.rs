//! Reads PEM. Line breaks are optional, because a continued line of properties loses them.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use carnax_core::pem::normalize;

use super::entries::{Key, Store, StoreError};

const BEGIN: &str = "-----BEGIN ";

pub(super) fn read(bytes: &[u8]) -> Result<Store, StoreError> {
    let mut store = Store::default();
    for block in normalize(bytes).split(BEGIN).skip(1) {
        let (label, rest) = block.split_once("-----").ok_or(StoreError::Format)?;
        let (body, _) = rest.split_once("-----END ").ok_or(StoreError::Format)?;
        // Headers mark OpenSSL's encryption from before PKCS #8.
        let error = if body.contains(':') { StoreError::Encryption } else { StoreError::Format };
        let decode = || BASE64_STANDARD.decode(String::from_iter(body.split_whitespace())).map_err(|_| error);
        if label == "CERTIFICATE" {
            store.trusted.push(decode()?);
        } else if label.ends_with("PRIVATE KEY") {
            store.keys.push(Key {
                bytes: decode()?,
                is_encrypted: label.starts_with("ENCRYPTED"),
                chain: Vec::new(),
            });
        }
    }
    if let Some(key) = store.keys.first_mut() {
        key.chain.clone_from(&store.trusted);
    }
    Ok(store)
}

/// The key of one text with the certificates of another. Both may be the same file.
pub(in crate::source) fn combine(key: &[u8], chain: &[u8]) -> Vec<u8> {
    let select = |bytes, is_certificate| {
        let text = normalize(bytes);
        let blocks =
            text.split(BEGIN).skip(1).filter(|block| block.starts_with("CERTIFICATE") == is_certificate);
        String::from_iter(blocks.flat_map(|block| [BEGIN, block]))
    };
    [select(key, false), select(chain, true)].concat().into_bytes()
}
