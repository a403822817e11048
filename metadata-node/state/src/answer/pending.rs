//! The background work that is due and not done. The leader watches it over time, and reports what is overdue.
//!
//! Everything is read from the state, not from the tasks that do the work, so a task that has stopped hides nothing.
//!
//! Design: `docs/dev/design/concerns.md`.

use std::time::Duration;

use carnax_core::id::{LogIndex, TopicId};
use carnax_core::name::WakeupName;
use carnax_core::time::Timestamp;
use carnax_rpc::concern::Subject;
use carnax_rpc::{AuditState, JobKind, QueueOrder, TableFault};

use super::agenda::Agenda;
use super::audit::audit_state;
use super::deletable::deletable_from;
use super::due::{DueWork, describe_job};
use super::due_object::{DeadBytes, ObjectTopics, next_dead_object};
use super::flush::flush_deadline;
use super::key_erasure::pending_erasures;
use super::queue::{due_dead_letters, first_scheduled};
use super::table::{exported_topic, overdue_since};
use super::work::{Pending, Work};
use crate::State;

/// Partitions that are watched for retention, or for paging in. Both work in the same order, so one that is stuck stays
/// among the first.
const PARTITIONS_MAX: usize = 100;
/// After fewer failures, the next job of a table may just be a long one.
const TABLE_FAILURES_LASTING: u32 = 4;

/// All work that the state shows to be due. The backup has nothing from before the entry `backup_start`.
pub fn pending_work(
    state: &State,
    agenda: &mut Agenda,
    due: &DueWork,
    now: Timestamp,
    backup_start: LogIndex,
) -> Vec<Pending> {
    let mut pending = pending_erasures(state, now, backup_start);
    pending.extend(jobs(state, due, now));
    pending.extend(deletions(state, now, backup_start));
    pending.extend(partitions(state, agenda, now));
    pending.extend(tables(state, due, now));
    pending.extend(wakeups(state));
    pending.extend(queues(state, now));
    pending.extend(flush_deadline(state).map(|deadline| Pending::new(Work::Flush).since(deadline)));
    pending.extend(state.transactions.overdue(now).next().map(|(id, known)| Pending {
        subject: Some(Subject::new(Subject::TRANSACTION, id.as_str())),
        ..Pending::new(Work::Transaction).since(known.deadline())
    }));
    if state.settings.typed.audit_enabled != 0 && audit_state(state) == AuditState::Unavailable {
        pending.push(Pending::new(Work::AuditTopic));
    }
    pending.retain(|item| item.since.is_none_or(|since| since <= now));
    pending
}

/// The work of a wake-up whose queue does not accept its events, which leaves no trace in the state.
pub fn failing_wakeup(state: &State, topic: TopicId, name: &WakeupName) -> Option<Pending> {
    let (wakeup, topic) = (state.wakeups.get(topic, name)?, state.topics.live(topic)?);
    Some(
        Pending::new(Work::FailedWakeup)
            .of_topic(&topic.name)
            .part(wakeup.version.0)
            .because(format!("wake-up {name}")),
    )
}

/// The wait for a worker, while dead letters or the jobs of tables are due. `requests` is how often workers have asked for work.
pub fn awaited_worker(state: &State, due: &DueWork, now: Timestamp, requests: u64) -> Option<Pending> {
    let is_needed = due_dead_letters(state, now).is_some() || due.tables.since(now).is_some();
    is_needed.then(|| Pending::new(Work::Worker).until_change_of(requests))
}

/// The setting `health.overdue.ms`.
pub fn overdue_after(state: &State) -> Duration {
    state.settings.typed.health_overdue
}

/// These jobs become due by amounts of data, at times that the state does not keep.
fn jobs(state: &State, due: &DueWork, now: Timestamp) -> impl Iterator<Item = Pending> {
    let kinds = [
        (JobKind::Merge, Work::Merge),
        (JobKind::PageOut, Work::PageOut),
        (JobKind::CompactKeys, Work::Compaction),
        (JobKind::CollectOrphans, Work::Orphans),
    ];
    kinds.into_iter().filter_map(move |(kind, work)| {
        let job = describe_job(state, due, kind, now);
        let finished = job.last_success.map_or(0, |time| time.millis().unsigned_abs());
        let percent = job.progress_percent.map_or(0, u64::from);
        job.due_since.map(|_| Pending::new(work).until_change_of(finished.saturating_add(percent)))
    })
}

fn deletions(state: &State, now: Timestamp, backup_start: LogIndex) -> Vec<Pending> {
    let settings = &state.settings.typed;
    let is_allowed = |due: Timestamp| state.deletion_time(due) == due;
    let objects = [
        (Work::Rewrite, DeadBytes::find(state, &ObjectTopics::new()).next()),
        (Work::DeadObjects, next_dead_object(state).filter(|object| is_allowed(object.due))),
    ];
    let objects = objects.into_iter().filter_map(|(work, object)| {
        object.map(|object| Pending::new(work).since(object.due).because(format!("object {}", object.key)))
    });
    let logged = state.erasure.logged_since.map(|since| since.saturating_add(settings.erase_delay));
    let cut = state
        .erasure
        .cut
        .filter(|cut| backup_start < cut.index && is_allowed(deletable_from(state, cut.time)));
    let expired = state
        .topics
        .expired(settings.undelete_period, state.deletion_time(now))
        .and_then(|id| state.topics.get(id));
    objects
        .chain(logged.map(|due| Pending::new(Work::LogCut).since(due)))
        .chain(cut.map(|cut| Pending::new(Work::BackupCut).since(deletable_from(state, cut.time))))
        .chain(expired.map(|topic| Pending::new(Work::Purge).of_topic(&topic.name)))
        .collect()
}

fn partitions(state: &State, agenda: &mut Agenda, now: Timestamp) -> impl Iterator<Item = Pending> {
    let expired =
        agenda.due_retention(state, now, PARTITIONS_MAX).into_iter().map(|on| (Work::Retention, on));
    let paged = agenda
        .pages_to_page_in(state)
        .into_iter()
        .take(PARTITIONS_MAX)
        .map(|page| (Work::PageIn, page.key.on));
    expired.chain(paged).filter_map(move |(work, on)| {
        let topic = state.topics.get(on.topic)?;
        let partition = topic.partition(on.partition).ok()?;
        let offset = if work == Work::Retention { partition.log_start } else { partition.pages.last()?.end };
        let pending = Pending::new(work).of_topic(&topic.name).part(on.partition.0.into());
        Some(pending.until_change_of(offset.0).because(format!("partition {}", on.partition)))
    })
}

fn tables(state: &State, due: &DueWork, now: Timestamp) -> Vec<Pending> {
    let mut pending = Vec::new();
    for table in state.tables.by_id.values() {
        let Some(topic) = exported_topic(state, table) else { continue };
        if let Some(since) = overdue_since(state, table, topic, now) {
            pending.push(Pending::new(Work::TableExport).of_topic(&topic.name).since(since));
        }
        // An uncertain table is a matter for its owner. As a concern, it would hide the faults of the cluster.
        if let Some((TableFault::Stopped, since)) = table.current_fault(topic) {
            pending.push(Pending::new(Work::StoppedTable).of_topic(&topic.name).since(since));
        }
    }
    for (since, id) in due.tables.waiting() {
        let Some(table) = state.tables.by_id.get(id) else { continue };
        let item = if table.failures >= TABLE_FAILURES_LASTING {
            Pending::new(Work::FailingTable)
        } else if table.failures > 0 {
            Pending::new(Work::FailedTable)
        } else {
            Pending::new(Work::TableJob).since(*since)
        };
        pending.push(match table.topic.and_then(|topic| state.topics.get(topic)) {
            Some(topic) => item.of_topic(&topic.name),
            None => item.because("its topic or the table was deleted".to_owned()),
        });
    }
    pending
}

fn wakeups(state: &State) -> Vec<Pending> {
    let pending = state.wakeups.iter().filter_map(|(topic, name, wakeup)| {
        let topic = state.topics.live(topic)?;
        let queue = wakeup.workers_of.as_ref().and_then(|queue| state.groups.queues.by_name.get(queue));
        let unannounced =
            wakeup.pending(topic).map(|range| range.to.since(range.from)).fold(0, u64::saturating_add);
        if unannounced == 0 || queue.is_some_and(|queue| queue.paused) {
            return None;
        }
        let all =
            topic.partitions.iter().map(|partition| partition.stable_offset().0).fold(0, u64::saturating_add);
        let pending = Pending::new(Work::Wakeup).of_topic(&topic.name).part(wakeup.version.0);
        let stopped = wakeup.stopped(&state.tokens, topic).map_or_else(String::new, |why| format!(": {why}"));
        Some(
            pending
                .reaching(all.saturating_sub(unannounced), all)
                .because(format!("wake-up {name}{stopped}")),
        )
    });
    pending.collect()
}

fn queues(state: &State, now: Timestamp) -> Vec<Pending> {
    let mut pending = Vec::new();
    for (name, queue) in &state.groups.queues.by_name {
        let of_queue = |work| Pending::new(work).of_queue(name);
        let totals = queue.totals;
        if let Some((_, run)) = queue.runs.first_dead().filter(|_| queue.config.dead_letter_topic.is_some()) {
            // Each attempt to copy them is a lease, which moves their time.
            let copied = totals.dead_lettered.saturating_add(totals.dropped);
            let letters = of_queue(Work::DeadLetters).since(run.due.min(now)).until_change_of(copied);
            pending.push(Pending { cause: queue.dead_letters_stopped(&state.tokens), ..letters });
        }
        if let Some((_, run)) = queue.runs.first_exhausted() {
            pending.push(of_queue(Work::Leases).since(run.due));
        }
        // A due message may rightly wait for an earlier one in an ordered queue, or for a limit that its owner has set.
        let delivers_when_due =
            !queue.paused && queue.config.order == QueueOrder::None && !queue.config.has_limits();
        if let Some(time) = first_scheduled(state, queue, now).filter(|_| delivers_when_due) {
            pending.push(of_queue(Work::Schedule).since(time));
        }
    }
    pending
}
