//! Members of queues. They own nothing: they add topics, and prevent resets and the deletion of their queue.
//!
//! Design: `docs/dev/design/share-groups.md`.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_rpc::{AssignedTopic, JoinQueue, MemberAssignment, QueueMemberDescription, QueueStart};

use super::access::Edit;
use super::admin::check_topic_count;
use super::{Queue, Queues};
use crate::group_limits::{check_client, check_session_timeout, unknown_member};
use crate::log::topic::Topics;

/// The epoch of all members: there is nothing to fence.
pub(crate) const QUEUE_MEMBER_EPOCH: u32 = 1;

impl Queues {
    pub(crate) fn join(&mut self, edit: &Edit<'_>, request: &JoinQueue) -> Result<MemberAssignment, Problem> {
        let topics = edit.topics;
        let JoinQueue { queue: name, member: id, .. } = request;
        let member = describe(request)?;
        if let Some(epoch) = request.epoch {
            self.assignment(topics, name, id, epoch)?;
        }
        let mut queue = self.open(edit, name)?;
        if !queue.members.contains_key(id) {
            self.check_new_member(&queue, edit.at.level)?;
        }
        let known_topics = queue.topics.len();
        for topic in &member.topics {
            self.add_implicit(edit, &mut queue, topic)?;
        }
        let former = queue.members.insert(id.clone(), Arc::new(member));
        if self.by_name.contains_key(name) && queue.topics.len() == known_topics {
            self.change_known(name, |known| *known = queue);
        } else {
            self.store(name, queue)?;
        }
        if let Some(former) = former {
            self.unsubscribed(topics, name, &former);
        }
        self.assignment(topics, name, id, QUEUE_MEMBER_EPOCH)
    }

    /// Returns whether it was a member.
    pub(crate) fn leave(&mut self, topics: &Topics, name: &GroupName, id: &MemberId) -> bool {
        let Ok(Some(former)) = self.change(name, |queue| queue.members.remove(id)) else { return false };
        self.unsubscribed(topics, name, &former);
        true
    }

    /// Removes the topics that the end of a subscription has [abandoned](Queue::abandoned).
    fn unsubscribed(&mut self, topics: &Topics, name: &GroupName, former: &QueueMemberDescription) {
        let Ok(queue) = self.get(name) else { return };
        let abandoned = queue.abandoned(topics, &former.topics);
        if !abandoned.is_empty() {
            let mut queue = queue.clone();
            abandoned.iter().for_each(|topic| queue.remove_topic(topic));
            self.insert(name, queue);
            self.raise_version(name);
        }
    }

    /// All partitions of the topics of a member.
    pub(crate) fn assignment(
        &self,
        topics: &Topics,
        name: &GroupName,
        id: &MemberId,
        epoch: u32,
    ) -> Result<MemberAssignment, Problem> {
        let queue = self.by_name.get(name).ok_or_else(|| unknown_member(id))?;
        let member = queue.members.get(id).ok_or_else(|| unknown_member(id))?;
        if epoch != member.epoch {
            return Err(Problem::of(ErrorCode::Fenced).with(|facts| {
                facts.expected = Some(epoch.to_string());
                facts.actual = Some(member.epoch.to_string());
            }));
        }
        let assigned = |topic: &TopicName| {
            let topic_id = *topics.by_name.get(topic)?;
            let partitions = (0..topics.get(topic_id)?.partition_count()).map(PartitionIndex).collect();
            Some(AssignedTopic { topic: topic.clone(), topic_id, partitions })
        };
        let interval = u64::try_from(limits::HEARTBEAT_INTERVAL_MAX.as_millis()).unwrap_or(u64::MAX);
        Ok(MemberAssignment {
            epoch,
            assignment_epoch: queue.version,
            partitions: member.topics.iter().filter_map(assigned).collect(),
            heartbeat_interval_millis: interval.min(member.session_timeout_millis / 3),
            session_timeout_millis: member.session_timeout_millis,
        })
    }
}

impl Queue {
    /// The implicit topics without a subscriber whose removal loses nothing: they do not exist, or are unread beside the
    /// topics of the definition. Other positions stay, because a consumer that restarts must continue there.
    pub(super) fn abandoned<'a>(
        &self,
        topics: &Topics,
        candidates: impl IntoIterator<Item = &'a TopicName>,
    ) -> Vec<TopicName> {
        let is_defined = self.implicit.len() < self.topics.len();
        let is_unread = |on: TopicPartition| {
            self.start == QueueStart::Earliest
                && !self.endings.has_bitmaps(on)
                && self.moved.first_offset(on).is_none()
                && self
                    .locate(topics, on)
                    .is_some_and(|(position, partition)| position.next == partition.log_start)
        };
        let is_abandoned = |topic: &TopicName| {
            self.implicit.contains(topic)
                && !self.is_subscribed(topic)
                && self.bookmarked_topics(topic).is_empty()
                && topics
                    .by_name
                    .get(topic)
                    .is_none_or(|id| is_defined && self.partitions_of(*id).all(is_unread))
        };
        candidates.into_iter().filter(|topic| is_abandoned(topic)).cloned().collect()
    }
}

/// Checks a member that joins.
fn describe(request: &JoinQueue) -> Result<QueueMemberDescription, Problem> {
    let JoinQueue { member, client, host, rack, topics, session_timeout_millis, .. } = request;
    check_session_timeout(*session_timeout_millis)?;
    [client, host].into_iter().chain(rack).try_for_each(|text| check_client(text))?;
    let mut topics = topics.clone();
    topics.sort();
    topics.dedup();
    check_topic_count(topics.len())?;
    Ok(QueueMemberDescription {
        member: member.clone(),
        epoch: QUEUE_MEMBER_EPOCH,
        client: client.clone(),
        host: host.clone(),
        rack: rack.clone(),
        topics,
        session_timeout_millis: *session_timeout_millis,
    })
}
