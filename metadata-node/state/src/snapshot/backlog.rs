//! The backlog in a snapshot, after the segments and before the rows that may refer to deleted topics.

use carnax_core::offset::Offset;

use super::check::{Checked, require};
use super::frame::{ROWS_MAX, SliceRow, slice_from_row, slice_to_row};
use crate::State;
use crate::log::partition::Slices;

pub(super) fn slice_rows(state: &State) -> impl Iterator<Item = SliceRow> {
    let steps = state.backlog.slices.iter().flat_map(|slices| {
        std::iter::successors(Some(slices.some_from(Offset::ZERO, ROWS_MAX)), move |step| {
            Some(slices.some_from(step.last()?.end(), ROWS_MAX))
        })
    });
    steps.flatten().map(|slice| slice_to_row(&slice))
}

pub(super) fn add_slice(state: &mut State, row: SliceRow) -> Checked {
    let slice = slice_from_row(row);
    require(
        slice.base < slice.end() && state.segments.get(slice.segment).is_some(),
        "an invalid discarded slice",
    )?;
    let trees = &mut state.backlog.slices;
    if trees.last().and_then(Slices::last).is_none_or(|last| last.end() > slice.base) {
        trees.push_back(Slices::default());
    }
    trees.back_mut().expect("there is a last tree").push(slice);
    Ok(())
}
