//! Records as Apache Iceberg tables: columns, Parquet files, manifests and metadata; no I/O.
//!
//! ```text
//! records ─ Survey ─▶ Columns ─┐
//! records ─────────────────── Writer ─▶ Run ─▶ Change ─ Table::apply ─▶ Version
//! data files ─ Reader ─▶ rows ─┘
//! ```
//!
//! Each record becomes one row. If the columns cannot hold all of a value, the row keeps it in `_value`.
//! Paths are relative to the table's location, and times are milliseconds since 1970.
#![warn(missing_docs)]

mod change;
mod columns;
mod error;
mod iceberg;
mod json;
pub mod limits;
mod lookup;
mod merge;
mod reader;
mod record;
mod run;
mod scalar;
mod survey;
mod table;
mod version;
mod writer;

pub use change::Change;
pub use columns::Columns;
pub use error::Error;
pub use iceberg::manifest::{data_files, listed_runs};
pub use iceberg::manifest_list::listed_manifests;
pub use merge::Merge;
pub use reader::{Reader, StoredRow};
pub use record::{Content, Record};
pub use run::{OffsetRange, Run, Totals};
pub use survey::Survey;
pub use table::Table;
pub use version::{Commit, Version};
pub use writer::Writer;
