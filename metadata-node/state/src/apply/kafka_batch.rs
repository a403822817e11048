//! Decides the batch of an idempotent Kafka producer, with the rule in `producer/kafka/linked.rs`.
//!
//! Design: `docs/dev/design/kafka-producers.md`.

mod unlinked;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_rpc::{BatchLink, UnitOutcome};

use self::unlinked::interruption_before;
use super::State;
use crate::deliberate_bugs::{self, DeliberateBug};
use crate::feature_level::FeatureLevel;
use crate::log::topic::Topic;
use crate::producer::kafka::{Batch, LinkedBatch, Verdict};

impl State {
    /// Refuses a batch of an earlier epoch; returns the first answer to one that its topic has stored.
    pub(super) fn recall_batch(&self, batch: Batch<'_>) -> Result<Option<UnitOutcome>, Problem> {
        batch.check_epoch()?;
        let Some(link) = batch.link else { return Ok(self.recall_unlinked(batch)) };

        // A frontend may still use the id of a deleted topic for a batch that is meant for its successor.
        let Some(topic) = self.topics.live(batch.slice.topic) else { return Ok(None) };
        match self.verdict(topic, batch, link) {
            Verdict::Duplicate(offset) => Ok(Some(self.kafka_producers.duplicate(batch, offset))),
            Verdict::Store | Verdict::Gap | Verdict::Unconfirmed(_) => Ok(None),
        }
    }

    /// Checks the sequence of a batch that is no duplicate, and that there is room for it.
    pub(super) fn check_batch(&self, level: FeatureLevel, batch: Batch<'_>) -> Result<(), Problem> {
        let topic = self.topics.of_unit(batch.slice.topic)?;
        let Some(link) = batch.link else { return self.check_unlinked(level, topic, batch) };

        let verdict = self.verdict(topic, batch, link);
        if let Verdict::Unconfirmed(end) = verdict {
            return Err(Problem::of(ErrorCode::SequenceGap).with(|facts| facts.next_offset = Some(end)));
        }
        if verdict != Verdict::Store && !deliberate_bugs::makes(DeliberateBug::AcceptBatchGaps) {
            let detail = format_args!(
                "batch of producer {} out of sequence: restart the producer, unless it raises its epoch",
                batch.stamp.producer
            );
            return Err(Problem::new(ErrorCode::SequenceGap, detail));
        }
        self.kafka_producers.check_room(batch, level, &self.settings.typed)
    }

    fn verdict(&self, topic: &Topic, batch: Batch<'_>, link: BatchLink) -> Verdict {
        let Batch { stamp, slice, known, .. } = batch;
        let is_interrupted = interruption_before(topic, batch).is_some();
        let may_have_others = if known.is_some() {
            is_interrupted || self.may_follow_loss(stamp, slice)
        } else {
            let named = topic.interruption.as_ref().map_or(topic.created, |interruption| interruption.time);
            !self.kafka_producers.has_sent_nothing(stamp.producer, named, FeatureLevel::BATCH_LINKS)
        };

        // Clients number their batches by the name of a topic.
        let known = known.filter(|known| !topic.precedes_rename(slice.partition, known.newest_offset()));
        let linked = LinkedBatch {
            epoch: stamp.epoch,
            first: stamp.sequence.unsigned_abs(),
            records: slice.records,
            link,
            known,
            may_have_others,
            matches_unhashed: !is_interrupted || self.is_retry(batch),
        };
        linked.verdict()
    }
}
