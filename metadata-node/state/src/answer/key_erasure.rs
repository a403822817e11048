//! The erasures of keys: the next step for a worker, the stages that are over, and descriptions.

mod copies;
mod running_plans;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use carnax_core::holes::count_records;
use carnax_core::id::{LogIndex, TopicId};
use carnax_core::limits;
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{
    EraseKeys, ErasureDescription, ErasureId, ErasureList, ErasurePlan, ErasureStage, ErasureTask,
    ErasureWait, ListErasures, TopicRef,
};

use self::copies::{Copies, expected_by};
pub use self::running_plans::RunningPlans;
use super::due_object::{DueObject, ObjectTopics};
use super::merge::part::first_part;
use super::work::{Pending, Work};
use crate::State;
use crate::feature_level::FeatureLevel;
use crate::log::topic::Topic;
use crate::maintenance::key_erasure::{KeyErasure, Remaining, Search};

/// The pause after a failed step.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// What an erasure that still searches needs next.
enum Need<'a> {
    Slices(Remaining<'a>),
    Rows,
    Wait(ErasureWait),
    /// Retention or the drop of the table has removed the rest.
    NextStage,
}

/// Plans a step of the erasure that has waited longest.
pub fn plan_erasure(state: &State, now: Timestamp) -> Option<ErasurePlan> {
    let (_, id) = due_erasures(state, now).min()?;
    let (erasure, topic) = state.erasure.keys.0.get(&id).zip(state.topics.get(id.topic))?;
    let search = erasure.search.as_ref()?;
    let task = match need(state, id, erasure)? {
        Need::Slices(Remaining { of, from, end }) => {
            let following = of.partition.slices.some_from(from, limits::MERGE_PART_SLICES_MAX).into_iter();
            let stored = following
                .take_while(|slice| slice.base < end && !state.segments.inline().contains(slice.segment));
            let part = first_part(state, of, &stored.collect::<Vec<_>>())?;
            let counted = search.counted.max((of.on.partition, from)).1;
            ErasureTask::Log { part, counted, end, searched: Some(from) }
        }
        Need::Rows => {
            ErasureTask::Table { ends: Arc::clone(&search.ends), cursor: search.table_cursor.clone() }
        }
        Need::Wait(_) | Need::NextStage => return None,
    };
    let request = EraseKeys {
        topic: TopicRef { name: topic.name.clone(), id: Some(id.topic) },
        salt: erasure.salt,
        digests: Arc::clone(&search.digests),
        dry_run: erasure.dry_run,
        given: search.given.clone(),
    };
    let incarnation = state.cluster.as_ref()?.incarnation;
    let letters_of = erasure.origin.as_ref().map(|origin| origin.topic.clone());
    Some(ErasurePlan { log_time: now, incarnation, id, step: search.step, request, letters_of, task })
}

/// The erasures whose stage is over. The backup has nothing from before the entry `backup_start`.
pub fn erasures_to_advance(
    state: &State,
    now: Timestamp,
    backup_start: LogIndex,
    inspected: &ObjectTopics,
) -> Vec<(ErasureId, ErasureStage)> {
    let copies = Copies::new(state, now, backup_start, inspected);
    let is_over = |(id, erasure): &(&ErasureId, &KeyErasure)| match need(state, **id, erasure) {
        Some(need) => matches!(need, Need::NextStage),
        None => erasure.stage != ErasureStage::Done && copies.remaining(**id, erasure).is_none(),
    };
    state.erasure.keys.0.iter().filter(is_over).map(|(id, erasure)| (*id, erasure.stage)).collect()
}

/// The objects that erasures wait for, although their rewrite is overdue. They are probably damaged.
pub fn blocking_objects(state: &State, now: Timestamp, inspected: &ObjectTopics) -> BTreeSet<SegmentKey> {
    let copies = Copies::new(state, now, LogIndex(0), inspected);
    let waiting = state.erasure.keys.0.iter().filter(|(_, erasure)| erasure.stage == ErasureStage::Rewrites);
    let objects =
        waiting.filter_map(|(id, erasure)| copies.due_object(id.topic, copies.remaining(*id, erasure)));
    let overdue = objects.filter(|object| now.since(object.due) >= state.settings.typed.health_overdue);
    overdue.filter_map(|object| object.key.parse().ok()).collect()
}

/// Describes erasures; the last arguments are as for [`erasures_to_advance`].
///
/// # Errors
/// `topic_not_found`, `topic_recreated`.
pub fn list_erasures(
    state: &State,
    request: &ListErasures,
    now: Timestamp,
    backup_start: LogIndex,
    inspected: &ObjectTopics,
) -> Result<ErasureList, Problem> {
    let (topic_id, topic) = state.topics.resolve(&request.topic)?;
    let copies = Copies::new(state, now, backup_start, inspected);
    let wanted =
        state.erasure.keys.of(topic_id).filter(|(id, _)| request.number.is_none_or(|n| n == id.number));
    let describe = |id: &ErasureId, erasure: &KeyErasure, topic: &Topic| {
        let search = erasure.search.as_ref();
        let waits_for = waits_for(state, &copies, *id, erasure);
        let object = copies.due_object(id.topic, waits_for);
        let overdue =
            object.as_ref().filter(|object| now.since(object.due) >= state.settings.typed.health_overdue);
        let overdue = overdue.map(|DueObject { key, .. }| {
            format!("object {key} is overdue: run `carnax cluster verify`, and see the logs of the workers")
        });
        ErasureDescription {
            number: id.number,
            dry_run: erasure.dry_run,
            started: erasure.started,
            stage: erasure.stage,
            updated: erasure.updated,
            counts: erasure.counts,
            keys: erasure.keys.as_deref().filter(|_| request.number.is_some()).unwrap_or_default().to_vec(),
            undecodable: erasure.undecodable.unwrap_or(0),
            percent: search
                .filter(|_| erasure.stage == ErasureStage::Log)
                .map_or(100, |search| percent(state, search, id.topic, topic)),
            waits_for,
            object: object.map(|object| object.key),
            expected_by: expected_by(state, erasure),
            error: search
                .and_then(|search| search.failure.clone())
                .or(overdue)
                .or_else(|| {
                    damaged_table(state, topic).filter(|_| waits_for == Some(ErasureWait::TableSweep))
                })
                .or_else(|| erasure.damage.clone()),
        }
    };

    let mut erasures: BTreeMap<ErasureId, ErasureDescription> =
        wanted.map(|(id, erasure)| (*id, describe(id, erasure, topic))).collect();
    for (id, part) in &state.erasure.keys.0 {
        let whole = part.origin.as_ref().and_then(|origin| erasures.get_mut(&origin.erasure));
        if let Some((whole, letters)) = whole.zip(state.topics.get(id.topic)) {
            include(whole, describe(id, part, letters));
        }
    }

    let misses_letters = state.served_level() < FeatureLevel::ERASURE_OF_LETTERS;
    let queues = state.groups.queues.of_topic(&topic.name).filter(|_| misses_letters);
    let dead_letters: BTreeSet<_> =
        queues.filter_map(|queue| queue.config.dead_letter_topic.clone()).collect();
    Ok(ErasureList {
        erasures: erasures.into_values().collect(),
        dead_letter_topics: dead_letters.into_iter().collect(),
        has_predecessor: state.cluster.as_ref().is_some_and(|cluster| cluster.incarnation.0 > 1),
    })
}

/// Adds the erasure of dead letters to that of their originals, which is only as far as its slowest part.
fn include(whole: &mut ErasureDescription, part: ErasureDescription) {
    whole.counts.records = whole.counts.records.saturating_add(part.counts.records);
    whole.counts.rows = whole.counts.rows.saturating_add(part.counts.rows);
    whole.counts.skipped_offsets = whole.counts.skipped_offsets.saturating_add(part.counts.skipped_offsets);
    whole.undecodable = whole.undecodable.saturating_add(part.undecodable);
    for (key, of_part) in whole.keys.iter_mut().zip(&part.keys) {
        key.records = key.records.saturating_add(of_part.records);
        key.rows = key.rows.saturating_add(of_part.rows);
    }

    whole.updated = whole.updated.max(part.updated);
    whole.error = whole.error.take().or(part.error);
    if part.stage < whole.stage {
        whole.stage = part.stage;
        whole.percent = part.percent;
        whole.waits_for = part.waits_for;
        whole.object = part.object;
    }
    whole.expected_by = whole.expected_by.max(part.expected_by).filter(|_| whole.stage > ErasureStage::Table);
}

/// The erasures that should have advanced by now.
pub(super) fn pending_erasures(state: &State, now: Timestamp, backup_start: LogIndex) -> Vec<Pending> {
    let inspected = ObjectTopics::new();
    let copies = Copies::new(state, now, backup_start, &inspected);
    let pending = state.erasure.keys.0.iter().filter_map(|(id, erasure)| {
        let topic = state.topics.get(id.topic)?;
        let pending = match &erasure.search {
            // Its table is searched if the topic returns, and dropped otherwise.
            Some(_) if erasure.stage == ErasureStage::Table && topic.deletion.is_some() => return None,
            Some(_) if state.erasure.keys.waits_for_originals(erasure) => return None,
            // Each failed step is a report, so the time of the last one says nothing.
            Some(Search { failure: Some(_), .. }) => Pending::new(Work::FailedKeySearch),
            Some(_) => Pending::new(Work::KeySearch).since(erasure.updated),
            None => Pending::new(Work::KeyCopies).since(expected_by(state, erasure).filter(|by| *by <= now)?),
        };
        let object = copies.due_object(id.topic, waits_for(state, &copies, *id, erasure));
        let object = object.map(|object| format!(", object {}", object.key)).unwrap_or_default();
        Some(pending.of_topic(&topic.name).part(id.number).because(format!("erasure {}{object}", id.number)))
    });
    pending.collect()
}

/// The way out, if sweeps cannot delete the old files of the table.
fn damaged_table(state: &State, topic: &Topic) -> Option<String> {
    let name = &topic.name;
    state.tables.of(topic).filter(|(_, table)| table.is_damaged).map(|_| {
        format!(
            "old files of table {name} not deleted: a manifest or metadata file is missing or damaged; restore the file that \
             `carnax cluster verify` names, or run `carnax table rebuild {name}` or `carnax table drop {name}`; the next \
             attempt follows within table.grace.ms"
        )
    })
}

fn waits_for(state: &State, copies: &Copies<'_>, id: ErasureId, erasure: &KeyErasure) -> Option<ErasureWait> {
    match need(state, id, erasure) {
        Some(Need::Wait(wait)) => Some(wait),
        // Only `RunningPlans` can still delay the stage. Older frontends could not decode a variant for them.
        _ if erasure.stage == ErasureStage::Uploads => {
            copies.remaining(id, erasure).or(Some(ErasureWait::CommitDeadline))
        }
        _ => copies.remaining(id, erasure),
    }
}

/// The erasures that need a worker, with the time since when.
pub(super) fn due_erasures(state: &State, now: Timestamp) -> impl Iterator<Item = (Timestamp, ErasureId)> {
    state.erasure.keys.0.iter().filter_map(move |(id, erasure)| {
        let pauses = erasure.search.as_ref()?.failure.is_some() && now.since(erasure.updated) < RETRY_PAUSE;
        let has_work = match need(state, *id, erasure)? {
            Need::Slices(_) => true,
            // Workers find a table by the name of its topic.
            Need::Rows => state.topics.live(id.topic).is_some(),
            Need::Wait(_) | Need::NextStage => false,
        };
        (has_work && !pauses).then_some((erasure.updated, *id))
    })
}

/// `None` after the search.
fn need<'a>(state: &'a State, id: ErasureId, erasure: &KeyErasure) -> Option<Need<'a>> {
    erasure.search.as_ref()?;
    let topic = state.topics.get(id.topic)?;
    if state.erasure.keys.waits_for_originals(erasure) {
        return Some(Need::Wait(ErasureWait::Originals));
    }
    if erasure.stage == ErasureStage::Table {
        return Some(match state.tables.of(topic) {
            None => Need::NextStage,
            Some((_, table)) if table.former.is_some() && !erasure.dry_run => {
                Need::Wait(ErasureWait::Rebuild)
            }
            Some(_) => Need::Rows,
        });
    }
    let Some(remaining) = erasure.remaining(id.topic, topic) else { return Some(Need::NextStage) };
    let first = remaining.of.partition.slices.some_from(remaining.from, 1).pop();
    Some(if remaining.is_paged() {
        Need::Wait(ErasureWait::PageIn)
    } else if first.is_some_and(|slice| state.segments.inline().contains(slice.segment)) {
        Need::Wait(ErasureWait::Flush)
    } else {
        Need::Slices(remaining)
    })
}

fn percent(state: &State, search: &Search, id: TopicId, topic: &Topic) -> u64 {
    let Search { ends, searched: (current, searched), .. } = search;
    let (mut done, mut all) = (0_u128, 0_u128);
    for (known, end) in topic.partition_refs(id).zip(&**ends) {
        let holes = state.groups.queues.holes.of(known.on);
        let below =
            |offset: Offset| u128::from(count_records(holes, known.partition.log_start..offset.min(*end)));
        if known.on.partition == *current {
            done = all + below(*searched);
        }
        all += below(*end);
    }
    u64::try_from(done * 100 / all.max(1)).unwrap_or(100)
}
