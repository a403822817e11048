/// Why an operation on a table failed. The content of a record is never a cause.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A stored file is damaged, or has a later format.
    #[error("invalid table file: {0}")]
    Invalid(String),
    /// The change was planned for another version of the table. Plan again.
    #[error("table changed during the export")]
    Stale,
    /// The Parquet library refused a column.
    #[error("failed to write Parquet")]
    Parquet(#[from] parquet::errors::ParquetError),
}

impl Error {
    pub(crate) fn invalid(reason: impl std::fmt::Display) -> Self {
        Self::Invalid(reason.to_string())
    }
}
