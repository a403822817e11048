//! Decides how the messages of SQS FIFO queues are remembered, from feature level 14 on. A queue can have any number of groups,
//! and SQS does not report the end of one.
//!
//! | the groups have | effect |
//! |---|---|
//! | more producers than are free | the groups that were idle for longest expire early, but not before an idempotency key would |
//! | their whole share of the producers | the messages of further groups are remembered by idempotency keys |
//!
//! A message may be delivered again after room was made. So the choice is made here, where both tables are seen at once.
//!
//! Design: `docs/dev/design/sqs-ingest.md`.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::name::ProducerId;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::UnitCommit;

use super::State;
use crate::feature_level::FeatureLevel;
use crate::producer::message_group::GroupMessage;

/// The groups with a refused message in a segment.
///
/// The messages of a group can go to different partitions, of which only one is full. If a later message were accepted, the
/// refused one would be out of order when it returns, or be dropped as a duplicate.
#[derive(Debug, Default)]
pub(super) struct RefusedGroups(BTreeSet<ProducerId>);

impl State {
    /// The unit with an idempotency key instead of its producer, if it is a message that is or has to be remembered by a key.
    /// `sealed` is the time of its segment.
    pub(super) fn keyed_message(
        &self,
        level: FeatureLevel,
        unit: &UnitCommit,
        sealed: Option<Timestamp>,
    ) -> Option<UnitCommit> {
        let message = GroupMessage::of(unit).filter(|_| level >= FeatureLevel::MESSAGE_GROUPS)?;
        let key = message.key(sealed)?;
        let has_producer = self.producers.get(&message.stamp.producer).is_some()
            || self.producers.has_room_for_group(self.settings.typed.producers_max);
        let is_keyed = !has_producer || self.keys.recall(&key) != Ok(None);
        is_keyed.then(|| UnitCommit { producer: None, idempotency: Some(key), ..unit.clone() })
    }

    /// For how long a group must have been idle to expire early. After the commit deadline, no earlier attempt can arrive.
    pub(super) fn group_idle_min(&self, level: FeatureLevel) -> Option<Duration> {
        let settings = &self.settings.typed;
        (level >= FeatureLevel::MESSAGE_GROUPS)
            .then(|| settings.idempotency_window.max(settings.commit_deadline))
    }
}

impl RefusedGroups {
    pub(super) fn add(&mut self, level: FeatureLevel, unit: &UnitCommit) {
        let message = GroupMessage::of(unit).filter(|_| level >= FeatureLevel::MESSAGE_GROUPS);
        self.0.extend(message.map(|message| message.stamp.producer.clone()));
    }

    pub(super) fn check(&self, unit: &UnitCommit) -> Result<(), Problem> {
        let follows_refusal = unit.producer.as_ref().is_some_and(|stamp| self.0.contains(&stamp.producer));
        if follows_refusal { Err(Problem::of(ErrorCode::Unavailable)) } else { Ok(()) }
    }
}
