//! Copies the positions of groups and queues, and moves a group between the clusters.
//!
//! Each step reads the group's revision, then its members at the source, then its positions there. So the positions of a
//! group without members are its last, and a slow worker cannot replace newer ones.

mod following;
mod running;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_kafka::client::groups::ListedGroup;
use carnax_rpc::mirror::{
    DescribeMirroredGroup, GroupChange, GroupStatus, ListAwaitedGroups, Mirror, MirrorChange, MirrorId,
    Place, Position, TopicStatus, WAIT,
};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::{conflict, queues};
use crate::Mirrors;
use crate::source::{GroupPosition, Source};

const PARALLEL_GROUPS: usize = 8;

/// The groups of a mirror, for one round or request.
#[derive(Debug)]
pub struct Groups<'a> {
    mirrors: &'a Mirrors,
    mirror: Mirror,
    source: Arc<Source>,
    topics: BTreeMap<String, TopicStatus>,
    /// The selected groups of the source.
    listed: BTreeMap<GroupName, ListedGroup>,
}

/// A group in this cluster.
struct Group<'a> {
    mirrors: &'a Mirrors,
    mirror: MirrorId,
    name: GroupName,
    status: GroupStatus,
}

/// Takes the groups for which a client waits, once they have stopped at the source.
pub(super) async fn release_awaited(
    mirrors: &Mirrors,
    mirror: Mirror,
    now: Timestamp,
) -> Result<Vec<String>, Problem> {
    if mirror.options.groups.is_empty() {
        return Ok(Vec::new());
    }
    let awaited = mirrors.client.query(ListAwaitedGroups { mirror: mirror.id, now }).await?;
    if awaited.is_empty() {
        return Ok(Vec::new());
    }
    let (groups, mut problems) = (Groups::open(mirrors, mirror).await?, Vec::new());
    for name in awaited {
        let failure = groups.release(&name, now).await.err();
        problems.extend(
            failure.map(|problem| format!("a client of group {name} is waiting: {}", problem.detail)),
        );
    }
    Ok(problems)
}

impl<'a> Groups<'a> {
    pub fn open(mirrors: &'a Mirrors, mirror: Mirror) -> BoxFuture<'a, Result<Self, Problem>> {
        Box::pin(async move {
            let source = mirrors.sources.get(&mirror.name).await?;
            let topics = mirrors.topics(mirror.id).await?;
            let topics = topics.into_iter().map(|topic| (topic.stored.name.to_string(), topic)).collect();
            let mut listed =
                if mirror.options.groups.is_empty() { Vec::new() } else { source.groups().await? };
            listed.retain(|group| mirror.options.selects_group(&group.group_id));
            let listed =
                listed.into_iter().filter_map(|group| Some((group.group_id.parse().ok()?, group))).collect();
            Ok(Self { mirrors, mirror, source, topics, listed })
        })
    }

    /// Moves a group without the source, and so without its latest positions.
    pub fn force<'f>(
        mirrors: &'f Mirrors,
        mirror: MirrorId,
        name: &'f GroupName,
        to: Place,
    ) -> BoxFuture<'f, Result<(), Problem>> {
        Box::pin(async move { Group::read(mirrors, mirror, name).await?.change(GroupChange::Move(to)).await })
    }

    /// Makes a stopped group active here.
    pub fn take<'f>(&'f self, name: &'f GroupName) -> BoxFuture<'f, Result<(), Problem>> {
        Box::pin(async move {
            let mut group = self.group(name).await?;
            self.check_stopped(name).await?;
            let mut positions = self.all_positions(name).await?;
            let source_total = total(&positions);
            if group.status.stored.place == Place::Source {
                positions.retain(|one| self.is_following(&one.topic));
                if let Some(GroupPosition { topic, partition, offset, .. }) =
                    positions.iter().find(|one| self.is_ahead(one))
                {
                    let detail = format!(
                        "the copy of {topic}/{partition} has not reached offset {offset} of group {name}"
                    );
                    return Err(Problem::new(ErrorCode::Unavailable, detail));
                }
                self.store(&mut group, &positions).await?;
            }
            group.change(GroupChange::Take { source_total }).await?;
            tracing::info!(mirror = self.mirror.name, group = %name, "group taken from the source");
            Ok(())
        })
    }

    /// Writes the positions of a stopped group to the source, and makes it active there.
    pub fn give_back<'f>(&'f self, name: &'f GroupName) -> BoxFuture<'f, Result<(), Problem>> {
        Box::pin(async move {
            let mut group = self.group(name).await?;
            if group.status.stored.place == Place::Source {
                return Ok(());
            }
            if group.status.is_queue {
                return Err(conflict(format!(
                    "the positions of queue {name} cannot be written to the source: set them there, and add --force"
                )));
            }
            self.check_stopped(name).await?;
            group.change(GroupChange::Move(Place::Returning)).await?;
            let last = self.group(name).await?.status.positions;
            let names = BTreeMap::from_iter(self.topics.iter().map(|(name, topic)| (topic.id, name)));
            let positions =
                Vec::from_iter(last.into_iter().filter_map(|Position { on, offset, metadata }| {
                    let topic = (*names.get(&on.topic)?).clone();
                    Some(GroupPosition {
                        topic,
                        partition: on.partition.0.cast_signed(),
                        offset: offset.as_i64(),
                        metadata,
                    })
                }));
            for positions in positions.chunks(limits::GROUP_COMMIT_OFFSETS_MAX) {
                self.source.commit_positions(name.as_str(), positions).await?;
            }
            group.change(GroupChange::Move(Place::Source)).await
        })
    }

    /// Copies the groups that read these topics at the source. Fails if one has members: their later work would be repeated.
    pub fn copy_stopped<'f>(&'f self, topics: &'f [&'f TopicStatus]) -> BoxFuture<'f, Result<(), Problem>> {
        self.finish(topics, true)
    }

    /// Fails as [`copy_stopped`](Self::copy_stopped) would. It stores no position, because the records may be incomplete.
    pub fn check_promotion<'f>(
        &'f self,
        topics: &'f [&'f TopicStatus],
    ) -> BoxFuture<'f, Result<(), Problem>> {
        self.finish(topics, false)
    }

    fn finish<'f>(
        &'f self,
        topics: &'f [&'f TopicStatus],
        stores: bool,
    ) -> BoxFuture<'f, Result<(), Problem>> {
        Box::pin(async move {
            let ids = BTreeSet::from_iter(topics.iter().map(|topic| topic.id));
            let topics = BTreeSet::from_iter(topics.iter().map(|topic| topic.stored.name.to_string()));
            let copy = |name| self.copy_last(name, &topics, &ids, stores).boxed();
            let names = Vec::from_iter(self.listed.keys().cloned());
            stream::iter(names).map(copy).buffered(PARALLEL_GROUPS).try_collect().boxed().await
        })
    }

    async fn copy_last(
        &self,
        name: GroupName,
        topics: &BTreeSet<String>,
        ids: &BTreeSet<TopicId>,
        stores: bool,
    ) -> Result<(), Problem> {
        let mut group = self.group(&name).await?;
        let stopped = self.check_stopped(&name).await;
        let positions = self.positions(&name).await?;
        let reads_topics = positions.iter().any(|one| topics.contains(&one.topic));
        let is_promoted = |one: &Position| ids.contains(&one.on.topic);
        let place = group.status.stored.place;
        if place != Place::Source
            && (reads_topics || positions.is_empty() || group.status.positions.iter().any(is_promoted))
        {
            let checked = self.check_moved(&group).await;
            return checked.map_err(|problem| {
                let detail = format!("group {name}: {}", problem.detail);
                problem.with_detail(detail)
            });
        }
        if !reads_topics {
            return Ok(());
        }
        stopped?;
        if stores { self.store(&mut group, &positions).await } else { Ok(()) }
    }

    /// Checks that a group that has left the source is not in use there. Its positions are no longer copied.
    async fn check_moved(&self, group: &Group<'_>) -> Result<(), Problem> {
        let (name, mirror) = (&group.name, &self.mirror.name);
        if group.status.stored.place == Place::Returning {
            return Err(unfinished_return());
        }
        let sign = if self.source.has_members(name.as_str()).await? {
            "has members at the source"
        } else if self.has_advanced(group).await? {
            "has advanced at the source"
        } else {
            return Ok(());
        };
        Err(conflict(format!(
            "the group is active in this cluster, but {sign}; stop it there and run `carnax mirror take {mirror} {name}` \
             to keep the positions here, or stop it here and run `carnax mirror return {mirror} {name} --force`"
        )))
    }

    async fn has_advanced(&self, group: &Group<'_>) -> Result<bool, Problem> {
        let mut positions = self.all_positions(&group.name).await?;
        // Retention moves the start of an idle queue.
        let is_at_start = |one: &GroupPosition| {
            let partition = self
                .topics
                .get(&one.topic)
                .and_then(|topic| topic.partitions.get(one.partition.unsigned_abs() as usize));
            partition.is_some_and(|own| one.offset <= own.log_start.as_i64())
        };
        positions.retain(|one| !(self.is_queue(&group.name) && is_at_start(one)));
        if let Some(taken) = group.status.stored.source_total {
            return Ok(total(&positions) > taken);
        }
        let own = BTreeMap::from_iter(group.status.positions.iter().map(|one| (one.on, one.offset)));
        let mut theirs = positions.iter().filter_map(|one| self.capped(one, false));
        Ok(theirs.any(|one| own.get(&one.on).is_some_and(|own| *own < one.offset)))
    }

    async fn release(&self, name: &GroupName, now: Timestamp) -> Result<(), Problem> {
        let stored = self.group(name).await?.status.stored;
        if stored.place == Place::Returning {
            return Err(unfinished_return());
        }
        // The source does not know whether consumers without membership have stopped.
        let is_member = stored.member_waited.is_some_and(|at| now.since(at) < WAIT);
        if !is_member && !self.positions(name).await?.is_empty() {
            return Err(conflict("the client is not a group member; stop the group's consumers at the source, and run `carnax mirror take`".to_owned()));
        }
        self.take(name).await
    }

    async fn group(&self, name: &GroupName) -> Result<Group<'a>, Problem> {
        Group::read(self.mirrors, self.mirror.id, name).await
    }

    async fn check_stopped(&self, name: &GroupName) -> Result<(), Problem> {
        if self.source.has_members(name.as_str()).await? {
            return Err(conflict(format!("group {name} has members at the source; move or stop them")));
        }
        Ok(())
    }

    fn is_queue(&self, name: &GroupName) -> bool {
        self.listed.get(name).is_some_and(ListedGroup::is_share)
    }

    /// The positions at the source, in the topics that follow or are about to.
    async fn positions(&self, name: &GroupName) -> Result<Vec<GroupPosition>, Problem> {
        let mut positions = self.all_positions(name).await?;
        positions.retain(|one| self.is_following(&one.topic));
        Ok(positions)
    }

    /// The positions of a group, including those in promoted topics.
    async fn all_positions(&self, name: &GroupName) -> Result<Vec<GroupPosition>, Problem> {
        let mut positions = match self.is_queue(name) {
            true => self.source.share_positions(name.as_str()).await?,
            false => self.source.positions(name.as_str()).await?,
        };
        positions.retain(|one| self.topics.contains_key(&one.topic) || self.is_following(&one.topic));
        Ok(positions)
    }

    fn is_following(&self, topic: &str) -> bool {
        match self.topics.get(topic) {
            Some(topic) => !topic.stored.phase.is_promoted(),
            None => !self.mirror.is_closed && self.mirror.options.selects_topic(topic),
        }
    }

    fn is_ahead(&self, theirs: &GroupPosition) -> bool {
        self.capped(theirs, false).is_none_or(|own| own.offset.as_i64() < theirs.offset)
    }

    /// Limits a position to what is copied. A queue cannot be before the log start either.
    fn capped(&self, theirs: &GroupPosition, is_queue: bool) -> Option<Position> {
        let (topic, index) = (self.topics.get(&theirs.topic)?, u32::try_from(theirs.partition).ok()?);
        let partition = topic.partitions.get(index as usize)?;
        let offset = Offset(theirs.offset.unsigned_abs()).min(partition.end);
        Some(Position {
            on: TopicPartition { topic: topic.id, partition: PartitionIndex(index) },
            offset: if is_queue { offset.max(partition.log_start) } else { offset },
            metadata: theirs.metadata.clone(),
        })
    }

    /// The positions that differ from those here.
    fn changed(&self, group: &Group<'_>, positions: &[GroupPosition]) -> Vec<Position> {
        let known = BTreeMap::from_iter(group.status.positions.iter().map(|one| (one.on, one)));
        let capped = positions.iter().filter_map(|one| self.capped(one, self.is_queue(&group.name)));
        capped.filter(|one| known.get(&one.on) != Some(&one)).collect()
    }

    /// Writes the positions that differ, and the settings of a queue.
    async fn store(&self, group: &mut Group<'_>, positions: &[GroupPosition]) -> Result<(), Problem> {
        let is_queue = self.is_queue(&group.name);
        for positions in self.changed(group, positions).chunks(limits::GROUP_COMMIT_OFFSETS_MAX) {
            group.change(GroupChange::Copy { is_queue, positions: positions.to_vec() }).await?;
        }
        if is_queue {
            Box::pin(queues::copy(self.mirrors, &self.source, &group.name)).await?;
        }
        Ok(())
    }
}

impl<'a> Group<'a> {
    async fn read(mirrors: &'a Mirrors, mirror: MirrorId, name: &GroupName) -> Result<Self, Problem> {
        let status = mirrors.client.query(DescribeMirroredGroup { mirror, group: name.clone() }).await?;
        Ok(Self { mirrors, mirror, name: name.clone(), status })
    }

    async fn change(&mut self, change: GroupChange) -> Result<(), Problem> {
        let (name, revision) = (&self.name, &mut self.status.stored.revision);
        let result =
            self.mirrors.change(MirrorChange::Group(self.mirror, name.clone(), *revision, change)).await;
        *revision += 1;
        result.map_err(|problem| match problem.code {
            ErrorCode::ConditionFailed => {
                Problem::new(ErrorCode::Unavailable, format!("group {name} was changed meanwhile"))
            }
            ErrorCode::GroupNotEmpty => conflict(format!("group {name} has members here; stop them")),
            _ => problem,
        })
    }
}

fn total(positions: &[GroupPosition]) -> u64 {
    positions.iter().map(|one| one.offset.unsigned_abs()).fold(0, u64::saturating_add)
}

fn unfinished_return() -> Problem {
    conflict(
        "the group's move back to the source is incomplete; run `carnax mirror return` or `take`".to_owned(),
    )
}
