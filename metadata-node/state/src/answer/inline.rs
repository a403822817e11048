//! The window of inline appends, for the leader that archives the log.

use std::ops::ControlFlow;

use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;

use crate::State;
use crate::deliberate_bugs;
use crate::log::inline::InlineMark;
use crate::log::partition::Partition;

/// What the archive of the log will contain about inline segments once it contains all entries of this state.
pub fn inline_mark(state: &State) -> InlineMark {
    state.inline_window.mark(state.log_time)
}

/// The mark to propose once the archive contains all entries of this state; none if it would change nothing.
///
/// Without topics that need it, the window stays closed, so that a restore does not have to skip offsets.
pub fn new_inline_mark(state: &State) -> Option<InlineMark> {
    let mark = inline_mark(state);
    let is_new = match state.inline_window.archived {
        None => state.topics.quorum_count > 0,
        Some(archived) => archived.offsets < mark.offsets || archived.growths < mark.growths,
    };
    is_new.then_some(mark)
}

/// Whether segments can be appended inline, if all other conditions hold.
pub fn accepts_inline(state: &State) -> bool {
    state.inline_window.archived.is_some()
}

/// Whether a leader with this memory should report it, because small appends are limited by that of another one.
pub fn needs_leader_memory(state: &State, gib: u32) -> bool {
    accepts_inline(state) && state.inline_rate.leader_memory_gib != gib
}

/// Whether the archive should be written at once, because half of the window is used, or because it is closed until the
/// archive has new topics or partitions.
pub fn is_archive_urgent(state: &State, now: Timestamp) -> bool {
    let Some(archived) = state.inline_window.archived else { return new_inline_mark(state).is_some() };
    let waiting = state.inline_window.waiting();
    archived.growths < state.inline_window.growths && state.topics.quorum_count > 0
        || waiting >= deliberate_bugs::inline_offsets_max() / 2
        || waiting > 0 && now.since(archived.time) >= limits::INLINE_ARCHIVE_DELAY_MAX / 2
}

/// The first offset of a partition whose record may be neither in the object store nor in the archive of the log; none if
/// there is no such record.
pub(super) fn archived_until(state: &State, partition: &Partition) -> Option<Offset> {
    let (inline, window) = (state.segments.inline(), state.inline_window);
    let waiting = window.waiting();
    if inline.len() == 0 || waiting == 0 {
        return None;
    }
    let since = window.archived.map_or(Timestamp::MIN, |archived| archived.time);
    let from = Offset(partition.end.0.saturating_sub(waiting));
    let mut until = None;
    partition.slices.visit_from(from, &mut |slice| {
        let appended = state.segments.get(slice.segment).map(|segment| segment.append_time);
        if inline.contains(slice.segment) && appended.is_some_and(|appended| appended >= since) {
            until = Some(slice.base);
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    until
}
