//! Compares listed objects with the known ones. Pure.

use std::collections::BTreeMap;

use carnax_core::checksum;
use carnax_core::id::{Incarnation, SegmentId, SegmentNumber};
use carnax_core::object_key::{
    ArchiveKey, BOOTSTRAP, BackupOffKey, INCARNATION, PageKey, SERVER_KEY, SegmentKey, SnapshotKey,
    SnapshotPartKey,
};
use carnax_rpc::MissingObjects;
use carnax_rpc::bucket::MARKS;
use carnax_rpc::standby::{FENCE, HEARTBEAT, STANDBY, STANDBY_REPORT};

/// An object that the buckets of earlier releases can contain. No program reads it.
const PUT_ALLOWANCES: &str = "cluster/put-allowances.json";

/// The objects in the manifests and manifest pages. Uses about 70 bytes per object.
#[derive(Debug)]
pub(super) struct KnownObjects {
    incarnation: Incarnation,
    objects: BTreeMap<SegmentId, Object>,
    /// Manifest pages, and whether they are live.
    pages: BTreeMap<PageKey, bool>,
}

#[derive(Debug, Clone, Copy)]
struct Object {
    /// `None` if only a manifest page refers to the object.
    number: Option<SegmentNumber>,
    size: u64,
    /// CRC32C of the whole key, to distinguish objects with the same segment id under different keys.
    key_checksum: u32,
    live: bool,
    listed: bool,
}

/// The classification of a listed object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Referenced, with the right size.
    Live,
    /// Referenced, with a wrong size. Objects without a number are checked again with their manifest page.
    WrongSize { number: Option<SegmentNumber> },
    /// No longer referenced, to be deleted.
    Dead,
    /// Young, an orphan, or committed since the manifests were read.
    Unknown(SegmentId),
    /// A manifest page to which the same applies.
    UnknownPage(PageKey),
    /// An unreferenced object of an earlier incarnation.
    Earlier,
    /// An object of a later incarnation.
    Later,
    /// Part of the backup.
    Backup,
    /// An object that identifies the cluster.
    Cluster,
    /// Not written by Carnax.
    NotOurs,
}

impl KnownObjects {
    pub(super) fn new(incarnation: Incarnation) -> Self {
        Self { incarnation, objects: BTreeMap::new(), pages: BTreeMap::new() }
    }

    /// Adds an object or replaces its attributes.
    pub(super) fn insert(&mut self, number: Option<SegmentNumber>, key: &SegmentKey, size: u64, live: bool) {
        let key_checksum = checksum(&key.to_string());
        let listed = self.was_listed(key.segment);
        self.objects.insert(key.segment, Object { number, size, key_checksum, live, listed });
    }

    pub(super) fn insert_page(&mut self, key: PageKey, live: bool) {
        self.pages.insert(key, live);
    }

    pub(super) fn has_page(&self, key: &PageKey) -> bool {
        self.pages.contains_key(key)
    }

    /// Whether an object was found in the bucket.
    pub(super) fn was_listed(&self, id: SegmentId) -> bool {
        self.objects.get(&id).is_some_and(|object| object.listed)
    }

    pub(super) fn has(&self, id: SegmentId) -> bool {
        self.objects.contains_key(&id)
    }

    /// Classifies a listed object and marks it as listed.
    pub(super) fn classify(&mut self, text: &str, size: u64) -> Verdict {
        let Ok(key) = text.parse::<SegmentKey>() else { return self.classify_other(text) };
        let known = self.objects.get_mut(&key.segment).filter(|object| object.key_checksum == checksum(text));
        let Some(object) = known else {
            return match key.incarnation {
                incarnation if incarnation == self.incarnation => Verdict::Unknown(key.segment),
                incarnation if incarnation < self.incarnation => Verdict::Earlier,
                _ => Verdict::Later,
            };
        };
        object.listed = true;
        match *object {
            Object { live: false, .. } => Verdict::Dead,
            Object { size: expected, number, .. } if expected != size => Verdict::WrongSize { number },
            Object { .. } => Verdict::Live,
        }
    }

    /// The live segments whose objects were not listed.
    pub(super) fn missing(&self) -> impl Iterator<Item = SegmentNumber> {
        let missing = self.objects.values().filter(|object| object.live && !object.listed);
        missing.filter_map(|object| object.number)
    }

    fn classify_other(&self, text: &str) -> Verdict {
        if [
            BOOTSTRAP,
            INCARNATION,
            SERVER_KEY,
            MARKS,
            HEARTBEAT,
            FENCE,
            STANDBY,
            STANDBY_REPORT,
            PUT_ALLOWANCES,
        ]
        .contains(&text)
            || text.starts_with(MissingObjects::KEY_PREFIX)
        {
            return Verdict::Cluster;
        }
        if let Ok(key) = text.parse::<PageKey>() {
            return match self.pages.get(&key) {
                Some(true) => Verdict::Live,
                Some(false) => Verdict::Dead,
                None if key.incarnation == self.incarnation => Verdict::UnknownPage(key),
                None if key.incarnation < self.incarnation => Verdict::Earlier,
                None => Verdict::Later,
            };
        }
        let backup = [
            text.parse::<ArchiveKey>().ok().map(|key| key.incarnation),
            text.parse::<BackupOffKey>().ok().map(|key| key.incarnation),
            text.parse::<SnapshotKey>().ok().map(|key| key.incarnation),
            text.parse::<SnapshotPartKey>().ok().map(|key| key.snapshot.incarnation),
        ];
        match backup.into_iter().flatten().next() {
            None => Verdict::NotOurs,
            Some(incarnation) if incarnation > self.incarnation => Verdict::Later,
            Some(_) => Verdict::Backup,
        }
    }
}

fn checksum(key: &str) -> u32 {
    checksum::crc32c(key.as_bytes())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use carnax_core::id::{LogIndex, PageId, PartitionIndex, TopicId, TopicPartition};
    use carnax_core::time::Timestamp;
    use proptest::prelude::*;

    use super::*;

    const OWN: Incarnation = Incarnation(2);

    fn key(number: u64) -> SegmentKey {
        let segment = SegmentId::from_parts(Timestamp::from_millis(1_700_000_000_000), number.into());
        let topic = TopicId::from_parts(Timestamp::EPOCH, 7);
        let on = TopicPartition { topic, partition: PartitionIndex(3) };
        let merged = (number.is_multiple_of(3)).then_some(on);
        // Every other one is from before the last restore.
        SegmentKey { incarnation: Incarnation(1 + number % 2), segment, merged }
    }

    proptest! {
        /// Goal: each listed object gets the right classification, and each live object that is not listed is missing.
        /// Method: random objects that are live, dead or unknown, listed or not, truncated or not.
        #[test]
        fn listed_and_missing_objects_are_classified(
            objects in proptest::collection::vec((0..3_u8, any::<bool>(), 0..3_u64), 0..60),
        ) {
            let mut known = KnownObjects::new(OWN);
            for (number, (state, ..)) in (0..).zip(&objects) {
                match state {
                    0 => known.insert(Some(SegmentNumber(number)), &key(number), 100, true),
                    1 => known.insert(Some(SegmentNumber(number)), &key(number), 100, false),
                    _ => {}
                }
            }
            let mut missing = BTreeSet::new();
            for (number, (state, is_listed, truncated)) in (0..).zip(&objects) {
                if !is_listed {
                    missing.extend((*state == 0).then_some(SegmentNumber(number)));
                    continue;
                }
                let key = key(number);
                let truncated_bytes = truncated / 2;
                let verdict = known.classify(&key.to_string(), 100 - truncated_bytes);
                let expected = match (state, key.incarnation) {
                    (0, _) if truncated_bytes > 0 => {
                        Verdict::WrongSize { number: Some(SegmentNumber(number)) }
                    }
                    (0, _) => Verdict::Live,
                    (1, _) => Verdict::Dead,
                    (_, OWN) => Verdict::Unknown(key.segment),
                    _ => Verdict::Earlier,
                };
                prop_assert_eq!(verdict, expected, "{}", key);
            }
            prop_assert_eq!(known.missing().collect::<BTreeSet<_>>(), missing);
        }
    }

    #[test]
    fn other_objects_are_classified_by_their_keys() {
        let mut known = KnownObjects::new(OWN);
        let live = key(1);
        known.insert(Some(SegmentNumber(1)), &live, 5, true);
        let archive = |incarnation| ArchiveKey { incarnation, first: LogIndex(1), last: LogIndex(9) };
        let snapshot = SnapshotKey { incarnation: Incarnation(1), last: LogIndex(9) };
        let part = SnapshotPartKey { snapshot, attempt: 7, part: 0 };
        let on = key(3).merged.unwrap_or_else(|| unreachable!("every third one is merged"));
        let page = PageKey { incarnation: OWN, on, page: PageId::from_parts(Timestamp::EPOCH, 1) };
        let other_page = PageKey { page: PageId::from_parts(Timestamp::EPOCH, 2), ..page };
        known.insert_page(page, true);
        let moved = SegmentKey { merged: key(3).merged, ..live };
        for (key, verdict) in [
            (BOOTSTRAP.to_owned(), Verdict::Cluster),
            (INCARNATION.to_owned(), Verdict::Cluster),
            (SERVER_KEY.to_owned(), Verdict::Cluster),
            (archive(OWN).to_string(), Verdict::Backup),
            (BackupOffKey { incarnation: OWN, term: 3, applied: LogIndex(9) }.to_string(), Verdict::Backup),
            (archive(Incarnation(3)).to_string(), Verdict::Later),
            (snapshot.to_string(), Verdict::Backup),
            (part.to_string(), Verdict::Backup),
            (SegmentKey { incarnation: Incarnation(3), ..key(2) }.to_string(), Verdict::Later),
            (moved.to_string(), Verdict::Unknown(live.segment)),
            (format!("{live}.bak"), Verdict::NotOurs),
            (page.to_string(), Verdict::Live),
            (other_page.to_string(), Verdict::UnknownPage(other_page)),
            ("notes.txt".to_owned(), Verdict::NotOurs),
            ("2/archive/notes.txt".to_owned(), Verdict::NotOurs),
        ] {
            assert_eq!(known.classify(&key, 5), verdict, "{key}");
        }
        assert_eq!(known.missing().collect::<Vec<_>>(), [SegmentNumber(1)], "an object under another key");
    }
}
