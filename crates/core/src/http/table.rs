//! The Iceberg tables of topics.

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;
use crate::topic::TopicName;

/// `GET /v1/tables`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TablesResponse {
    /// In order of their topic names.
    pub tables: Vec<TableResponse>,
    /// Value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_after: Option<TopicName>,
}

/// A table and the progress of its export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TableResponse {
    /// The name of the topic and of its table.
    pub topic: TopicName,
    /// `table.mode`: `columns`, `raw`, or `off` if the export is paused.
    pub mode: String,
    /// The number of the current version; 0 before the first export.
    pub version: u64,
    /// Offsets that are not yet exported.
    pub backlog: u64,
    /// Milliseconds for which the backlog has been waiting; 0 without one.
    pub backlog_ms: u64,
}

/// `GET /v1/tables/{topic}` and `POST /v1/tables/{topic}/rebuild`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TableDetailsResponse {
    /// The table and the progress of its export.
    #[serde(flatten)]
    pub summary: TableResponse,
    /// `table.reads`: `current` or `committed`.
    pub reads: String,
    /// Whether the table has only the newest row of each key.
    pub compacted: bool,
    /// The URL of the table's folder in the object store.
    pub location: String,
    /// The URL of the current metadata file; absent before the first export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata_location: Option<String>,
    /// When the current version was written; absent before the first export.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated: Option<Timestamp>,
    /// In the order of the table; empty before the first export.
    pub columns: Vec<TableColumn>,
    /// Number of rows.
    pub rows: u64,
    /// Number of rows with `_error`.
    pub errors: u64,
    /// Number of data files.
    pub files: u64,
    /// The size of the data files.
    pub bytes: u64,
    /// Offsets without rows, because they were deleted from the log while the export was paused.
    pub gap: u64,
}

/// A column of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TableColumn {
    /// The name in queries.
    pub name: String,
    /// The Iceberg type, such as `long` or `list<string>`.
    #[serde(rename = "type")]
    pub column_type: String,
    /// The name of the field in the records, if the column has another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

/// `DELETE /v1/tables/{topic}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DroppedTableResponse {
    /// The topic of the table.
    pub topic: TopicName,
}
