//! The entries of the schema cache, each with the monotonic time at which it was queried.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::topic::TopicName;
use carnax_rpc::SchemaVersion;
use carnax_schema::SchemaId as FrameId;

use super::parsed::Registered;
use super::rules::ValueRules;

/// The cache is cleared before its entries exceed this much memory.
const BYTES_MAX: usize = 128 * 1024 * 1024;

#[derive(Debug, Default)]
pub(super) struct Cache {
    schemas: BTreeMap<FrameId, (Registered, Duration)>,
    rules: BTreeMap<TopicName, (Arc<ValueRules>, Duration)>,
    bytes: usize,
}

impl Cache {
    pub(super) fn schema(&self, id: FrameId) -> Option<(Registered, Duration)> {
        self.schemas.get(&id).cloned()
    }

    pub(super) fn rules(&self, topic: &TopicName) -> Option<(Arc<ValueRules>, Duration)> {
        self.rules.get(topic).cloned()
    }

    pub(super) fn put_schema(&mut self, id: FrameId, schema: Registered, now: Duration) {
        self.remove_schema(id);
        self.reserve(schema.bytes);
        self.schemas.insert(id, (schema, now));
    }

    pub(super) fn put_rules(&mut self, topic: &TopicName, rules: Arc<ValueRules>, now: Duration) {
        self.bytes -= self.rules.remove(topic).map_or(0, |(former, _)| former.bytes());
        self.reserve(rules.bytes());
        self.rules.insert(topic.clone(), (rules, now));
    }

    /// Removes a deleted schema whose id an import has given to this version.
    pub(super) fn forget_replaced(&mut self, version: &SchemaVersion) {
        let id = FrameId::Id(version.id.0);
        if self.schemas.get(&id).is_some_and(|(known, _)| known.guid != version.guid) {
            self.remove_schema(id);
        }
    }

    fn remove_schema(&mut self, id: FrameId) {
        self.bytes -= self.schemas.remove(&id).map_or(0, |(former, _)| former.bytes);
    }

    fn reserve(&mut self, bytes: usize) {
        if self.bytes + bytes > BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += bytes;
    }
}

#[cfg(test)]
mod tests {
    use carnax_rpc::SchemaGuid;
    use carnax_schema::{Format, Schema};

    use super::*;

    #[test]
    fn the_size_is_limited_and_a_renewed_entry_counts_once() {
        let schema = Schema::parse(Format::Avro, "\"int\"", &[]).unwrap();
        let entry = Registered { id: 1, schema, guid: SchemaGuid(1), bytes: BYTES_MAX / 2 };
        let mut cache = Cache::default();
        for (id, entries) in [(1, 1), (2, 2), (2, 2), (1, 2), (3, 1)] {
            cache.put_schema(FrameId::Id(id), entry.clone(), Duration::ZERO);
            assert_eq!((cache.schemas.len(), cache.bytes), (entries, entries * entry.bytes));
        }
    }
}
