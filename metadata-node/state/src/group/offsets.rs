//! Committed offsets of groups, and the checks of offset commits.
//!
//! Append units can contain group offsets, so the texts of all checks are part of stored replies: see `apply/unit.rs`.

mod staged;
mod unchanged;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{CommitOffsets, CommittedNow, GroupOffsets, OffsetCommit, OffsetsCommitted};
use imbl::OrdMap;

use super::{Group, Groups, not_empty};
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::group_limits::{at_most, unknown_member};
use crate::log::partition::Partition;
use crate::log::segment::Moment;
use crate::log::topic::{Topic, Topics};

/// Stands for "no committed offset" and "no owner" in the facts of a problem.
const NOTHING: &str = "none";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Committed {
    pub(crate) offset: Offset,
    /// Log time of the commit.
    pub(crate) at: Timestamp,
    /// Metadata of the client; usually none.
    pub(crate) metadata: Option<Arc<str>>,
}

impl Committed {
    pub(crate) fn metadata_bytes(&self) -> u64 {
        self.metadata.as_deref().map_or(0, |text| text.len() as u64)
    }
}

/// The committed offsets of a group, in one sorted list per topic, since groups usually read whole topics.
#[derive(Debug, Clone, Default)]
pub(crate) struct Offsets {
    by_topic: OrdMap<TopicId, Arc<Vec<(PartitionIndex, Committed)>>>,
    count: u64,
    metadata_bytes: u64,
}

impl Offsets {
    pub(crate) fn len(&self) -> u64 {
        self.count
    }

    pub(crate) fn metadata_bytes(&self) -> u64 {
        self.metadata_bytes
    }

    /// Without the offsets of deleted topics.
    pub(crate) fn live_count(&self, topics: &Topics) -> u64 {
        self.by_topic
            .iter()
            .filter(|(id, _)| topics.live(**id).is_some())
            .map(|(_, list)| list.len() as u64)
            .sum()
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.by_topic.keys().copied()
    }

    pub(crate) fn get(&self, on: TopicPartition) -> Option<&Committed> {
        let of_topic = self.by_topic.get(&on.topic)?;
        let index = of_topic.binary_search_by_key(&on.partition, |(partition, _)| *partition).ok()?;
        Some(&of_topic[index].1)
    }

    /// All offsets after a partition, in order.
    pub(crate) fn after(
        &self,
        after: Option<TopicPartition>,
    ) -> impl Iterator<Item = (TopicPartition, &Committed)> {
        let first = after.map_or(TopicId::from_bytes([0; 16]), |after| after.topic);
        let from = self.by_topic.range(first..);
        from.flat_map(move |(topic, of_topic)| {
            let behind = after.filter(|after| after.topic == *topic).map(|after| after.partition);
            let start =
                of_topic.partition_point(|(partition, _)| behind.is_some_and(|behind| *partition <= behind));
            of_topic[start..].iter().map(move |(partition, committed)| {
                (TopicPartition { topic: *topic, partition: *partition }, committed)
            })
        })
    }

    pub(crate) fn set(&mut self, on: TopicPartition, committed: Committed) {
        self.metadata_bytes += committed.metadata_bytes();
        let list = Arc::make_mut(self.by_topic.entry(on.topic).or_default());
        match list.binary_search_by_key(&on.partition, |(partition, _)| *partition) {
            Ok(index) => {
                self.metadata_bytes -= std::mem::replace(&mut list[index].1, committed).metadata_bytes()
            }
            Err(index) => {
                list.insert(index, (on.partition, committed));
                self.count = self.count.saturating_add(1);
            }
        }
    }

    fn remove(&mut self, on: TopicPartition) {
        let Some(of_topic) = self.by_topic.get_mut(&on.topic) else { return };
        if let Ok(index) = of_topic.binary_search_by_key(&on.partition, |(partition, _)| *partition) {
            self.metadata_bytes -= Arc::make_mut(of_topic).remove(index).1.metadata_bytes();
            self.count = self.count.saturating_sub(1);
        }
        if of_topic.is_empty() {
            self.by_topic.remove(&on.topic);
        }
    }

    pub(super) fn remove_topic(&mut self, topic: TopicId) {
        if let Some(of_topic) = self.by_topic.remove(&topic) {
            self.count = self.count.saturating_sub(of_topic.len() as u64);
            self.metadata_bytes -=
                of_topic.iter().map(|(_, committed)| committed.metadata_bytes()).sum::<u64>();
        }
    }
}

impl Groups {
    pub(crate) fn commit(
        &mut self,
        topics: &Topics,
        at: Moment,
        retention: Duration,
        request: &CommitOffsets,
    ) -> Result<OffsetsCommitted, Problem> {
        let reply = self.check_commit(topics, at.level, request)?;
        if reply.ignored {
            return Ok(reply);
        }

        // `is_unchanged` must rule out each of these effects.
        let CommitOffsets { group: name, member, number, offsets, .. } = request;
        if let Some((id, _)) = member {
            self.expire_unread(topics, at, retention, name, id);
        }
        self.move_offsets(at, name, offsets);
        for offset in offsets {
            self.pending.discard(name, offset.on);
        }
        if let (Some((id, _)), Some(number)) = (member, number)
            && let Some(group) = self.by_name.get_mut(name)
            && let Some(known) = Arc::make_mut(group).members.get_mut(id)
        {
            Arc::make_mut(known).last_number = Some(*number);
        }
        Ok(reply)
    }

    /// Returns the reply to an offset commit; changes nothing.
    fn check_commit(
        &self,
        topics: &Topics,
        level: FeatureLevel,
        request: &CommitOffsets,
    ) -> Result<OffsetsCommitted, Problem> {
        let CommitOffsets { group: name, member, instance, number, only_if_empty, past_end, offsets, .. } =
            request;
        check_shape(offsets)?;
        let group = self.by_name.get(name).map(|group| &**group);
        if let Some(group) = group.filter(|group| *only_if_empty && group.has_members()) {
            return Err(not_empty(name, group));
        }
        // Only Kafka's commits have `past_end`. They do not tell a reset from the progress of a consumer with assigned
        // partitions, so both are stored. A transaction cannot undo them, because they discard its offsets.
        let is_like_kafka = *past_end && level >= FeatureLevel::COMMITS_BESIDE_TRANSACTIONS;
        if *only_if_empty && !is_like_kafka {
            self.pending.check_none(name)?;
        }
        if let Some((id, epoch)) = member {
            let group = group.ok_or_else(|| unknown_member(id))?;
            let last = match &group.classic {
                Some(classic) => {
                    classic.check_commit(id, instance.as_ref(), *epoch)?;
                    None
                }
                None => group.committer(id, *epoch)?.last_number,
            };
            if number.is_some_and(|number| last.is_some_and(|last| number <= last)) {
                return Ok(OffsetsCommitted { ignored: true });
            }
        }
        for offset in offsets {
            check_plain_offset(topics, offset, *past_end)?;
        }
        self.check_moves(topics, name, member.as_ref(), offsets, level >= FeatureLevel::KAFKA_GROUP_RULES)?;
        Ok(OffsetsCommitted { ignored: false })
    }

    /// Checks the group offsets of an append unit; changes nothing.
    ///
    /// # Errors
    /// `invalid_value`; `topic_not_found`, `stale_routing` or `partition_not_found`; `offset_above_high_watermark`;
    /// `unknown_member`, `fenced`, `not_owner`; `condition_failed`; `too_many_requests`; `unavailable` while an offset
    /// is pending.
    pub(crate) fn check_unit(&self, topics: &Topics, offsets: &GroupOffsets) -> Result<(), Problem> {
        let moves = moves_of(offsets);
        check_shape(&moves)?;
        for offset in &moves {
            check_offset(topics.of_unit(offset.on.topic)?, offset, false)?;
            self.pending.check_stable(&offsets.group, offset.on)?;
        }
        self.check_moves(topics, &offsets.group, offsets.member.as_ref(), &moves, false)
    }

    /// Commits the group offsets of a checked append unit.
    pub(crate) fn move_with_unit(&mut self, at: Moment, offsets: &GroupOffsets) {
        self.move_offsets(at, &offsets.group, &moves_of(offsets));
    }

    /// Checks the ownership, the previous offsets and the limits. `like_kafka` allows what Kafka does in addition.
    fn check_moves(
        &self,
        topics: &Topics,
        name: &GroupName,
        member: Option<&(MemberId, u32)>,
        offsets: &[OffsetCommit],
        like_kafka: bool,
    ) -> Result<(), Problem> {
        let group = self.by_name.get(name).map(|group| &**group);
        if let Some(group) = group {
            check_owner(topics, name, group, member, offsets, like_kafka)?;
        } else if let Some((id, _)) = member {
            return Err(unknown_member(id));
        }
        let mut added = 0_u64;
        for offset in offsets {
            let now = group.and_then(|group| group.offsets.get(offset.on)).map(|committed| committed.offset);
            check_from(topics, offset, now)?;
            added += u64::from(now.is_none() && offset.offset.is_some());
        }
        if group.is_none() && added > 0 {
            self.check_new_group(name)?;
        }
        self.check_room_for_offsets(added)
    }

    /// Pending offsets have reserved their room.
    fn check_room_for_offsets(&self, added: u64) -> Result<(), Problem> {
        if added == 0 {
            return Ok(());
        }
        let stored = self.offset_count.saturating_add(self.pending.len() as u64);
        at_most("committed offsets", stored.saturating_add(added), limits::GROUP_OFFSETS_MAX)
    }

    /// Creates a group without members, unless it exists.
    fn create_for_offsets(&mut self, at: Moment, name: &GroupName) {
        if !self.by_name.contains_key(name) {
            let protocol_type = (at.level >= FeatureLevel::KAFKA_GROUP_RULES).then(|| "".into());
            self.put(name, Group { protocol_type, ..Group::new(self.retired_epoch, at.time) });
        }
    }

    pub(super) fn move_offsets(&mut self, at: Moment, name: &GroupName, offsets: &[OffsetCommit]) {
        if offsets.iter().any(|offset| offset.offset.is_some()) {
            self.create_for_offsets(at, name);
        }
        // Changed in place: a clone of the group would force each commit to copy the lists that it changes.
        let Some(group) = self.by_name.get_mut(name).map(Arc::make_mut) else { return };
        let (before, bytes_before) = (group.offsets.len(), group.offsets.metadata_bytes);
        for OffsetCommit { on, offset, metadata, .. } in offsets {
            let metadata = (!metadata.is_empty()).then(|| metadata.as_str().into());
            match offset {
                Some(offset) => {
                    if !group.offsets.by_topic.contains_key(&on.topic) {
                        self.with_offsets.insert((on.topic, name.clone()));
                    }
                    group.offsets.set(*on, Committed { offset: *offset, at: at.time, metadata });
                }
                None => {
                    group.offsets.remove(*on);
                    if !group.offsets.by_topic.contains_key(&on.topic) {
                        self.with_offsets.remove(&(on.topic, name.clone()));
                    }
                }
            }
        }
        if !group.has_members() && group.last_active != at.time {
            self.empty.remove(&(group.last_active, name.clone()));
            self.empty.insert((at.time, name.clone()));
        }
        if (before, bytes_before) != (group.offsets.len(), group.offsets.metadata_bytes) {
            self.changed.insert(name.clone());
        }
        group.last_active = at.time;
        self.metadata_bytes = self.metadata_bytes - bytes_before + group.offsets.metadata_bytes;
        self.offset_count = self.offset_count.saturating_sub(before).saturating_add(group.offsets.len());
    }
}

/// Checks that the caller may commit these offsets.
fn check_owner(
    topics: &Topics,
    name: &GroupName,
    group: &Group,
    member: Option<&(MemberId, u32)>,
    offsets: &[OffsetCommit],
    like_kafka: bool,
) -> Result<(), Problem> {
    // Classic members assign partitions among themselves, so each of them may commit all offsets.
    if let Some(classic) = &group.classic {
        if like_kafka && member.is_none() && offsets.iter().all(|offset| offset.offset.is_none()) {
            let unread = group.unread_topics(topics, offsets.iter().map(|offset| offset.on.topic));
            if offsets.iter().all(|offset| unread.contains(&offset.on.topic)) {
                return Ok(());
            }
        }
        let (id, generation) = member.ok_or_else(|| not_empty(name, group))?;
        return classic.check_commit(id, None, *generation);
    }
    let Some((id, epoch)) = member else {
        let owned = offsets.iter().find(|offset| group.owners.contains_key(&offset.on));
        return owned.map_or(Ok(()), |offset| Err(not_owner(topics, group, offset.on, NOTHING)));
    };
    let member = group.committer(id, *epoch)?;
    let may_commit = |on| {
        group.may_commit(id, member, *epoch, on)
            || like_kafka && group.may_commit_for_other(member, *epoch, on)
    };
    let not_owned = offsets.iter().find(|offset| !may_commit(offset.on));
    not_owned.map_or(Ok(()), |offset| Err(not_owner(topics, group, offset.on, id.as_str())))
}

fn moves_of(offsets: &GroupOffsets) -> Vec<OffsetCommit> {
    let checked = !deliberate_bugs::makes(DeliberateBug::SkipFromCheck);
    let plain = |offset: &carnax_rpc::GroupOffset| OffsetCommit {
        on: offset.on,
        offset: Some(offset.to),
        from: if checked { offset.must_be() } else { CommittedNow::Any },
        metadata: String::new(),
    };
    offsets.offsets.iter().map(plain).collect()
}

/// Checks that do not depend on the state.
fn check_shape(offsets: &[OffsetCommit]) -> Result<(), Problem> {
    let max = limits::GROUP_COMMIT_OFFSETS_MAX;
    if offsets.len() > max {
        let problem = Problem::new(ErrorCode::TooLarge, format_args!("a commit has at most {max} offsets"));
        return Err(problem.with(|facts| facts.limit = Some(max as u64)));
    }
    if offsets.is_empty() {
        return Err(Problem::new(ErrorCode::InvalidValue, "a commit has at least one offset"));
    }
    let metadata_max = limits::OFFSET_METADATA_BYTES_MAX;
    let mut seen = BTreeSet::new();
    for offset in offsets {
        if offset.metadata.len() > metadata_max {
            let detail = format_args!("the metadata of an offset has at most {metadata_max} bytes");
            let problem = Problem::new(ErrorCode::InvalidValue, detail);
            return Err(problem.with(|facts| facts.limit = Some(metadata_max as u64)));
        }
        if !seen.insert(offset.on) {
            let detail = format_args!("partition {} stands twice in one commit", offset.on);
            let problem = Problem::new(ErrorCode::InvalidValue, detail);
            return Err(problem.with(|facts| facts.partition = Some(offset.on.partition)));
        }
    }
    Ok(())
}

/// Checks an offset that is not part of an append unit. If its topic was created again, the error is not retryable, in
/// contrast to append units: an offset of the old topic has no meaning in the new one.
fn check_plain_offset(topics: &Topics, offset: &OffsetCommit, past_end: bool) -> Result<(), Problem> {
    let topic = topics.of_unit(offset.on.topic).map_err(|problem| match problem.code {
        ErrorCode::StaleRouting => problem.with_code(ErrorCode::TopicRecreated),
        _ => problem,
    })?;
    check_offset(topic, offset, past_end)
}

/// `past_end` allows offsets above the end of the partition.
fn check_offset(topic: &Topic, offset: &OffsetCommit, past_end: bool) -> Result<(), Problem> {
    let Partition { log_start, end: high_watermark, .. } = *topic.partition(offset.on.partition)?;
    let max = if past_end { Offset::MAX } else { high_watermark };
    match offset.offset.filter(|offset| *offset > max) {
        None => Ok(()),
        Some(above) => {
            let detail = format_args!("offset {above} lies above the high watermark {high_watermark}");
            Err(Problem::new(ErrorCode::OffsetAboveHighWatermark, detail).with(|facts| {
                facts.topic = Some(topic.name.to_string());
                facts.partition = Some(offset.on.partition);
                facts.log_start_offset = Some(log_start);
                facts.high_watermark = Some(high_watermark);
            }))
        }
    }
}

fn check_from(topics: &Topics, offset: &OffsetCommit, now: Option<Offset>) -> Result<(), Problem> {
    let expected = match offset.from {
        CommittedNow::Any => return Ok(()),
        CommittedNow::Nothing => None,
        CommittedNow::Offset(expected) => Some(expected),
    };
    if expected == now {
        return Ok(());
    }
    let text =
        |offset: Option<Offset>| offset.map_or_else(|| NOTHING.to_owned(), |offset| offset.to_string());
    let expected = text(expected);
    let actual = text(now);
    let detail = format_args!("the committed offset of partition {} is {actual}, not {expected}", offset.on);
    Err(on_partition(topics, offset.on, Problem::new(ErrorCode::ConditionFailed, detail)).with(|facts| {
        facts.expected = Some(expected);
        facts.actual = Some(actual);
    }))
}

fn not_owner(topics: &Topics, group: &Group, on: TopicPartition, caller: &str) -> Problem {
    let owner = group.owners.get(&on).map_or(NOTHING, |owner| owner.member.as_str());
    let detail = format_args!("partition {on} is not the caller's to commit: its owner is {owner}");
    on_partition(topics, on, Problem::new(ErrorCode::NotOwner, detail)).with(|facts| {
        facts.expected = Some(caller.to_owned());
        facts.actual = Some(owner.to_owned());
    })
}

fn on_partition(topics: &Topics, on: TopicPartition, problem: Problem) -> Problem {
    problem.with(|facts| {
        facts.topic = topics.get(on.topic).map(|topic| topic.name.to_string());
        facts.topic_id = Some(on.topic);
        facts.partition = Some(on.partition);
    })
}
