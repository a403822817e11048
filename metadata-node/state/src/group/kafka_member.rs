//! Members that use Kafka's consumer protocol (KIP-848).
//!
//! They know only the epoch of their assignment, and learn a new one with the next heartbeat. So offset commits with an
//! earlier epoch are accepted for the partitions that the member has owned since then. A delayed commit is refused if
//! the partition belonged to another member in between. From feature level 12 on, the current epoch is accepted for
//! the partitions of all Kafka members, as in Kafka.
//!
//! The process of a static member can leave for a restart. Its member stays *away* until another process with the same
//! instance id takes over its partitions, or its session expires.
//!
//! Design: `docs/dev/design/kafka-groups.md`.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_rpc::{Heartbeat, JoinGroup, KafkaJoin};

use super::member::{KafkaMember, Member};
use super::{Group, Groups, Owner};
use crate::feature_level::FeatureLevel;
use crate::group_limits::unknown_member;

/// Whether a heartbeat shows that a member has released its partitions.
pub(super) fn is_released(member: &Member, heartbeat: &Heartbeat) -> bool {
    let owned = heartbeat.kafka.as_ref().and_then(|kafka| kafka.owned.as_ref());
    let has_none =
        |owned: &Vec<TopicPartition>| owned.iter().all(|on| member.releasing.binary_search(on).is_err());
    owned.is_some_and(has_none)
}

impl Group {
    /// The member that a joining one continues: itself, or a static member that is away.
    ///
    /// # Errors
    /// `unknown_member`, `fenced`; `instance_fenced` if another member has the instance id; `conflict` if the member uses
    /// another protocol.
    pub(super) fn predecessor(
        &self,
        request: &JoinGroup,
    ) -> Result<Option<(MemberId, Arc<Member>)>, Problem> {
        let id = &request.member;
        let known = self.members.get(id).map(|known| (id.clone(), Arc::clone(known)));
        if known.as_ref().is_some_and(|(_, known)| known.kafka.is_some() != request.kafka.is_some()) {
            let detail = format_args!("member {id} uses another protocol for groups");
            return Err(Problem::new(ErrorCode::Conflict, detail));
        }
        let Some(kafka) = &request.kafka else { return Ok(known) };
        if let Some(epoch) = kafka.epoch {
            return Ok(Some((id.clone(), Arc::clone(self.member(id, epoch)?))));
        }
        let Some(instance) = &kafka.instance else { return Ok(known) };
        let has_instance = |member: &Member| {
            member.kafka.as_ref().is_some_and(|kafka| kafka.instance.as_ref() == Some(instance))
        };
        match self.members.iter().find(|(_, member)| has_instance(member)) {
            None => Ok(known),
            Some((holder, _)) if holder == id => Ok(known),
            Some((holder, member)) if member.is_away() && known.is_none() => {
                Ok(Some((holder.clone(), Arc::clone(member))))
            }
            Some((holder, _)) => {
                let detail = format_args!("instance {instance} is member {holder}, which has not left");
                Err(Problem::new(ErrorCode::InstanceFenced, detail))
            }
        }
    }

    /// Frees the partitions that a joining member has to release: its process has none, and does not confirm that.
    /// Returns whether there were any.
    pub(super) fn release_at_join(&mut self, request: &KafkaJoin, member: &mut Member) -> bool {
        if request.epoch.is_some() || member.releasing.is_empty() {
            return false;
        }
        for on in std::mem::take(&mut member.releasing) {
            self.owners.remove(&on);
        }
        member.note_releasing();
        true
    }

    /// Gives the partitions of a member that was away to the one that continues it.
    ///
    /// # Errors
    /// `conflict` if the group has no more epochs.
    pub(super) fn take_over(
        &mut self,
        away: &MemberId,
        id: &MemberId,
        member: &mut Member,
    ) -> Result<(), Problem> {
        let epoch = self.following_epoch();
        self.use_epoch(epoch)?;
        member.epoch = epoch;
        member.assignment_epoch = epoch.into();
        member.last_number = None;
        self.members.remove(away);
        for on in &member.kept {
            self.owners.insert(*on, Owner { member: id.clone(), since: epoch });
        }
        Ok(())
    }

    /// Finds the member that commits offsets. Which partitions it may commit is checked for each of them.
    ///
    /// # Errors
    /// `unknown_member`, `fenced`.
    pub(super) fn committer(&self, id: &MemberId, epoch: u32) -> Result<&Arc<Member>, Problem> {
        match self.members.get(id).filter(|member| member.kafka.is_some()) {
            Some(member) if member.is_away() => Err(unknown_member(id)),
            Some(member) if u64::from(epoch) <= member.assignment_epoch => Ok(member),
            _ => self.member(id, epoch),
        }
    }

    /// Whether a member may commit the offset of a partition.
    pub(super) fn may_commit(&self, id: &MemberId, member: &Member, epoch: u32, on: TopicPartition) -> bool {
        if member.kafka.is_none() {
            return member.owns(on);
        }
        self.owners.get(&on).is_none_or(|owner| owner.member == *id && owner.since <= epoch)
    }

    /// Whether a Kafka member with its current epoch commits a partition of a Kafka member. Members of other clients
    /// rely on being the only ones that commit their partitions.
    pub(super) fn may_commit_for_other(&self, member: &Member, epoch: u32, on: TopicPartition) -> bool {
        let owner = self.owners.get(&on).and_then(|owner| self.members.get(&owner.member));
        member.kafka.is_some()
            && u64::from(epoch) == member.assignment_epoch
            && owner.is_some_and(|owner| owner.kafka.is_some())
    }
}

impl Groups {
    /// Records that the process of a static member will start again; returns false if the member is not static.
    pub(super) fn set_away(&mut self, level: FeatureLevel, name: &GroupName, id: &MemberId) -> bool {
        let Some(group) = self.by_name.get(name) else { return false };
        let Some(member) = group.members.get(id) else { return false };
        let Some(kafka) = member.kafka.as_ref().filter(|kafka| kafka.instance.is_some()) else {
            return false;
        };
        let kafka = KafkaMember { is_away: true, releasing_since: 0, ..kafka.clone() };
        let mut member = Member { kafka: Some(kafka), ..(**member).clone() };
        let mut group = (**group).clone();
        for on in std::mem::take(&mut member.releasing) {
            group.owners.remove(&on);
        }
        group.members.insert(id.clone(), Arc::new(member));
        group.grant(group.next_epoch(level));
        self.put(name, group);
        true
    }
}
