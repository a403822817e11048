//! Reads rows from the data files of a table, and copies some of them to new files. One old file is in memory at a time.

use std::collections::BTreeSet;
use std::ops::Range;

use carnax_core::object_key::table_folder;
use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::compute;
use carnax_rpc::TableVersion;
use carnax_table::{Cast, Positions, Preview, Reader, Run, Source, StoredRow, Stray};

use super::files::{TableFiles, damaged};
use super::plan::Plan;
use super::upload::DataFiles;

/// A position in the row groups of some data files.
pub(super) struct RowReader<'a> {
    files: &'a TableFiles,
    plan: &'a Plan,
    runs: std::slice::Iter<'a, Run>,
    /// The current file, with its key.
    file: Option<(String, Reader)>,
    /// Its remaining row groups.
    groups: Range<usize>,
    /// Its deleted rows.
    positions: Positions,
    /// The version with the files; at first the newest of the plan.
    pub(super) version: Option<TableVersion>,
}

pub(super) struct RowGroup<'a> {
    pub(super) key: &'a str,
    pub(super) file: &'a Reader,
    pub(super) index: usize,
    /// The rows that a copy takes; at first all that are neither deleted nor expired.
    pub(super) rows: Vec<StoredRow>,
    /// The other rows in the file.
    pub(super) deleted: Vec<StoredRow>,
}

impl<'a> RowReader<'a> {
    pub(super) fn new(files: &'a TableFiles, plan: &'a Plan, runs: &'a [Run]) -> Self {
        Self {
            files,
            plan,
            runs: runs.iter(),
            file: None,
            groups: 0..0,
            positions: Positions::default(),
            version: plan.table.version,
        }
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
            if let Some(version) = self.version.filter(|_| self.plan.compacted) {
                let id = self.plan.table.id;
                let deletes = self.files.deletes(id, &*self.files.metadata(id, version).await?).await?;
                self.positions = self.files.positions(id, &deletes, run.path()).await?;
            }
            self.groups = 0..file.groups();
            self.file = Some((key, file));
        }
        let (Some((key, file)), Some(index)) = (&self.file, self.groups.next()) else { return Ok(None) };
        let mut rows = compute(|| file.rows(index)).map_err(|error| damaged(key, error))?;
        let is_deleted = |row: &mut StoredRow| {
            self.plan.is_expired((row.partition, row.offset)) || self.positions.contains(row.id())
        };
        let deleted = compute(|| rows.extract_if(.., is_deleted).collect());
        Ok(Some(RowGroup { key, file, index, rows, deleted }))
    }
}

impl RowGroup<'_> {
    pub(super) fn show(&self, preview: &mut Preview) -> Result<(), Problem> {
        compute(|| preview.add(self.file, self.index, &self.rows)).map_err(|error| damaged(self.key, error))
    }

    /// Those of some columns that have a value in any row.
    pub(super) fn filled(&self, columns: &BTreeSet<i32>) -> Result<BTreeSet<i32>, Problem> {
        compute(|| self.file.filled(self.index, columns)).map_err(|error| damaged(self.key, error))
    }

    pub(super) fn strays(&self, cast: &Cast) -> Result<Vec<Stray>, Problem> {
        compute(|| self.file.strays(self.index, cast)).map_err(|error| damaged(self.key, error))
    }

    /// Copies the rows into the columns of a rewrite, and returns the [lossy](Source::lossy_columns) ones.
    pub(super) fn cast_to(
        &self,
        cast: &Cast,
        repairs: Option<(&[Stray], &Reader)>,
        output: &mut DataFiles<'_, '_>,
    ) -> Result<BTreeSet<i32>, Problem> {
        let copy = || {
            let source = Source::new(self.file, self.index).cast(cast, &self.rows, repairs)?;
            output.writer.copy(&source, &self.rows).map(|()| source.lossy_columns)
        };
        compute(copy).map_err(|error| damaged(self.key, error))
    }

    /// Adds the rows to the current file, also if it is full.
    pub(super) fn copy_to(&self, output: &mut DataFiles<'_, '_>) -> Result<(), Problem> {
        compute(|| output.writer.copy(&Source::new(self.file, self.index), &self.rows))
            .map_err(|error| damaged(self.key, error))
    }
}

/// The rows in some files, including deleted ones.
pub(super) fn rows(runs: &[Run]) -> u64 {
    runs.iter().map(|run| run.totals().rows).sum()
}
