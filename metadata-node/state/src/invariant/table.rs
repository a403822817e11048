//! Invariants of tables.

use carnax_core::topic::TableMode;

use super::violated;
use crate::State;
use crate::log::topic::Topic;
use crate::maintenance::table::Table;

pub(super) fn check(state: &State) -> Vec<String> {
    let mut broken: Vec<String> =
        violated!(state, tables_match_topics, dropped_tables_are_swept, failed_sweeps_repeat)
            .into_iter()
            .map(str::to_owned)
            .collect();
    for topic in state.topics.by_id.values() {
        let Some((_, table)) = state.tables.of(topic) else { continue };
        let names = violated!(
            (table, &**topic),
            exported_offsets_are_stable,
            backlog_is_noticed,
            rebuild_is_behind,
            kind_is_kept
        );
        broken.extend(names.into_iter().map(|name| format!("table {}: {name}", topic.name)));
    }
    broken
}

/// Each change of a configuration creates the table that it asks for, and purging a topic drops its table.
fn tables_match_topics(state: &State) -> bool {
    let tables = &state.tables;
    let matches = state.topics.by_id.iter().all(|(id, topic)| {
        tables
            .of(topic)
            .map_or(topic.typed.table.mode == TableMode::Off, |(_, table)| table.topic == Some(*id))
    });
    matches
        && tables.by_topic.keys().all(|name| state.topics.by_name.contains_key(name))
        && tables.by_topic.len()
            + state.topics.by_id.values().filter_map(|topic| topic.deletion?.table).count()
            == tables.by_id.values().filter(|table| table.topic.is_some()).count()
}

/// A drop sets a mark, and the last sweep removes the entry.
fn dropped_tables_are_swept(state: &State) -> bool {
    let mut dropped = state.tables.by_id.values().filter(|table| table.topic.is_none());
    dropped.all(|table| table.mark.is_some() && table.published().is_none())
}

/// A sweep that finds damage sets the next mark.
fn failed_sweeps_repeat(state: &State) -> bool {
    state.tables.by_id.values().all(|table| !table.is_damaged || table.mark.is_some())
}

/// A table commit checks its offsets, and stable offsets never decrease.
fn exported_offsets_are_stable((table, topic): (&Table, &Topic)) -> bool {
    table.is_within(topic)
}

/// Each append notifies the table.
fn backlog_is_noticed((table, topic): (&Table, &Topic)) -> bool {
    table.behind_since.is_some() || !table.current.is_behind(topic)
}

/// The table commit that reaches the former offsets ends the rebuild.
fn rebuild_is_behind((table, _): (&Table, &Topic)) -> bool {
    table.former.iter().all(|former| !table.current.has_reached(former))
}

/// A change of `table.mode` to or from `cdc` is refused.
fn kind_is_kept((table, topic): (&Table, &Topic)) -> bool {
    topic.typed.table_cdc == (table.is_cdc && topic.typed.table.mode != TableMode::Off)
}
