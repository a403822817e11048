//! Where the export of a table has stopped. The metadata file stores it.

use serde::{Deserialize, Serialize};

/// A record that the export cannot pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// The partition of the record.
    pub partition: u32,
    /// The stop ends when the export reaches this offset.
    pub end: u64,
    /// Whether the record can be read, but would make rows wrong. Otherwise it is damaged.
    pub is_refused: bool,
    /// What is wrong with the record. May name its fields.
    pub message: String,
}
