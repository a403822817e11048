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
    /// How many concurrent requests of a producer the frontend keeps in order. Only Lambda functions state a limit.
    pub(crate) in_flight_max: Option<NonZeroUsize>,
    /// The size of the batches in a request, if the frontend states a limit.
    pub(crate) append_bytes_max: Option<NonZeroUsize>,
}

/// Routes can be outdated. Requests therefore carry the topic id and the partition count, so that the server can reject
/// them.
#[derive(Debug, Default)]
pub(crate) struct RouteCache {
    routes: Mutex<BTreeMap<TopicName, Route>>,
}

impl RouteCache {
    pub(crate) fn get(&self, topic: &TopicName) -> Option<Route> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner).get(topic).copied()
    }

    pub(crate) fn insert(&self, topic: TopicName, route: Route) {
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        if routes.len() >= CACHED_ROUTES_MAX {
            routes.clear();
        }
        routes.insert(topic, route);
    }
}
