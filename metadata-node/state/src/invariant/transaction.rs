//! Invariants of transactions.

use std::collections::BTreeSet;
use std::ops::Bound;

use carnax_core::limits;

use super::{partitions, violated};
use crate::State;
use crate::producer::transaction::{Part, Registration};

/// Returns the violated invariants of all transactions.
pub(super) fn check(state: &State) -> Vec<String> {
    let violated = violated!(
        state,
        transactional_ids_are_valid,
        parts_belong_to_open_transactions,
        open_ranges_belong_to_their_transactions,
        open_ranges_have_whole_slices,
        pending_offsets_have_room,
        only_waits_extend_transactions,
    );
    violated.into_iter().map(str::to_owned).collect()
}

/// A registration changes only with its indexes, and idle ones are removed before each entry.
fn transactional_ids_are_valid(state: &State) -> bool {
    let window = state.settings.typed.transactional_id_window;
    let last_id = state.kafka_producers.last_id();
    let mut all = state.transactions.ids_from(Bound::Unbounded);
    state.transactions.is_indexed()
        && all.all(|(_, known)| {
            known.is_valid(last_id) && state.may_keep(known.last_used, known.lifetime(window))
        })
}

/// Adding a part begins a transaction, and its end removes all parts.
fn parts_belong_to_open_transactions(state: &State) -> bool {
    let parts = &state.transactions.parts;
    parts.is_counted()
        && parts.len() <= limits::OPEN_PARTITIONS_MAX
        && parts.all().all(|(producer, part)| {
            state.transactions.of_producer(*producer).is_some_and(|(_, known)| known.is_open())
                && parts.count(*producer) <= limits::TRANSACTION_PARTITIONS_MAX
                && !matches!(part, Part::Partition(on) if !state.may_include( *on))
        })
}

/// A range is added to its partition and to its transaction together, and removed from both. So none stays open for good.
fn open_ranges_belong_to_their_transactions(state: &State) -> bool {
    let parts = &state.transactions.parts;
    let mut owned: Vec<_> = parts.all_ranges().map(|(_, on, start)| (on, start)).collect();
    owned.retain(|(on, _)| state.topics.get(on.topic).is_some());
    owned.sort_unstable();
    let open =
        partitions(state).flat_map(|(on, known)| known.open.iter().map(move |range| (on, range.start)));
    open.eq(owned)
}

/// Neither an append nor a replacement joins slices across the bounds of a range, and neither a trim nor a page passes the
/// stable offset.
fn open_ranges_have_whole_slices(state: &State) -> bool {
    partitions(state).all(|(_, partition)| {
        let ranges: Vec<_> = partition.open.iter().collect();
        ranges.is_sorted_by(|a, b| a.end <= b.start)
            && ranges.iter().all(|range| partition.has_whole_slices(range))
    })
}

/// An offset is staged for a group of its open transaction, which is kept until then. Plain offset commits count it.
fn pending_offsets_have_room(state: &State) -> bool {
    let (groups, pending) = (&state.groups, &state.groups.pending);
    let producers: BTreeSet<_> = pending.iter().map(|offset| offset.producer).collect();
    pending.is_indexed()
        && pending.len() <= limits::PENDING_OFFSETS_MAX
        && groups.offset_count.saturating_add(pending.len() as u64) <= limits::GROUP_OFFSETS_MAX
        && producers.iter().all(|producer| pending.count(*producer) <= limits::TRANSACTION_OFFSETS_MAX)
        && pending.iter().all(|offset| {
            state.transactions.parts.contains(offset.producer, &Part::Group(offset.group.clone()))
                && groups.by_name.contains_key(&offset.group)
                && state.may_include(offset.on)
        })
}

/// Waits are cut at the start of their transaction and removed at its end. A producer that stops is therefore aborted at most its
/// timeout later.
fn only_waits_extend_transactions(state: &State) -> bool {
    let table = &state.transactions;
    let is_extended = |(_, known): &(_, &Registration)| known.extension_millis > 0;
    let mut extended = table.ids_from(Bound::Unbounded).filter(is_extended);
    extended.all(|(_, known)| table.waits.contains_key(&known.pair.producer))
        && table.waits.iter().all(|(producer, waits)| {
            table.of_producer(*producer).is_some_and(|(_, known)| known.may_have(waits, state.log_time))
        })
}
