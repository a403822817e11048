//! Tables with one row for each key: those of compacted topics, and change data capture.
//!
//! ```text
//! records ─▶ Event ─ Changes ─┬─ the records that become rows
//!                             └─ keys ─ KeyIndex of each data file ─▶ positions ─▶ Deletes
//! ```

mod changes;
mod deletes;
mod event;
mod failed_rows;
pub(crate) mod index;
mod source;

pub use changes::{Changes, Donor};
pub use deletes::{Deletes, Deletion, Positions};
pub use event::{Event, RecordId};
pub use failed_rows::FailedRows;
pub use index::{Copied, KeyHash, KeyIndex, KeyKind, RowId};
pub use source::{CdcSource, Refusal};
