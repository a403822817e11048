//! Manifest pages: objects that list the old slices of a partition. The state only refers to the pages.
//!
//! A page is live while one of its offsets is readable. Then the whole page dies, with all objects that its slices lie
//! in. These are listed only in the page itself, so a collector reads the page before it deletes them.
//!
//! Key compaction needs the slices in the state, so the pages of a compacted topic are *paged in*: their slices return, and
//! the page dies without them.
//!
//! Design: `docs/dev/design/manifest-pages.md`.

use std::sync::Arc;

use carnax_core::id::{Incarnation, LogIndex, PageId, SegmentId, TopicPartition};
use carnax_core::object_key::PageKey;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::PlannedPage;
use imbl::OrdMap;

use crate::feature_level::FeatureLevel;
use crate::log::append_time::KeptAppendTime;
use crate::log::segment::Moment;

/// A reference to a manifest page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) id: PageId,
    pub(crate) incarnation: Incarnation,
    /// The first offset of its first slice.
    pub(crate) base: Offset,
    /// One past the last offset of its last slice.
    pub(crate) end: Offset,
    /// Bytes of its slices.
    pub(crate) bytes: u64,
    pub(crate) slices: u32,
    /// Bytes of its object.
    pub(crate) size: u32,
    /// Largest timestamp of its records; the append time for records without timestamps. In pages from before level 11, not
    /// later than the append.
    pub(crate) max_timestamp: Timestamp,
    /// Smallest and largest id of its segments.
    pub(crate) segments: (SegmentId, SegmentId),
    pub(crate) appended: KeptAppendTime,
}

/// The pages of a partition, in order. Most partitions have none, which takes one word.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Pages(Option<Arc<Vec<Page>>>);

/// A page without readable offsets, to be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeadPage {
    pub(crate) page: Page,
    pub(crate) on: TopicPartition,
    /// Log time at which it died; the log index is in the key.
    pub(crate) died: Timestamp,
    /// Whether its slices die with it. False for a page that was refused or paged in: its slices are still part of the
    /// log, or of another page.
    pub(crate) owns_slices: bool,
}

/// In order of death.
#[derive(Debug, Clone, Default)]
pub(crate) struct DeadPages(OrdMap<(LogIndex, PageId), DeadPage>);

impl Page {
    pub(crate) fn key(&self, on: TopicPartition) -> PageKey {
        PageKey { incarnation: self.incarnation, on, page: self.id }
    }

    pub(crate) fn planned(&self, on: TopicPartition) -> PlannedPage {
        PlannedPage { key: self.key(on), size: u64::from(self.size) }
    }

    /// The time of its newest record for retention. No record counts as newer than its append.
    pub(crate) fn latest(&self, level: FeatureLevel) -> Timestamp {
        if level < FeatureLevel::PAGE_TIMESTAMPS {
            return self.max_timestamp;
        }
        self.max_timestamp.min(self.append_time())
    }

    /// When its newest record was appended. A page from below level 14 knows only when its newest segment was written.
    pub(crate) fn append_time(&self) -> Timestamp {
        self.appended.or(self.segments.1.time())
    }

    /// Whether the page may contain a segment with an id in this range.
    pub(crate) fn may_contain(&self, first: SegmentId, last: SegmentId) -> bool {
        self.segments.0 <= last && first <= self.segments.1
    }
}

impl Pages {
    pub(crate) fn all(&self) -> &[Page] {
        self.0.as_ref().map_or(&[], |pages| pages.as_slice())
    }

    pub(crate) fn last(&self) -> Option<&Page> {
        self.all().last()
    }

    pub(crate) fn push(&mut self, page: Page) {
        Arc::make_mut(self.0.get_or_insert_default()).push(page);
    }

    /// Replaces or removes a page, and returns it.
    pub(crate) fn replace(&mut self, id: PageId, new: impl FnOnce(Page) -> Option<Page>) -> Option<Page> {
        let mut pages = self.all().to_vec();
        let index = pages.iter().position(|page| page.id == id)?;
        let old = pages.remove(index);
        if let Some(new) = new(old) {
            pages.insert(index, new);
        }
        self.0 = (!pages.is_empty()).then(|| Arc::new(pages));
        Some(old)
    }

    /// Removes the last page.
    pub(crate) fn pop(&mut self) {
        let others = self.all().split_last().map(|(_, others)| others).filter(|others| !others.is_empty());
        self.0 = others.map(|others| Arc::new(others.to_vec()));
    }

    pub(crate) fn first_ending_after(&self, offset: Offset) -> Option<&Page> {
        let index = self.all().partition_point(|page| page.end <= offset);
        self.all().get(index)
    }

    /// The first page with a record of this timestamp or a later one.
    pub(crate) fn first_reaching(&self, timestamp: Timestamp) -> Option<&Page> {
        self.all().iter().find(|page| page.max_timestamp >= timestamp)
    }

    /// Removes the pages that end at or below an offset and calls `dropped` for each.
    pub(crate) fn drop_below(&mut self, offset: Offset, dropped: &mut dyn FnMut(&Page)) {
        let count = self.all().partition_point(|page| page.end <= offset);
        if count == 0 {
            return;
        }
        self.all()[..count].iter().for_each(dropped);
        let left = self.all()[count..].to_vec();
        self.0 = (!left.is_empty()).then(|| Arc::new(left));
    }
}

impl DeadPages {
    pub(crate) fn add(&mut self, page: &Page, on: TopicPartition, at: Moment, owns_slices: bool) {
        self.restore(at.index, DeadPage { page: *page, on, died: at.time, owns_slices });
    }

    /// Returns whether the page is new.
    pub(crate) fn restore(&mut self, died_at: LogIndex, dead: DeadPage) -> bool {
        self.0.insert((died_at, dead.page.id), dead).is_none()
    }

    /// Removes a page whose objects were deleted; returns whether it existed.
    pub(crate) fn forget(&mut self, died_at: LogIndex, page: PageId) -> bool {
        self.0.remove(&(died_at, page)).is_some()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&(LogIndex, PageId), &DeadPage)> {
        self.0.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}
