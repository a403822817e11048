//! The properties of topics that appends depend on.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::{Mutex, PoisonError};

use carnax_core::id::TopicId;
use carnax_core::topic::TopicName;

/// The cache is cleared when it is full.
const CACHED_ROUTES_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) topic_id: TopicId,
    pub(crate) partition_count: u32,
    pub(crate) batch_bytes_max: usize,
    pub(crate) can_schedule: bool,
    /// How many concurrent requests of a producer the frontend keeps in order. Only Lambda functions state a limit.
    pub(crate) in_flight_max: Option<NonZeroUsize>,
    /// The size of the batches in a request, if the frontend states a limit.
    pub(crate) append_bytes_max: Option<NonZeroUsize>,
}

/// Whether a topic once had fewer partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Growth {
    Grown,
    Unchanged,
    Unknown,
}

/// Routes can be outdated. Requests therefore carry the topic id and the partition count, so that the server can reject
/// them.
#[derive(Debug, Default)]
pub(crate) struct RouteCache {
    routes: Mutex<BTreeMap<TopicName, Route>>,
    /// By topic id and partition count.
    growth: Mutex<BTreeMap<(TopicId, u32), Growth>>,
}

impl RouteCache {
    pub(crate) fn get(&self, topic: &TopicName) -> Option<Route> {
        get(&self.routes, topic)
    }

    pub(crate) fn insert(&self, topic: TopicName, route: Route) {
        insert(&self.routes, topic, route);
    }

    pub(crate) fn growth(&self, route: &Route) -> Option<Growth> {
        get(&self.growth, &(route.topic_id, route.partition_count))
    }

    pub(crate) fn set_growth(&self, route: &Route, growth: Growth) {
        insert(&self.growth, (route.topic_id, route.partition_count), growth);
    }
}

fn get<K: Ord, V: Copy>(cache: &Mutex<BTreeMap<K, V>>, key: &K) -> Option<V> {
    cache.lock().unwrap_or_else(PoisonError::into_inner).get(key).copied()
}

fn insert<K: Ord, V>(cache: &Mutex<BTreeMap<K, V>>, key: K, value: V) {
    let mut entries = cache.lock().unwrap_or_else(PoisonError::into_inner);
    if entries.len() >= CACHED_ROUTES_MAX {
        entries.clear();
    }
    entries.insert(key, value);
}
