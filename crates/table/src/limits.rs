//! The limits of tables.

const MIB: u64 = 1 << 20;

/// Value columns of a table. A nested column counts once for each primitive type in it.
pub const COLUMNS_MAX: usize = 1_000;
/// Nested structs, lists and maps in a column. Deeper values are JSON text.
///
/// The time that DuckDB 1.5 needs for a column doubles with each nested list.
pub const COLUMN_DEPTH_MAX: usize = 16;
/// The name of a field that becomes a column.
pub const COLUMN_NAME_BYTES_MAX: usize = 1_024;
/// Fields of a plain JSON object, including those that are null.
pub const JSON_FIELDS_MAX: usize = 10_000;
/// Values and nulls in the value columns of one row.
pub const ROW_CELLS_MAX: usize = 4_000_000;
/// A run ends when its Parquet file reaches this size.
pub const RUN_FILE_BYTES_MAX: u64 = 64 * MIB;
/// A run ends when its records reach this size.
pub const RUN_RECORD_BYTES_MAX: u64 = 1_024 * MIB;
/// A table with fewer bytes of records is rebuilt after a type conflict.
pub const WIDEN_RECORD_BYTES_MAX: u64 = 128 * MIB;
/// Snapshots in a version.
pub const SNAPSHOTS_MAX: usize = 100;
/// Schemas in a version. Snapshots with an older schema are dropped.
pub const SCHEMAS_MAX: usize = 10;
/// Data files in a manifest.
pub const MANIFEST_FILES_MAX: usize = 1_000;
/// Columns with counts and bounds in a manifest.
pub const BOUNDED_COLUMNS_MAX: usize = 100;
