//! Moves a version to another location. All files but the data files contain URLs, and are written anew under the same paths.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::Error;
use crate::iceberg::manifest::{self, Origin};
use crate::iceberg::manifest_list::{self, Manifest};
use crate::run::Contents;
use crate::table::Table;

impl Table {
    /// Returns a manifest of the current snapshot for another location, with its delete files. `delete_files` are the files
    /// that a [delete manifest](Self::delete_manifests) lists, in order.
    ///
    /// The result is the same in all versions of the table. A copy that is lost can thus be made again, with the length that the
    /// manifest lists have. Trino reads only that many bytes.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if a file is damaged, and [`Error::Stale`] if the snapshot has no such manifest.
    pub fn relocate_manifest(
        &mut self,
        location: &str,
        path: &str,
        file: &[u8],
        delete_files: Vec<Bytes>,
    ) -> Result<Vec<(String, Bytes)>, Error> {
        let mut entries = manifest::decode(file)?;
        let mut files = Vec::new();
        for (entry, deletes) in entries.iter_mut().zip(delete_files) {
            files.push((entry.file.path.clone(), entry.file.relocate_deletes(location, deletes)?));
        }
        let (schema, layout) = manifest::format_of(file)?;
        let listed = self.listed(path).ok_or(Error::Stale)?;
        let file = manifest::encode(location, listed.origin, &schema, &entries, false, layout);
        listed.bytes = file.len() as u64;
        listed.contents = Contents::of(entries.iter().map(|entry| entry.file.contents));
        files.push((path.to_owned(), file));
        Ok(files)
    }

    /// Uses a manifest that is in the new location already. It may be an original or a copy by version 0.5, and have another size.
    ///
    /// # Errors
    ///
    /// As [`relocate_manifest`](Self::relocate_manifest).
    pub fn adopt_manifest(&mut self, path: &str, file: &[u8]) -> Result<(), Error> {
        let entries = manifest::decode(file)?;
        let listed = self.listed(path).ok_or(Error::Stale)?;
        listed.bytes = file.len() as u64;
        listed.contents = Contents::of(entries.iter().map(|entry| entry.file.contents));
        Ok(())
    }

    /// Uses the manifests that this version shares with one that was moved before.
    pub fn adopt_manifests(&mut self, moved: &Self) {
        let moved = moved.progress.manifests.iter().chain(&moved.progress.deletes);
        let moved: BTreeMap<_, _> = moved.map(|listed| (&listed.path, listed)).collect();
        for listed in self.progress.manifests.iter_mut().chain(&mut self.progress.deletes) {
            if let Some(moved) = moved.get(&listed.path) {
                (listed.bytes, listed.contents) = (moved.bytes, moved.contents);
            }
        }
    }

    fn listed(&mut self, path: &str) -> Option<&mut Manifest> {
        self.progress
            .manifests
            .iter_mut()
            .chain(&mut self.progress.deletes)
            .find(|listed| listed.path == path)
    }

    /// Completes a move after all manifests, and returns the manifest list. Earlier snapshots are dropped.
    pub fn relocate(&mut self, location: &str) -> Option<(String, Bytes)> {
        location.clone_into(&mut self.metadata.location);
        self.metadata.drop_snapshots(i64::MAX);
        self.progress.removals.clear();
        let path = self.manifest_list()?;
        let snapshot = self.metadata.snapshots.last_mut()?;
        snapshot.manifest_list = format!("{location}/{path}");
        let origin = Origin { snapshot_id: snapshot.snapshot_id, sequence: snapshot.sequence_number };
        let listed = [&self.progress.manifests[..], &self.progress.deletes].concat();
        Some((path, manifest_list::encode(location, origin, &listed, &[])))
    }
}
