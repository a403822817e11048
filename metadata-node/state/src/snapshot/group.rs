//! Groups in a snapshot, after the topics that they refer to. Indexes, owners and counters are not written but computed
//! on reading.

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, InstanceId, MemberId, TopicPattern};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_rpc::Assignor;
use carnax_rpc::acl::TopicFilter;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::check::{Checked, require};
use super::classic_group::{self, ClassicGroupRow, ClassicMemberRow};
use crate::State;
use crate::group::{
    Committed, ExpiryRound, Group, GroupEvictions, Groups, KafkaMember, Member, Offsets, Owner, Subscription,
};

#[derive(Serialize, Deserialize)]
pub(super) struct GroupsHead {
    retired_epoch: u32,
    /// Introduced with level 17.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expiry_round: Option<ExpiryRound>,
    /// Introduced with level 17.
    #[serde(default, skip_serializing_if = "GroupEvictions::is_empty")]
    evictions: GroupEvictions,
}

#[derive(Serialize, Deserialize)]
pub(super) struct GroupHead {
    pub(super) name: GroupName,
    assignor: Assignor,
    epoch: u32,
    last_active: Timestamp,
    /// Introduced with level 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    protocol_type: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct MemberRow {
    id: MemberId,
    epoch: u32,
    assignment_epoch: u64,
    client: String,
    topics: Vec<TopicName>,
    patterns: Vec<TopicPattern>,
    session_timeout_millis: u64,
    last_number: Option<u64>,
    kept: Vec<TopicRow>,
    releasing: Vec<TopicRow>,
    promised: Vec<TopicRow>,
    /// Introduced with level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kafka: Option<KafkaMemberRow>,
    /// Introduced with level 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    filter: Option<TopicFilter>,
}

#[derive(Serialize, Deserialize)]
struct KafkaMemberRow {
    instance: Option<InstanceId>,
    host: String,
    rebalance_timeout_millis: u64,
    is_away: bool,
    releasing_since: u32,
    /// The epochs with which it has received its partitions: those that it keeps, then those that it has to release.
    received: Vec<u32>,
}

/// A topic with some of its partitions, ascending.
type TopicRow = (TopicId, Vec<u32>);

/// Topic, partition, offset, log time of the commit, metadata.
pub(super) type OffsetRow = (TopicId, u32, u64, i64, Option<String>);

/// The head of all groups; `None` if no group exists, and the head has only default values.
pub(super) fn head(groups: &Groups) -> Option<GroupsHead> {
    let is_needed = groups.retired_epoch > 0
        || !groups.by_name.is_empty()
        || groups.expiry_round.is_some()
        || !groups.evictions.is_empty();
    is_needed.then(|| GroupsHead {
        retired_epoch: groups.retired_epoch,
        expiry_round: groups.expiry_round.clone(),
        evictions: groups.evictions.clone(),
    })
}

pub(super) fn group_head(name: &GroupName, group: &Group) -> GroupHead {
    let Group { assignor, epoch, last_active, .. } = *group;
    let protocol_type = group.protocol_type.as_deref().map(str::to_owned);
    GroupHead { name: name.clone(), assignor, epoch, last_active, protocol_type }
}

pub(super) fn offset_rows(group: &Group) -> impl Iterator<Item = OffsetRow> {
    group.offsets.after(None).map(|(on, committed)| {
        let Committed { offset, at, metadata } = committed;
        (on.topic, on.partition.0, offset.0, at.millis(), metadata.as_deref().map(str::to_owned))
    })
}

pub(super) fn member_to_row(group: &Group, id: &MemberId, member: &Member) -> MemberRow {
    let received = |on| group.owners.get(on).map_or(0, |owner| owner.since);
    let kafka = member.kafka.as_ref().map(|kafka| KafkaMemberRow {
        instance: kafka.instance.clone(),
        host: kafka.host.to_string(),
        rebalance_timeout_millis: kafka.rebalance_timeout_millis,
        is_away: kafka.is_away,
        releasing_since: kafka.releasing_since,
        received: member.kept.iter().chain(&member.releasing).map(received).collect(),
    });
    MemberRow {
        id: id.clone(),
        epoch: member.epoch,
        assignment_epoch: member.assignment_epoch,
        client: member.client.to_string(),
        topics: member.subscription.topics.clone(),
        patterns: member.subscription.patterns.clone(),
        session_timeout_millis: member.session_timeout_millis,
        last_number: member.last_number,
        kept: to_rows(&member.kept),
        releasing: to_rows(&member.releasing),
        promised: to_rows(&member.promised),
        kafka,
        filter: member.subscription.filter.clone(),
    }
}

fn to_rows(partitions: &[TopicPartition]) -> Vec<TopicRow> {
    let by_topic = partitions.chunk_by(|a, b| a.topic == b.topic);
    by_topic
        .map(|partitions| (partitions[0].topic, partitions.iter().map(|on| on.partition.0).collect()))
        .collect()
}

/// Reads the frames of groups.
#[derive(Default)]
pub(super) struct GroupsReader {
    begun: bool,
    /// The group whose frames are being read.
    group: Option<(GroupName, Group)>,
    targets: BTreeMap<TopicPartition, MemberId>,
}

impl GroupsReader {
    /// Whether a frame of groups was read; no topic may follow.
    pub(super) fn begun(&self) -> bool {
        self.begun
    }

    pub(super) fn begin(&mut self, state: &mut State, head: &GroupsHead) -> Checked {
        require(!self.begun, "a second head of groups")?;
        self.begun = true;
        state.groups.retired_epoch = head.retired_epoch;
        state.groups.expiry_round.clone_from(&head.expiry_round);
        state.groups.evictions = head.evictions.clone();
        require(head.evictions.is_valid(), "a wrong number of evicted groups")
    }

    pub(super) fn begin_group(&mut self, state: &mut State, head: GroupHead) -> Checked {
        require(self.begun, "a group before the head of groups")?;
        self.end(state)?;
        let GroupHead { name, assignor, epoch, last_active, protocol_type } = head;
        let groups = &state.groups;
        require(groups.by_name.len() < limits::GROUPS_MAX, "too many groups")?;
        require(groups.by_name.get_max().is_none_or(|(last, _)| *last < name), "groups out of order")?;
        require(last_active <= state.log_time, "a group was active in the future")?;
        let group = Group {
            assignor,
            epoch,
            last_active,
            members: OrdMap::new(),
            classic: None,
            protocol_type: protocol_type.map(Into::into),
            owners: OrdMap::new(),
            offsets: Offsets::default(),
        };
        self.group = Some((name, group));
        self.targets.clear();
        Ok(())
    }

    pub(super) fn add_member(&mut self, state: &State, row: MemberRow) -> Checked {
        let (_, group) = self.group.as_mut().ok_or("a member before a group")?;
        require(group.classic.is_none(), "members of both kinds in a group")?;
        let sizes = Subscription::sizes(crate::FeatureLevel::CURRENT, row.kafka.is_some());
        let subscription = Subscription::new(&row.topics, &row.patterns, row.filter.as_ref(), sizes)
            .map_err(|_| "a member with no subscriptions or too many")?;
        require(group.members.len() < limits::GROUP_MEMBERS_MAX, "too many members in a group")?;
        require(
            state.groups.member_count.saturating_add(group.members.len() as u64) < limits::MEMBERS_MAX as u64,
            "too many members",
        )?;
        require(group.members.get_max().is_none_or(|(last, _)| *last < row.id), "members out of order")?;
        require(row.epoch <= group.epoch, "a member epoch that was not assigned")?;
        let kept = from_rows(state, row.kept)?;
        let releasing = from_rows(state, row.releasing)?;
        let promised = from_rows(state, row.promised)?;
        let mut received =
            row.kafka.as_ref().map(|kafka| kafka.received.clone()).unwrap_or_default().into_iter();
        for on in kept.iter().chain(&releasing) {
            // Members that do not use Kafka's protocol have no such epochs.
            let since = received.next().unwrap_or(0);
            let owner = Owner { member: row.id.clone(), since };
            require(group.owners.insert(*on, owner).is_none(), "a partition with two owners")?;
        }
        for on in kept.iter().chain(&promised) {
            require(
                self.targets.insert(*on, row.id.clone()).is_none(),
                "a partition with two target members",
            )?;
        }
        let member = Member {
            epoch: row.epoch,
            assignment_epoch: row.assignment_epoch,
            client: row.client.into(),
            subscription: Arc::new(subscription),
            session_timeout_millis: row.session_timeout_millis,
            last_number: row.last_number,
            kept,
            releasing,
            promised,
            kafka: row.kafka.map(|kafka| KafkaMember {
                instance: kafka.instance,
                host: kafka.host.into(),
                rebalance_timeout_millis: kafka.rebalance_timeout_millis,
                is_away: kafka.is_away,
                releasing_since: kafka.releasing_since,
            }),
        };
        group.members.insert(row.id, Arc::new(member));
        Ok(())
    }

    pub(super) fn add_classic(&mut self, row: ClassicGroupRow) -> Checked {
        let (_, group) = self.group.as_mut().ok_or("classic members before a group")?;
        require(group.members.is_empty() && group.classic.is_none(), "members of both kinds in a group")?;
        group.classic = Some(Arc::new(classic_group::from_row(row, group.epoch)));
        Ok(())
    }

    pub(super) fn add_classic_member(&mut self, state: &State, row: ClassicMemberRow) -> Checked {
        let (_, group) = self.group.as_mut().ok_or("a classic member before a group")?;
        let classic = group.classic.as_mut().ok_or("a classic member before the classic group")?;
        let count = classic.members.len() as u64;
        require(count < limits::GROUP_MEMBERS_MAX as u64, "too many members in a group")?;
        let all = state.groups.member_count.saturating_add(count);
        require(all < limits::MEMBERS_MAX as u64, "too many members")?;
        classic_group::add_member(Arc::make_mut(classic), row)
    }

    pub(super) fn add_offset(&mut self, state: &State, row: OffsetRow) -> Checked {
        let (_, group) = self.group.as_mut().ok_or("offsets before a group")?;
        let (topic, partition, offset, at, metadata) = row;
        let on = TopicPartition { topic, partition: PartitionIndex(partition) };
        let offset = Offset(offset);
        let at = Timestamp::from_millis(at);
        // Kafka clients may commit offsets above the high watermark.
        require(state.may_refer_to(on) && offset <= Offset::MAX, "a committed offset out of range")?;
        require(group.offsets.get(on).is_none(), "a committed offset twice")?;
        require(
            metadata.as_ref().is_none_or(|text| text.len() <= limits::OFFSET_METADATA_BYTES_MAX),
            "too much metadata of an offset",
        )?;
        group.offsets.set(on, Committed { offset, at, metadata: metadata.map(Into::into) });
        let count = state.groups.offset_count.saturating_add(group.offsets.len());
        require(count <= limits::GROUP_OFFSETS_MAX, "too many committed offsets")
    }

    /// Adds the last group to the state.
    pub(super) fn end(&mut self, state: &mut State) -> Checked {
        let Some((name, group)) = self.group.take() else { return Ok(()) };
        let mut promised = group.members.values().flat_map(|member| &member.promised);
        require(group.classic.as_ref().is_none_or(|classic| classic.is_valid()), "an invalid classic group")?;
        let have_owners = promised.all(|on| group.owners.contains_key(on));
        require(have_owners, "a promised partition without an owner")?;
        state.groups.restore(&name, group);
        Ok(())
    }
}

fn from_rows(state: &State, rows: Vec<TopicRow>) -> Result<Vec<TopicPartition>, &'static str> {
    let mut partitions: Vec<TopicPartition> = Vec::new();
    for (topic, numbers) in rows {
        for number in numbers {
            let on = TopicPartition { topic, partition: PartitionIndex(number) };
            require(state.may_refer_to(on), "a member has partitions that do not exist")?;
            require(partitions.last().is_none_or(|last| *last < on), "partitions of a member out of order")?;
            partitions.push(on);
        }
    }
    Ok(partitions)
}
