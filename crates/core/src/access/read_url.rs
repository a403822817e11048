//! Signed URLs: permission to read one key of a topic, without an access token in the request.
//!
//! A signature is an HMAC-SHA256 (RFC 2104) whose key is the hash of a token's secret. The owner of the token can compute
//! it without a request, and the cluster can verify it with what it stores. It covers these lines, joined by line
//! breaks:
//!
//! | line | example |
//! |---|---|
//! | version | `carnax-read-url-1` |
//! | token id | `a1hza4qx497ckwfd` |
//! | topic name | `chats` |
//! | topic id | `01MA4T6Q2W7J4X9N5R8C3V1B0K` |
//! | partition | `17` |
//! | first offset | `4711` |
//! | expiry in milliseconds since 1970 | `1797616042235` |
//! | key, which can contain any bytes | `chat-7/51e0c6b2a9f4` |
//!
//! In a URL, it has the form `1.<token id>.<base64url of the HMAC, without padding>`.
//!
//! Design: `docs/dev/design/access.md`.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use super::{Token, TokenHash, TokenId};
use crate::id::{PartitionIndex, TopicId};
use crate::offset::Offset;
use crate::time::Timestamp;
use crate::topic::TopicName;

/// The version of the signature.
const VERSION: &str = "1";
const MAC_BYTES: usize = 32;

/// What a signed URL permits: to read the records of one key in one partition, from an offset on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadUrl {
    /// The topic name.
    pub topic: TopicName,
    /// The topic id, so that the URL does not apply to a later topic with the same name.
    pub topic_id: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// The first offset.
    pub offset: Offset,
    /// When the permission ends.
    pub expires: Timestamp,
    /// The key of the records.
    pub key: Vec<u8>,
}

/// The signature of a [`ReadUrl`]. `Debug` prints only the id of the token.
#[derive(Clone)]
pub struct ReadSignature {
    token: TokenId,
    mac: [u8; MAC_BYTES],
}

/// An invalid signature. The message does not contain the text, because it may be valid for another URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid signature, expected 1.<token id>.<43 characters>")]
pub struct InvalidSignature;

impl ReadUrl {
    /// Signs the URL with a token.
    pub fn sign(&self, token: &Token) -> ReadSignature {
        let mac = self.mac(token.id(), &token.hash()).finalize().into_bytes();
        ReadSignature { token: token.id().clone(), mac: mac.into() }
    }

    /// Whether the signature was made for this URL with the token that has this hash; compares in constant time.
    pub fn is_signed_by(&self, signature: &ReadSignature, hash: &TokenHash) -> bool {
        self.mac(&signature.token, hash).verify_slice(&signature.mac).is_ok()
    }

    fn mac(&self, token: &TokenId, TokenHash(hash): &TokenHash) -> Hmac<Sha256> {
        let Self { topic, topic_id, partition, offset, expires, key } = self;
        let mut mac = Hmac::<Sha256>::new_from_slice(hash).expect("a key of HMAC can have any length");
        // Only the key can contain a line break, and it comes last.
        let lines = format!(
            "carnax-read-url-{VERSION}\n{token}\n{topic}\n{topic_id}\n{partition}\n{offset}\n{expires}\n"
        );
        mac.update(lines.as_bytes());
        mac.update(key);
        mac
    }
}

impl ReadSignature {
    /// The token that signed the URL, if the signature is valid.
    pub fn token(&self) -> &TokenId {
        &self.token
    }
}

impl fmt::Display for ReadSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VERSION}.{}.{}", self.token, URL_SAFE_NO_PAD.encode(self.mac))
    }
}

impl FromStr for ReadSignature {
    type Err = InvalidSignature;

    fn from_str(text: &str) -> Result<Self, InvalidSignature> {
        let parse = || {
            let (token, mac) = text.strip_prefix(VERSION)?.strip_prefix('.')?.split_once('.')?;
            let mac = URL_SAFE_NO_PAD.decode(mac).ok()?.try_into().ok()?;
            Some(Self { token: token.parse().ok()?, mac })
        };
        parse().ok_or(InvalidSignature)
    }
}

impl fmt::Debug for ReadSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadSignature").field("token", &self.token).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url() -> ReadUrl {
        ReadUrl {
            topic: "chats".parse().unwrap(),
            topic_id: TopicId::from_bytes([7; 16]),
            partition: PartitionIndex(17),
            offset: Offset(4_711),
            expires: Timestamp::from_millis(1_797_616_042_235),
            key: "chat-7 ü/51e0c6b2a9f4".into(),
        }
    }

    /// The expected text was computed with Python's `hmac`.
    #[test]
    fn a_signature_has_the_documented_format() {
        let token: Token = format!("carnax_writer_{}", "s".repeat(32)).parse().unwrap();
        let signature = url().sign(&token);
        assert_eq!(signature.to_string(), "1.writer.Ru1gg86ndIMzteqkFzPTXqR9Mv_XHte-vO78xl_Q9pw");
        let read: ReadSignature = signature.to_string().parse().unwrap();
        assert_eq!(read.token(), token.id());
        assert!(url().is_signed_by(&read, &token.hash()));
        for invalid in ["", "1", "1.writer", "1.writer.", "2.writer.x", &signature.to_string()[..51]] {
            assert!(invalid.parse::<ReadSignature>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_signature_is_valid_for_one_url_and_one_token() {
        let token = Token::from_random(1, [2, 3]);
        let signature = url().sign(&token);
        let changes: [fn(&mut ReadUrl); 6] = [
            |url| url.topic = "chats2".parse().unwrap(),
            |url| url.topic_id = TopicId::from_bytes([8; 16]),
            |url| url.partition = PartitionIndex(1),
            |url| url.offset = Offset(0),
            |url| url.expires = url.expires.saturating_add(std::time::Duration::from_millis(1)),
            |url| url.key.push(b'0'),
        ];
        for (number, change) in changes.iter().enumerate() {
            let mut changed = url();
            change(&mut changed);
            assert!(!changed.is_signed_by(&signature, &token.hash()), "change {number}");
        }
        assert!(url().is_signed_by(&signature, &token.hash()));
        assert!(!url().is_signed_by(&signature, &Token::from_random(1, [2, 4]).hash()));
        let other_id = url().sign(&Token::from_random(2, [2, 3]));
        assert_ne!(other_id.mac, signature.mac, "the id is signed too");
    }
}
