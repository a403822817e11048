//! Copies versions of tables. All their files but the data files contain the location, and are written anew.

use std::collections::BTreeSet;

use bytes::Bytes;
use carnax_core::id::TableId;
use carnax_core::object_key::{table_folder, table_metadata};
use carnax_metadata_state::restore::missing::UsedTable;
use carnax_object_store::{GetRange, ObjectStoreError, Version};
use carnax_rpc::TableVersion;
use carnax_table::{Table, data_files};
use futures::{StreamExt, TryStreamExt, stream};

use super::{CONCURRENT_COPIES, Copier, OBJECT_BYTES_MAX, damaged};
use crate::restore::error::RestoreError;

const CONCURRENT_TABLES: usize = 8;

impl Copier<'_> {
    /// Each table comes with an earlier version that the target has, if there is one.
    pub(super) async fn copy_tables(
        &self,
        tables: Vec<(UsedTable, Option<TableVersion>)>,
    ) -> Result<(), RestoreError> {
        let copies = tables.into_iter().map(|(used, earlier)| async move {
            self.skip_missing(Box::pin(self.copy_table(used.id, used.version, earlier)).await)
        });
        stream::iter(copies).buffer_unordered(CONCURRENT_TABLES).try_collect().await
    }

    async fn copy_table(
        &self,
        id: TableId,
        version: TableVersion,
        earlier: Option<TableVersion>,
    ) -> Result<(), RestoreError> {
        let folder = table_folder(id);
        let location = format!("{}/{}", self.location, folder.trim_end_matches('/'));
        let metadata = table_metadata(id, version.number, version.file);
        let mut table = Table::parse(&self.get(&metadata).await?).map_err(damaged(&metadata))?;
        let mut copied = BTreeSet::new();
        if let Some(earlier) = earlier {
            let mut adopting = table.clone();
            match self.adopt(&mut adopting, id, earlier).await {
                Ok(paths) => (table, copied) = (adopting, paths),
                // The target lacks a part of the earlier version, so all of this one is copied.
                Err(
                    RestoreError::ObjectStore(ObjectStoreError::NotFound { .. })
                    | RestoreError::Damaged { .. },
                ) => {}
                Err(error) => return Err(error),
            }
        }
        let (of_data, of_deletes) = (table.manifests(), table.delete_manifests());
        // Only workers read the manifests of a rewrite, and ignore the location in them.
        let staged = table.rewrite().map(|rewrite| rewrite.staged.clone()).unwrap_or_default();
        let mut unchanged = staged.clone();
        for path in [&of_data[..], &of_deletes, &staged].concat() {
            if copied.contains(&path) {
                continue;
            }
            let key = format!("{folder}{path}");
            let manifest = self.get(&key).await?;
            let listed = data_files(&manifest).map_err(damaged(&key))?;
            let mut delete_files = Vec::new();
            if of_deletes.contains(&path) {
                delete_files = self.get_each(&folder, listed).await?;
            } else {
                unchanged.extend(listed);
            }
            if staged.contains(&path) {
                continue;
            }
            let mut files =
                table.relocate_manifest(&location, &path, &manifest, delete_files).map_err(damaged(&key))?;
            let (_, manifest) = files.pop().expect("the manifest follows its delete files");
            files.retain(|(path, _)| !copied.contains(path));
            self.put_each(&folder, files).await?;
            if !self.put(&key, manifest).await? {
                table.adopt_manifest(&path, &self.get_copy(&key).await?.0).map_err(damaged(&key))?;
            }
        }
        unchanged.retain(|path| !copied.contains(path));
        let keys: Vec<_> = unchanged.iter().map(|path| (format!("{folder}{path}"), None)).collect();
        self.copy_each(keys.into_iter()).await?;
        if let Some((path, list)) = table.relocate(&location) {
            self.put_version(&format!("{folder}{path}"), list).await?;
        }
        self.put_version(&metadata, table.to_json().into()).await
    }

    /// Returns the paths that need no copy: the manifests of the earlier version, and the files in those that are replaced.
    async fn adopt(
        &self,
        table: &mut Table,
        id: TableId,
        earlier: TableVersion,
    ) -> Result<BTreeSet<String>, RestoreError> {
        let key = table_metadata(id, earlier.number, earlier.file);
        let earlier = Table::parse(&self.get_copy(&key).await?.0).map_err(damaged(&key))?;
        table.adopt_manifests(&earlier);
        let kept = BTreeSet::from_iter(table.used_manifests());
        let mut copied = BTreeSet::new();
        for path in earlier.used_manifests() {
            if !kept.contains(&path) {
                let key = format!("{}{path}", table_folder(id));
                copied.extend(data_files(&self.get_copy(&key).await?.0).map_err(damaged(&key))?);
            }
            copied.insert(path);
        }
        Ok(copied)
    }

    async fn get_each(&self, folder: &str, paths: Vec<String>) -> Result<Vec<Bytes>, RestoreError> {
        let reads = paths.into_iter().map(|path| async move { self.get(&format!("{folder}{path}")).await });
        stream::iter(reads).buffered(CONCURRENT_COPIES).try_collect().await
    }

    async fn put_each(&self, folder: &str, files: Vec<(String, Bytes)>) -> Result<(), RestoreError> {
        let writes = files
            .into_iter()
            .map(|(path, bytes)| async move { self.put(&format!("{folder}{path}"), bytes).await.map(drop) });
        stream::iter(writes).buffer_unordered(CONCURRENT_COPIES).try_collect().await
    }

    /// Writes a metadata file or a manifest list.
    async fn put_version(&self, key: &str, bytes: Bytes) -> Result<(), RestoreError> {
        if !self.put(key, bytes.clone()).await? && self.replaces_versions {
            let (found, version) = self.get_copy(key).await?;
            if found != bytes {
                self.target.compare_and_swap(key, Some(version), bytes).await?;
            }
        }
        Ok(())
    }

    async fn get_copy(&self, key: &str) -> Result<(Bytes, Version), RestoreError> {
        Ok(self.target.get(key, GetRange::WholeUpTo(OBJECT_BYTES_MAX)).await?)
    }
}
