//! Compares the standby's bucket with its state and with the primary's bucket, from one listing of each.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use carnax_core::id::TopicPartition;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::{PageKey, SegmentKey, parse_table_file};
use carnax_metadata_state::State;
use carnax_metadata_state::restore::missing::used_tables;
use carnax_metadata_state::restore::{KnownPage, known_pages, live_sizes};
use carnax_object_store::{LIST_PAGE_KEYS_MAX, ListedObject, ObjectStore, ObjectStoreError};

use crate::restore::missing::table_files;

/// The keys of each kind that one comparison collects. The next one finds the rest.
const KEYS_MAX: usize = 250_000;

#[derive(Debug, Default)]
pub(super) struct Differences {
    /// The segments, pages and table files that the primary lacks.
    pub(super) surplus: BTreeSet<String>,
    /// Their number and bytes, including those beyond the limit of keys.
    pub(super) surplus_objects: u64,
    pub(super) surplus_bytes: u64,
    /// The objects that the standby lacks or has with another size, and that the state may need.
    pub(super) suspects: BTreeSet<String>,
}

/// The objects that a state needs, and that the listing has not shown yet.
struct Needs {
    segments: BTreeMap<SegmentKey, u64>,
    /// Pages and table files, with their sizes as far as these are known.
    others: BTreeMap<String, Option<u64>>,
    /// The segments in pages are too many to keep, so they are compared with those of the primary instead.
    pages: BTreeMap<TopicPartition, Vec<KnownPage>>,
}

/// Keeps one page in memory.
struct Listing<'a> {
    store: &'a dyn ObjectStore,
    objects: VecDeque<ListedObject>,
    /// The last key that was read; none at the end.
    after: Option<String>,
}

/// All objects of `state` must have been copied before the call.
pub(super) async fn compare(
    own: &dyn ObjectStore,
    primary: &dyn ObjectStore,
    state: &State,
) -> Result<Differences, ObjectStoreError> {
    let mut found = Differences::default();
    let mut needs = Needs::of(state, own, &mut found).await?;
    let (mut own, mut primary) = (Listing::new(own), Listing::new(primary));
    loop {
        let order = match (own.next_key().await?, primary.next_key().await?) {
            (Some(own), Some(other)) => own.cmp(other),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => break,
        };
        let (copy, original) = (own.take_if(order.is_le()), primary.take_if(order.is_ge()));
        match (copy, original) {
            (Some(copy), original) => {
                let is_shorter = original.as_ref().is_some_and(|original| copy.size < original.size);
                if needs
                    .take(&copy.key)
                    .map_or_else(|| is_shorter && needs.may_be_paged(&copy.key), |size| size != copy.size)
                {
                    found.suspect(copy.key.clone());
                }
                if original.is_none() {
                    found.add_surplus(copy);
                }
            }
            (None, Some(original)) if needs.may_be_paged(&original.key) => found.suspect(original.key),
            (None, _) => {}
        }
    }
    let absent = needs.segments.into_keys().map(|key| key.to_string()).chain(needs.others.into_keys());
    absent.for_each(|key| found.suspect(key));
    Ok(found)
}

impl Differences {
    fn suspect(&mut self, key: String) {
        if self.suspects.len() < KEYS_MAX {
            self.suspects.insert(key);
        }
    }

    fn add_surplus(&mut self, ListedObject { key, size }: ListedObject) {
        if key.parse::<SegmentKey>().is_err()
            && key.parse::<PageKey>().is_err()
            && parse_table_file(&key).is_none()
        {
            return;
        }
        self.surplus_objects += 1;
        self.surplus_bytes += size;
        if self.surplus.len() < KEYS_MAX {
            self.surplus.insert(key);
        }
    }
}

impl Needs {
    /// Reads the manifests of the tables, and adds the unreadable ones to `found`.
    async fn of(
        state: &State,
        store: &dyn ObjectStore,
        found: &mut Differences,
    ) -> Result<Self, ObjectStoreError> {
        let mut pages = known_pages(state);
        pages.values_mut().for_each(|pages| pages.retain(|page| page.live));
        let sized =
            |page: &KnownPage| (page.key.to_string(), Some(ManifestPage::object_bytes(page.slices as usize)));
        let mut others: BTreeMap<_, _> = pages.values().flatten().map(sized).collect();
        for table in used_tables(state) {
            let files = table_files(store, &table).await?;
            others.extend(files.used);
            files.unreadable.into_iter().for_each(|key| found.suspect(key));
        }
        Ok(Self { segments: live_sizes(state).collect(), others, pages })
    }

    /// Notes that an object exists, and returns the size that it must have, if that is known.
    fn take(&mut self, key: &str) -> Option<u64> {
        match key.parse() {
            Ok(segment) => self.segments.remove(&segment),
            Err(_) => self.others.remove(key).flatten(),
        }
    }

    fn may_be_paged(&self, key: &str) -> bool {
        let Ok(SegmentKey { segment, merged: Some(on), .. }) = key.parse() else { return false };
        self.pages
            .get(&on)
            .into_iter()
            .flatten()
            .any(|page| (page.segments.0..=page.segments.1).contains(&segment))
    }
}

impl<'a> Listing<'a> {
    fn new(store: &'a dyn ObjectStore) -> Self {
        Self { store, objects: VecDeque::new(), after: Some(String::new()) }
    }

    async fn next_key(&mut self) -> Result<Option<&str>, ObjectStoreError> {
        while self.objects.is_empty()
            && let Some(after) = self.after.take()
        {
            let page = self.store.list("", &after, LIST_PAGE_KEYS_MAX).await?;
            self.after = page.more.then(|| page.objects.last().map_or(after, |object| object.key.clone()));
            self.objects = page.objects.into();
        }
        Ok(self.objects.front().map(|object| &*object.key))
    }

    fn take_if(&mut self, is_next: bool) -> Option<ListedObject> {
        if is_next { self.objects.pop_front() } else { None }
    }
}
