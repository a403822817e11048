//! Consumer groups: assignments and committed offsets.
//!
//! Each partition is *owned* by at most one member: from the command that assigns it until the member confirms an
//! assignment without it, leaves or expires. When something changes, the target assignment is computed at once;
//! ownership follows as members release partitions:
//!
//! ```text
//!                               target
//!                   ┌───────────────┬──────────┐
//!        ┌──────────┼───────────────┼──────────┘
//!        │releasing │      kept     │ promised      the member's assignment is `kept`
//!        └──────────┴───────────────┘
//!                   owned
//! ```
//!
//! A group has either such members, or [classic](classic) ones, which assign partitions among themselves. Names, offsets,
//! limits and retention are the same for both.
//!
//! Sessions of members are not part of the state: the leader watches them and proposes the expired members.
//!
//! Invariants (see [`invariant`](crate::invariant)): a partition has at most one owner; a partition without owner is
//! not promised; each subscribed partition is the target of one member; all partitions exist.
//!
//! Design: `docs/dev/design/consumer-groups.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::{Assignor, ClassicPhase, DeletedGroup, GroupPhase};
use imbl::{OrdMap, OrdSet};

use crate::group_limits::at_most;
use crate::queue::{Queues, name_in_use};

mod assign;
mod classic;
mod evictions;
mod expiry;
mod interest;
mod kafka_member;
mod member;
mod members;
mod offsets;
mod pending;
mod rebalance;
mod topic_change;
mod unread;

pub use classic::MEMBER_EPOCH;
pub(crate) use classic::{ClassicGroup, ClassicMember, JoinProgress};
pub use evictions::{EvictedGroup, GroupEvictions};
pub(crate) use expiry::ExpiryRound;
pub(crate) use interest::Interest;
pub(crate) use member::{KafkaMember, Member, Subscription, by_topic};
pub(crate) use members::must_confirm;
pub(crate) use offsets::{Committed, Offsets};
pub(crate) use pending::{PendingOffset, PendingOffsets};
pub(crate) use topic_change::TopicChange;

#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(crate) assignor: Assignor,
    /// The highest epoch of a member or an assignment, or the generation of the classic members. Never decreases. Before
    /// feature level 9, assignments were counted for each member.
    pub(crate) epoch: u32,
    /// Log time of the last change of members or offsets.
    pub(crate) last_active: Timestamp,
    pub(crate) members: OrdMap<MemberId, Arc<Member>>,
    /// The classic members, if there are any; then `members` is empty.
    pub(crate) classic: Option<Arc<ClassicGroup>>,
    /// The protocol type of the classic members that joined last; empty if the group never had members. None after other
    /// members, and before feature level 12.
    pub(crate) protocol_type: Option<Arc<str>>,
    /// The owner of each partition: the inverse of the members' `kept` and `releasing`.
    pub(crate) owners: OrdMap<TopicPartition, Owner>,
    pub(crate) offsets: Offsets,
}

/// The owner of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) member: MemberId,
    /// The assignment epoch with which a member that uses Kafka's consumer protocol has received it; 0 for others.
    pub(crate) since: u32,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Groups {
    pub(crate) by_name: OrdMap<GroupName, Arc<Group>>,
    /// The groups that subscribe to each topic.
    pub(crate) interest: Interest,
    /// Topics with the groups that have committed offsets for them.
    pub(crate) with_offsets: OrdSet<(TopicId, GroupName)>,
    /// Groups in which a member still has to release partitions, possibly of topics without subscribers.
    pub(crate) moving: OrdSet<GroupName>,
    /// Groups with classic members that are rebalancing.
    pub(crate) rebalancing: OrdSet<GroupName>,
    /// Bytes of the protocols and assignments of all classic members.
    pub(crate) classic_bytes: u64,
    /// The groups without members, in the order of their `last_active`.
    pub(crate) empty: OrdSet<(Timestamp, GroupName)>,
    /// The progress of expiry in `empty`; none until it has kept a group.
    pub(crate) expiry_round: Option<ExpiryRound>,
    pub(crate) evictions: GroupEvictions,
    /// The groups whose size the current command may have changed.
    pub(crate) changed: BTreeSet<GroupName>,
    /// The highest epoch of deleted groups. New groups continue from it, so that former members have no valid epoch in
    /// a group of the same name.
    pub(crate) retired_epoch: u32,
    /// Over all groups.
    pub(crate) member_count: u64,
    /// Over all groups.
    pub(crate) offset_count: u64,
    /// The size of the metadata of all committed offsets.
    pub(crate) metadata_bytes: u64,
    /// The offsets that open transactions will commit.
    pub(crate) pending: PendingOffsets,
    /// The queues, whose names no group can have.
    pub(crate) queues: Queues,
}

impl Group {
    fn new(epoch: u32, now: Timestamp) -> Self {
        Self {
            assignor: Assignor::default(),
            epoch,
            last_active: now,
            members: OrdMap::new(),
            classic: None,
            protocol_type: None,
            owners: OrdMap::new(),
            offsets: Offsets::default(),
        }
    }

    /// The number of members of either kind.
    pub(crate) fn member_count(&self) -> usize {
        self.classic.as_ref().map_or(self.members.len(), |classic| classic.members.len())
    }

    pub(crate) fn classic_bytes(&self) -> u64 {
        self.classic.as_ref().map_or(0, |classic| classic.total_bytes())
    }

    /// The rows of a [`Budget`](crate::budget::Budget) that a change of the whole group takes. Offsets are cheap, because they are in lists.
    pub(crate) fn rows(&self) -> usize {
        let offsets = usize::try_from(self.offsets.len() / 64).unwrap_or(0);
        4 + self.member_count() + self.owners.len() + self.offsets.topics().count() + offsets
    }

    pub(crate) fn has_members(&self) -> bool {
        self.member_count() > 0
    }

    pub(crate) fn phase(&self) -> GroupPhase {
        if !self.has_members() {
            GroupPhase::Empty
        } else if self.is_moving() || self.is_classic_rebalancing() {
            GroupPhase::Rebalancing
        } else {
            GroupPhase::Stable
        }
    }

    /// Whether a member still has to release partitions.
    pub(crate) fn is_moving(&self) -> bool {
        self.members.values().any(|member| member.is_moving())
    }

    /// Whether classic members are rebalancing.
    pub(crate) fn is_classic_rebalancing(&self) -> bool {
        self.classic.as_ref().is_some_and(|classic| classic.phase != ClassicPhase::Stable)
    }
}

impl Groups {
    pub(crate) fn get(&self, name: &GroupName) -> Result<&Group, Problem> {
        self.by_name.get(name).map(|group| &**group).ok_or_else(|| {
            Problem::new(ErrorCode::GroupNotFound, format_args!("group {name} does not exist"))
        })
    }

    /// A copy of the group that can be changed and stored with [`put`](Self::put); a new group if it does not exist.
    fn open(&self, name: &GroupName, now: Timestamp) -> Result<Group, Problem> {
        if let Some(group) = self.by_name.get(name) {
            return Ok((**group).clone());
        }
        self.check_new_group(name)?;
        Ok(Group::new(self.retired_epoch, now))
    }

    fn check_new_group(&self, name: &GroupName) -> Result<(), Problem> {
        if self.queues.by_name.contains_key(name) {
            return Err(name_in_use("queue"));
        }
        let wanted = (self.by_name.len() as u64).saturating_add(1);
        at_most("groups", wanted, limits::GROUPS_MAX as u64)
    }

    /// Stores a group and updates counters and indexes.
    fn put(&mut self, name: &GroupName, group: Group) {
        if let Some(before) = self.by_name.get(name).cloned() {
            self.subtract(name, &before);
        }
        self.classic_bytes += group.classic_bytes();
        self.member_count += group.member_count() as u64;
        self.offset_count += group.offsets.len();
        self.metadata_bytes += group.offsets.metadata_bytes();
        if !group.has_members() {
            self.empty.insert((group.last_active, name.clone()));
        }
        self.changed.insert(name.clone());
        set_contains(&mut self.moving, name, group.is_moving());
        set_contains(&mut self.rebalancing, name, group.is_classic_rebalancing());
        self.by_name.insert(name.clone(), Arc::new(group));
    }

    /// Removes a stored group from the counters and from the empty groups.
    fn subtract(&mut self, name: &GroupName, group: &Group) {
        self.classic_bytes = self.classic_bytes.saturating_sub(group.classic_bytes());
        self.member_count = self.member_count.saturating_sub(group.member_count() as u64);
        self.offset_count = self.offset_count.saturating_sub(group.offsets.len());
        self.metadata_bytes = self.metadata_bytes.saturating_sub(group.offsets.metadata_bytes());
        self.empty.remove(&(group.last_active, name.clone()));
    }

    /// Adds a group from a snapshot.
    pub(crate) fn restore(&mut self, name: &GroupName, group: Group) {
        for member in group.members.values() {
            self.interest.add(name, &member.subscription);
        }
        for topic in group.offsets.topics() {
            self.with_offsets.insert((topic, name.clone()));
        }
        self.put(name, group);
    }

    pub(crate) fn delete(&mut self, name: &GroupName) -> Result<DeletedGroup, Problem> {
        let group = self.get(name)?;
        if group.has_members() {
            return Err(not_empty(name, group));
        }
        self.pending.check_none(name)?;
        let offsets = group.offsets.len();
        self.remove(name);
        Ok(DeletedGroup { offsets })
    }

    /// Removes a group without members.
    pub(crate) fn remove(&mut self, name: &GroupName) {
        let Some(group) = self.by_name.remove(name) else { return };
        self.retired_epoch = self.retired_epoch.max(group.epoch);
        self.subtract(name, &group);
        for topic in group.offsets.topics() {
            self.with_offsets.remove(&(topic, name.clone()));
        }
        self.changed.insert(name.clone());
    }
}

/// Adds a group to an index or removes it.
fn set_contains(index: &mut OrdSet<GroupName>, name: &GroupName, contains: bool) {
    if contains {
        index.insert(name.clone());
    } else {
        index.remove(name);
    }
}

fn not_empty(name: &GroupName, group: &Group) -> Problem {
    let count = group.member_count();
    let detail = format_args!("group {name} has members: {count}");
    Problem::new(ErrorCode::GroupNotEmpty, detail).with(|facts| {
        facts.expected = Some("0".to_owned());
        facts.actual = Some(count.to_string());
    })
}
