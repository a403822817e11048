//! Entries that panic in `apply`: names the command, and skips the entry if the operator has asked for that.
//!
//! A named entry is skipped only if it really panics. No node of this version can then have applied it, so none of its
//! commands was acknowledged, and a wrong number does no harm. A node that was not told stops at the entry. A node of another
//! version may apply it; it then refuses the messages of those that have skipped it.
//!
//! Design: `docs/dev/design/snapshots.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::id::LogIndex;
use carnax_metadata_state::{Command, Entry, Outcome, State};

/// Applies an entry. None if that panics; then the state is partly changed and must be discarded.
pub fn try_apply(state: &mut State, index: LogIndex, entry: &Entry) -> Option<Vec<Outcome>> {
    apply_or_describe(state, index, entry).ok()
}

/// As [`try_apply`], with a message for the operator.
pub(crate) fn apply_or_describe(
    state: &mut State,
    index: LogIndex,
    entry: &Entry,
) -> Result<Vec<Outcome>, String> {
    let mut finished = 0;
    catch_unwind(AssertUnwindSafe(|| state.apply_in_steps(index, entry, &mut finished)))
        .map_err(|_| describe(index, entry, finished))
}

/// The message for an entry that panics after `count` [steps](State::apply_in_steps).
fn describe(index: LogIndex, entry: &Entry, count: usize) -> String {
    match entry.commands.iter().take(count).next_back() {
        Some(_) if count > entry.commands.len() => format!(
            "log entry {index} panics after its commands, in work that they or earlier entries have left; keep all folders, \
             and see docs/operate/recovery.md#a-command-panics"
        ),
        Some(command) => format!(
            "log entry {index} panics in its command {} ({count} of {}); keep all folders. Only if no node has \
             applied it, start all nodes with --skip-entry {index}; see docs/operate/recovery.md#a-command-panics",
            name(command),
            entry.commands.len()
        ),
        None => format!(
            "log entry {index} panics without any command, in work that earlier entries have left; keep all folders, and \
             see docs/operate/recovery.md#a-command-panics"
        ),
    }
}

/// The variant without its fields, which may contain records and secrets.
fn name(command: &Command) -> String {
    format!("{command:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

/// The entries that this process may skip and has skipped. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Skips {
    named: Arc<[LogIndex]>,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Debug, Default)]
struct Seen {
    /// The end of the snapshot that the state began with.
    base: u64,
    applied: u64,
    skipped: BTreeSet<LogIndex>,
}

impl Skips {
    pub(crate) fn new(named: &[LogIndex]) -> Self {
        Self { named: named.into(), seen: Arc::default() }
    }

    pub(crate) fn is_named(&self, index: LogIndex) -> bool {
        self.named.contains(&index)
    }

    /// The last named entry that is not after `applied`.
    pub(crate) fn last_passed(&self, applied: LogIndex) -> Option<LogIndex> {
        self.named.iter().copied().filter(|index| *index <= applied).max()
    }

    /// Notes a skipped entry, and logs what is lost.
    pub(crate) fn skip(&self, index: LogIndex, entry: &Entry) {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for command in &entry.commands {
            *counts.entry(name(command)).or_default() += 1;
        }
        let commands: Vec<_> = counts.iter().map(|(name, count)| format!("{count} {name}")).collect();
        tracing::warn!(entry = %index, commands = commands.join(", "), "skipped a log entry that panics");
        self.seen().skipped.insert(index);
    }

    /// Notes that the state was read from a snapshot.
    pub(crate) fn begin_at(&self, end: LogIndex) {
        self.seen().base = end.0;
    }

    pub(crate) fn set_applied(&self, applied: LogIndex) {
        self.seen().applied = applied.0;
    }

    pub(crate) fn last_skipped(&self) -> Option<LogIndex> {
        self.seen().skipped.last().copied()
    }

    /// Whether this process has applied the entry to its current state.
    pub(crate) fn has_applied(&self, index: LogIndex) -> bool {
        let seen = self.seen();
        seen.base < index.0 && index.0 <= seen.applied && !seen.skipped.contains(&index)
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::time::Timestamp;
    use carnax_metadata_state::FeatureLevel;

    use super::*;

    #[test]
    fn the_message_names_the_step_that_panicked() {
        let (index, level) = (LogIndex(1), FeatureLevel::CURRENT);
        let commands = vec![Command::ExpireSessions, Command::RaiseLevel { to: level }];
        let entry = Entry { level, log_time: Timestamp::EPOCH, commands };
        let message = apply_or_describe(&mut State::default().view(), index, &entry).unwrap_err();
        assert!(message.contains("without any command"), "{message}");
        let mut all = 0;
        State::default().apply_in_steps(index, &entry, &mut all);
        for (finished, place) in
            [(1, "ExpireSessions (1 of 2)"), (2, "RaiseLevel (2 of 2)"), (all, "after its commands")]
        {
            assert!(describe(index, &entry, finished).contains(place), "{place}");
        }
    }
}
