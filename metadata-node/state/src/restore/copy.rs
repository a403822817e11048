//! Changes to a restored state whose cluster gets a bucket of its own, and may run beside the original.

use std::time::Duration;

use carnax_core::id::TopicId;
use carnax_rpc::TableSchedule;

use super::missing::now;
use crate::State;
use crate::maintenance::table::Exported;

/// For how long the bucket keeps objects with records that the state no longer needs.
pub fn delete_grace(state: &State) -> Duration {
    state.settings.typed.delete_grace
}

/// The age up to which the bucket has all objects of earlier states, including the files of tables.
pub fn history(state: &State) -> Duration {
    let of_tables =
        if state.tables.by_id.is_empty() { Duration::MAX } else { state.settings.typed.table_grace };
    delete_grace(state).min(of_tables)
}

/// Lets the table of a topic begin again at the log start, because its files cannot be copied.
pub fn restart_table(state: &mut State, topic: TopicId) {
    let Some(topic) = state.topics.get(topic) else { return };
    let Some(table) = state.tables.of(topic).map(|(id, _)| id).and_then(|id| state.tables.get_mut(id)) else {
        return;
    };
    let offsets = topic.partitions.iter().map(|partition| partition.log_start).collect();
    table.current = Exported { version: None, offsets };
    table.former = None;
    table.behind_since = Some(state.log_time);
    table.schedule = TableSchedule::default();
}

/// Gives an earlier state the tokens, users, ACLs and lock-outs of the newest one, so that no revoked access returns.
pub fn adopt_access(state: &mut State, newest: &State) {
    let earlier = state.tokens.clone();
    state.tokens.adopt(&newest.tokens, state.log_time);

    for (id, _) in earlier.iter().filter(|(id, _)| !state.tokens.contains(id)) {
        state.usage.token_revoked(id);
    }
}

/// How often the leader writes a heartbeat for a standby; none if it does not.
pub fn heartbeat_period(state: &State) -> Option<Duration> {
    Some(state.settings.typed.backup_heartbeat).filter(|period| !period.is_zero())
}

/// Replaces the marks of tables, which have versions that are not copied.
pub fn renew_table_marks(state: &mut State) {
    let at = now(state);
    for id in state.tables.by_id.clone().keys() {
        let Some(table) = state.tables.get_mut(*id) else { continue };
        table.mark = None;
        table.note_activity(&state.settings.typed, at);
    }
}

/// Removes the references to anything outside the copy. Returns a line for each one that the operator may want back.
pub fn detach(state: &mut State) -> Vec<String> {
    renew_table_marks(state);
    // Even a paused mirror forwards writes to its source, and can fence it.
    let mirrors = state.mirrors.by_id.clone();
    mirrors.keys().for_each(|id| state.delete_mirror(*id));
    let wakeups = std::mem::take(&mut state.wakeups);
    let wakeups = wakeups.iter().filter_map(|(topic, name, wakeup)| {
        Some(format!("wake-up {name} of topic {} to {}", state.topics.get(topic)?.name, wakeup.queue))
    });
    wakeups.chain(mirrors.values().map(|mirror| format!("mirror {}", mirror.name))).collect()
}
