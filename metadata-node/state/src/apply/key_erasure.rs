//! Starts the erasures of keys, and records their progress.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{
    ERASURE_DIGESTS_MAX, ERASURE_KEYS_MAX, ERASURE_RANGES_MAX, ERASURE_SEARCHES_MAX, ERASURE_TEXT_BYTES_MAX,
    ERASURES_MAX, EraseKeys, ErasureCounts, ErasureId, ErasureProgress, ErasureReported, ErasureStage,
    KeyCounts, KeyFindings, ReportErasure, TOPIC_ERASURE_SEARCHES_MAX, TOPIC_ERASURES_MAX,
};

use super::commit::stale_incarnation;
use crate::command::{self, Apply, Outcome, Reply};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::Topic;
use crate::maintenance::key_erasure::{KeyErasure, KeyErasures, LastSearch, Origin, Remaining, Search};
use crate::state::State;

const REPORTED: Outcome = Ok(Reply::ErasureReported(ErasureReported {}));
const OLD_WORKER: &str = "a worker of version 0.4 cannot decode keys: upgrade it";

impl Apply for EraseKeys {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let (topic_id, topic) = state.topics.resolve(&self.topic)?;
        if let Some((id, _)) = state.erasure.keys.of(topic_id).find(|(_, known)| known.salt == self.salt) {
            return Ok(Reply::ErasureStarted(*id));
        }
        if self.digests.len() > ERASURE_DIGESTS_MAX
            || !self.digests.is_sorted()
            || self.given.as_ref().is_some_and(|given| given.positions.len() != self.digests.len())
            || key_count(self) > Some(ERASURE_KEYS_MAX)
        {
            return Err(Problem::of(ErrorCode::InvalidValue));
        }

        // A copy, so that a refusal of one part starts no other.
        let mut erasures = state.erasure.keys.clone();
        let id = erasures.start(self, topic_id, topic, None, at)?;
        if at.level >= FeatureLevel::ERASURE_OF_LETTERS {
            for (letters_id, letters) in state.dead_letter_topics(topic_id, topic) {
                let origin = Origin { erasure: id, topic: topic.name.clone() };
                erasures.start(self, letters_id, letters, Some(origin), at)?;
            }
        }
        state.erasure.keys = erasures;
        state.end_finished_search(id, at);
        Ok(Reply::ErasureStarted(id))
    }
}

impl KeyErasures {
    fn start(
        &mut self,
        request: &EraseKeys,
        topic_id: TopicId,
        topic: &Topic,
        origin: Option<Origin>,
        at: Moment,
    ) -> Result<ErasureId, Problem> {
        let of_topic = make_room(self.of(topic_id), TOPIC_ERASURE_SEARCHES_MAX, TOPIC_ERASURES_MAX)?;
        let of_cluster = make_room(self.0.iter(), ERASURE_SEARCHES_MAX, ERASURES_MAX)?;
        // The index keeps the numbers of forgotten erasures from being used again.
        let next = self.of(topic_id).last().map_or(0, |(last, _)| last.number.saturating_add(1));
        let id = ErasureId { topic: topic_id, number: next.max(at.index.0) };
        if let Some(forgotten) = of_topic.or(of_cluster) {
            self.0.remove(&forgotten);
        }
        let keys = key_count(request);
        if keys.is_some() {
            self.forget_oldest_key_counts();
        }

        let start = (PartitionIndex(0), Offset::ZERO);
        let search = Search {
            digests: Arc::clone(&request.digests),
            given: request.given.clone(),
            ends: ends(topic),
            step: 0,
            searched: start,
            counted: start,
            table_cursor: None,
            failure: None,
        };
        let erasure = KeyErasure {
            salt: request.salt,
            dry_run: request.dry_run,
            started: at.time,
            stage: ErasureStage::Log,
            updated: at.time,
            counts: ErasureCounts::default(),
            keys: keys.map(|keys| vec![KeyCounts::default(); keys].into()),
            undecodable: None,
            damage: None,
            search: Some(search),
            copied_until: at.time,
            cut: None,
            last_search: None,
            origin,
        };
        self.0.insert(id, erasure);
        Ok(id)
    }
}

impl Apply for ReportErasure {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let incarnation = state.cluster()?.incarnation;
        if self.incarnation != incarnation {
            return Err(stale_incarnation(self.incarnation, incarnation));
        }
        let is_too_large = |KeyFindings { found, reason, offsets, .. }: &KeyFindings| {
            found.len() > ERASURE_KEYS_MAX
                || offsets.len() > ERASURE_RANGES_MAX
                || reason.as_ref().map_or(0, String::len) > ERASURE_TEXT_BYTES_MAX
        };
        if text_bytes(&self.progress) > ERASURE_TEXT_BYTES_MAX
            || self.findings.as_ref().is_some_and(is_too_large)
        {
            return Err(Problem::of(ErrorCode::TooLarge));
        }
        let known = state.erasure.keys.0.get_mut(&self.id).zip(state.topics.get(self.id.topic));
        let Some((erasure, topic)) = known else { return REPORTED };
        let remaining = erasure.remaining(self.id.topic, topic);
        let Some(search) = erasure.search.as_mut().filter(|search| search.step == self.step) else {
            return REPORTED;
        };
        search.step = search.step.saturating_add(1);
        search.failure = None;
        erasure.updated = at.time;
        // Such a worker would pass over records of the keys.
        if search.given.is_some() && self.findings.is_none() {
            search.failure = Some(OLD_WORKER.to_owned());
            return REPORTED;
        }
        let counts = &mut erasure.counts;
        match &self.progress {
            ErasureProgress::Found { partition, until, records } => {
                counts.records = counts.records.saturating_add(*records);
                search.counted = search.counted.max((*partition, *until));
                if let Some(findings) = self.findings.as_ref().filter(|findings| !findings.offsets.is_empty())
                    && !erasure.dry_run
                {
                    let on = TopicPartition { topic: self.id.topic, partition: *partition };
                    state.groups.queues.forget_errors(on, &findings.offsets);
                }
            }
            ErasureProgress::Searched { partition, until } => {
                search.searched = search.searched.max((*partition, *until));
            }
            ErasureProgress::Damaged { segment, reason } => {
                if let Some(Remaining { of, from, end }) = remaining.filter(|remaining| !remaining.is_paged())
                    && let [slice] = of.partition.slices.some_from(from, 1)[..]
                    && slice.segment == *segment
                {
                    let skipped = slice.end().min(end).since(from);
                    counts.skipped_offsets = counts.skipped_offsets.saturating_add(skipped);
                    search.searched = (of.on.partition, slice.end());
                    erasure.damage = Some(reason.clone());
                }
            }
            ErasureProgress::Rows { rows, cursor } => {
                counts.rows = counts.rows.saturating_add(*rows);
                search.table_cursor.clone_from(cursor);
                if cursor.is_none() && erasure.stage == ErasureStage::Table {
                    erasure.end_search(at.time);
                }
            }
            ErasureProgress::Failed { reason } => search.failure = Some(reason.clone()),
        }
        if let Some(findings) = &self.findings {
            erasure.add(findings, matches!(self.progress, ErasureProgress::Rows { .. }));
        }
        state.end_finished_search(self.id, at);
        REPORTED
    }
}

impl KeyErasure {
    fn add(&mut self, KeyFindings { found, undecodable, reason, .. }: &KeyFindings, are_rows: bool) {
        if let Some(keys) = self.keys.as_mut().filter(|_| !found.is_empty()) {
            for (position, key) in (0..).zip(Arc::make_mut(keys).iter_mut()) {
                let count = if are_rows { &mut key.rows } else { &mut key.records };
                *count = count.saturating_add(found.get(&position).copied().unwrap_or(0));
            }
        }
        if *undecodable > 0 {
            self.undecodable = Some(self.undecodable.unwrap_or(0).saturating_add(*undecodable));
            self.counts.skipped_offsets = self.counts.skipped_offsets.saturating_add(*undecodable);
            self.damage.clone_from(reason);
        }
    }
}

impl Apply for command::AdvanceErasure<'_> {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let known = state.erasure.keys.0.get_mut(self.id).filter(|erasure| erasure.stage == *self.from);
        let Some(erasure) = known else { return REPORTED };
        match erasure.stage {
            ErasureStage::Log | ErasureStage::Table => state.end_finished_search(*self.id, at),
            ErasureStage::Uploads => {
                erasure.copied_until = at.time;
                erasure.enter(ErasureStage::Rewrites, at.time);
                state.search_unused_objects(*self.id, at);
                // Entries and snapshots may have error texts of the erased jobs, even from a queue that is gone.
                if at.level >= FeatureLevel::ERASURE_OF_LETTERS && state.groups.queues.last_version > 0 {
                    state.erasure.logged_since.get_or_insert(at.time);
                }
            }
            ErasureStage::Rewrites => {
                erasure.cut = state.erasure.cut.map(|cut| cut.index);
                erasure.enter(ErasureStage::Deletions, at.time);
            }
            ErasureStage::Deletions => match erasure.last_search {
                None if at.level >= FeatureLevel::LAST_ORPHAN_SEARCH => {
                    erasure.last_search = Some(LastSearch::Due(at.time));
                    state.search_unused_objects(*self.id, at);
                }
                None | Some(LastSearch::Finished(_)) => erasure.enter(ErasureStage::Done, at.time),
                Some(LastSearch::Due(_) | LastSearch::Running(_)) => {}
            },
            ErasureStage::Done => {}
        }
        REPORTED
    }
}

impl State {
    /// Lets a search for orphans and a sweep of the topic's table follow, also in an idle cluster.
    fn search_unused_objects(&mut self, id: ErasureId, at: Moment) {
        self.jobs.note_write(at);

        let table = self.topics.get(id.topic).and_then(|topic| self.tables.of(topic));
        if let Some(table) = table.map(|(id, _)| id).and_then(|id| self.tables.get_mut(id)) {
            table.note_activity(&self.settings.typed, at);
        }
    }

    /// Leaves the stages in which nothing is left to search.
    fn end_finished_search(&mut self, id: ErasureId, at: Moment) {
        let erasures = &mut self.erasure.keys;
        if erasures.0.get(&id).is_some_and(|erasure| erasures.waits_for_originals(erasure)) {
            return;
        }
        let Some((erasure, topic)) = erasures.0.get_mut(&id).zip(self.topics.get(id.topic)) else { return };
        let ends_log = erasure.stage == ErasureStage::Log && erasure.remaining(id.topic, topic).is_none();
        if ends_log {
            erasure.enter(ErasureStage::Table, at.time);
        }
        if erasure.stage == ErasureStage::Table && self.tables.of(topic).is_none() {
            erasure.end_search(at.time);
        }
        if ends_log && !erasure.dry_run && at.level >= FeatureLevel::ERASURE_OF_LETTERS {
            // A worker that has read a job before its removal would store its letter too late for the search.
            self.groups.queues.end_letter_leases(&self.topics, at.time, id.topic);
            self.forget_errors_of_compacted_jobs(id.topic);
        }
        if ends_log {
            self.begin_search_of_letters(id, at);
        }
    }

    /// Includes the letters that have arrived since the start of the erasure.
    fn begin_search_of_letters(&mut self, origin: ErasureId, at: Moment) {
        let parts: Vec<ErasureId> = self.erasure.keys.parts_of(origin).map(|(id, _)| *id).collect();
        for id in parts {
            if let Some((erasure, topic)) = self.erasure.keys.0.get_mut(&id).zip(self.topics.get(id.topic))
                && let Some(search) = &mut erasure.search
            {
                search.ends = ends(topic);
                erasure.updated = at.time;
            }
            self.end_finished_search(id, at);
        }
    }
}

fn key_count(request: &EraseKeys) -> Option<usize> {
    request.given.as_ref()?.positions.iter().max().map(|last| usize::from(*last) + 1)
}

fn ends(topic: &Topic) -> Arc<[Offset]> {
    topic.partitions.iter().map(|partition| partition.end).collect()
}

/// Checks that one more erasure fits beside some. Returns the finished one that must be forgotten for it.
fn make_room<'a>(
    erasures: impl Iterator<Item = (&'a ErasureId, &'a KeyErasure)>,
    searches_max: usize,
    all_max: usize,
) -> Result<Option<ErasureId>, Problem> {
    let refusal = |what: &str, limit: usize| {
        Problem::because(Reason::LimitReached).with(|facts| {
            facts.expected = Some(format!("fewer {what} erasures"));
            facts.limit = Some(limit as u64);
            facts.retry_after_seconds = Some(10);
        })
    };
    let mut all: Vec<_> = erasures.collect();
    if all.iter().filter(|(_, erasure)| erasure.search.is_some()).count() >= searches_max {
        return Err(refusal("searching", searches_max));
    }
    if all.len() < all_max {
        return Ok(None);
    }
    all.retain(|(_, erasure)| erasure.stage == ErasureStage::Done);
    let oldest = all.into_iter().min_by_key(|(_, erasure)| erasure.updated);
    oldest.map(|(id, _)| Some(*id)).ok_or_else(|| refusal("unfinished", all_max))
}

fn text_bytes(progress: &ErasureProgress) -> usize {
    match progress {
        ErasureProgress::Found { .. } | ErasureProgress::Searched { .. } => 0,
        ErasureProgress::Damaged { reason, .. } | ErasureProgress::Failed { reason } => reason.len(),
        ErasureProgress::Rows { cursor, .. } => cursor.as_ref().map_or(0, String::len),
    }
}
