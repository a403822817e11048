//! Rows for inline segments.

use bytes::Bytes;
use carnax_core::id::TopicPartition;
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use crate::State;
use crate::log::inline::{InlineMark, InlineRate, InlineSegment, InlineWindow};
use crate::log::segment::SegmentNumber;

/// Segment number, partitions, object.
pub(super) type InlineRow = (u64, Vec<TopicPartition>, Bytes);

#[derive(Serialize, Deserialize)]
pub(super) struct InlineWindowRow {
    assigned: u64,
    growths: u64,
    archived: Option<InlineMark>,
}

/// The rows with their sizes in bytes.
pub(super) fn rows(state: &State) -> impl Iterator<Item = (u64, InlineRow)> {
    state.segments.inline().iter().map(|(number, InlineSegment { object, partitions })| {
        (object.len() as u64, (number.0, partitions.to_vec(), object.clone()))
    })
}

pub(super) fn add(state: &mut State, (number, partitions, object): InlineRow) -> Checked {
    let number = SegmentNumber(number);
    let segment = state.segments.get(number).ok_or("the object of an unknown segment")?;
    require(u64::from(segment.size) == object.len() as u64, "an object with another size than its segment")?;
    let inline = InlineSegment { object, partitions: partitions.into() };
    require(state.segments.restore_inline(number, inline), "the object of a segment twice")
}

/// None if the window was never used.
pub(super) fn window_row(state: &State) -> Option<InlineWindowRow> {
    let InlineWindow { assigned, growths, archived } = state.inline_window;
    let is_used = assigned > 0 || growths > 0 || archived.is_some();
    is_used.then_some(InlineWindowRow { assigned, growths, archived })
}

pub(super) fn add_window(state: &mut State, row: &InlineWindowRow) -> Checked {
    let InlineWindowRow { assigned, growths, archived } = *row;
    state.inline_window = InlineWindow { assigned, growths, archived };
    let is_past = archived.is_none_or(|mark| state.inline_window.includes(&mark, state.log_time));
    require(is_past, "a mark of the archive ahead of the log")
}

pub(super) fn add_rate(state: &mut State, rate: InlineRate) -> Checked {
    state.inline_rate = rate;
    require(rate.time <= state.log_time, "an inline segment from the future")
}
