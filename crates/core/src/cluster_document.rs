//! JSON documents under `cluster/` in the bucket.

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::id::{ClusterId, Incarnation};

/// The format version of all these documents.
pub const FORMAT_VERSION: u32 = 1;
/// Maximum size. Larger objects are not read.
pub const BYTES_MAX: u64 = 64 * 1024;

/// [`cluster/incarnation`](crate::object_key::INCARNATION): the incarnation that can write and delete. A restore
/// replaces it by compare-and-swap; processes of an older incarnation stop when they read it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncarnationDocument {
    /// [`FORMAT_VERSION`].
    pub format_version: u32,
    pub cluster: ClusterId,
    /// The current incarnation.
    pub incarnation: Incarnation,
    /// Earlier incarnations, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<Former>,
}

/// An incarnation that was replaced by a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Former {
    pub cluster: ClusterId,
    pub incarnation: Incarnation,
}

/// [`cluster/server-key.json`](crate::object_key::SERVER_KEY). Each metadata node has a copy in its folder.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyDocument {
    /// [`FORMAT_VERSION`].
    pub format_version: u32,
    /// A restored cluster has another id, and replaces the key.
    pub cluster: ClusterId,
    /// The seed of an Ed25519 key pair.
    pub secret: [u8; 32],
    /// Whether the cluster has reached level 17, so that all its servers can prove the key.
    pub is_required: bool,
}

impl KeyDocument {
    /// A document of the current format.
    pub fn new(cluster: ClusterId, secret: [u8; 32], is_required: bool) -> Self {
        Self { format_version: FORMAT_VERSION, cluster, secret, is_required }
    }
}

impl fmt::Debug for KeyDocument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyDocument").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

/// A document that cannot be parsed or has an unknown version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(String);

/// Parses a document after checking its version.
///
/// # Errors
/// The document is malformed or has another version.
pub fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unreadable> {
    #[derive(Deserialize)]
    struct Version {
        format_version: u32,
    }

    let unreadable = |error: serde_json::Error| Unreadable(error.to_string());
    let version: Version = serde_json::from_slice(bytes).map_err(unreadable)?;
    if version.format_version != FORMAT_VERSION {
        return Err(Unreadable(format!(
            "unknown format version {}, expected {FORMAT_VERSION}",
            version.format_version
        )));
    }
    serde_json::from_slice(bytes).map_err(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_of_an_unknown_version_is_rejected() {
        let text =
            r#"{"format_version":1,"cluster":"01HF7YAT000000000000000000","incarnation":3,"later":true}"#;
        let document: IncarnationDocument = parse(text.as_bytes()).unwrap();
        assert_eq!((document.incarnation, document.former.len()), (Incarnation(3), 0));
        let newer = text.replace("\"format_version\":1", "\"format_version\":2");
        let error = parse::<IncarnationDocument>(newer.as_bytes()).unwrap_err();
        assert_eq!(error.to_string(), "unknown format version 2, expected 1");
        assert!(parse::<IncarnationDocument>(b"left behind").is_err());
    }
}
