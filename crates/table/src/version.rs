//! The next version of a table: its manifests, its manifest list and its snapshot.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::change::{Change, Remaining};
use crate::error::Error;
use crate::iceberg::manifest::{self, Entry, Origin};
use crate::iceberg::manifest_list::{self, Manifest, OpenRun};
use crate::iceberg::metadata::{COMMITTED_KEY, Snapshot};
use crate::limits::MANIFEST_FILES_MAX;
use crate::run::{Contents, Totals};
use crate::table::Table;

/// Room for the snapshots between two complete exports, each of which needs a millisecond of its own.
const INTERMEDIATE_SNAPSHOTS_MS: i64 = 1_000;

/// The times of a commit.
#[derive(Debug, Clone, Copy)]
pub struct Commit {
    /// The log time.
    pub now_ms: i64,
    /// How long the files of a replaced snapshot exist.
    pub grace_ms: i64,
    /// The time of the plan, if the table now has all records below the stable offsets of that plan.
    pub complete_at_ms: Option<i64>,
}

/// A version that is not yet uploaded.
#[derive(Debug, Clone)]
pub struct Version {
    /// The content of the new metadata file.
    pub table: Table,
    /// The new manifests and the manifest list, with their paths.
    pub files: Vec<(String, Bytes)>,
}

impl Table {
    /// The paths of the manifests that [`Table::apply`] needs. A change that only concerns open runs needs none.
    pub fn manifests_for(&self, change: &Change) -> Vec<String> {
        change.remaining(&self.progress.manifests).combined.iter().map(|old| old.path.clone()).collect()
    }

    /// Returns the version after `change`.
    ///
    /// `manifests` are the files of [`Table::manifests_for`], in that order. `new_id` returns a unique name for a file.
    ///
    /// # Errors
    ///
    /// [`Error::Stale`] if a source of a merge is gone, and [`Error::Invalid`] if a manifest is damaged.
    pub fn apply(
        &self,
        change: &Change,
        manifests: &[Bytes],
        commit: Commit,
        new_id: &mut dyn FnMut() -> String,
    ) -> Result<Version, Error> {
        let mut next = Version { table: self.clone(), files: Vec::new() };
        // A timestamp in the future must not keep a file for ever.
        let mut retained_from_ms_max = commit.now_ms;
        match change {
            Change::Append { columns, skipped, .. } => {
                next.table.metadata.set_columns(columns.written());
                next.table.progress.skipped = self.skipped().saturating_add(*skipped);
            }
            Change::Rewrite { columns, .. } => next.table.metadata.set_columns(columns.written()),
            Change::Merge { merge, .. } => {
                let current = self.manifests();
                if !merge.sources.iter().all(|source| current.contains(source)) {
                    return Err(Error::Stale);
                }
                retained_from_ms_max = merge.retained_from_ms;
            }
            Change::Expire { .. } => {}
        }

        let mut new_path = || format!("metadata/{}.avro", new_id());
        let list = new_path();
        let sequence = self.metadata.last_sequence_number.saturating_add(1);
        let origin = Origin { snapshot_id: snapshot_id(&list), sequence };
        let Remaining { kept, combined } = change.remaining(&self.progress.manifests);
        next.table.progress.manifests = kept.into_iter().cloned().collect();
        let mut closed = entries(&combined, manifests)?;
        closed.retain(|entry| !change.removes(&entry.file.contents));
        for (run, level) in change.runs() {
            let mut entry = Entry { origin, file: run.file.clone() };
            entry.file.contents.retained_from_ms =
                run.file.contents.retained_from_ms.min(retained_from_ms_max);
            match level.map(|level| OpenRun { level, ranges: run.ranges.clone() }) {
                None => closed.push(entry),
                open => next.add_manifest(new_path(), origin, &[entry], open),
            }
        }
        for entries in closed.chunks(MANIFEST_FILES_MAX) {
            next.add_manifest(new_path(), origin, entries, None);
        }

        let snapshot = Snapshot {
            snapshot_id: origin.snapshot_id,
            parent_snapshot_id: self.metadata.snapshots.last().map(|parent| parent.snapshot_id),
            sequence_number: sequence,
            timestamp_ms: self.backdated_ms(commit),
            manifest_list: format!("{}/{list}", self.location()),
            schema_id: next.table.metadata.schema().schema_id,
            summary: self.summary(change, next.table.totals(), commit),
        };
        let Table { metadata, progress } = &mut next.table;
        next.files.push((list, manifest_list::encode(self.location(), origin, &progress.manifests)));
        progress.complete_at_ms = commit.complete_at_ms.or(progress.complete_at_ms);
        metadata.last_sequence_number = sequence;
        metadata.last_updated_ms = snapshot.timestamp_ms;
        metadata.snapshots.push(snapshot);
        metadata.drop_snapshots(commit.now_ms.saturating_sub(commit.grace_ms));
        Ok(next)
    }

    /// DuckDB selects a snapshot by the start of its query, which precedes the export that the query causes. So a
    /// snapshot gets the first time at which its parent may lack a record. Equal times would leave the choice open.
    fn backdated_ms(&self, commit: Commit) -> i64 {
        let Some(parent) = self.metadata.snapshots.last() else { return self.progress.created_ms };
        let lead = if commit.complete_at_ms.is_some() { 0 } else { INTERMEDIATE_SNAPSHOTS_MS };
        let complete_at_ms = self.progress.complete_at_ms.unwrap_or(i64::MIN);
        complete_at_ms.saturating_sub(lead).max(parent.timestamp_ms).saturating_add(1)
    }

    fn summary(&self, change: &Change, total: Totals, commit: Commit) -> BTreeMap<String, String> {
        let added: Totals = change.runs().map(|(run, _)| run.totals()).sum();
        let before_removal = self.totals().plus(added);
        let counts = [
            ("added-data-files", added.files),
            ("added-records", added.rows),
            ("added-files-size", added.file_bytes),
            ("deleted-data-files", before_removal.files.saturating_sub(total.files)),
            ("deleted-records", before_removal.rows.saturating_sub(total.rows)),
            ("total-data-files", total.files),
            ("total-records", total.rows),
            ("total-files-size", total.file_bytes),
            ("total-delete-files", 0),
            ("total-position-deletes", 0),
            ("total-equality-deletes", 0),
        ];
        let mut summary = BTreeMap::from(counts.map(|(key, count)| (key.to_owned(), count.to_string())));
        summary.insert("operation".to_owned(), change.operation().to_owned());
        summary.insert(COMMITTED_KEY.to_owned(), commit.now_ms.to_string());
        summary
    }
}

impl Version {
    fn add_manifest(&mut self, path: String, origin: Origin, entries: &[Entry], open: Option<OpenRun>) {
        let schema = serde_json::json!(self.table.metadata.schema());
        let file = manifest::encode(self.table.location(), origin, &schema, entries);
        let added = entries.iter().filter(|entry| entry.origin == origin);
        let added: Totals = added.map(|entry| entry.file.contents.totals).sum();
        self.table.progress.manifests.push(Manifest {
            path: path.clone(),
            bytes: file.len() as u64,
            origin,
            sequence_min: entries.iter().map(|entry| entry.origin.sequence).fold(origin.sequence, i64::min),
            added_files: added.files,
            added_rows: added.rows,
            contents: Contents::of(entries.iter().map(|entry| entry.file.contents)),
            open,
        });
        self.files.push((path, file));
    }
}

fn entries(manifests: &[&Manifest], files: &[Bytes]) -> Result<Vec<Entry>, Error> {
    let mut all = Vec::new();
    for (index, expected) in manifests.iter().enumerate() {
        let entries = manifest::decode(files.get(index).ok_or(Error::Stale)?)?;
        if Contents::of(entries.iter().map(|entry| entry.file.contents)) != expected.contents {
            return Err(Error::invalid(format!("manifest differs from the metadata: {}", expected.path)));
        }
        all.extend(entries);
    }
    Ok(all)
}

/// The FNV-1a hash of a unique path, because sequence numbers repeat after a restore. JavaScript can read its 53 bits.
fn snapshot_id(list: &str) -> i64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    (list.bytes().fold(0xcbf2_9ce4_8422_2325, step) >> 11).cast_signed()
}
