//! The records and tables that need objects which the bucket lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use carnax_core::cluster_document::FORMAT_VERSION;
use carnax_core::id::{Incarnation, PageId, TopicPartition};
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::{PageKey, SegmentKey, table_folder, table_metadata};
use carnax_core::offset::Offset;
use carnax_metadata_state::State;
use carnax_metadata_state::restore::missing::{self, UsedTable};
use carnax_object_store::{ObjectStore, ObjectStoreError, Payload};
use carnax_platform::entropy::Entropy;
use carnax_rpc::{MissingObject, MissingObjects, PlannedSlice};

use super::pages::read_page;
use super::tail::Tail;
use crate::tasks::backup::{get_small, list_each};

/// The largest metadata file or manifest of a table that is read.
const TABLE_FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

#[derive(Debug, Default)]
pub(super) struct Missing {
    pub(super) records: Vec<MissingObject>,
    pub(super) table_files: Vec<MissingObject>,
    slices: Vec<(SegmentKey, TopicPartition, Range<Offset>)>,
    /// The affected pages, with the slices that remain.
    pages: Vec<(PageKey, Vec<PlannedSlice>)>,
}

impl Missing {
    pub(super) async fn find(
        store: &dyn ObjectStore,
        state: &State,
        tail: &Tail,
    ) -> Result<Self, ObjectStoreError> {
        let mut found = Self { slices: missing::slices_in(state, &tail.missing), ..Self::default() };
        for page in &tail.suspect_pages {
            let on = page.key.on;
            let Ok(content) = read_page(store, on, page).await? else {
                let offsets = page.offsets.0..page.offsets.1;
                found.records.extend(missing::describe(state, page.key.to_string(), on, &offsets));
                found.pages.push((page.key, Vec::new()));
                continue;
            };
            let (lost, rest): (Vec<PlannedSlice>, Vec<PlannedSlice>) =
                content.slices().iter().copied().partition(|slice| tail.missing.contains(&slice.segment));
            for slice in &lost {
                let offsets = slice.base_offset..slice.end_offset;
                found.records.extend(missing::describe(state, slice.segment.to_string(), on, &offsets));
            }
            if !lost.is_empty() {
                found.pages.push((page.key, rest));
            }
        }
        for (key, on, offsets) in &found.slices {
            found.records.extend(missing::describe(state, key.to_string(), *on, offsets));
        }
        for object in &mut found.records {
            object.damaged_size = tail.damaged_sizes.get(&object.key).copied();
        }
        for table in missing::used_tables(state) {
            for (key, damaged_size) in missing_files(store, &table).await? {
                let (topic, topic_id) = (table.topic.clone(), table.topic_id);
                found.table_files.push(MissingObject { key, topic, topic_id, records: None, damaged_size });
            }
        }
        Ok(found)
    }

    pub(super) fn keys(&self) -> BTreeSet<String> {
        self.records.iter().chain(&self.table_files).map(|object| object.key.clone()).collect()
    }

    /// Turns the records into holes. Tables are unchanged, because they may have rows that the log no longer has.
    pub(super) async fn skip(
        &mut self,
        store: &dyn ObjectStore,
        entropy: &dyn Entropy,
        state: &mut State,
        incarnation: Incarnation,
    ) -> Result<(), ObjectStoreError> {
        for (old, rest) in std::mem::take(&mut self.pages) {
            if rest.is_empty() {
                missing::replace_page(state, old, None);
                continue;
            }
            let content = ManifestPage::with_holes(old.on, rest).expect("the slices are from a valid page");
            let new = PageKey {
                incarnation,
                on: old.on,
                page: PageId::from_parts(state.log_time(), entropy.next_u128()),
            };
            store.put_if_absent(&new.to_string(), Payload::from(Bytes::from(content.encode()))).await?;
            missing::replace_page(state, old, Some((new, &content)));
        }
        for (_, on, offsets) in self.slices.drain(..) {
            missing::remove_slice(state, on, &offsets);
        }
        self.records.clear();
        Ok(())
    }

    /// Writes the list for the status of the new cluster, unless it is empty.
    pub(super) async fn publish(
        self,
        store: &dyn ObjectStore,
        incarnation: Incarnation,
    ) -> Result<(), ObjectStoreError> {
        let mut objects = self.records;
        objects.extend(self.table_files);
        if objects.is_empty() {
            return Ok(());
        }
        let more = objects.len() > MissingObjects::LISTED_MAX;
        objects.truncate(MissingObjects::LISTED_MAX);
        let document = MissingObjects { format_version: FORMAT_VERSION, objects, more };
        let bytes = Bytes::from(serde_json::to_vec(&document).expect("the document is plain data"));
        store.put_if_absent(&MissingObjects::key(incarnation), Payload::from(bytes)).await
    }
}

/// The keys that a version of a table uses.
#[derive(Debug, Default)]
pub(super) struct TableFiles {
    /// With the sizes of the data and delete files.
    pub(super) used: BTreeMap<String, Option<u64>>,
    /// Its missing or damaged metadata file and manifests. With any of these, `used` is incomplete.
    pub(super) unreadable: Vec<String>,
}

pub(super) async fn table_files(
    store: &dyn ObjectStore,
    used: &UsedTable,
) -> Result<TableFiles, ObjectStoreError> {
    let folder = table_folder(used.id);
    let key = |path: String| format!("{folder}{path}");
    let metadata = table_metadata(used.id, used.version.number, used.version.file);
    let Some(table) = get_small(store, &metadata, TABLE_FILE_BYTES_MAX)
        .await?
        .and_then(|bytes| carnax_table::Table::parse(&bytes).ok())
    else {
        return Ok(TableFiles { unreadable: vec![metadata], ..TableFiles::default() });
    };
    let mut found = TableFiles::default();
    found.used.extend(table.manifest_list().map(key).into_iter().chain([metadata]).map(|key| (key, None)));
    for path in table.used_manifests() {
        let manifest = key(path);
        match get_small(store, &manifest, TABLE_FILE_BYTES_MAX)
            .await?
            .and_then(|bytes| carnax_table::listed_runs(&bytes).ok())
        {
            Some(runs) => {
                found.used.extend(
                    runs.iter().map(|run| (key(run.path().to_owned()), Some(run.totals().file_bytes))),
                );
                found.used.insert(manifest, None);
            }
            None => found.unreadable.push(manifest),
        }
    }
    Ok(found)
}

/// The missing and damaged files of a table, with the sizes of the truncated data files.
async fn missing_files(
    store: &dyn ObjectStore,
    used: &UsedTable,
) -> Result<BTreeMap<String, Option<u64>>, ObjectStoreError> {
    let TableFiles { used: mut absent, unreadable } = table_files(store, used).await?;
    let mut damaged = BTreeMap::new();
    list_each(store, &table_folder(used.id), &mut |object| {
        if absent.remove(&object.key).flatten().is_some_and(|size| size != object.size) {
            damaged.insert(object.key, Some(object.size));
        }
    })
    .await?;
    damaged.extend(absent.into_keys().chain(unreadable).map(|key| (key, None)));
    Ok(damaged)
}
