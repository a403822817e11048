//! The password-based schemes of stores: PBES2 (RFC 8018), those of PKCS #12 (RFC 7292), and that of JKS.

use std::num::NonZeroU32;

use carnax_platform::der::{Der, INTEGER, OCTETS, SEQUENCE};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN};
use ring::{hmac, pbkdf2};

use super::entries::{ITERATIONS_MAX, StoreError, utf16};

const PBES2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d";
const PBKDF2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c";
const PKCS12_TRIPLE_DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03";
const PKCS12_RC2_40: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x06";
const JKS: &[u8] = b"\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01";

const AES_128: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x01\x02";
const AES_256: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x01\x2a";
const TRIPLE_DES: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x03\x07";

const HMAC_SHA_1: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x07";
const HMAC_SHA_256: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x09";
const HMAC_SHA_512: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x0b";
const SHA_1: &[u8] = b"\x2b\x0e\x03\x02\x1a";
const SHA_256: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x01";
const SHA_512: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x03";

/// Takes a key, an initialization vector and the data.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

/// What PKCS #12 derives from a password.
#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Vector = 2,
    Mac = 3,
}

struct Derivation<'a> {
    password: &'a str,
    salt: &'a [u8],
    iterations: NonZeroU32,
}

/// Decrypts an `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(bytes: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let mut info = Der(bytes).enter(SEQUENCE)?;
    let algorithm = info.typed()?;
    decrypt(algorithm, info.take(OCTETS)?, password)?.ok_or(StoreError::KeyPassword)
}

/// `None` if the password is wrong.
pub(super) fn decrypt(
    (scheme, mut parameters): (&[u8], Der<'_>),
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let (cipher, key_bytes): (Cipher, _) = match scheme {
        JKS => return Ok(decrypt_jks(data, password)),
        PBES2 => return decrypt_pbes2(parameters.enter(SEQUENCE)?, data, password),
        PKCS12_TRIPLE_DES => (decrypt_cbc::<des::TdesEde3>, 24),
        PKCS12_RC2_40 => (decrypt_cbc::<rc2::Rc2>, 5),
        _ => return Err(StoreError::Encryption),
    };
    let derivation = Derivation::read(&mut parameters.enter(SEQUENCE)?, password)?;
    let key = derivation.pkcs12(&SHA1, Purpose::Key, key_bytes);
    Ok(cipher(&key, &derivation.pkcs12(&SHA1, Purpose::Vector, 8), data))
}

/// Checks the `MacData` of PKCS #12.
pub(super) fn verify_mac(mut mac: Der<'_>, content: &[u8], password: &str) -> Result<(), StoreError> {
    let mut expected = mac.enter(SEQUENCE)?;
    let algorithm = match expected.typed()?.0 {
        SHA_1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        SHA_256 => hmac::HMAC_SHA256,
        SHA_512 => hmac::HMAC_SHA512,
        _ => return Err(StoreError::Encryption),
    };
    let hash = algorithm.digest_algorithm();
    let key = Derivation::read(&mut mac, password)?.pkcs12(hash, Purpose::Mac, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), content, expected.take(OCTETS)?)
        .map_err(|_| StoreError::StorePassword)
}

fn decrypt_pbes2(
    mut parameters: Der<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let (PBKDF2, mut function) = parameters.typed()? else { return Err(StoreError::Encryption) };
    let mut function = function.enter(SEQUENCE)?;
    let Derivation { salt, iterations, .. } = Derivation::read(&mut function, password)?;
    if function.is_at(INTEGER) {
        // The length of the key follows from the cipher.
        function.take(INTEGER)?;
    }
    let hash = match if function.is_at(SEQUENCE) { function.typed()?.0 } else { HMAC_SHA_1 } {
        HMAC_SHA_1 => pbkdf2::PBKDF2_HMAC_SHA1,
        HMAC_SHA_256 => pbkdf2::PBKDF2_HMAC_SHA256,
        HMAC_SHA_512 => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return Err(StoreError::Encryption),
    };
    let (cipher, mut vector) = parameters.typed()?;
    let (cipher, key_bytes): (Cipher, _) = match cipher {
        AES_128 => (decrypt_cbc::<aes::Aes128>, 16),
        AES_256 => (decrypt_cbc::<aes::Aes256>, 32),
        TRIPLE_DES => (decrypt_cbc::<des::TdesEde3>, 24),
        _ => return Err(StoreError::Encryption),
    };
    let mut key = vec![0; key_bytes];
    pbkdf2::derive(hash, iterations, salt, password.as_bytes(), &mut key);
    Ok(cipher(&key, vector.take(OCTETS)?, data))
}

fn decrypt_cbc<C: KeyInit + BlockCipherDecrypt>(key: &[u8], vector: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let plain =
        cbc::Decryptor::<C>::new_from_slices(key, vector).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()?;
    // One wrong key in 256 gives a valid padding.
    Der(&plain).take(SEQUENCE).is_ok().then_some(plain)
}

/// The data is a salt, the key XORed with a chain of hashes, and a checksum.
fn decrypt_jks(data: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let password = utf16(password);
    let hash = |bytes: &[u8]| digest::digest(&SHA1, &[password.as_slice(), bytes].concat());
    let (mut plain, mut mask) = (Vec::new(), hash(salt));
    for chunk in encrypted.chunks(SHA1_OUTPUT_LEN) {
        plain.extend(chunk.iter().zip(mask.as_ref()).map(|(byte, mask)| byte ^ mask));
        mask = hash(mask.as_ref());
    }
    (hash(&plain).as_ref() == checksum).then_some(plain)
}

impl<'a> Derivation<'a> {
    fn read<'bytes: 'a>(fields: &mut Der<'bytes>, password: &'a str) -> Result<Self, StoreError> {
        let salt = fields.take(OCTETS)?;
        let iterations = if fields.is_at(INTEGER) { fields.number()? } else { 1 };
        if iterations > ITERATIONS_MAX {
            return Err(StoreError::Iterations);
        }
        Ok(Self { password, salt, iterations: NonZeroU32::new(iterations).ok_or(StoreError::Format)? })
    }

    /// Appendix B.2 of RFC 7292.
    fn pkcs12(&self, hash: &'static digest::Algorithm, purpose: Purpose, length: usize) -> Vec<u8> {
        let block = hash.block_len();
        let fill = |bytes: &[u8]| {
            Vec::from_iter(bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)))
        };
        let mut input = [fill(self.salt), fill(&utf16(&format!("{}\0", self.password)))].concat();
        let mut output = Vec::new();
        while output.len() < length {
            let mut hashed = digest::digest(hash, &[vec![purpose as u8; block].as_slice(), &input].concat());
            for _ in 1..self.iterations.get() {
                hashed = digest::digest(hash, hashed.as_ref());
            }
            output.extend_from_slice(hashed.as_ref());
            let addend = fill(hashed.as_ref());
            for number in input.chunks_mut(block) {
                let mut carry = 1_u8;
                for (byte, added) in number.iter_mut().zip(&addend).rev() {
                    [carry, *byte] = (u16::from(*byte) + u16::from(*added) + u16::from(carry)).to_be_bytes();
                }
            }
        }
        output.truncate(length);
        output
    }
}
