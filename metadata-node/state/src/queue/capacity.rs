//! The limits of the cluster on queues, and the shares of them that one queue or the queues of one token may take.

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::{GroupName, TokenId};
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_rpc::{
    ALL_BITMAPS_MAX, ALL_COPIES_MAX, ALL_ERRORS_BYTES_MAX, ALL_KEPT_MAX, QUEUE_BITMAPS_MAX, QUEUE_COPIES_MAX,
    QUEUE_ERRORS_BYTES_MAX, QUEUE_KEPT_MAX,
};
use imbl::OrdMap;

use super::check::at_most;
use super::{Queue, Queues};
use crate::deliberate_bugs::{self, DeliberateBug, Threshold};
use crate::feature_level::FeatureLevel;
use crate::limit_share;
use crate::log::topic::Topics;

/// What the limits of the cluster count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sizes {
    queues: u64,
    pub(super) partitions: u64,
    /// Messages in runs, and rescheduled ones.
    pub(super) unfinished: u64,
    members: u64,
    pub(super) kept: u64,
    pub(super) error_bytes: u64,
    bitmaps: u64,
    copies: u64,
    /// Partitions in floors.
    floors: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) all: Sizes,
    by_owner: OrdMap<TokenId, Sizes>,
}

impl Sizes {
    pub(super) fn of(queue: &Queue) -> Self {
        Self {
            queues: 1,
            partitions: queue.positions.len() as u64 + queue.bookmarked.partitions,
            unfinished: queue.runs.messages() + queue.moved.len() + queue.bookmarked.unfinished,
            members: queue.members.len() as u64,
            kept: queue.kept.messages() + queue.bookmarked.kept,
            error_bytes: queue.errors.bytes() + queue.bookmarked.error_bytes,
            bitmaps: queue.endings.len(),
            copies: queue.copies.len(),
            floors: queue.floor.partitions(),
        }
    }

    pub(super) fn replace(&mut self, before: Self, after: Self) {
        self.queues = self.queues.saturating_sub(before.queues).saturating_add(after.queues);
        self.partitions = self.partitions.saturating_sub(before.partitions).saturating_add(after.partitions);
        self.unfinished = self.unfinished.saturating_sub(before.unfinished).saturating_add(after.unfinished);
        self.members = self.members.saturating_sub(before.members).saturating_add(after.members);
        self.kept = self.kept.saturating_sub(before.kept).saturating_add(after.kept);
        self.error_bytes =
            self.error_bytes.saturating_sub(before.error_bytes).saturating_add(after.error_bytes);
        self.bitmaps = self.bitmaps.saturating_sub(before.bitmaps).saturating_add(after.bitmaps);
        self.copies = self.copies.saturating_sub(before.copies).saturating_add(after.copies);
        self.floors = self.floors.saturating_sub(before.floors).saturating_add(after.floors);
    }
}

impl Usage {
    pub(super) fn replace(&mut self, owner: Option<&TokenId>, before: Sizes, after: Sizes) {
        self.all.replace(before, after);
        let Some(owner) = owner.filter(|_| before != after) else { return };
        let owned = self.by_owner.entry(owner.clone()).or_default();
        owned.replace(before, after);
        if owned.queues == 0 {
            self.by_owner.remove(owner);
        }
    }

    /// By how much the queues of a token may grow: up to four fifths of what the others leave.
    fn owner_room(&self, owner: Option<&TokenId>, size: fn(&Sizes) -> u64, max: u64) -> u64 {
        let free = max.saturating_sub(size(&self.all));
        owner.map_or(free, |owner| limit_share::room(self.by_owner.get(owner).map_or(0, size), free))
    }

    /// By how much a queue may grow: up to half of what the others leave, and always up to an equal part of the limit. So
    /// all queues together stay below twice the limit.
    fn queue_room(&self, queue: &Queue, size: fn(&Sizes) -> u64, max: u64, level: FeatureLevel) -> u64 {
        if level < FeatureLevel::LIMIT_SHARES || deliberate_bugs::makes(DeliberateBug::QueuesShareOneLimit) {
            return max.saturating_sub(size(&self.all));
        }
        let free = self.owner_room(queue.owner.as_ref(), size, max);
        let own = size(&Sizes::of(queue));
        let guaranteed = max.div_ceil(limits::QUEUES_MAX as u64);
        (free.saturating_sub(own) / 2).max(guaranteed.saturating_sub(own))
    }
}

impl Queues {
    /// The number of messages by which the runs of a queue may grow.
    pub(crate) fn room(&self, queue: &Queue, unfinished_max: u64, level: FeatureLevel) -> u64 {
        let max = Threshold::UnfinishedMessages.of(limits::UNFINISHED_MESSAGES_MAX);
        let in_cluster = self.usage.queue_room(queue, |sizes| sizes.unfinished, max, level);
        unfinished_max.saturating_sub(queue.runs.active_messages()).min(in_cluster)
    }

    pub(super) fn kept_max(&self, queue: &Queue) -> u64 {
        let room = self.usage.queue_room(
            queue,
            |sizes| sizes.kept,
            Threshold::AllKeptMessages.of(ALL_KEPT_MAX),
            FeatureLevel::LIMIT_SHARES,
        );
        Threshold::KeptMessages.of(QUEUE_KEPT_MAX).min(queue.kept.messages() + room)
    }

    pub(super) fn error_bytes_max(&self, queue: &Queue) -> u64 {
        let room = self.usage.queue_room(
            queue,
            |sizes| sizes.error_bytes,
            Threshold::AllErrorBytes.of(ALL_ERRORS_BYTES_MAX),
            FeatureLevel::LIMIT_SHARES,
        );
        Threshold::ErrorBytes.of(QUEUE_ERRORS_BYTES_MAX).min(queue.errors.bytes() + room)
    }

    pub(super) fn bitmaps_max(&self, queue: &Queue) -> u64 {
        let room =
            self.usage.queue_room(queue, |sizes| sizes.bitmaps, ALL_BITMAPS_MAX, FeatureLevel::JOB_ENDINGS);
        Threshold::Bitmaps.of(QUEUE_BITMAPS_MAX).min(queue.endings.len() + room)
    }

    pub(super) fn copies_max(&self, queue: &Queue) -> u64 {
        let room =
            self.usage.queue_room(queue, |sizes| sizes.copies, ALL_COPIES_MAX, FeatureLevel::JOB_IDENTITY);
        Threshold::Copies.of(QUEUE_COPIES_MAX).min(queue.copies.len() + room)
    }

    /// Checks the number of partitions in the new floor of a queue.
    pub(super) fn check_floor(&self, queue: &Queue, partitions: u64) -> Result<(), Problem> {
        let room = self.usage.queue_room(
            queue,
            |sizes| sizes.floors,
            limits::QUEUE_PARTITIONS_MAX,
            FeatureLevel::QUEUES_OWN_LETTERS,
        );
        let max = queue.floor.partitions() + room;
        at_most(
            ErrorCode::InvalidValue,
            "partitions in the dead-letter topics of all queues",
            partitions,
            max,
        )
    }

    pub(super) fn check_new_queue(&self, owner: Option<&TokenId>) -> Result<(), Problem> {
        let (used, max) = (self.usage.all.queues, limits::QUEUES_MAX as u64);
        let room = self.usage.owner_room(owner, |sizes| sizes.queues, max);
        at_most(ErrorCode::InvalidValue, "queues", used + 1, used + room)
    }

    pub(super) fn check_new_member(&self, queue: &Queue, level: FeatureLevel) -> Result<(), Problem> {
        let (members, max) = (queue.members.len() as u64 + 1, limits::GROUP_MEMBERS_MAX as u64);
        at_most(ErrorCode::TooManyRequests, "members in the queue", members, max)
            .map_err(|problem| problem.with_reason(Reason::GroupFull))?;
        let (used, max) = (self.usage.all.members, limits::MEMBERS_MAX as u64);
        let room = self.usage.queue_room(queue, |sizes| sizes.members, max, level);
        at_most(ErrorCode::TooManyRequests, "members in all queues", used + 1, used + room)
    }

    /// Checks that a queue may get a topic, before its partitions are added. A token may have four fifths of the queues of
    /// a topic.
    pub(super) fn check_new_topic(
        &self,
        topics: &Topics,
        queue: &Queue,
        topic: &TopicName,
    ) -> Result<(), Problem> {
        let partitions = partition_count(topics, topic);
        check_queue_size(queue, partitions)?;
        let max =
            (limits::TOPIC_QUEUE_PARTITIONS_MAX / partitions.max(1)).min(limits::TOPIC_QUEUES_MAX as u64);
        check_topic_queues(topic, self.of_topic(topic).count(), max)?;
        let owned = self.of_topic(topic).filter(|other| other.owner.is_some() && other.owner == queue.owner);
        check_topic_queues(topic, owned.count(), max - max / 5)
    }

    /// Checks the changed copy of a queue.
    pub(super) fn check_changed(&self, name: &GroupName, queue: &Queue) -> Result<(), Problem> {
        for topic in queue.topics.keys() {
            let others = self
                .by_topic
                .get(topic)
                .map_or(0, |queues| queues.len() - usize::from(queues.contains(name)));
            check_topic_queues(topic, others, limits::TOPIC_QUEUES_MAX as u64)?;
        }
        let before = self.by_name.get(name).map_or(0, |known| known.partitions_with_removed());
        let added = queue.partitions_with_removed().saturating_sub(before);
        self.check_new_partitions(queue.owner.as_ref(), added as u64)
    }

    /// Checks that the queues of a topic have room for this number of its partitions.
    pub(crate) fn check_growth(
        &self,
        topics: &Topics,
        level: FeatureLevel,
        topic: &TopicName,
        partitions: u32,
    ) -> Result<(), Problem> {
        let added = u64::from(partitions).saturating_sub(partition_count(topics, topic));
        let queues = self.of_topic(topic).count() as u64;
        self.check_new_partitions(None, added * queues)?;
        if added == 0 || level < FeatureLevel::LIMIT_SHARES {
            return Ok(());
        }
        for queue in self.of_topic(topic) {
            check_queue_size(queue, added)?;
            self.check_new_partitions(queue.owner.as_ref(), added * queues)?;
        }
        let (wanted, max) = (u64::from(partitions) * queues, limits::TOPIC_QUEUE_PARTITIONS_MAX);
        at_most(ErrorCode::InvalidValue, "partitions of the topic in all its queues", wanted, max)
    }

    fn check_new_partitions(&self, owner: Option<&TokenId>, added: u64) -> Result<(), Problem> {
        if added == 0 {
            return Ok(());
        }
        let (used, max) = (self.usage.all.partitions, limits::QUEUE_PARTITIONS_MAX);
        let room = self.usage.owner_room(owner, |sizes| sizes.partitions, max);
        at_most(ErrorCode::InvalidValue, "partitions in all queues", used + added, max.min(used + room))
    }

    pub(crate) fn of_topic(&self, topic: &TopicName) -> impl Iterator<Item = &Queue> {
        self.by_topic.get(topic).into_iter().flatten().filter_map(|name| self.get(name).ok())
    }
}

fn check_queue_size(queue: &Queue, added: u64) -> Result<(), Problem> {
    let wanted = queue.positions.len() as u64 + added;
    at_most(ErrorCode::InvalidValue, "partitions in a queue", wanted, limits::PARTITIONS_PER_QUEUE_MAX)
}

fn check_topic_queues(topic: &TopicName, others: usize, max: u64) -> Result<(), Problem> {
    at_most(ErrorCode::InvalidValue, "queues of the topic", others as u64 + 1, max)
        .map_err(|problem| problem.with(|facts| facts.topic = Some(topic.to_string())))
}

fn partition_count(topics: &Topics, name: &TopicName) -> u64 {
    topics.by_name.get(name).and_then(|id| topics.get(*id)).map_or(0, |topic| topic.partition_count().into())
}
