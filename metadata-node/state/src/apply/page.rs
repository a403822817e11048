//! Replaces the oldest slices of a partition by a manifest page.
//!
//! Design: `docs/dev/design/manifest-pages.md`.

use carnax_core::id::SegmentId;
use carnax_core::limits;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::{PageReplaced, ReplaceByPage};

use super::commit::stale_incarnation;
use super::unit::{at_most, invalid};
use crate::command::{Apply, Outcome, Reply};
use crate::feature_level::FeatureLevel;
use crate::log::append_time::KeptAppendTime;
use crate::log::page::Page;
use crate::log::partition::Slice;
use crate::log::segment::Moment;
use crate::state::State;

impl Apply for ReplaceByPage {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let cluster = state.cluster()?;
        if self.incarnation != cluster.incarnation {
            return Err(stale_incarnation(self.incarnation, cluster.incarnation));
        }
        // Pages and segments share one id space, so that the same checks apply to both.
        let id = SegmentId::from_bytes(self.page.to_bytes());
        state.check_id(at, id)?;
        at_most("slices of a page", self.sources.len(), limits::PAGE_SLICES_MAX)?;
        let size = u32::try_from(self.size).ok();
        let size =
            size.filter(|size| *size > 0 && self.size <= ManifestPage::object_bytes(limits::PAGE_SLICES_MAX));
        let size = size.ok_or_else(|| invalid(format_args!("a page of {} bytes", self.size)))?;
        state.segments.remember(id, at.time, state.settings.typed.commit_deadline);
        let replaced = state.page_of(at, self, size);
        if let Some(page) = replaced {
            let since = self.sources.first().and_then(|first| state.segments.partly_dead_since(*first));
            state.put_page(self, page);
            state.note_trimmed(self.on, since.unwrap_or(at.time));
        } else {
            let page = page(self, size, Timestamp::EPOCH, (id, id));
            state.dead_pages.add(&page, self.on, at, false);
        }
        state.jobs.note_write(at);
        Ok(Reply::PageReplaced(PageReplaced { replaced: replaced.is_some() }))
    }
}

impl State {
    /// The new page, if the sources are the oldest slices of the partition in the state, are below its stable offset,
    /// and each has an object of its own.
    fn page_of(&self, at: Moment, request: &ReplaceByPage, size: u32) -> Option<Page> {
        let ReplaceByPage { on, base_offset, end_offset, sources, .. } = request;
        let partition = self.topics.get(on.topic)?.partition(on.partition).ok()?;
        let found = partition.slices.some_from(Offset::ZERO, sources.len());
        let first = found.first()?;
        let last = found.last()?;
        let same_segments = found.iter().map(|slice| slice.segment).eq(sources.iter().copied());
        if !same_segments || first.base != *base_offset || last.end() != *end_offset {
            return None;
        }
        if last.end() > partition.stable_offset() {
            return None;
        }
        let (mut latest, mut appended) = (Timestamp::MIN, Timestamp::MIN);
        let mut ids = Vec::with_capacity(found.len());
        for slice in &found {
            let only = self.segments.rewritten().get(&slice.segment).copied().flatten();
            let segment = self.segments.get(slice.segment).filter(|_| only == Some(*on))?;
            latest = latest.max(max_timestamp(slice, segment.append_time, at.level));
            appended = appended.max(slice.append_time(&self.segments)?);
            ids.push(segment.id);
        }
        let range = (*ids.iter().min()?, *ids.iter().max()?);
        let bytes = found.iter().map(|slice: &Slice| u64::from(slice.length)).sum();
        Some(Page {
            bytes,
            appended: KeptAppendTime::of(appended, at.level),
            ..page(request, size, latest, range)
        })
    }

    fn put_page(&mut self, request: &ReplaceByPage, page: Page) {
        let partition = self.topics.get_mut(request.on.topic);
        let partition = partition.and_then(|topic| topic.partition_mut(request.on.partition));
        let partition = partition.expect("the partition was found before");
        let mut removed = 0;
        partition.slices.drop_below(page.end, &mut |slice| {
            removed += 1;
            self.segments.remove_live(slice.segment);
        });
        partition.pages.push(page);
        self.topics.slice_count = self.topics.slice_count.saturating_sub(removed);
        self.topics.page_count = self.topics.page_count.saturating_add(1);
        self.lower_slice_ceiling();
    }
}

/// The largest timestamp of a slice; the time of its append if its records have none.
fn max_timestamp(slice: &Slice, append_time: Timestamp, level: FeatureLevel) -> Timestamp {
    if level >= FeatureLevel::PAGE_TIMESTAMPS && slice.max_timestamp >= Timestamp::EPOCH {
        return slice.max_timestamp;
    }
    slice.latest(append_time, level)
}

fn page(
    request: &ReplaceByPage,
    size: u32,
    max_timestamp: Timestamp,
    segments: (SegmentId, SegmentId),
) -> Page {
    Page {
        id: request.page,
        incarnation: request.incarnation,
        base: request.base_offset,
        end: request.end_offset,
        bytes: 0,
        slices: u32::try_from(request.sources.len()).unwrap_or(u32::MAX),
        size,
        max_timestamp,
        segments,
        appended: KeptAppendTime::NONE,
    }
}
