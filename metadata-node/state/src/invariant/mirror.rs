//! Invariants of mirrors.

use carnax_rpc::mirror::Place;

use super::violated;
use crate::State;

pub(super) fn check(state: &State) -> Vec<String> {
    let names = violated!(
        state,
        rows_have_their_mirror,
        following_topics_only_have_copies,
        promoted_ends_were_reached,
        uncopied_offsets_were_passed,
        only_taken_groups_have_a_total
    );
    names.into_iter().map(str::to_owned).collect()
}

/// The deletion of a mirror removes its rows.
fn rows_have_their_mirror(State { mirrors, .. }: &State) -> bool {
    let unpromoted = |id| mirrors.rows_of(id).filter(|(_, row)| !row.topic.phase.is_promoted()).count();
    mirrors.by_id.keys().map(|id| mirrors.rows_of(*id).count()).sum::<usize>() == mirrors.rows().len()
        && mirrors.by_id.keys().all(|id| unpromoted(*id) == mirrors.unpromoted(*id))
        && mirrors.groups.keys().chain(mirrors.acls.keys()).all(|id| mirrors.by_id.contains_key(id))
}

/// Transactions and the append time are refused until the promotion, and a deleted topic leaves its mirror.
fn following_topics_only_have_copies(state: &State) -> bool {
    let mut following = state.mirrors.rows().keys().filter(|id| state.mirrors.following(**id).is_some());
    following.all(|id| {
        state.topics.of_unit(*id).is_ok_and(|topic| {
            !topic.stamps_append_time()
                && topic.partitions.iter().all(|partition| partition.stable_offset() == partition.end)
        })
    })
}

/// The offsets that a partition reports as never copied are below its end, and in order.
fn uncopied_offsets_were_passed(state: &State) -> bool {
    state.mirrors.rows().iter().all(|(id, row)| {
        row.partitions.iter().all(|(index, known)| {
            let end = state.topics.get(*id).and_then(|topic| Some(topic.partition(*index).ok()?.end));
            let skipped = known.skipped.into_iter().flat_map(|(from, to)| [from, to]);
            known.first.into_iter().chain(skipped).chain(end).is_sorted()
        })
    })
}

/// Each move replaces the whole row of a group.
fn only_taken_groups_have_a_total(State { mirrors, .. }: &State) -> bool {
    let mut groups = mirrors.groups.values().flat_map(|groups| groups.values());
    groups.all(|group| group.source_total.is_none() || group.place == Place::Here)
}

/// A partition has reached its promoted end, because only a promotion stores ends, and ends never decrease.
fn promoted_ends_were_reached(state: &State) -> bool {
    state.mirrors.rows().iter().all(|(id, row)| {
        let mut ends = row.partitions.iter().filter_map(|(index, known)| Some((*index, known.promoted?)));
        ends.all(|(index, (copied, first_new))| {
            let is_reached = state
                .topics
                .get(*id)
                .is_none_or(|topic| topic.partition(index).is_ok_and(|own| first_new <= own.end));
            row.topic.phase.is_promoted() && copied <= first_new && is_reached
        })
    })
}
