//! The phases of a mirrored topic: `following ⇄ draining → promoted`. Force promotes from either.

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::mirror::{self, Fence, Phase};

use super::{TIMESTAMP_TYPE, at_most, require};
use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::mirror::Row;
use crate::state::State;

impl State {
    pub(super) fn check_drained(
        &self,
        id: TopicId,
        row: &Row,
        since: Timestamp,
        ends: &[Offset],
    ) -> Result<(), Problem> {
        check_draining(row, since)?;
        require(row.partitions.values().all(|partition| partition.stop.is_none()), "no stopped partition")?;
        let own = self.topics.of_unit(id)?.partitions.iter().map(|partition| &partition.end);
        require(own.eq(ends), "the ends of the source")
    }

    /// Promotes a topic. Only a forced promotion has a margin.
    pub(super) fn promote_topic(
        &mut self,
        at: Moment,
        id: TopicId,
        row: &mut Row,
        margin: Option<u32>,
    ) -> Result<(), Problem> {
        let ends: Vec<Offset> =
            self.topics.of_unit(id)?.partitions.iter().map(|partition| partition.end).collect();
        if let Some(kind) = row.topic.source_config.get(TIMESTAMP_TYPE).cloned() {
            self.alter_mirrored(at, &row.topic.name, None, [(TIMESTAMP_TYPE.to_owned(), Some(kind))].into())?;
        }
        // Equal ends do not prove equal records after a truncation.
        let has_diverged = row.partitions.values().any(|partition| match partition.stop {
            Some(mirror::Stop::Truncated) => true,
            Some(mirror::Stop::Replaced) => at.level >= FeatureLevel::MIRROR_POSITIONS,
            _ => false,
        });
        for (partition, &end) in (0..).map(PartitionIndex).zip(&ends) {
            let known = row.partition_mut(partition);
            let skipped = |margin: u32| {
                Offset(known.source_end).max(end).checked_add(margin.into()).unwrap_or(Offset::MAX)
            };
            let first_new = margin.map_or(end, skipped);
            (known.promoted, known.stop) = (Some((end, first_new)), None);
            if first_new > end {
                self.skip_offsets(at, TopicPartition { topic: id, partition }, first_new);
            }
        }
        let is_forced = margin.is_some();
        let origin = if has_diverged {
            mirror::NO_ORIGIN
        } else {
            mirror::origin(row.topic.source_id, ends.into_iter())
        };
        row.enter(Phase::Promoted { is_forced, origin }, at.time);
        if !is_forced {
            let topic = row.topic_mut();
            (topic.fence, topic.complete_at) = (Fence::Final(at.time), Some(at.time));
        }
        Ok(())
    }
}

pub(super) fn drain(at: Moment, row: &mut Row, needs_fence: bool) {
    if row.topic.phase == Phase::Following {
        row.enter(Phase::Draining { needs_fence }, at.time);
    }
}

pub(super) fn give_up(at: Moment, row: &mut Row, since: Timestamp, failure: &str) -> Result<(), Problem> {
    check_draining(row, since)?;
    at_most(failure.len(), mirror::TEXT_BYTES_MAX)?;
    row.enter(Phase::Following, at.time);
    row.topic_mut().failure = Some(failure.to_owned());
    Ok(())
}

/// Between two attempts, writes were forwarded, so the ends of an earlier one prove nothing.
fn check_draining(row: &Row, since: Timestamp) -> Result<(), Problem> {
    require(matches!(row.topic.phase, Phase::Draining { .. }) && row.topic.since == since, "the same phase")
}
