//! Decides units with a [once key](crate::producer::once).
//!
//! Design: `docs/dev/design/deduplication.md`.

use std::time::Duration;

use carnax_core::id::{MessageId, TopicId, TopicPartition};
use carnax_core::problem::Problem;
use carnax_rpc::{AppendedSlice, OnceKey, UnitCommit, UnitOutcome};

use super::State;
use super::unit::invalid;
use crate::budget::Budget;
use crate::limit_share::Holding;
use crate::log::segment::Moment;
use crate::producer::once::FirstRecord;
use crate::producer::remembered::full;

impl State {
    /// Returns the answer to the first unit with this key, unless its job was cancelled. Otherwise checks that there is room for the key.
    pub(super) fn check_once(&self, at: Moment, unit: &UnitCommit) -> Result<Option<UnitOutcome>, Problem> {
        let Some(once) = unit.once else { return Ok(None) };
        let topic = match &unit.slices[..] {
            [slice] if slice.records == 1 => slice.topic,
            _ => return Err(invalid("an append with once must have exactly one record")),
        };
        // A repeat succeeds without any effect, so it would drop these silently.
        let has_effects = unit.settlement.is_some() || unit.group.is_some() || unit.copy.is_some();
        if has_effects || unit.producer.is_some() || unit.batch.is_some() || unit.transaction.is_some() {
            return Err(invalid("once cannot be combined with ack, group offsets or a producer id"));
        }
        if !OnceKey::KEEP_MILLIS.contains(&once.keep_millis) {
            return Err(invalid("once_ms out of range"));
        }
        let known = self.once.get((topic, once.digest));
        let is_cancelled = |first: &FirstRecord| {
            let id = MessageId::new(TopicPartition { topic, partition: first.partition }, first.offset);
            self.groups.queues.is_cancelled_everywhere(&self.topics, id)
        };
        if let Some(first) = known.filter(|first| at.time < first.expires && !is_cancelled(first)) {
            let slice =
                AppendedSlice { topic, partition: first.partition, base_offset: first.offset, records: 1 };
            return Ok(Some(UnitOutcome::Duplicate { slices: vec![slice], append_time: first.append_time }));
        }
        let max = self.settings.typed.once_keys_max;
        if known.is_some() || (self.once.len() as u64) < max {
            return Ok(None);
        }
        let detail =
            format!("too many once keys: limit {max} (idempotency.once.max); raise it, or shorten once_ms");
        Err(full(&detail, max, self.once.next_expiry().map(|expires| expires.since(at.time))))
    }

    /// Stores the key of an accepted unit.
    pub(super) fn remember_once(&mut self, at: Moment, unit: &UnitCommit, slices: &[AppendedSlice]) {
        let (Some(once), [slice]) = (unit.once, slices) else { return };
        let due = unit.scheduled.iter().map(|(_, block)| block.latest()).fold(at.time, Ord::max);
        let first = FirstRecord {
            partition: slice.partition,
            offset: slice.base_offset,
            append_time: at.time,
            expires: due.saturating_add(Duration::from_millis(once.keep_millis)),
        };
        self.once.insert((slice.topic, once.digest), first);
        self.shares.changed.insert(Holding::OnceKeys(slice.topic));
    }

    /// Removes the keys of a purged topic, which could otherwise take up room for years.
    pub(super) fn remove_once_keys(&mut self, topic: TopicId, budget: &mut Budget) {
        while budget.left() > 0 && self.once.remove_one_of(topic) {
            budget.spend(1);
            self.shares.changed.insert(Holding::OnceKeys(topic));
        }
    }
}
