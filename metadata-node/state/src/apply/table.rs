//! Changes of tables, and what a table forbids its topic.
//!
//! Design: `docs/dev/design/tables.md`.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{Incarnation, TopicId};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::{Backoff, Timestamp};
use carnax_core::topic::{TABLE_MODE, TableMode};
use carnax_rpc::{
    AlterTopic, CommitTable, DropTable, MarkTable, ReportTable, TABLE_MODE_CDC, TableChanged, TableProgress,
    TableVersion,
};

use super::commit::stale_incarnation;
use crate::command::{self, Apply, Outcome, Reply};
use crate::log::segment::Moment;
use crate::log::topic::{PartitionRef, Topic};
use crate::maintenance::table::{Exported, Table, lease_duration};
use crate::state::State;

const CHANGED: Outcome = Ok(Reply::TableChanged(TableChanged {}));
/// The versions whose files one sweep keeps.
const MARKED_VERSIONS_MAX: usize = 32;
/// The pause after a failed job.
const PAUSES: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(64) };

impl Apply for CommitTable {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_incarnation(state, self.incarnation)?;
        let table = state.tables.get_mut(self.table).ok_or_else(not_found)?;
        let topic = table.topic.and_then(|topic| state.topics.live(topic)).ok_or_else(not_found)?;

        // A version names its unique metadata file, so this is a retry after a lost reply.
        if table.current.version == Some(self.version) {
            return CHANGED;
        }

        // Of concurrent exports, only one gets the next version, and its offsets change with it. So no record
        // is exported twice, with or without a lease. The time check keeps out the files of a suspended
        // export, which a sweep may already have deleted.
        let new = Exported { version: Some(self.version), offsets: self.offsets.as_slice().into() };
        check_version(table, self)?;
        check_file_times(self, table.open_from(&state.settings.typed, at.time), at.time)?;
        check_offsets(topic, &table.current, &new, self.restart)?;
        if let Some(replaced) = self.returns_to {
            keep_earlier_files(
                table,
                self.version,
                at.time.since(replaced) < state.settings.typed.table_grace,
            )?;
        }

        let since = table.behind_since.max(self.complete_at).unwrap_or(at.time);
        table.behind_since = new.is_behind(topic).then_some(since.min(at.time));

        // A rebuild starts with an empty version. Readers keep the last published one until the rebuild has
        // reached its offsets, even if another rebuild starts meanwhile.
        let replaced = std::mem::replace(&mut table.current, new);
        let published = table.former.take().or(self.restart.then_some(replaced));
        let is_rebuilding = published.is_some();
        table.former = published.filter(|published| !table.current.has_reached(published));
        if is_rebuilding && table.former.is_none() {
            table.leave_damage(&state.settings.typed, at);
        }

        table.schedule = self.schedule;
        let unchanged = table.fault.filter(|(fault, _)| Some(*fault) == self.fault);
        table.fault = unchanged.or(self.fault.map(|fault| (fault, at.time)));

        // Sweeps continue until their cutoff has passed this time. The time of a file can be ahead of log
        // time.
        table.last_active = table.last_active.map(|last| last.max(self.version.file.time()));
        table.note_activity(&state.settings.typed, at);
        CHANGED
    }
}

impl Apply for DropTable {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let (id, topic) = state.topics.resolve(&self.topic)?;
        state.tables.resolve(topic)?;
        state.tables.drop_of(topic, &state.settings.typed, at);
        let topic = state.topics.get_mut(id).expect("the topic was resolved above");
        topic.typed.table.mode = TableMode::Off;
        topic.typed.table_cdc = false;
        Arc::make_mut(&mut topic.config).remove(TABLE_MODE);
        CHANGED
    }
}

impl Apply for command::LeaseTable<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        if self.worker.len() > limits::ADDRESS_BYTES_MAX {
            let limit = Some(limits::ADDRESS_BYTES_MAX as u64);
            return Err(Problem::of(ErrorCode::TooLarge).with(|facts| facts.limit = limit));
        }
        let table = state.tables.get_mut(*self.table).filter(|table| table.is_free_for(self.worker, at.time));
        let Some(table) = table else { return Ok(Reply::TableLeased(false)) };
        table.worker = Some(self.worker.clone());
        table.free_at = at.time.saturating_add(lease_duration(&state.settings.typed));
        if *self.exports {
            table.note_activity(&state.settings.typed, at);
        }
        Ok(Reply::TableLeased(true))
    }
}

impl Apply for ReportTable {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let held =
            state.tables.get_mut(self.table).filter(|table| table.worker.as_ref() == Some(&self.worker));
        match (held, self.progress) {
            (None, TableProgress::Working) => return Err(Problem::of(ErrorCode::LeaseLost)),
            (None, _) => {}
            (Some(table), TableProgress::Working) => {
                table.free_at = at.time.saturating_add(lease_duration(&state.settings.typed));
            }
            (Some(table), TableProgress::Released) => {
                table.worker = None;
                table.free_at = at.time;
                table.failures = 0;
            }
            (Some(table), TableProgress::Failed) => {
                table.worker = None;
                table.failures = table.failures.saturating_add(1);
                table.free_at = at.time.saturating_add(PAUSES.delay(table.failures));
            }
        }
        CHANGED
    }
}

impl Apply for MarkTable {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        check_incarnation(state, self.incarnation)?;
        if let Some(table) = state.tables.get_mut(self.table)
            && table.mark.as_ref().is_some_and(|mark| mark.index == self.swept)
        {
            if self.is_damaged {
                table.fail_sweep(&state.settings.typed, at);
            } else {
                table.end_sweep(&state.settings.typed, at);
            }
            if table.topic.is_none() && table.mark.is_none() {
                state.tables.by_id.remove(&self.table);
            }
        }
        CHANGED
    }
}

impl State {
    /// Checks that a topic without a table can get this `table.mode`.
    pub(super) fn check_table_room(&self, mode: Option<&String>) -> Result<(), Problem> {
        if mode.is_none_or(|mode| mode == TableMode::Off.as_str())
            || self.tables.by_id.len() < limits::TABLES_MAX
        {
            return Ok(());
        }
        Err(Problem::of(ErrorCode::InvalidValue).with(|facts| {
            facts.expected = Some("fewer tables in the cluster".to_owned());
            facts.limit = Some(limits::TABLES_MAX as u64);
        }))
    }

    /// Checks a change of a topic. Key compaction and `cdc` give a table other rows, so it could not be continued.
    pub(super) fn check_table_config(&self, request: &AlterTopic) -> Result<(), Problem> {
        let Ok((_, topic)) = self.topics.resolve(&request.topic) else { return Ok(()) };
        let mode = request.config.get(TABLE_MODE).and_then(Option::as_ref);
        let Some((_, table)) = self.tables.of(topic) else { return self.check_table_room(mode) };
        if mode
            .is_some_and(|mode| mode != TableMode::Off.as_str() && (mode == TABLE_MODE_CDC) != table.is_cdc)
        {
            let modes = if table.is_cdc { "cdc or off" } else { "columns, raw or off" };
            return Err(Problem::of(ErrorCode::InvalidValue).with(|facts| {
                facts.topic = Some(topic.name.to_string());
                facts.expected = Some(format!("table.mode {modes} until its table is dropped"));
            }));
        }
        let Some(policy) = request.config.get("cleanup.policy").filter(|_| !table.is_cdc) else {
            return Ok(());
        };
        if policy.as_ref().is_some_and(|policy| policy.contains("compact")) == topic.typed.cleanup_compact {
            return Ok(());
        }
        Err(Problem::of(ErrorCode::InvalidValue).with(|facts| {
            facts.topic = Some(topic.name.to_string());
            facts.expected = Some("the same cleanup.policy until its table is dropped".to_owned());
        }))
    }

    /// Creates the table that the new configuration of a topic asks for.
    pub(super) fn configure_table(&mut self, id: TopicId, at: Moment) {
        let Some(topic) = self.topics.get(id) else { return };
        let is_on = topic.typed.table.mode != TableMode::Off;
        match self.tables.by_topic.get(&topic.name).copied().and_then(|id| self.tables.get_mut(id)) {
            None if is_on => self.tables.create(id, topic, at),
            // No table commit will follow the uploads of exports that have failed.
            Some(table) if !is_on => table.note_activity(&self.settings.typed, at),
            _ => {}
        }
    }

    /// Checks that a trim removes only exported records. The error code is one that frontends of every version know.
    pub(super) fn check_exported(&self, partition: PartitionRef<'_>, before: Offset) -> Result<(), Problem> {
        let exported = self.tables.held_from(partition).max(partition.partition.log_start);
        if before <= exported {
            return Ok(());
        }
        Err(Problem::because(Reason::ExportPending).with(|facts| {
            facts.topic = Some(partition.topic.name.to_string());
            facts.partition = Some(partition.on.partition);
            facts.expected = Some(format!("an offset up to {exported} until the next export to the table"));
            facts.actual = Some(before.to_string());
            facts.next_offset = Some(exported);
            facts.retry_after_seconds = Some(1);
        }))
    }
}

fn check_incarnation(state: &State, believed: Incarnation) -> Result<(), Problem> {
    let actual = state.cluster()?.incarnation;
    if believed == actual { Ok(()) } else { Err(stale_incarnation(believed, actual)) }
}

fn check_version(table: &Table, request: &CommitTable) -> Result<(), Problem> {
    let next = table.current.version.map_or(1, |version| version.number.saturating_add(1));
    if request.version.number == next {
        return Ok(());
    }
    Err(mismatch(ErrorCode::Conflict, format!("table version {next}"), request.version.number.to_string()))
}

/// Protects a version that has the files of an earlier one from the next sweep.
///
/// A sweep deletes old files that the marked versions do not use. A mark from before the earlier version was replaced keeps its
/// files. A later mark does not, but its sweep cannot start within the grace period, so there is time to add the new version to it.
fn keep_earlier_files(table: &mut Table, version: TableVersion, is_in_grace: bool) -> Result<(), Problem> {
    let has_room = table.mark.as_ref().is_none_or(|mark| mark.versions.len() < MARKED_VERSIONS_MAX);
    if !is_in_grace || !has_room {
        let expected =
            format!("an undo within table.grace.ms, and at most {MARKED_VERSIONS_MAX} in that time");
        return Err(Problem::of(ErrorCode::InvalidValue).with(|facts| facts.expected = Some(expected)));
    }
    table.mark.iter_mut().for_each(|mark| mark.versions.push(version));
    Ok(())
}

fn check_file_times(request: &CommitTable, oldest: Timestamp, now: Timestamp) -> Result<(), Problem> {
    let newest = now.saturating_add(limits::CLOCK_AHEAD_MAX);
    for time in [request.oldest_file, request.version.file.time()] {
        if time < oldest || time > newest {
            return Err(mismatch(ErrorCode::StaleSegment, format!("{oldest} to {newest}"), time.to_string()));
        }
    }
    Ok(())
}

fn check_offsets(topic: &Topic, known: &Exported, new: &Exported, restart: bool) -> Result<(), Problem> {
    if new.offsets.len() > topic.partitions.len() {
        let expected = format!("{} partitions", topic.partitions.len());
        return Err(mismatch(ErrorCode::InvalidValue, expected, new.offsets.len().to_string()));
    }
    for ((partition, known), new) in topic.partitions.iter().zip(known.each()).zip(new.each()) {
        // A rebuild would silently lack the records that retention has removed since its plan.
        let first = if restart { partition.log_start } else { known };
        let last = partition.stable_offset();
        if new > last || new < first {
            let code = if restart && new < first { ErrorCode::Conflict } else { ErrorCode::InvalidValue };
            return Err(mismatch(code, format!("an offset from {first} to {last}"), new.to_string()));
        }
    }
    Ok(())
}

fn mismatch(code: ErrorCode, expected: String, actual: String) -> Problem {
    Problem::of(code).with(|facts| {
        facts.expected = Some(expected);
        facts.actual = Some(actual);
    })
}

fn not_found() -> Problem {
    Problem::of(ErrorCode::TableNotFound)
}
