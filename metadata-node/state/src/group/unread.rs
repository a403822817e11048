//! Offsets of topics to which a running group no longer subscribes. They can be deleted, and they expire once the log start has
//! passed them. Otherwise they would stay for as long as the group has members.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::id::TopicId;
use carnax_core::name::{GroupName, MemberId};
use carnax_core::time::Timestamp;
use carnax_rpc::{CommittedNow, OffsetCommit};

use super::expiry::is_offset_kept;
use super::{Group, Groups};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::log::topic::Topics;

/// A group is checked for expired offsets once in each such period of log time.
const CHECK_PERIOD_MILLIS: i64 = 10 * 60 * 1_000;

impl Group {
    /// The topics in `candidates` to which no member subscribes. None if the subscriptions of classic members are unknown.
    pub(super) fn unread_topics(
        &self,
        topics: &Topics,
        candidates: impl Iterator<Item = TopicId>,
    ) -> BTreeSet<TopicId> {
        let mut names = self.classic.as_ref().map(|classic| classic.subscribed()).unwrap_or_default();
        if self.classic.is_some() && names.is_empty() {
            return BTreeSet::new();
        }
        let subscriptions = || self.members.values().map(|member| &member.subscription);
        names.extend(subscriptions().flat_map(|subscription| &subscription.topics).map(|name| name.as_str()));
        let patterns: BTreeSet<_> = subscriptions().flat_map(|subscription| &subscription.patterns).collect();
        let is_read =
            |name: &str| names.contains(name) || patterns.iter().any(|pattern| pattern.matches(name));
        let mut unread: BTreeSet<TopicId> = candidates.collect();
        unread.retain(|id| topics.live(*id).is_some_and(|topic| !is_read(topic.name.as_str())));
        unread
    }
}

impl Groups {
    /// Removes the expired offsets of unread topics, before an offset commit of a Kafka client.
    pub(super) fn expire_unread(
        &mut self,
        topics: &Topics,
        at: Moment,
        retention: Duration,
        name: &GroupName,
        committer: &MemberId,
    ) {
        let Some(group) = self.by_name.get(name) else { return };
        let is_kafka = group.members.get(committer).is_none_or(|member| member.kafka.is_some());
        let is_due = !is_same_period(at.time, group.last_active);
        if at.level < FeatureLevel::KAFKA_GROUP_RULES
            || !is_kafka
            || !is_due
            || group.is_classic_rebalancing()
        {
            return;
        }
        let old = group.offsets.after(None).filter(|(on, committed)| {
            at.time.since(committed.at) >= retention
                && !is_offset_kept(topics, at.level, *on, committed.offset)
        });
        let old: Vec<_> = old.map(|(on, _)| on).collect();
        if old.is_empty() {
            return;
        }
        let unread = group.unread_topics(topics, old.iter().map(|on| on.topic));
        let removal =
            |on| OffsetCommit { on, offset: None, from: CommittedNow::Any, metadata: String::new() };
        // From the end, so that no removal moves the rest of a list.
        let expired: Vec<_> =
            old.into_iter().rev().filter(|on| unread.contains(&on.topic)).map(removal).collect();
        self.move_offsets(at, name, &expired);
    }
}

/// Whether two times share a check for expired offsets.
pub(super) fn is_same_period(first: Timestamp, second: Timestamp) -> bool {
    first.millis() / CHECK_PERIOD_MILLIS == second.millis() / CHECK_PERIOD_MILLIS
}
