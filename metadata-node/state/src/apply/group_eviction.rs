//! Evicts the longest unused groups of a holder that is close to its [share](crate::limit_share) of a limit.
//!
//! The holders are the tokens, and all callers without a token together. The throw-away groups of one application thus do not
//! displace the quiet groups of another one.
//!
//! Design: `docs/dev/design/group-expiry.md`.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::name::{GroupName, TokenId};
use carnax_core::time::Timestamp;

use super::limit_share::Fill;
use crate::budget::Budget;
use crate::feature_level::FeatureLevel;
use crate::group::{EvictedGroup, Group};
use crate::limit_share::{self, Holding, Limit};
use crate::log::segment::Moment;
use crate::state::State;

/// The limits that groups without members can fill.
const LIMITS: [Limit; 3] = [Limit::Groups, Limit::Offsets, Limit::OffsetMetadataBytes];
/// The part of each limit that a holder can take between two evictions, without a refusal.
const HEADROOM_PERCENT: u64 = 1;
/// A group that was used within this time counts as running. Consumers that assign partitions themselves are no members, and
/// their unchanged commits are stored every 10 minutes.
const UNUSED_MIN: Duration = Duration::from_hours(1);

/// A limit, and the holders that lack headroom in it.
struct Shortage<'a> {
    limit: Limit,
    holders: BTreeSet<Option<&'a TokenId>>,
}

impl State {
    /// Evicts groups until all holders have their headroom, or the budget of an entry is spent.
    pub(super) fn evict_groups(&mut self, at: Moment) {
        let mut budget = Budget::of(at.level);
        let mut from = None;

        loop {
            // Expired groups may have made room, and each eviction does.
            self.count_shares(None);
            let Some(evicted) = self.next_eviction(at.level, at.time, from.as_ref()) else { return };
            let Some(group) = self.groups.by_name.get(&evicted.group) else { return };
            if !budget.spend(group.rows()) {
                return;
            }

            self.groups.remove(&evicted.group);
            from = Some((evicted.last_active, evicted.group.clone()));
            self.groups.evictions.add(evicted);
        }
    }

    /// Whether [`evict_groups`](Self::evict_groups) has something to do. It reads no group unless a holder lacks headroom.
    pub(super) fn is_group_eviction_due(&self, now: Timestamp) -> bool {
        self.feature_level().is_some_and(|level| self.next_eviction(level, now, None).is_some())
    }

    /// Returns the longest unused group whose eviction relieves a shortage of its holder. The search begins at `from`.
    fn next_eviction(
        &self,
        level: FeatureLevel,
        now: Timestamp,
        from: Option<&(Timestamp, GroupName)>,
    ) -> Option<EvictedGroup> {
        let shortages: Vec<_> = LIMITS.into_iter().filter_map(|limit| self.shortage(limit)).collect();
        if level < FeatureLevel::KEPT_OFFSETS || shortages.is_empty() {
            return None;
        }

        let deletion_time = self.deletion_time(now);
        let first = from.or(self.groups.empty.get_min())?;
        let empty = self.groups.empty.range(first.clone()..);
        let mut unused = empty.take_while(|(last_active, _)| deletion_time.since(*last_active) >= UNUSED_MIN);
        unused.find_map(|(last_active, name)| {
            let group = self.groups.by_name.get(name)?;
            let holder = self.shares.owner(&Holding::Group(name.clone()));
            let shortage = shortages.iter().find(|shortage| {
                shortage.holders.contains(&holder) && takes_part_of(group, shortage.limit)
            })?;
            (!self.groups.pending.has_group(name)).then(|| EvictedGroup {
                group: name.clone(),
                offsets: group.offsets.len(),
                last_active: *last_active,
                evicted: now,
                limit: self.fill(shortage.limit).name.to_owned(),
            })
        })
    }

    fn shortage(&self, limit: Limit) -> Option<Shortage<'_>> {
        let Fill { used, max, .. } = self.fill(limit);
        let headroom = max * HEADROOM_PERCENT / 100;
        let is_short = |own: u64| !limit_share::fits(own + headroom, used + headroom, max);
        if !is_short(used) {
            return None;
        }

        let of_tokens: u64 = self.shares.holders(limit).map(|(_, own)| own).sum();
        let tokens = self.shares.holders(limit).map(|(token, own)| (Some(token), own));
        let all = tokens.chain([(None, used.saturating_sub(of_tokens))]);
        let holders: BTreeSet<_> = all.filter(|(_, own)| is_short(*own)).map(|(holder, _)| holder).collect();
        (!holders.is_empty()).then_some(Shortage { limit, holders })
    }
}

fn takes_part_of(group: &Group, limit: Limit) -> bool {
    match limit {
        Limit::Offsets => group.offsets.len() > 0,
        Limit::OffsetMetadataBytes => group.offsets.metadata_bytes() > 0,
        _ => true,
    }
}
