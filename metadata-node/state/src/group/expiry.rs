//! Expiry of groups without members. A group stays beyond its retention while it has an offset at which it can resume.
//!
//! Design: `docs/dev/design/group-expiry.md`.

use std::ops::Bound;
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Group, Groups};
use crate::budget::Budget;
use crate::feature_level::FeatureLevel;
use crate::log::topic::Topics;

/// Kept groups are checked again after this time, all at once, so that an idle cluster rarely writes an entry for them.
const ROUND_PERIOD: Duration = Duration::from_hours(24);

/// A pass over the groups without members, in the order of their last activity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpiryRound {
    /// The time at which the round kept its first group.
    pub(crate) started: Timestamp,
    /// The last activity and the name of the last group that it has kept.
    after: (Timestamp, GroupName),
}

impl Groups {
    /// Removes the groups that have had no members and offset commits for the retention time, unless they can resume.
    /// Pending offsets renew that time.
    pub(crate) fn expire(
        &mut self,
        topics: &Topics,
        level: FeatureLevel,
        now: Timestamp,
        retention: Duration,
    ) {
        if self.current_round(now).is_none() {
            self.expiry_round = None;
        }

        let mut budget = Budget::of(level);
        while let Some(name) = self.next_to_expire(now, retention).cloned()
            && let Some(group) = self.by_name.get(&name).cloned()
            && budget.spend(group.rows())
        {
            let mut offsets = group.offsets.after(None);
            if self.pending.has_group(&name) {
                self.put(&name, Group { last_active: now, ..(*group).clone() });
            } else if offsets.any(|(on, committed)| is_offset_kept(topics, level, on, committed.offset)) {
                let started = self.expiry_round.as_ref().map_or(now, |round| round.started);
                self.expiry_round = Some(ExpiryRound { started, after: (group.last_active, name) });
            } else {
                self.remove(&name);
            }
        }
    }

    /// Whether [`expire`](Self::expire) has something to do.
    pub(crate) fn due(&self, now: Timestamp, retention: Duration) -> bool {
        self.next_to_expire(now, retention).is_some()
    }

    fn next_to_expire(&self, now: Timestamp, retention: Duration) -> Option<&GroupName> {
        let from = self.current_round(now).map_or(Bound::Unbounded, |round| Bound::Excluded(&round.after));
        let mut unchecked = self.empty.range::<_, (Timestamp, GroupName)>((from, Bound::Unbounded));
        let (last_active, name) = unchecked.next()?;
        (now.since(*last_active) >= retention).then_some(name)
    }

    fn current_round(&self, now: Timestamp) -> Option<&ExpiryRound> {
        self.expiry_round.as_ref().filter(|round| now.since(round.started) < ROUND_PERIOD)
    }
}

/// Whether a committed offset stays beyond its retention.
///
/// Without it, a consumer that starts at the earliest record would read records again, and one that starts at the latest would
/// skip some. The latter includes an offset at the log start. A deleted topic counts until it is purged, because it can return.
pub(super) fn is_offset_kept(
    topics: &Topics,
    level: FeatureLevel,
    on: TopicPartition,
    offset: Offset,
) -> bool {
    let partition = topics.get(on.topic).and_then(|topic| topic.partition(on.partition).ok());
    level >= FeatureLevel::KEPT_OFFSETS && partition.is_some_and(|partition| offset >= partition.log_start)
}
