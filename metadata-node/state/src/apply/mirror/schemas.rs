//! Keeps the schema ids of this cluster apart from those of a source. No fence stops the source's registry, and copied
//! records name its ids.

use carnax_core::id::SchemaId;
use carnax_core::limits;
use carnax_core::record::key_hash;
use carnax_rpc::mirror::{MirrorId, OWN_SCHEMA_IDS_FROM};

use crate::feature_level::FeatureLevel;
use crate::log::segment::Moment;
use crate::state::State;

/// The source may have an own range too, so each cluster chooses one by its id.
const RANGES: u32 = 10_000;
const RANGE_IDS: u32 = 100_000;
const _: () = assert!(OWN_SCHEMA_IDS_FROM + RANGES * RANGE_IDS < limits::SCHEMA_NUMBER_MAX);

impl State {
    /// The id above which new ones are assigned, because a mirror copies records without their schemas.
    pub(in crate::apply) fn schema_id_floor(&self, at: Moment) -> SchemaId {
        let has_unknown_ids = self.mirrors.by_id.values().any(|mirror| !mirror.options.schemas);
        match &self.cluster {
            Some(cluster) if has_unknown_ids && at.level >= FeatureLevel::MIRROR_SCHEMA_IDS => {
                let range = u32::try_from(key_hash(0, &cluster.id.to_bytes()) % u128::from(RANGES));
                SchemaId(OWN_SCHEMA_IDS_FROM + range.expect("the remainder is small") * RANGE_IDS)
            }
            _ => SchemaId(0),
        }
    }

    /// Before a topic stops following. With the last one, the registry opens.
    pub(super) fn skip_schema_ids(&mut self, id: MirrorId) {
        if self.mirrors.by_id[&id].options.schemas && self.mirrors.unpromoted(id) == 1 {
            self.skip_next_ids();
        }
    }

    /// Before the deletion of a mirror, whose records stay.
    pub(super) fn leave_schema_ids(&mut self, at: Moment, id: MirrorId) {
        let Some(mirror) = self.mirrors.by_id.get(&id) else { return };
        if at.level >= FeatureLevel::MIRROR_SCHEMA_IDS
            && mirror.options.schemas
            && self.mirrors.unpromoted(id) > 0
        {
            self.skip_next_ids();
        }
        self.registry.head.last_id = self.registry.head.last_id.max(self.schema_id_floor(at));
    }

    fn skip_next_ids(&mut self) {
        let last = &mut self.registry.head.last_id;
        last.0 = last.0.saturating_add(limits::SCHEMA_IDS_SKIPPED);
    }
}
