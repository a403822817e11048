//! Hashes of requests, used to distinguish a retry from another request with the same sequence or idempotency key.
//!
//! They cover only what the client sent, not how a frontend routed it, so every frontend computes the same hash. The
//! format is described in `docs/dev/formats.md`.

use std::collections::BTreeMap;
use std::fmt;

use twox_hash::XxHash3_128;

use crate::id::PartitionIndex;
use crate::topic::TopicName;

/// The route of an append request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestTarget<'a> {
    /// `POST /v1/topics/{topic}/records`.
    Topic(&'a TopicName),
    /// `POST /v1/topics/{topic}/partitions/{partition}/records`.
    Partition(&'a TopicName, PartitionIndex),
    /// `POST /v1/append`.
    Atomic,
}

/// Hashes an append request while its body arrives: XXH3-128, big-endian.
///
/// The hash is not collision-resistant: a collision affects only the requests of one producer.
#[derive(Clone)]
pub struct RequestHasher(XxHash3_128);

impl RequestHasher {
    /// Starts the hash of a request.
    ///
    /// `media_type` is in lower case and without parameters; `encoding` is that of keys and values in JSON, `None` for
    /// record batches.
    pub fn new(target: RequestTarget<'_>, media_type: &str, encoding: Option<&str>) -> Self {
        let path = match target {
            RequestTarget::Topic(topic) => format!("topics/{topic}/records"),
            RequestTarget::Partition(topic, partition) => {
                format!("topics/{topic}/partitions/{partition}/records")
            }
            RequestTarget::Atomic => "append".to_owned(),
        };
        let encoding = encoding.unwrap_or("-");
        let mut hasher = XxHash3_128::new();
        hasher.write(format!("1\n{path}\n{media_type}\n{encoding}\n").as_bytes());
        Self(hasher)
    }

    /// Adds the next bytes of the body, after decompression.
    pub fn write(&mut self, body: &[u8]) {
        self.0.write(body);
    }

    /// Returns the hash of the request with the body so far.
    pub fn finish(&self) -> [u8; 16] {
        self.0.finish_128().to_be_bytes()
    }
}

impl fmt::Debug for RequestHasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RequestHasher")
    }
}

/// Hashes a queue message: XXH3-128, big-endian, over its body and attributes, each prefixed by its length.
///
/// The destination is not included, so that a redelivered message keeps its hash when the routing rules of its queue
/// change.
pub fn message_hash(body: &str, attributes: &BTreeMap<String, String>) -> [u8; 16] {
    let mut hasher = XxHash3_128::new();
    hasher.write(b"1\nmessage\n");
    let texts = attributes.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
    for text in [body].into_iter().chain(texts) {
        hasher.write(&(text.len() as u64).to_be_bytes());
        hasher.write(text.as_bytes());
    }
    hasher.finish_128().to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(hash: [u8; 16]) -> String {
        format!("{:032x}", u128::from_be_bytes(hash))
    }

    fn request_hash(
        target: RequestTarget<'_>,
        media_type: &str,
        encoding: Option<&str>,
        body: &[u8],
    ) -> [u8; 16] {
        let mut hasher = RequestHasher::new(target, media_type, encoding);
        hasher.write(body);
        hasher.finish()
    }

    #[test]
    fn a_hash_does_not_depend_on_how_the_body_arrives() {
        let body: Vec<u8> = (0..3_000_u32).flat_map(u32::to_be_bytes).collect();
        let whole = request_hash(RequestTarget::Atomic, "m", None, &body);
        assert_eq!(hex(whole), "bbec5d3d9c559e916fc2bfe3d6d20377");
        for part in [1, 255, 4_096, 11_999] {
            let mut hasher = RequestHasher::new(RequestTarget::Atomic, "m", None);
            body.chunks(part).for_each(|part| hasher.write(part));
            assert_eq!(hasher.finish(), whole, "{part}");
        }
    }

    #[test]
    fn request_hashes_are_stable_and_distinct() {
        let topic: TopicName = "orders".parse().unwrap();
        let json = "application/json";
        let batches = "application/vnd.carnax.batches";
        let body = br#"{"records":[{"key":"a","value":"1"}]}"#;
        let whole = RequestTarget::Topic(&topic);
        let part = RequestTarget::Partition(&topic, PartitionIndex(3));
        let golden = [
            (request_hash(whole, json, Some("text"), body), "217ef392f0de772d355e39cfb4506116"),
            (request_hash(part, json, Some("text"), body), "8f29ef5b699a11d53a3dab5704c11b08"),
            (request_hash(whole, json, Some("json"), body), "a19ca704d73f6eb54212145bf0425fd3"),
            (request_hash(whole, batches, None, body), "40932b858183f562b7410ac61bb76c38"),
            (
                request_hash(RequestTarget::Atomic, json, Some("text"), body),
                "1c57662fcb71625c5be5df8aca2fe7b5",
            ),
            (request_hash(whole, json, Some("text"), b""), "a8a80e93a6222816d09f45947d9085dc"),
        ];
        assert_eq!(golden.map(|(hash, _)| hex(hash)), golden.map(|(_, expected)| expected.to_owned()));
        assert_eq!(format!("{:x}", XxHash3_128::oneshot(b"")), "99aa06d3014798d86001c324468d497f");
    }

    #[test]
    fn message_hashes_are_stable_and_distinct() {
        let attributes = |entries: &[(&str, &str)]| -> BTreeMap<String, String> {
            entries.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let plain = message_hash("body", &attributes(&[]));
        assert_eq!(hex(plain), "67638f3e176ab367077da7cd921a934a");
        assert_eq!(hex(message_hash("body", &attributes(&[("a", "b")]))), "8dc89ad690d53309bf3ba25dc545bae3");
        assert_ne!(message_hash("bod", &attributes(&[])), plain);
        assert_ne!(
            message_hash("body", &attributes(&[("ab", "")])),
            message_hash("body", &attributes(&[("a", "b")]))
        );
    }
}
