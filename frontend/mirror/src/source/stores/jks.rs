//! Reads Java's format JKS. Numbers are big-endian.
//!
//! | part | content |
//! |---|---|
//! | header | magic, version 2 and the number of entries, 4 bytes each |
//! | entry | kind (4), alias, time (8), then a key with its number of certificates (4) and these, or one certificate |
//! | certificate | its type as text, and its bytes. Text has a length of 2 bytes, and a key or certificate one of 4 |
//! | trailer | SHA-1 of the password, a constant and all other parts |

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

use super::entries::{Key, Store, StoreError, utf16};

const VERSION: usize = 2;
const KEY: usize = 1;
const CERTIFICATE: usize = 2;

struct Reader<'a>(&'a [u8]);

/// Without a password, the checksum is skipped, as in Java.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
    let (body, checksum) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(StoreError::Format)?;
    if let Some(password) = password {
        let hashed = [utf16(password).as_slice(), b"Mighty Aphrodite", body].concat();
        if digest(&SHA1_FOR_LEGACY_USE_ONLY, &hashed).as_ref() != checksum {
            return Err(StoreError::StorePassword);
        }
    }
    Reader(body).store().ok_or(StoreError::Format)
}

impl<'a> Reader<'a> {
    fn store(&mut self) -> Option<Store> {
        let mut store = Store::default();
        self.take(4)?;
        self.number(4).filter(|version| *version == VERSION)?;
        for _ in 0..self.number(4)? {
            let kind = self.number(4)?;
            let (_alias, _time) = (self.sized(2)?, self.take(8)?);
            match kind {
                KEY => {
                    let bytes = self.sized(4)?.to_vec();
                    let chain = (0..self.number(4)?).map(|_| self.certificate()).collect::<Option<_>>()?;
                    store.keys.push(Key { bytes, is_encrypted: true, chain });
                }
                CERTIFICATE => store.trusted.push(self.certificate()?),
                _ => return None,
            }
        }
        Some(store)
    }

    fn certificate(&mut self) -> Option<Vec<u8>> {
        self.sized(2)?;
        Some(self.sized(4)?.to_vec())
    }

    fn sized(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.number(length_bytes)?;
        self.take(length)
    }

    fn number(&mut self, bytes: usize) -> Option<usize> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        self.0.split_off(..bytes)
    }
}
