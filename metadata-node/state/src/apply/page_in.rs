//! Replaces the last manifest page of a partition by its slices, so that key compaction can rewrite them.
//!
//! No object is copied: each one that the page lists becomes a segment again, under a new number.
//!
//! Design: `docs/dev/design/manifest-pages.md`.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::problem::Problem;
use carnax_rpc::PlannedSlice;

use crate::command::{self, Apply, Outcome, Reply};
use crate::log::append_time::KeptAppendTime;
use crate::log::page::Page;
use crate::log::partition::{Partition, Slice, Slices};
use crate::log::segment::{Moment, Segment};
use crate::state::State;

impl Apply for command::PageIn<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let content = ManifestPage::decode(self.content).map_err(|_| Problem::of(ErrorCode::InvalidValue))?;
        let on = content.on();
        let partition = state.topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok());
        let last = partition.and_then(|partition| partition.pages.last()).copied();
        let refusal = |code| {
            Problem::of(code).with(|facts| {
                facts.topic_id = Some(on.topic);
                facts.partition = Some(on.partition);
            })
        };
        let page = last.filter(|page| page.id == *self.page).ok_or_else(|| refusal(ErrorCode::Conflict))?;
        if !matches(&page, content.slices()) {
            return Err(refusal(ErrorCode::InvalidValue));
        }
        let mut slices = Slices::default();
        for listed in content.slices() {
            slices.push(state.add_paged_segment(at, on, &page, listed));
        }
        let partition = state.paged_partition(on);
        partition.slices.visit(&mut |slice| slices.push(*slice));
        partition.slices = slices;
        partition.pages.pop();
        let log_start = partition.log_start;
        state.topics.slice_count = state.topics.slice_count.saturating_add(page.slices.into());
        state.topics.page_count = state.topics.page_count.saturating_sub(1);
        state.dead_pages.add(&page, on, at, false);
        // The first page may begin with slices below the log start.
        state.move_log_start(at, on, log_start);
        state.compactions.start_over(on, at);
        Ok(Reply::PagedIn)
    }
}

impl State {
    /// Adds the object of a listed slice as the next segment; returns the slice.
    fn add_paged_segment(
        &mut self,
        at: Moment,
        on: TopicPartition,
        page: &Page,
        listed: &PlannedSlice,
    ) -> Slice {
        let narrow = |number: u64| u32::try_from(number).expect("checked by ManifestPage::decode");
        let id = listed.segment.segment;
        let slice = Slice {
            base: listed.base_offset,
            segment: self.segments.next_number(),
            max_timestamp: listed.max_timestamp,
            start: narrow(listed.bytes.start),
            length: narrow(listed.bytes.length),
            records: narrow(listed.end_offset.since(listed.base_offset)),
            appended: KeptAppendTime::of(page.append_time().min(id.time()), at.level),
        };
        let incarnation = listed.segment.incarnation;
        let size = narrow(listed.segment_size);
        self.segments.mark_next_rewritten(Some(on));
        self.segments.insert(Segment { id, incarnation, append_time: at.time, size, live: 1 }, at);
        Slice { max_timestamp: slice.max_timestamp_or(id.time()), ..slice }
    }

    fn paged_partition(&mut self, on: TopicPartition) -> &mut Partition {
        let partition = self.topics.get_mut(on.topic).and_then(|topic| topic.partition_mut(on.partition));
        partition.expect("the page was found in the partition")
    }
}

/// Whether the slices agree with everything that the state knows about their page.
fn matches(page: &Page, slices: &[PlannedSlice]) -> bool {
    let ids = || slices.iter().map(|slice| slice.segment.segment);
    slices.len() as u64 == u64::from(page.slices)
        && slices.first().is_some_and(|first| first.base_offset == page.base)
        && slices.last().is_some_and(|last| last.end_offset == page.end)
        && slices.iter().map(|slice| slice.bytes.length).sum::<u64>() == page.bytes
        && ids().min().zip(ids().max()) == Some(page.segments)
}
