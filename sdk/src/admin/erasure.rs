//! The erasure of keys from topics and their tables.

use base64::prelude::{BASE64_STANDARD, Engine};
use carnax_core::time::Timestamp;
use http::Method;
use serde::{Deserialize, Serialize};

use super::{Admin, topic_request};
use crate::error::RequestError;

/// The keys to erase; up to 1,000.
#[derive(Debug, Clone, Default, Serialize)]
#[must_use]
pub struct EraseKeys {
    keys: Vec<String>,
    keys_base64: Vec<String>,
    dry_run: bool,
}

impl EraseKeys {
    /// Adds a key as text. For a key with a schema, this is its JSON, and covers all spellings and encodings.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.keys.push(key.into());
        self
    }

    /// Adds the key with these bytes. If they are JSON or name their schema, this covers all its spellings and encodings.
    pub fn key_bytes(mut self, key: impl AsRef<[u8]>) -> Self {
        self.keys_base64.push(BASE64_STANDARD.encode(key));
        self
    }

    /// Sets whether records and rows are only counted.
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }
}

/// The progress of an erasure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Erasure {
    /// Unique in its topic.
    pub id: u64,
    /// Whether records and rows are only counted.
    pub dry_run: bool,
    /// How far it has come.
    pub state: ErasureState,
    /// Records that were appended later stay.
    pub started: Timestamp,
    /// The share of the log that was searched.
    pub percent: u64,
    /// The records that were found so far.
    pub records: u64,
    /// The rows of the table that were found so far.
    pub rows: u64,
    /// For each text key, and then for each key of bytes. Empty in lists, and for old erasures.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<ErasedKey>,
    /// Offsets that could not be searched or rewritten.
    pub skipped_offsets: u64,
    /// The records and rows whose keys could not be decoded. They stay, and are included in `skipped_offsets`.
    #[serde(default)]
    pub undecodable: u64,
    /// A human-readable description of what the erasure waits for.
    pub waits_for: Option<String>,
    /// In the state [`Copies`](ErasureState::Copies): when the last copy is due for deletion at the latest.
    pub expected_by: Option<Timestamp>,
    /// When it ended.
    pub finished: Option<Timestamp>,
    /// Why the last step failed, or else why offsets were skipped. A failed step is repeated.
    pub error: Option<String>,
    /// Human-readable descriptions of the places in which copies are not erased.
    pub not_reached: Vec<String>,
}

/// What an erasure has found so far for one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ErasedKey {
    /// In the topic.
    pub records: u64,
    /// In its table.
    pub rows: u64,
}

/// The states of an erasure, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ErasureState {
    /// The partitions are searched.
    Log,
    /// The table is searched.
    Table,
    /// The records and rows that were found are no longer readable, but the bucket may have copies.
    Copies,
    /// The bucket has no copy, or a dry run has counted everything.
    Done,
    /// It has ended, but [skipped offsets](Erasure::skipped_offsets) may have records of the keys.
    Incomplete,
    /// A state that is newer than this SDK.
    #[serde(other)]
    Unknown,
}

/// Erasure of keys.
impl Admin {
    /// Starts to erase the records that a topic now has with some keys, and their rows. This cannot be undone or stopped.
    /// Not repeated if the outcome is unknown.
    ///
    /// # Errors
    /// `topic_not_found`, `invalid_value` if a key does not match its schema; any other [`RequestError`].
    pub async fn erase_keys(&self, topic: &str, keys: &EraseKeys) -> Result<Erasure, RequestError> {
        self.send(&topic_request(Method::POST, topic, "/erasures")?.json(keys)?, false).await?.json()
    }

    /// Returns the progress of an erasure.
    ///
    /// # Errors
    /// `topic_not_found`, `route_not_found` for an unknown id; any other [`RequestError`].
    pub async fn describe_erasure(&self, topic: &str, id: u64) -> Result<Erasure, RequestError> {
        self.send(&topic_request(Method::GET, topic, &format!("/erasures/{id}"))?, true).await?.json()
    }

    /// Lists the erasures of a topic, oldest first.
    ///
    /// # Errors
    /// `topic_not_found`; any other [`RequestError`].
    pub async fn list_erasures(&self, topic: &str) -> Result<Vec<Erasure>, RequestError> {
        #[derive(Deserialize)]
        struct List {
            erasures: Vec<Erasure>,
        }
        let list: List = self.send(&topic_request(Method::GET, topic, "/erasures")?, true).await?.json()?;
        Ok(list.erasures)
    }
}
