//! Once keys, with which a job is enqueued at most once in its topic.

use std::ops::RangeInclusive;

use carnax_core::id::{MessageId, TopicId};
use ring::digest;
use serde::{Deserialize, Serialize};

use crate::ReadableRange;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1_000;

/// The once key of a unit with one record. Feature level 14.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnceKey {
    /// The first half of the key's SHA-256. Keys often name a person, whom an erasure could not remove from the metadata.
    pub digest: u128,
    /// How long the key lasts after its record is due, or [`WHILE_PENDING`](Self::WHILE_PENDING), or
    /// [`UNTIL_START`](Self::UNTIL_START).
    pub keep_millis: u64,
}

/// Finds the records in which the holder of a once key waits (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindOnceRecords {
    pub topic: TopicId,
    pub digest: u128,
}

/// The reply to [`FindOnceRecords`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnceRecordsFound {
    /// The job that holds the key.
    pub job: Option<MessageId>,
    /// Single records. Empty unless the key is held, and would be free without all of them.
    pub records: Vec<ReadableRange>,
}

calls! {
    made by Frontends:
    FindOnceRecords => OnceRecordsFound;
}

impl OnceKey {
    /// The most records that a unit can report as lost. A job has another one only in a queue where it has died.
    pub const LOST_RECORDS_MAX: usize = 16;
    pub const BYTES_MAX: usize = 1_024;
    pub const KEEP_MILLIS: RangeInclusive<u64> = 1_000..=366 * DAY_MILLIS;
    pub const KEEP_MILLIS_DEFAULT: u64 = DAY_MILLIS;
    /// The `keep_millis` of a key that ends with its job. Feature level 15.
    pub const WHILE_PENDING: u64 = 0;
    /// The `keep_millis` of a key that ends with the first lease of its job. Feature level 16.
    pub const UNTIL_START: u64 = 1;

    pub fn new(key: &str, keep_millis: u64) -> Self {
        let hash = digest::digest(&digest::SHA256, key.as_bytes());
        let half = hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
        Self { digest: u128::from_be_bytes(*half), keep_millis }
    }

    /// The feature level that introduced such a key.
    pub fn level(self) -> u32 {
        match self.keep_millis {
            Self::WHILE_PENDING => 15,
            Self::UNTIL_START => 16,
            _ => 14,
        }
    }

    /// Whether a `keep_millis` is no time, but ends the key at the latest with its job.
    pub fn ends_with_job(keep_millis: u64) -> bool {
        matches!(keep_millis, Self::WHILE_PENDING | Self::UNTIL_START)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_stable() {
        assert_eq!(OnceKey::new("abc", 1_000).digest, 0xba78_16bf_8f01_cfea_4141_40de_5dae_2223);
    }
}
