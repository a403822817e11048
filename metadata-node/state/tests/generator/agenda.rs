//! An agenda must find the same work as a scan of all partitions, whatever the entries and the clock did since its last query.

use std::fmt::Debug;
use std::time::Duration;

use carnax_core::id::LogIndex;
use carnax_core::time::Timestamp;
use carnax_metadata_state::State;
use carnax_metadata_state::answer::{self, Agenda, DueWork, MergePlanner};

use crate::change::{Checked, require};
use crate::random::Random;

/// Scans a state up to three times, so that some partitions are indexed before their next change and others are not.
pub(crate) fn check(agenda: &mut Agenda, random: &Random, state: &State) -> Checked {
    for _ in 0..random.within(0..=3) {
        let ahead_max = random.one_of(&[5_000, 10_000, 100_000, 2_000_000, 3_000_000_000]);
        let ahead = Duration::from_millis(random.within(0..=ahead_max));
        let now = state.log_time().saturating_add(ahead).saturating_sub(Duration::from_secs(1));
        compare_scans(agenda, state, now)?;
    }
    Ok(())
}

fn compare_scans(agenda: &mut Agenda, state: &State, now: Timestamp) -> Checked {
    let mut planner = MergePlanner::default();
    planner.agenda = std::mem::take(agenda);
    let jobs = DueWork::find_with(&mut planner, state, now, LogIndex(0));
    *agenda = planner.agenda;

    require_same(now, &jobs, &DueWork::find(state, now, LogIndex(0)))?;
    require_same(
        now,
        &agenda.due_retention(state, now, usize::MAX),
        &answer::due_retention(state, now, usize::MAX),
    )?;
    require_same(now, &agenda.pages_to_page_in(state), &answer::pages_to_page_in(state))
}

fn require_same<T: Debug + PartialEq>(now: Timestamp, found: &T, expected: &T) -> Checked {
    require(found == expected, "an agenda gives other work than a full scan", || {
        format!("at {now}: {found:?}, expected {expected:?}")
    })
}
