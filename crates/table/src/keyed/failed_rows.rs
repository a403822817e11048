//! Which rows of a data file have failed in which column, so that a delete file can subtract them from the counts.
//!
//! They follow the key index: for each [`Failure`] of the file, the sorted positions, in 4 big-endian bytes each.

use bytes::Bytes;
use carnax_core::offset::ByteRange;

use super::index::{KeyIndex, RowId};
use crate::change::Change;
use crate::failure::Failure;
use crate::run::Run;

const POSITION_BYTES: usize = 4;

/// The failed rows of one data file.
#[derive(Debug, Default)]
pub struct FailedRows {
    failures: Vec<Failure>,
    /// `None` if each row with an error has all failures.
    positions: Option<Bytes>,
}

impl FailedRows {
    /// For a stored file. `positions` are the bytes of [`FailedRows::range`].
    pub fn new(run: &Run, positions: Option<Bytes>) -> Self {
        Self { failures: run.file.failures.clone(), positions }
    }

    /// For a file that a change adds.
    pub fn of_new_file(change: &Change, path: &str) -> Option<Self> {
        let (run, _) = change.runs().find(|(run, _)| run.path() == path)?;
        Some(Self::new(run, Some(run.failed_positions.clone())))
    }

    /// Where a stored file has the positions; `None` if its counts tell enough.
    pub fn range(run: &Run) -> Option<ByteRange> {
        let KeyIndex { start, rows } = run.key_index()?;
        let failures = &run.file.failures;
        let count = failures.iter().map(|failure| failure.rows).fold(0, u64::saturating_add);
        failures.iter().any(|failure| failure.rows != run.totals().errors).then_some(ByteRange {
            start: start.saturating_add(rows.saturating_mul(KeyIndex::ROW_BYTES as u64)),
            length: count.saturating_mul(POSITION_BYTES as u64),
        })
    }

    /// The failures of some rows.
    pub(super) fn among(&self, rows: &[RowId]) -> Vec<Failure> {
        let mut rest = self.positions.as_deref().map(|bytes| bytes.as_chunks::<POSITION_BYTES>().0);
        let mut failures = Vec::new();
        for failure in &self.failures {
            let length = usize::try_from(failure.rows).unwrap_or(usize::MAX);
            let own = rest.as_mut().map(|rest| rest.split_off(..length).unwrap_or_default());
            let has_failed = |row: &&RowId| {
                let position = |bytes: &[u8; POSITION_BYTES]| u64::from(u32::from_be_bytes(*bytes));
                row.has_error()
                    && own.is_none_or(|own| own.binary_search_by_key(&row.position(), position).is_ok())
            };
            let rows = rows.iter().filter(has_failed).count() as u64;
            failures.extend((rows > 0).then_some(Failure { rows, empty: 0, ..*failure }));
        }
        failures
    }
}
