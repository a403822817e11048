//! Manifest pages in a snapshot.

use carnax_core::id::{Incarnation, LogIndex, PageId, PartitionIndex, SegmentId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::log::append_time::KeptAppendTime;
use crate::log::page::{DeadPage, Page};
use crate::log::topic::Topic;

/// Id, incarnation, first offset, one past the last offset, bytes of its slices, number of slices, bytes of its object,
/// largest timestamp, smallest and largest id of its segments, append time.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct PageRow(
    PageId,
    Incarnation,
    u64,
    u64,
    u64,
    u32,
    u32,
    i64,
    SegmentId,
    SegmentId,
    #[serde(default, skip_serializing_if = "KeptAppendTime::is_none")] KeptAppendTime,
);

/// Log index at which it died, partition, log time at which it died, whether it owns its slices, page.
pub(super) type DeadPageRow = (LogIndex, TopicPartition, Timestamp, bool, PageRow);

pub(super) fn rows(topic: &Topic) -> impl Iterator<Item = (u32, PageRow)> {
    let partitions = (0..).zip(&topic.partitions);
    partitions.flat_map(|(index, partition)| {
        partition.pages.all().iter().map(move |page| (index, page_to_row(page)))
    })
}

pub(super) fn dead_rows(state: &State) -> impl Iterator<Item = DeadPageRow> {
    state
        .dead_pages
        .iter()
        .map(|((died_at, _), dead)| (*died_at, dead.on, dead.died, dead.owns_slices, page_to_row(&dead.page)))
}

pub(super) fn read(topic: &mut Topic, rows: Vec<(u32, PageRow)>) -> Checked {
    for (index, row) in rows {
        let partition = topic.partition_mut(PartitionIndex(index)).ok_or("a page before its partition")?;
        let page = page_from_row(row);
        let first =
            partition.slices.some_from(Offset::ZERO, 1).first().map_or(partition.end, |slice| slice.base);
        let is_next = partition.pages.last().is_none_or(|last| last.end <= page.base);
        require(is_next && page.base < page.end && page.end <= first, "pages out of order")?;
        partition.pages.push(page);
    }
    Ok(())
}

pub(super) fn read_dead(state: &mut State, rows: Vec<DeadPageRow>) -> Checked {
    for (died_at, on, died, owns_slices, row) in rows {
        let dead = DeadPage { page: page_from_row(row), on, died, owns_slices };
        require(state.dead_pages.restore(died_at, dead), "a dead page twice")?;
    }
    Ok(())
}

fn page_to_row(page: &Page) -> PageRow {
    let Page {
        id,
        incarnation,
        base,
        end,
        bytes,
        slices,
        size,
        max_timestamp,
        segments: (first, last),
        appended,
    } = *page;
    PageRow(
        id,
        incarnation,
        base.0,
        end.0,
        bytes,
        slices,
        size,
        max_timestamp.millis(),
        first,
        last,
        appended,
    )
}

fn page_from_row(row: PageRow) -> Page {
    let PageRow(id, incarnation, base, end, bytes, slices, size, max_timestamp, first, last, appended) = row;
    Page {
        id,
        incarnation,
        base: Offset(base),
        end: Offset(end),
        bytes,
        slices,
        size,
        max_timestamp: Timestamp::from_millis(max_timestamp),
        segments: (first, last),
        appended,
    }
}
