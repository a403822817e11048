//! Route lookups for producers and atomic appends.

use std::num::NonZeroUsize;

use carnax_core::http::TopicResponse;
use carnax_core::limits;
use carnax_core::topic::{TopicConfig, TopicName};
use http::{HeaderMap, Method};
use serde::Deserialize;

use super::topic_request;
use crate::client::Client;
use crate::error::RequestError;
use crate::route::Route;

#[derive(Deserialize)]
struct Described {
    #[serde(flatten)]
    description: TopicResponse,
    #[serde(default)]
    can_schedule: bool,
}

impl Client {
    /// Fails unless the cluster schedules records. Version 0.3 would store their header, and deliver them at once.
    pub(crate) async fn check_scheduling(&self, topic: &TopicName) -> Result<(), RequestError> {
        let is_known = self.routes().get(topic).is_some_and(|route| route.can_schedule);
        if is_known || Box::pin(self.refresh_route(topic)).await?.can_schedule {
            return Ok(());
        }
        Err(RequestError::invalid("the cluster cannot schedule records before its upgrade"))
    }

    /// Returns the route of a topic, which may be outdated.
    pub(crate) async fn route(&self, topic: &TopicName) -> Result<Route, RequestError> {
        match self.routes().get(topic) {
            Some(route) => Ok(route),
            None => self.refresh_route(topic).await,
        }
    }

    /// Requests the current route of a topic and caches it.
    pub(crate) async fn refresh_route(&self, topic: &TopicName) -> Result<Route, RequestError> {
        let request = topic_request(Method::GET, topic.as_str(), "")?;
        let response = self.admin().send(&request, true).await?;
        let Described { description, can_schedule } = response.json()?;
        if description.partitions == 0 {
            return Err(RequestError::invalid("topic has no partitions"));
        }
        // Ignores other entries, because a newer server may have some that this version cannot parse.
        let entries =
            description.config.into_iter().filter(|(name, _)| name == "max.message.bytes").collect();
        let config = TopicConfig::from_entries(&entries).unwrap_or_default();
        let route = Route {
            can_schedule,
            topic_id: description.topic_id,
            partition_count: description.partitions,
            batch_bytes_max: usize::try_from(config.max_message_bytes).unwrap_or(limits::BATCH_BYTES_DEFAULT),
            in_flight_max: limit(&response.headers, "carnax-max-in-flight"),
            append_bytes_max: limit(&response.headers, "carnax-max-append-bytes"),
        };
        self.routes().insert(topic.clone(), route);
        Ok(route)
    }
}

fn limit(headers: &HeaderMap, name: &str) -> Option<NonZeroUsize> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
