//! The way back from a repair that has removed rows: the table returns to its version before the removal, and the records since
//! then are exported again.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use carnax_core::id::Incarnation;
use carnax_core::object_key::TableVersion;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The version before the last removal of rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    /// A restore or a promotion does not keep the files of earlier versions.
    pub incarnation: Incarnation,
    /// Its metadata file.
    pub version: TableVersion,
    /// Its exported offsets.
    pub offsets: Vec<Offset>,
    /// A time at which it was still current.
    pub current_at: Timestamp,
    /// Its files may be deleted from this time on.
    pub expires: Timestamp,
}
