//! The entries of the schema cache, each with the monotonic time at which it was queried.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::topic::TopicName;
use carnax_platform::cache::Cache;
use carnax_rpc::SchemaVersion;
use carnax_schema::SchemaId as FrameId;

use super::parsed::Registered;
use super::rules::ValueRules;

/// Maximum memory of schemas and rules together.
const BYTES_MAX: usize = 128 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct SchemaCache(Cache<Key, Entry>);

#[derive(PartialEq, Eq, Hash)]
enum Key {
    Schema(FrameId),
    Rules(TopicName),
}

enum Entry {
    Schema(Registered, Duration),
    Rules(Arc<ValueRules>, Duration),
}

impl SchemaCache {
    pub(super) fn schema(&mut self, id: FrameId) -> Option<(Registered, Duration)> {
        let Entry::Schema(schema, queried) = self.0.get(&Key::Schema(id))? else { return None };
        Some((schema.clone(), *queried))
    }

    pub(super) fn rules(&mut self, topic: &TopicName) -> Option<(Arc<ValueRules>, Duration)> {
        let Entry::Rules(rules, queried) = self.0.get(&Key::Rules(topic.clone()))? else { return None };
        Some((Arc::clone(rules), *queried))
    }

    pub(super) fn put_schema(&mut self, id: FrameId, schema: Registered, now: Duration) {
        let bytes = schema.bytes;
        self.0.insert(Key::Schema(id), Entry::Schema(schema, now), bytes);
    }

    pub(super) fn put_rules(&mut self, topic: &TopicName, rules: Arc<ValueRules>, now: Duration) {
        let bytes = rules.bytes();
        self.0.insert(Key::Rules(topic.clone()), Entry::Rules(rules, now), bytes);
    }

    /// Removes a deleted schema whose id an import has given to this version.
    pub(super) fn forget_replaced(&mut self, version: &SchemaVersion) {
        let id = FrameId::Id(version.id.0);
        if self.schema(id).is_some_and(|(known, _)| known.guid != version.guid) {
            self.0.remove(&Key::Schema(id));
        }
    }
}

impl Default for SchemaCache {
    fn default() -> Self {
        Self(Cache::new(BYTES_MAX))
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
        let mut cache = SchemaCache::default();
        for id in [1, 2, 1, 3, 3] {
            cache.put_schema(FrameId::Id(id), entry.clone(), Duration::ZERO);
        }
        assert_eq!([1, 2, 3].map(|id| cache.schema(FrameId::Id(id)).is_some()), [true, false, true]);
    }
}
