//! Keeps groups, queues and the registry inactive while the source has them, and stores their copies.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::acl::{ACLS_MAX, ChangeAcls};
use carnax_rpc::mirror::{AT_SOURCE, FOLLOWING, GroupChange, MirrorId, MirroredGroup, Place, Position};
use carnax_rpc::{
    ChangeMessages, CommitOffsets, CommittedNow, GroupOffsets, OffsetCommit, PurgeQueue, PutQueue,
    QueueReset, QueueStart, ResetQueue,
};

use super::{at_most, require};
use crate::command::{Apply, Command};
use crate::log::segment::Moment;
use crate::state::State;

impl State {
    /// Refuses what only the source may do. Unlike other refusals, that of a group leaves a note, for the mirror's worker.
    pub(in crate::apply) fn hold_for_mirrors(
        &mut self,
        at: Moment,
        command: &Command,
    ) -> Result<(), Problem> {
        if self.mirrors.by_id.is_empty() {
            return Ok(());
        }
        let of_offsets =
            |offsets: &[OffsetCommit]| Some(self.mirrors_of(offsets.iter().map(|one| one.on.topic)));
        let of_queue = |name: &GroupName| {
            let queue = self.groups.queues.by_name.get(name);
            Some(
                self.mirrors_of(queue.into_iter().flat_map(|queue| queue.topics.values().flatten().copied())),
            )
        };
        // A member may come to read any topic.
        let (name, used) = match command {
            Command::JoinGroup(request) => (&request.group, None),
            Command::JoinClassicGroup(request) => (&request.group, None),
            Command::JoinQueue(request) => (&request.queue, None),
            Command::CommitOffsets(request) => (&request.group, of_offsets(&request.offsets)),
            Command::StageOffsets(request) => {
                (&request.group, Some(self.mirrors_of(request.offsets.iter().map(|one| one.on.topic))))
            }
            Command::ReceiveMessages(request) => (&request.queue, of_queue(&request.queue)),
            // The source would still deliver these messages, and the next copy of the queue would undo the change.
            Command::ChangeMessages(ChangeMessages { queue, .. })
            | Command::PurgeQueue(PurgeQueue { queue }) => {
                let holder = self.holders(queue, of_queue(queue).as_ref()).pop();
                return holder.map_or(Ok(()), |id| Err(self.held_by(id)));
            }
            Command::RegisterSchema(request) if request.id.is_none() => return self.check_own_schema_ids(),
            _ => return Ok(()),
        };
        // Such a group is older than the mirror.
        let is_active = self.has_members(name);
        let mut result = Ok(());
        for id in self.holders(name, used.as_ref()) {
            let mut group = self.mirrors.group(id, name);
            if is_active {
                group.place = Place::Here;
            } else {
                group.client_waited = Some(at.time);
                group.member_waited = used.is_none().then_some(at.time).or(group.member_waited);
                result = Err(self.held_by(id));
            }
            let groups = self.mirrors.groups.entry(id).or_default();
            if groups.len() < limits::GROUPS_MAX || groups.contains_key(name) {
                groups.insert(name.clone(), group);
            }
        }
        result
    }

    /// The same for the group offsets of an append unit.
    pub(in crate::apply) fn check_group_is_here(&self, moved: &GroupOffsets) -> Result<(), Problem> {
        let used = self.mirrors_of(moved.offsets.iter().map(|one| one.on.topic));
        match self.holders(&moved.group, Some(&used)).first() {
            Some(id) if !self.has_members(&moved.group) => Err(self.held_by(*id)),
            _ => Ok(()),
        }
    }

    /// Whether [`hold_for_mirrors`](Self::hold_for_mirrors) would refuse or note an offset commit.
    pub(in crate::apply) fn is_held_by_mirror(&self, request: &CommitOffsets) -> bool {
        let used = self.mirrors_of(request.offsets.iter().map(|one| one.on.topic));
        !self.holders(&request.group, Some(&used)).is_empty()
    }

    pub(super) fn change_mirrored_group(
        &mut self,
        at: Moment,
        id: MirrorId,
        name: &GroupName,
        revision: u64,
        change: &GroupChange,
    ) -> Result<(), Problem> {
        require(self.mirrors.by_id.contains_key(&id), "an existing mirror")?;
        let mut group = self.mirrors.group(id, name);
        if group.revision != revision {
            return Err(Problem::of(ErrorCode::ConditionFailed));
        }
        let is_taken = matches!(change, GroupChange::Move(Place::Here) | GroupChange::Take { .. });
        if !is_taken && self.has_members(name) {
            return Err(Problem::of(ErrorCode::GroupNotEmpty));
        }
        match change {
            GroupChange::Move(place) => group = MirroredGroup { place: *place, ..MirroredGroup::default() },
            GroupChange::Take { source_total } => {
                let source_total = Some(*source_total);
                group = MirroredGroup { place: Place::Here, source_total, ..MirroredGroup::default() };
            }
            GroupChange::Copy { is_queue, positions } => {
                let follows = |one: &Position| self.mirrors.follows(id, one.on.topic);
                require(group.place == Place::Source, "a group that is active at the source")?;
                require(positions.iter().all(follows), "following topics")?;
                if *is_queue {
                    let before = self.groups.queues.clone();
                    self.copy_queue(at, name, positions).inspect_err(|_| self.groups.queues = before)?;
                } else {
                    self.copy_offsets(at, name, positions)?;
                }
            }
        }
        group.revision = revision.saturating_add(1);
        self.mirrors.groups.entry(id).or_default().insert(name.clone(), group);
        Ok(())
    }

    pub(super) fn copy_acls(&mut self, at: Moment, id: MirrorId, change: &ChangeAcls) -> Result<(), Problem> {
        require(self.mirrors.by_id.contains_key(&id) && self.mirrors.is_following(id), "a following mirror")?;
        let mut copied = self.mirrors.acls.get(&id).cloned().unwrap_or_default();
        at_most(copied.len() + change.add.len(), ACLS_MAX)?;
        change.apply(self, at)?;
        for acl in &change.remove {
            copied.remove(acl);
        }
        copied.extend(change.add.iter().cloned());
        self.mirrors.acls.insert(id, copied);
        Ok(())
    }

    fn copy_offsets(&mut self, at: Moment, name: &GroupName, positions: &[Position]) -> Result<(), Problem> {
        let commit = |Position { on, offset, metadata }| OffsetCommit {
            on,
            offset: Some(offset),
            from: CommittedNow::Any,
            metadata,
        };
        let request = CommitOffsets {
            group: name.clone(),
            member: None,
            instance: None,
            number: None,
            only_if_empty: true,
            past_end: false,
            offsets: positions.iter().cloned().map(commit).collect(),
            token: None,
        };
        request.apply(self, at).map(drop)
    }

    fn copy_queue(&mut self, at: Moment, name: &GroupName, positions: &[Position]) -> Result<(), Problem> {
        let known = self.groups.queues.by_name.get(name);
        let mut topics =
            BTreeSet::from_iter(known.into_iter().flat_map(|queue| queue.topics.keys().cloned()));
        let (count, start) = (topics.len(), known.is_none().then_some(QueueStart::Earliest));
        topics.extend(positions.iter().filter_map(|one| Some(self.topics.live(one.on.topic)?.name.clone())));
        if topics.len() > count {
            let topics = Some(Vec::from_iter(topics));
            PutQueue { queue: name.clone(), topics, start, config: BTreeMap::new(), token: None }
                .apply(self, at)?;
        }
        let to = QueueReset::Offsets(positions.iter().map(|one| (one.on, one.offset)).collect());
        self.copy_positions(at, &ResetQueue { queue: name.clone(), to, only_if_empty: true, token: None })
    }

    fn check_own_schema_ids(&self) -> Result<(), Problem> {
        let mut mirrors = self.mirrors.by_id.values();
        match mirrors.find(|mirror| mirror.options.schemas && self.mirrors.is_following(mirror.id)) {
            Some(mirror) => Err(self.refusal_by(mirror.id, Reason::RegistryFollowsMirror, FOLLOWING)),
            None => Ok(()),
        }
    }

    /// Whether a topic follows a mirror at whose source a group or queue may be active.
    pub(in crate::apply) fn is_active_at_source(&self, name: &GroupName, topic: TopicId) -> bool {
        !self.holders(name, Some(&self.mirrors_of([topic].into_iter()))).is_empty()
    }

    /// The mirrors, of those `used` or of all, at whose source a group may be active.
    fn holders(&self, name: &GroupName, used: Option<&BTreeSet<MirrorId>>) -> Vec<MirrorId> {
        let holders = self.mirrors.by_id.values().filter(|mirror| {
            used.is_none_or(|used| used.contains(&mirror.id))
                && self.mirrors.is_following(mirror.id)
                && self.mirrors.group(mirror.id, name).place != Place::Here
                && mirror.options.selects_group(name.as_str())
        });
        holders.map(|mirror| mirror.id).collect()
    }

    fn mirrors_of(&self, topics: impl Iterator<Item = TopicId>) -> BTreeSet<MirrorId> {
        topics.filter_map(|topic| Some(self.mirrors.following(topic)?.topic.mirror)).collect()
    }

    fn has_members(&self, name: &GroupName) -> bool {
        self.groups.by_name.get(name).is_some_and(|group| group.has_members())
            || self.groups.queues.by_name.get(name).is_some_and(|queue| !queue.members.is_empty())
    }

    fn held_by(&self, id: MirrorId) -> Problem {
        self.refusal_by(id, Reason::GroupAtSource, AT_SOURCE)
    }

    fn refusal_by(&self, id: MirrorId, reason: Reason, actual: &str) -> Problem {
        let name = self.mirrors.by_id[&id].name.clone();
        Problem::because(reason)
            .with(|facts| (facts.expected, facts.actual) = (Some(name), Some(actual.to_owned())))
    }
}
