//! The keys with which a server verifies a SCRAM login (RFC 5802) with an access token.
//!
//! The user name is the id of the token, and the password is the whole token. The stored keys do not suffice to log in.
//! The salt and the number of iterations are a part of the stored format.
//!
//! The servers use the same computations for the passwords of users, and to log in at the source of a mirror.

use std::fmt;
use std::num::NonZeroU32;

use bytes::Bytes;
use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use crate::access::{Token, TokenId};

/// The lowest number that Kafka clients accept. Generated secrets are too random to gain from more.
pub const ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).expect("it is not zero");

/// The hash function of a login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScramHash {
    /// For SCRAM-SHA-256.
    Sha256,
    /// For SCRAM-SHA-512.
    Sha512,
}

/// The keys of a token for both hash functions. `Debug` prints no content.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramKeys {
    sha256: KeyPair,
    sha512: KeyPair,
}

/// What a server stores of a password for one hash function. `Debug` prints no content.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPair {
    /// Verifies the proof of a client.
    pub stored_key: Bytes,
    /// Signs the response of the server.
    pub server_key: Bytes,
}

/// The secret from which all keys follow. It suffices to log in. `Debug` prints no content.
#[doc(hidden)]
pub struct SaltedPassword {
    hash: ScramHash,
    bytes: Vec<u8>,
}

/// The salt of a token. It follows from the id, so a challenge does not reveal whether the token exists.
pub fn salt(id: &TokenId) -> String {
    format!("carnax-scram-{id}")
}

impl ScramKeys {
    /// Derives the keys of a token, which takes a few milliseconds.
    pub fn of(token: &Token) -> Self {
        let (password, salt) = (token.reveal(), salt(token.id()));
        let derive =
            |hash| SaltedPassword::derive(hash, ITERATIONS, salt.as_bytes(), password.as_bytes()).keys();
        Self { sha256: derive(ScramHash::Sha256), sha512: derive(ScramHash::Sha512) }
    }

    /// Whether all keys have the length of their hash function.
    pub fn is_valid(&self) -> bool {
        self.sha256.is_valid(ScramHash::Sha256) && self.sha512.is_valid(ScramHash::Sha512)
    }

    /// Returns the server's signature of the exchanged messages if the client's proof for them is right.
    pub fn verify(&self, hash: ScramHash, messages: &[u8], proof: &[u8]) -> Option<Bytes> {
        self.pair(hash).verify(hash, messages, proof)
    }

    fn pair(&self, hash: ScramHash) -> &KeyPair {
        match hash {
            ScramHash::Sha256 => &self.sha256,
            ScramHash::Sha512 => &self.sha512,
        }
    }
}

impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramKeys").finish_non_exhaustive()
    }
}

impl KeyPair {
    /// Whether both keys have the length of the hash function.
    pub fn is_valid(&self, hash: ScramHash) -> bool {
        self.stored_key.len() == hash.bytes() && self.server_key.len() == hash.bytes()
    }

    /// Returns the server's signature of the exchanged messages if the client's proof for them is right.
    pub fn verify(&self, hash: ScramHash, messages: &[u8], proof: &[u8]) -> Option<Bytes> {
        let client_key = xor(proof, &hash.sign(&self.stored_key, messages));
        let is_right = proof.len() == hash.bytes() && hash.digest(&client_key).ct_eq(&self.stored_key).into();
        is_right.then(|| hash.sign(&self.server_key, messages))
    }
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyPair").finish_non_exhaustive()
    }
}

impl SaltedPassword {
    /// Takes a password that a client has already salted.
    pub fn new(hash: ScramHash, bytes: &[u8]) -> Self {
        Self { hash, bytes: bytes.to_vec() }
    }

    /// Salts a password, which takes a few milliseconds.
    pub fn derive(hash: ScramHash, iterations: NonZeroU32, salt: &[u8], password: &[u8]) -> Self {
        let mut bytes = vec![0; hash.bytes()];
        pbkdf2::derive(hash.algorithms().1, iterations, salt, password, &mut bytes);
        Self { hash, bytes }
    }

    /// The keys that a server stores.
    pub fn keys(&self) -> KeyPair {
        KeyPair {
            stored_key: self.hash.digest(&self.client_key()),
            server_key: self.hash.sign(&self.bytes, b"Server Key"),
        }
    }

    /// The client's proof for the exchanged messages.
    pub fn proof(&self, messages: &[u8]) -> Vec<u8> {
        xor(&self.client_key(), &self.hash.sign(&self.keys().stored_key, messages))
    }

    /// The signature with which the server must answer that proof.
    pub fn server_signature(&self, messages: &[u8]) -> Bytes {
        self.hash.sign(&self.keys().server_key, messages)
    }

    fn client_key(&self) -> Bytes {
        self.hash.sign(&self.bytes, b"Client Key")
    }
}

impl fmt::Debug for SaltedPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaltedPassword").finish_non_exhaustive()
    }
}

impl ScramHash {
    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Self::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Self::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    fn bytes(self) -> usize {
        self.algorithms().0.digest_algorithm().output_len()
    }

    fn digest(self, message: &[u8]) -> Bytes {
        Bytes::copy_from_slice(digest::digest(self.algorithms().0.digest_algorithm(), message).as_ref())
    }

    fn sign(self, key: &[u8], message: &[u8]) -> Bytes {
        Bytes::copy_from_slice(hmac::sign(&hmac::Key::new(self.algorithms().0, key), message).as_ref())
    }
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn the_example_of_rfc_7677_is_verified_and_no_other_proof() {
        let decode = |text: &str| STANDARD.decode(text).unwrap();
        let (salt, nonce) =
            ("W22ZaJ0SNY7soEsUEjb6gQ==", "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
        let salted = SaltedPassword::derive(ScramHash::Sha256, ITERATIONS, &decode(salt), b"pencil");
        let keys = salted.keys();
        let messages = format!("n=user,r={},r={nonce},s={salt},i=4096,c=biws,r={nonce}", &nonce[..20]);
        let verify = |proof: &[u8]| keys.verify(ScramHash::Sha256, messages.as_bytes(), proof);

        let proof = decode("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(verify(&proof).unwrap(), decode("6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
        assert_eq!(salted.proof(messages.as_bytes()), proof);
        assert_eq!(Some(salted.server_signature(messages.as_bytes())), verify(&proof));
        for wrong in [vec![], vec![0; 32], proof[..31].to_vec(), [&proof[..], &[0]].concat()] {
            assert_eq!(verify(&wrong), None);
        }
    }
}
