//! The entries `table.*` of a topic configuration.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The name of the configuration entry that chooses the [`TableMode`].
pub const TABLE_MODE: &str = "table.mode";

/// How a topic is exported to its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableConfig {
    /// `table.mode`.
    pub mode: TableMode,
    /// `table.interval.ms`: how long records wait for an export if the table has no readers.
    pub interval: Duration,
    /// `table.reads`.
    pub reads: TableReads,
    /// `table.retention.ms`: files whose newest record is older are dropped; `None` is unlimited (−1).
    pub retention: Option<Duration>,
}

/// What an export writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableMode {
    /// Nothing. An existing table is paused.
    Off,
    /// Values as bytes.
    Raw,
    /// The fields of values as columns.
    Columns,
}

/// What a reader of a table gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableReads {
    /// All acknowledged records; missing ones are exported first.
    Current,
    /// The result of the last export.
    Committed,
}

impl Default for TableConfig {
    fn default() -> Self {
        let interval = Duration::from_secs(5 * 60);
        Self { mode: TableMode::Off, interval, reads: TableReads::Current, retention: None }
    }
}

impl TableMode {
    /// The value of `table.mode`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Raw => "raw",
            Self::Columns => "columns",
        }
    }
}

impl TableReads {
    /// The value of `table.reads`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Committed => "committed",
        }
    }
}
