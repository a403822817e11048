//! Reads rows from the data files of a table, and copies some of them to new files. One old file is in memory at a time.

use std::ops::Range;

use carnax_core::object_key::table_folder;
use carnax_core::problem::Problem;
use carnax_table::{Reader, Run, StoredRow};

use super::files::{TableFiles, damaged};
use super::plan::Plan;
use super::upload::DataFiles;
use crate::cpu_bound::compute;

/// A position in the row groups of some data files.
pub(super) struct RowReader<'a> {
    files: &'a TableFiles,
    plan: &'a Plan,
    runs: std::slice::Iter<'a, Run>,
    /// The current file, with its key.
    file: Option<(String, Reader)>,
    /// Its remaining row groups.
    groups: Range<usize>,
}

pub(super) struct RowGroup<'a> {
    key: &'a str,
    file: &'a Reader,
    index: usize,
    /// The rows that a copy takes; at first all that have not expired.
    pub(super) rows: Vec<StoredRow>,
}

impl<'a> RowReader<'a> {
    pub(super) fn new(files: &'a TableFiles, plan: &'a Plan, runs: &'a [Run]) -> Self {
        Self { files, plan, runs: runs.iter(), file: None, groups: 0..0 }
    }

    /// # Errors
    /// `damaged_batch` if a file is missing or damaged, and `object_store_unavailable`.
    pub(super) async fn next_group(&mut self) -> Result<Option<RowGroup<'_>>, Problem> {
        while self.groups.is_empty() {
            self.file = None;
            let Some(run) = self.runs.next() else { break };
            let key = table_folder(self.plan.table.id) + run.path();
            let bytes = self.files.get(key.clone()).await?;
            let file = compute(|| Reader::open(run, bytes)).map_err(|error| damaged(&key, error))?;
            self.groups = 0..file.groups();
            self.file = Some((key, file));
        }
        let (Some((key, file)), Some(index)) = (&self.file, self.groups.next()) else { return Ok(None) };
        let mut rows = compute(|| file.rows(index)).map_err(|error| damaged(key, error))?;
        let expired_before_ms = self.plan.expired_before_ms();
        rows.retain(|row| row.timestamp_ms >= expired_before_ms);
        Ok(Some(RowGroup { key, file, index, rows }))
    }
}

impl RowGroup<'_> {
    /// Adds the rows to the current file, also if it is full.
    pub(super) fn copy_to(&self, output: &mut DataFiles<'_, '_>) -> Result<(), Problem> {
        compute(|| output.writer.copy(self.file, self.index, &self.rows))
            .map_err(|error| damaged(self.key, error))
    }
}
