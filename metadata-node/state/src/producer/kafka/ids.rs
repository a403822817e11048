//! The ids of Kafka producers. Each incarnation has its own ids, so that a restored cluster reuses none of a lost tail.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{Incarnation, KafkaProducerId};
use carnax_core::problem::Problem;
use carnax_rpc::ClusterSettings;

use super::{KafkaProducer, KafkaProducers};
use crate::log::segment::Moment;

/// The number of ids of one incarnation.
const IDS: i64 = 1 << 40;

impl KafkaProducers {
    /// Assigns an id to a new producer, and stores it.
    pub(crate) fn open(
        &mut self,
        incarnation: Incarnation,
        settings: &ClusterSettings,
        at: Moment,
    ) -> Result<KafkaProducerId, Problem> {
        self.check_room_for_producer(settings, at.level)?;
        let id = self.assign_id(incarnation)?;
        self.start(id, settings, at);
        Ok(id)
    }

    pub(crate) fn assign_id(&mut self, incarnation: Incarnation) -> Result<KafkaProducerId, Problem> {
        let first = i64::try_from(incarnation.0).ok().and_then(|incarnation| incarnation.checked_mul(IDS));
        let id = first.map(|first| first.max(self.last_id.0.saturating_add(1)));
        let id = id.filter(|id| first.is_some_and(|first| id - first < IDS));
        self.last_id = id.map(KafkaProducerId).ok_or_else(|| {
            Problem::new(ErrorCode::Conflict, "this incarnation of the cluster has no more producer ids")
        })?;
        Ok(self.last_id)
    }

    /// Stores a producer that has sent no batch under its id or epoch. If there is no room, it stays unknown.
    pub(crate) fn start(&mut self, id: KafkaProducerId, settings: &ClusterSettings, at: Moment) {
        // A client may have used the id before it was assigned.
        self.remove(id);
        if self.check_room_for_producer(settings, at.level).is_ok() {
            self.make_room(settings);
            self.insert(id, KafkaProducer::new(at.time, at.time));
        }
    }
}

/// Whether an id was assigned before the restore that began an incarnation.
pub(crate) fn is_from_earlier_incarnation(id: KafkaProducerId, incarnation: Incarnation) -> bool {
    u64::try_from(id.0 / IDS).is_ok_and(|own| (1..incarnation.0).contains(&own))
}
