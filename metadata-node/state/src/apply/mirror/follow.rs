//! What a following topic takes from its source, besides records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_rpc::mirror::{self, Fence, MirrorId, MirroredPartition, MirroredTopic, Phase, Stop, TopicChange};
use carnax_rpc::{AlterTopic, CreateTopic, TopicConfig, TopicRef};

use super::{TIMESTAMP_TYPE, at_most, conflict, require};
use crate::apply::require_level;
use crate::command::{self, Apply};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::{Config, PartitionRef};
use crate::mirror::Row;
use crate::state::State;

impl State {
    /// Creates or adopts a topic, and returns its row.
    pub(super) fn add_mirrored(
        &mut self,
        at: Moment,
        mirror: MirrorId,
        id: TopicId,
        change: &TopicChange,
    ) -> Result<Row, Problem> {
        let TopicChange::Add { name, source_id, config, ends, origin, starts } = change else {
            return Err(conflict("a topic of the mirror"));
        };
        let owner = &self.mirrors.by_id[&mirror];
        require(!owner.is_closed && owner.options.selects_topic(name.as_str()), "a selected topic")?;
        at_most(self.mirrors.topic_count(mirror) + 1, mirror::TOPICS_MAX)?;
        check_source_config(config, at.level)?;
        let is_range = |(start, end): (&Offset, &Offset)| start <= end && *end <= Offset::MAX;
        require(
            starts.len() <= ends.len() && starts.iter().zip(ends).all(is_range),
            "starts below the ends",
        )?;
        let partitions = u32::try_from(ends.len()).unwrap_or(u32::MAX);
        let topic = Arc::new(MirroredTopic {
            mirror,
            name: name.clone(),
            source_id: *source_id,
            source_config: config.clone(),
            phase: Phase::Following,
            since: at.time,
            fence: Fence::None,
            complete_at: None,
            direct_write_at: None,
            failure: None,
        });
        let is_new = !self.topics.by_name.contains_key(name);
        if is_new {
            let mut request =
                CreateTopic { name: name.clone(), partitions, config: config.clone(), token: None };
            request.config.remove(TIMESTAMP_TYPE);
            command::CreateTopic { id: &id, request: &request }.apply(self, at)?;
        } else {
            let own = self.adoptable(id, name, *origin).ok_or(Problem::of(ErrorCode::TopicExists))?;
            let mut changes = differences(own, config);
            changes.insert(TIMESTAMP_TYPE.to_owned(), None);
            self.alter_mirrored(at, name, Some(partitions), changes)?;
        }
        let partition = |(index, end): (u32, &Offset)| {
            let may_skip_to = if is_new { end.0 } else { 0 };
            (
                PartitionIndex(index),
                MirroredPartition { source_end: end.0, may_skip_to, ..Default::default() },
            )
        };
        let mut row = Row { topic, partitions: (0..).zip(ends).map(partition).collect() };
        for (partition, &start) in (0..).map(PartitionIndex).zip(starts).filter(|_| is_new) {
            row.partition_mut(partition).first = Some(start);
            if start > Offset::ZERO {
                self.start_at(at, TopicPartition { topic: id, partition }, start);
            }
        }
        Ok(row)
    }

    /// The entries of a topic, if the source was promoted with exactly its records.
    fn adoptable(&self, id: TopicId, name: &TopicName, origin: Option<u128>) -> Option<&ConfigEntries> {
        let (_, topic) = self.topics.resolve(&TopicRef { name: name.clone(), id: Some(id) }).ok()?;
        let is_final = topic.typed.is_read_only
            && self.mirrors.following(id).is_none()
            && topic.partitions.iter().all(|partition| partition.stable_offset() == partition.end);
        let own = mirror::origin(id, topic.partitions.iter().map(|partition| partition.end));
        (is_final && origin == Some(own)).then_some(&*topic.config)
    }

    pub(super) fn follow_config(
        &mut self,
        at: Moment,
        id: TopicId,
        row: &mut Row,
        partitions: u32,
        config: &ConfigEntries,
    ) -> Result<(), Problem> {
        check_source_config(config, at.level)?;
        let mut changes = differences(&row.topic.source_config, config);
        changes.remove(TIMESTAMP_TYPE);
        let grows = partitions > self.topics.of_unit(id)?.partition_count();
        self.alter_mirrored(at, &row.topic.name, grows.then_some(partitions), changes)?;
        row.topic_mut().source_config = config.clone();
        Ok(())
    }

    pub(super) fn alter_mirrored(
        &mut self,
        at: Moment,
        name: &TopicName,
        partitions: Option<u32>,
        config: BTreeMap<String, Option<String>>,
    ) -> Result<(), Problem> {
        self.alter_topic(
            at,
            &AlterTopic { topic: TopicRef { name: name.clone(), id: None }, partitions, config },
        )
        .map(drop)
    }

    pub(super) fn observe_source(
        &mut self,
        at: Moment,
        topic: TopicId,
        row: &mut Row,
        bounds: &[(Offset, Offset)],
    ) {
        let count = self.topics.get(topic).map_or(0, |topic| topic.partition_count());
        for (partition, (start, end)) in (0..count).map(PartitionIndex).zip(bounds) {
            let known = row.partition_mut(partition);
            known.source_end = known.source_end.max(end.0);
            let is_stopped = known.stop.is_some();
            if !is_stopped && !row.topic.phase.is_promoted() {
                self.follow_start(at, TopicPartition { topic, partition }, *start);
            }
        }
    }

    pub(super) fn skip_deleted(
        &mut self,
        at: Moment,
        topic: TopicId,
        row: &mut Row,
        partition: PartitionIndex,
        deleted: Range<Offset>,
    ) -> Result<(), Problem> {
        require(self.topics.of_unit(topic)?.partition(partition)?.end == deleted.start, "the same end")?;
        require(!deleted.is_empty() && deleted.end <= Offset::MAX, "a later offset")?;
        let known = row.partition_mut(partition);
        known.source_end = known.source_end.max(deleted.end.0);
        let is_current = at.level >= FeatureLevel::MIRROR_POSITIONS;
        let is_allowed = match is_current {
            true => deleted.start.0 < known.may_skip_to,
            false => deleted.end.0 <= known.may_skip_to,
        };
        if !is_allowed {
            known.stop.get_or_insert(Stop::Deleted(deleted.end));
            return Ok(());
        }
        known.epoch = None;
        if is_current {
            known.may_skip_to = known.source_end;
            // Without `first`, the first skip only finds the start of the source.
            if known.first.is_none() && deleted.start == Offset::ZERO {
                known.first = Some(deleted.end);
            } else {
                known.skipped = Some((known.skipped.map_or(deleted.start, |(from, _)| from), deleted.end));
            }
        }
        self.start_at(at, TopicPartition { topic, partition }, deleted.end);
        Ok(())
    }

    fn start_at(&mut self, at: Moment, on: TopicPartition, start: Offset) {
        self.skip_offsets(at, on, start);
        self.follow_start(at, on, start);
    }

    pub(super) fn stop_copy(
        &self,
        topic: TopicId,
        row: &mut Row,
        partition: PartitionIndex,
        end: Offset,
        stop: &Stop,
    ) -> Result<(), Problem> {
        require(self.topics.of_unit(topic)?.partition(partition)?.end == end, "the same end")?;
        if let Stop::Unreadable(reason) = stop {
            at_most(reason.len(), mirror::TEXT_BYTES_MAX)?;
        }
        let known = &mut row.partition_mut(partition).stop;
        if *known != Some(Stop::Truncated) {
            *known = Some(stop.clone());
        }
        Ok(())
    }

    /// Moves the end of an existing partition forward. This leaves a hole, as an aborted transaction does.
    pub(super) fn skip_offsets(&mut self, at: Moment, on: TopicPartition, end: Offset) {
        let topic = self.topics.get_mut(on.topic).expect("the caller has found the topic");
        self.tables.appended(topic, at.time);
        let partition = topic.partition_mut(on.partition).expect("the caller has found the partition");
        let from = std::mem::replace(&mut partition.end, end);
        self.transactions.aborted_offsets = self.transactions.aborted_offsets.saturating_add(end.since(from));
        self.groups.queues.holes.add(at.level, on, from..end);
        self.groups.queues.appended(&self.topics, at.time, on);
    }

    /// Moves the log start towards that of the source, as far as the records are copied and exported.
    fn follow_start(&mut self, at: Moment, on: TopicPartition, start: Offset) {
        let Some(topic) = self.topics.get(on.topic) else { return };
        let Ok(partition) = topic.partition(on.partition) else { return };
        let start =
            start.min(partition.end).min(self.tables.held_from(PartitionRef { on, topic, partition }));
        if start > partition.log_start {
            self.move_log_start(at, on, start);
        }
    }
}

/// A truncation stays: once the source has grown again, it may be undetectable.
pub(super) fn retry(row: &mut Row, skip_deleted: bool) {
    for (index, known) in row.partitions.clone() {
        let may_skip_to = match known.stop {
            Some(Stop::Deleted(_)) if skip_deleted => known.source_end,
            Some(Stop::Replaced | Stop::Unreadable(_)) => known.may_skip_to,
            Some(Stop::Deleted(_) | Stop::Truncated) | None => continue,
        };
        row.partitions.insert(index, MirroredPartition { stop: None, may_skip_to, ..known });
    }
}

fn differences(old: &ConfigEntries, new: &ConfigEntries) -> BTreeMap<String, Option<String>> {
    let changed = old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name));
    changed.map(|name| (name.clone(), new.get(name).cloned())).collect()
}

/// A source can have entries that are newer than this cluster. Older nodes refuse only that topic, so the level of the command
/// cannot include them.
fn check_source_config(config: &ConfigEntries, level: FeatureLevel) -> Result<(), Problem> {
    for needed in config.keys().filter_map(|name| TopicConfig::level_of(name)) {
        require_level(FeatureLevel(needed), level)?;
    }
    Config::read(config, level).map(drop)
}
