//! Positions in a topic that separate the doubtful rows of a source table from the newer ones.

use serde::{Deserialize, Serialize};

/// The key of the first source table, which also has the events and the rows that name none.
pub(super) const FIRST: &str = "";

/// An offset for each partition. A partition beyond its end has 0.
pub(super) type Mark = Vec<u64>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Marks {
    /// The start of its newest snapshot.
    pub snapshot: Option<Mark>,
    /// Its newest migration.
    pub migration: Option<Mark>,
}

pub(super) fn is_below(mark: &[u64], partition: u32, offset: u64) -> bool {
    mark.get(partition as usize).is_some_and(|end| offset < *end)
}

/// Whether all that is below `mark` is also below `other`.
pub(super) fn is_within(mark: &[u64], other: &[u64]) -> bool {
    mark.iter().enumerate().all(|(partition, offset)| *offset <= other.get(partition).copied().unwrap_or(0))
}
