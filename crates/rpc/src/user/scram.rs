//! What a server stores of a password (RFC 5802). It does not suffice to log in.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use bytes::Bytes;
use carnax_core::access::scram::{KeyPair, SaltedPassword, ScramHash};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

/// As in Kafka.
pub const SCRAM_ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
pub const SCRAM_SALT_BYTES_MAX: usize = 256;

/// With Kafka's codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[repr(i8)]
pub enum Mechanism {
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256 = 1,
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512 = 2,
}

/// `Debug` prints no keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    pub mechanism: Mechanism,
    pub iterations: u32,
    pub salt: Bytes,
    stored_key: Bytes,
    server_key: Bytes,
}

impl ScramCredential {
    pub fn of_salted_password(mechanism: Mechanism, iterations: u32, salt: &[u8], salted: &[u8]) -> Self {
        Self::new(mechanism, iterations, salt, &SaltedPassword::new(mechanism.hash_function(), salted))
    }

    /// Takes a few milliseconds.
    pub fn of_password(mechanism: Mechanism, iterations: u32, salt: &[u8], password: &[u8]) -> Self {
        let rounds = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let salted = SaltedPassword::derive(mechanism.hash_function(), rounds, salt, password);
        Self::new(mechanism, iterations, salt, &salted)
    }

    /// A secret that changes with the password.
    pub fn key(&self) -> &[u8] {
        &self.server_key
    }

    pub fn is_valid(&self) -> bool {
        SCRAM_ITERATIONS.contains(&self.iterations)
            && (1..=SCRAM_SALT_BYTES_MAX).contains(&self.salt.len())
            && self.keys().is_valid(self.mechanism.hash_function())
    }

    /// Takes a few milliseconds.
    pub fn is_of(&self, password: &[u8]) -> bool {
        let derived = Self::of_password(self.mechanism, self.iterations, &self.salt, password);
        derived.stored_key.ct_eq(&self.stored_key).into()
    }

    /// Returns the server's signature of the exchanged messages if the client's proof for them is right.
    pub fn verify(&self, messages: &[u8], proof: &[u8]) -> Option<Bytes> {
        self.keys().verify(self.mechanism.hash_function(), messages, proof)
    }

    fn new(mechanism: Mechanism, iterations: u32, salt: &[u8], salted: &SaltedPassword) -> Self {
        let KeyPair { stored_key, server_key } = salted.keys();
        Self { mechanism, iterations, salt: Bytes::copy_from_slice(salt), stored_key, server_key }
    }

    fn keys(&self) -> KeyPair {
        KeyPair { stored_key: self.stored_key.clone(), server_key: self.server_key.clone() }
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

impl Mechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    fn hash_function(self) -> ScramHash {
        match self {
            Self::Sha256 => ScramHash::Sha256,
            Self::Sha512 => ScramHash::Sha512,
        }
    }
}
