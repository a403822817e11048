//! When dead objects may be deleted.
//!
//! Design: `docs/dev/design/garbage-collection.md`.

use carnax_core::id::{LogIndex, PageId};
use carnax_core::time::Timestamp;

use crate::State;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::log::page;
use crate::log::segment::{DeadSegment, SegmentNumber};

/// Dead objects that no reader can still need and whose death is archived, in order of death.
pub(super) fn deletable(
    state: &State,
    now: Timestamp,
    archived: LogIndex,
) -> impl Iterator<Item = (&(LogIndex, SegmentNumber), &DeadSegment)> {
    let dead = state.segments.dead().iter();
    dead.take_while(move |((died_at, _), dead)| {
        *died_at <= archived && deletable_from(state, dead.died) <= state.deletion_time(now)
    })
}

/// Like [`deletable`], for manifest pages.
pub(super) fn deletable_pages(
    state: &State,
    now: Timestamp,
    archived: LogIndex,
) -> impl Iterator<Item = (&(LogIndex, PageId), &page::DeadPage)> {
    state.dead_pages.iter().take_while(move |((died_at, _), dead)| {
        *died_at <= archived && deletable_from(state, dead.died) <= state.deletion_time(now)
    })
}

pub(super) fn deletable_from(state: &State, died: Timestamp) -> Timestamp {
    if deliberate_bugs::makes(DeliberateBug::DeletesOneGraceEarly) {
        return died;
    }
    died.saturating_add(state.settings.typed.delete_grace)
}
