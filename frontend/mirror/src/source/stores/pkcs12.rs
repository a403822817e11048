//! Reads PKCS #12 (RFC 7292): parts, which may be encrypted, with bags of keys and certificates.

use carnax_platform::der::{Der, EXPLICIT, IMPLICIT, INTEGER, OCTETS, SEQUENCE, SET};

use super::encryption::{decrypt, verify_mac};
use super::entries::{Key, Store, StoreError};

/// Each part costs the derivation of a key. Java and OpenSSL write two.
const PARTS_MAX: usize = 8;
/// Each key costs a search for its chain, and a copy of it.
const KEYS_MAX: usize = 16;
const CHAIN_MAX: usize = 10;

const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const ENCRYPTED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x06";
const KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x01";
const ENCRYPTED_KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
const CERTIFICATE_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x03";
const LOCAL_KEY_ID: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x15";
/// The attribute with which Java marks an authority.
const TRUSTED: &[u8] = b"\x60\x86\x48\x01\x86\xf9\x66\xad\xca\x7b\x01\x01";

struct Bag<'a> {
    kind: &'a [u8],
    /// A key or a certificate.
    bytes: &'a [u8],
    /// Links a key with its certificate.
    key_id: Option<&'a [u8]>,
    is_trusted: bool,
}

/// Without a password, the checksum is skipped, as in Java.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
    let mut file = Der(bytes).enter(SEQUENCE)?;
    file.take(INTEGER)?;
    let content = file.typed()?.1.enter(EXPLICIT)?.take(OCTETS)?;
    if let Some(password) = password.filter(|_| file.is_at(SEQUENCE)) {
        verify_mac(file.enter(SEQUENCE)?, content, password)?;
    }
    let parts = parts(Der(content).enter(SEQUENCE)?, password.unwrap_or_default())?;
    let mut bags = Vec::new();
    for part in &parts {
        let mut list = Der(part).enter(SEQUENCE)?;
        while !list.0.is_empty() {
            bags.push(Bag::read(&mut list)?);
        }
    }
    let certificates = Vec::from_iter(bags.iter().filter(|bag| bag.kind == CERTIFICATE_BAG));
    let keys = Vec::from_iter(bags.iter().filter(|bag| [KEY_BAG, ENCRYPTED_KEY_BAG].contains(&bag.kind)));
    if keys.len() > KEYS_MAX {
        return Err(StoreError::Keys(keys.len()));
    }
    let keys = keys.into_iter().map(|bag| Key {
        bytes: bag.bytes.to_vec(),
        is_encrypted: bag.kind == ENCRYPTED_KEY_BAG,
        chain: chain(bag, &certificates),
    });
    let trusted = certificates.iter().filter(|bag| bag.is_trusted).map(|bag| bag.bytes.to_vec());
    Ok(Store { trusted: trusted.collect(), keys: keys.collect() })
}

fn parts(mut list: Der<'_>, password: &str) -> Result<Vec<Vec<u8>>, StoreError> {
    let mut parts = Vec::new();
    while !list.0.is_empty() {
        let (kind, mut part) = list.typed()?;
        let mut part = part.enter(EXPLICIT)?;
        parts.push(match kind {
            _ if parts.len() == PARTS_MAX => return Err(StoreError::Format),
            DATA => part.take(OCTETS)?.to_vec(),
            ENCRYPTED_DATA => {
                let mut part = part.enter(SEQUENCE)?;
                part.take(INTEGER)?;
                let (_, mut encrypted) = part.typed()?;
                let algorithm = encrypted.typed()?;
                decrypt(algorithm, encrypted.take(IMPLICIT)?, password)?.ok_or(StoreError::StorePassword)?
            }
            _ => return Err(StoreError::Encryption),
        });
    }
    Ok(parts)
}

impl<'a> Bag<'a> {
    fn read(list: &mut Der<'a>) -> Result<Self, StoreError> {
        let (kind, mut rest) = list.typed()?;
        let mut value = rest.enter(EXPLICIT)?;
        let bytes =
            if kind == CERTIFICATE_BAG { value.typed()?.1.enter(EXPLICIT)?.take(OCTETS)? } else { value.0 };
        let mut bag = Self { kind, bytes, key_id: None, is_trusted: false };
        let mut attributes = if rest.is_at(SET) { rest.enter(SET)? } else { Der(&[]) };
        while !attributes.0.is_empty() {
            match attributes.typed()? {
                (LOCAL_KEY_ID, values) => bag.key_id = Some(values.0),
                (TRUSTED, _) => bag.is_trusted = true,
                _ => {}
            }
        }
        Ok(bag)
    }
}

/// The certificate of a key, followed by its issuers.
fn chain(key: &Bag<'_>, certificates: &[&Bag<'_>]) -> Vec<Vec<u8>> {
    let mut chain = Vec::new();
    let mut next = certificates.iter().find(|one| one.key_id == key.key_id);
    while let Some(certificate) = next.filter(|_| chain.len() < CHAIN_MAX) {
        chain.push(certificate.bytes.to_vec());
        let Some(own) = Names::of(certificate.bytes).ok().filter(|own| own.issuer != own.subject) else {
            break;
        };
        next = certificates
            .iter()
            .find(|one| Names::of(one.bytes).is_ok_and(|other| other.subject == own.issuer));
    }
    chain
}

struct Names<'a> {
    issuer: &'a [u8],
    subject: &'a [u8],
}

impl<'a> Names<'a> {
    fn of(certificate: &'a [u8]) -> Result<Self, StoreError> {
        let mut fields = Der(certificate).enter(SEQUENCE)?.enter(SEQUENCE)?;
        if fields.is_at(EXPLICIT) {
            fields.take(EXPLICIT)?;
        }
        let (_serial, _algorithm) = (fields.take(INTEGER)?, fields.take(SEQUENCE)?);
        let (issuer, _validity) = (fields.take(SEQUENCE)?, fields.take(SEQUENCE)?);
        Ok(Self { issuer, subject: fields.take(SEQUENCE)? })
    }
}
