//! The state of the only client. The other modules add its operations and checks.

use std::rc::Rc;

use super::cluster::Cluster;
use super::model::{KEYS, Model};
use crate::random::SplitMix;
use crate::scenario::conservation::Conservation;

pub(super) struct User {
    pub(super) plan: Conservation,
    pub(super) cluster: Rc<Cluster>,
    pub(super) model: Model,
    pub(super) random: SplitMix,
}

impl User {
    pub(super) fn new(plan: Conservation, cluster: Rc<Cluster>) -> Self {
        Self { model: Model::new(&plan), random: SplitMix(plan.seed ^ 0x05e2), plan, cluster }
    }

    /// The key of a random record of a topic, if it has any.
    pub(super) fn draw_used_key(&mut self, topic: &str) -> &'static str {
        let records = &self.model.topics[topic].records;
        records.get(self.random.index(records.len())).map_or(KEYS[0], |record| record.key)
    }

    pub(super) fn count(&self, event: &'static str) {
        self.cluster.recorder.count(event);
    }
}
