//! What each export of a table with keys reads again: manifests, delete files and the prefixes of key indexes.

use std::sync::{MutexGuard, PoisonError};

use bytes::Bytes;
use carnax_core::id::TableId;
use carnax_core::object_key::table_folder;
use carnax_core::offset::ByteRange;
use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::{compute, with_bytes};
use carnax_object_store::GetRange;
use carnax_platform::cache::Cache;
use carnax_table::{Deletes, Positions, Run, Table};
use futures::{StreamExt, TryStreamExt};

use super::{CONCURRENT_GETS, TableFiles, damaged};

/// Enough for 20 million keys.
pub(super) const BYTES_MAX: usize = 96 * 1024 * 1024;
/// The keys and nodes of an entry.
const ENTRY_BYTES: usize = 512;

impl TableFiles {
    /// The data files of a version.
    pub(in crate::table) async fn cached_runs(
        &self,
        id: TableId,
        table: &Table,
    ) -> Result<Vec<Run>, Problem> {
        let mut runs = Vec::new();
        for (path, bytes) in table.manifests().iter().zip(self.get_all_cached(id, table.manifests()).await?) {
            let listed = with_bytes(bytes.len(), || carnax_table::listed_runs(&bytes));
            runs.extend(listed.map_err(|error| self.forget(id, path, &error))?);
        }
        Ok(runs)
    }

    pub(in crate::table) async fn deletes(&self, id: TableId, table: &Table) -> Result<Deletes, Problem> {
        let paths = table.delete_manifests();
        let files = self.get_all_cached(id, paths.clone()).await?;
        with_bytes(files.iter().map(Bytes::len).sum(), || Deletes::parse(table, &files))
            .map_err(|error| self.forget(id, &paths.join(" or "), &error))
    }

    /// The deleted rows of the data file with this path.
    pub(in crate::table) async fn positions(
        &self,
        id: TableId,
        deletes: &Deletes,
        data: &str,
    ) -> Result<Positions, Problem> {
        let mut positions = Positions::default();
        for (path, rows) in deletes.files(data) {
            let bytes = self.get_cached(id, &path, None).await?;
            compute(|| positions.read(bytes, rows)).map_err(|error| self.forget(id, &path, &error))?;
        }
        Ok(positions)
    }

    /// Reads a file, or a part that is always the same.
    pub(in crate::table) async fn get_cached(
        &self,
        id: TableId,
        path: &str,
        part: Option<ByteRange>,
    ) -> Result<Bytes, Problem> {
        let key = table_folder(id) + path;
        if let Some(bytes) = self.recent().get(&key).cloned() {
            return Ok(bytes);
        }
        let bytes = match part {
            Some(part) => self.get_part(id, path, part).await?,
            None => self.get(key).await?,
        };
        self.keep(id, path, &bytes);
        Ok(bytes)
    }

    pub(in crate::table) async fn get_part(
        &self,
        id: TableId,
        path: &str,
        part: ByteRange,
    ) -> Result<Bytes, Problem> {
        self.get_range(table_folder(id) + path, GetRange::Bytes(part)).await
    }

    pub(in crate::table) fn keep(&self, id: TableId, path: &str, bytes: &[u8]) {
        let weight = bytes.len() + ENTRY_BYTES;
        if weight > BYTES_MAX {
            return;
        }
        // The buffer of a response can be much larger.
        let bytes = Bytes::copy_from_slice(bytes);
        self.recent().insert(table_folder(id) + path, bytes, weight);
    }

    async fn get_all_cached(&self, id: TableId, paths: Vec<String>) -> Result<Vec<Bytes>, Problem> {
        let gets =
            futures::stream::iter(paths).map(|path| async move { self.get_cached(id, &path, None).await });
        gets.buffered(CONCURRENT_GETS).try_collect().await
    }

    /// A damaged file may be restored.
    fn forget(&self, id: TableId, path: &str, error: &carnax_table::Error) -> Problem {
        self.recent().clear();
        damaged(&(table_folder(id) + path), error)
    }

    fn recent(&self) -> MutexGuard<'_, Cache<String, Bytes>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
