//! Routes and sends an atomic append.
//!
//! A request uses the cached routes of its topics. If they are outdated, it is routed and sent again with the same
//! idempotency key, so that at most one version is accepted.

use std::collections::BTreeMap;

use bytes::Bytes;
use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::http::{AppendHead, AtomicAppendResponse, header};
use carnax_core::id::{PartitionIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::name::IdempotencyKey;
use carnax_core::partitioner::partition_of;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use http::{HeaderName, Method};
use serde_json::json;

use super::appended::Appended;
use super::expiring_key::with_new_key;
use super::request::{Part, append_request};
use super::{AtomicAppend, Idempotency, TEST_RECEIPT, TopicRecord};
use crate::error::RequestError;
use crate::held_lease::OwnSettlement;
use crate::record::Record;
use crate::route::Route;
use crate::transport::{ApiRequest, ApiResponse, header_value, percent_encoded};

const ROUTING_ATTEMPTS_MAX: u32 = 5;

/// An accepted append, and what has decided the partitions of its records.
struct Sent {
    response: ApiResponse,
    routes: BTreeMap<TopicName, Route>,
    key: IdempotencyKey,
}

impl AtomicAppend {
    /// Sends the append, and repeats it until the outcome is known or the operation timeout of the client has passed.
    ///
    /// On success, all records are durable and readable through every frontend. The response has one result per
    /// partition, in order of topic and partition. If the future is dropped, the records may still be stored.
    ///
    /// # Errors
    /// `condition_failed`, with the [actual](RequestError::actual) value; `not_owner`, `unknown_member` and `fenced`
    /// for group offsets; `lease_lost` for acknowledgements; `topic_not_found`, `partition_not_found`; `body_mismatch`;
    /// `too_large`; `Invalid` for invalid arguments and for an append without records or acknowledgements; any other [`RequestError`].
    /// Nothing is stored, unless [side effects](RequestError::side_effects) are possible.
    pub async fn send(mut self) -> Result<AtomicAppendResponse, RequestError> {
        match self.send_and_settle().await? {
            Some(sent) => sent.response.json(),
            None => Ok(AtomicAppendResponse { results: Vec::new(), duplicate: false }),
        }
    }

    /// Like [`send`](Self::send), and returns the id that each record has as a job.
    ///
    /// # Errors
    /// Those of `send`.
    pub async fn send_with_ids(mut self) -> Result<Appended, RequestError> {
        let Some(Sent { response, routes, key }) = self.send_and_settle().await? else {
            return Ok(Appended { ids: Vec::new(), results: Vec::new(), duplicate: false });
        };
        let destinations = self.records.iter().map(|TopicRecord { topic, record }| {
            let route = &routes[topic];
            TopicPartition { topic: route.topic_id, partition: partition_for(record, route, &key) }
        });
        Appended::new(response.json()?, destinations)
            .ok_or_else(|| response.unexpected("results do not match the records"))
    }

    /// Sends nothing if the append would only acknowledge the messages of a test.
    async fn send_and_settle(&mut self) -> Result<Option<Sent>, RequestError> {
        if let Some(invalid) = self.invalid.take() {
            return Err(invalid);
        }
        if self.records.is_empty()
            && (self.ack.is_empty() || !self.conditions.is_empty() || self.group.is_some())
        {
            return Err(RequestError::invalid("append without records"));
        }
        self.ack.retain(|receipt| receipt != TEST_RECEIPT);
        if self.records.is_empty() && self.ack.is_empty() {
            return Ok(None);
        }
        let now = self.start_delays();
        let settlement = OwnSettlement::begin(&self.ack);
        let send = |key| Box::pin(self.route_and_send(key, now));
        let result = match &self.idempotency {
            Idempotency::Key(key) => send(key.clone()).await,
            Idempotency::RandomKey | Idempotency::GroupOffsets => with_new_key(&self.client, send).await,
        };
        settlement.end(result).map(Some)
    }

    /// Sends records of one topic, and fails with `stale_routing` instead of moving them to other partitions.
    pub(crate) async fn send_with_route(
        mut self,
        topic: &TopicName,
        route: Route,
    ) -> Result<(), RequestError> {
        let now = self.start_delays();
        let (append, routes) = (&self, &[(topic.clone(), route)].into());
        let send = |key| async move {
            let mut operation = append.client.operation(true);
            operation.handled_by_caller = Some(ErrorCode::StaleRouting);
            append.client.execute(&append.request(routes, &key, now)?, operation).await
        };
        with_new_key(&self.client, send).await?.json::<AtomicAppendResponse>().map(drop)
    }

    /// Returns the time of the append.
    fn start_delays(&mut self) -> Timestamp {
        let now = self.client.wall_time();
        self.records.iter_mut().for_each(|entry| entry.record.start_delay(|| now));
        now
    }

    async fn route_and_send(&self, key: IdempotencyKey, now: Timestamp) -> Result<Sent, RequestError> {
        let mut operation = self.client.operation(true);
        operation.handled_by_caller = Some(ErrorCode::StaleRouting);
        let mut routes = self.routes().await?;
        let mut side_effects = SideEffects::None;
        let mut attempt = 1;
        loop {
            let result = match self.request(&routes, &key, now) {
                Ok(request) => self.client.execute(&request, operation).await,
                Err(error) => Err(error),
            };
            let error = match result {
                Ok(response) => return Ok(Sent { response, routes, key }),
                Err(error) => error,
            };
            if error.side_effects() == SideEffects::Possible {
                side_effects = SideEffects::Possible;
            }
            // An earlier version of the request may have been accepted.
            let final_error = |error: RequestError| error.with_side_effects(side_effects);
            if !may_have_outdated_routes(&error) || attempt == ROUTING_ATTEMPTS_MAX {
                return Err(final_error(error));
            }
            match self.refresh_routes(&mut routes, &error, attempt).await {
                Ok(true) => attempt += 1,
                Err(failed) if !matches!(error, RequestError::Invalid { .. }) => {
                    return Err(final_error(failed));
                }
                Ok(false) | Err(_) => return Err(final_error(error)),
            }
        }
    }

    async fn routes(&self) -> Result<BTreeMap<TopicName, Route>, RequestError> {
        let mut routes = BTreeMap::new();
        for TopicRecord { topic, .. } in &self.records {
            if !routes.contains_key(topic) {
                routes.insert(topic.clone(), Box::pin(self.client.route(topic)).await?);
            }
        }
        Ok(routes)
    }

    /// Returns whether another attempt can succeed.
    async fn refresh_routes(
        &self,
        routes: &mut BTreeMap<TopicName, Route>,
        error: &RequestError,
        attempt: u32,
    ) -> Result<bool, RequestError> {
        let mut changed = false;
        for (topic, route) in routes.iter_mut() {
            let current = Box::pin(self.client.refresh_route(topic)).await?;
            changed |= current != *route;
            *route = current;
        }
        if changed {
            return Ok(true);
        }
        // The append is too large, or the outdated topic id is in a condition or a group offset of the caller.
        if !error.is(ErrorCode::StaleRouting) {
            return Ok(false);
        }
        tokio::time::sleep(self.client.backoff(attempt)).await;
        Ok(true)
    }

    fn request(
        &self,
        routes: &BTreeMap<TopicName, Route>,
        key: &IdempotencyKey,
        now: Timestamp,
    ) -> Result<ApiRequest, RequestError> {
        let mut parts: BTreeMap<(&TopicName, PartitionIndex), Part> = BTreeMap::new();
        for TopicRecord { topic, record } in &self.records {
            let route = &routes[topic];
            let partition = partition_for(record, route, key);
            let part = parts.entry((topic, partition)).or_insert_with(|| Part::new(*route, self.compression));
            part.push(record, now)?;
        }
        let count = parts.len();
        if count > limits::UNIT_PARTITIONS_MAX {
            let max = limits::UNIT_PARTITIONS_MAX;
            return Err(RequestError::invalid(format_args!("too many partitions: {count}, limit {max}")));
        }
        let mut head = AppendHead {
            parts: Vec::with_capacity(count),
            conditions: self.conditions.values().cloned().collect(),
            group: self.group.clone(),
        };
        let mut batches: Vec<Bytes> = Vec::with_capacity(count);
        for ((topic, partition), part) in parts {
            head.parts.push(part.head(topic, partition));
            batches.push(part.batches.finish());
        }
        let mut request = match count {
            0 => ApiRequest::new(Method::POST, "/v1/append")
                .json(&json!({ "records": [], "ack": self.ack }))?,
            _ => append_request(head, self.ack.clone(), &batches)?,
        };
        let once = self.once.iter().map(|key| format!("once={}", percent_encoded(key)));
        let once_ms = self.once_for.map(|duration| format!("once_ms={}", duration.as_millis()));
        let once_until = self.once_until_start.then(|| "once_until=start".to_owned());
        for (separator, parameter) in ['?', '&', '&'].into_iter().zip(once.chain(once_ms).chain(once_until)) {
            request.path = format!("{}{separator}{parameter}", request.path);
        }
        if let Some(queue) = &self.reader {
            request =
                request.header(HeaderName::from_static("carnax-queue"), header_value(percent_encoded(queue)));
        }
        if !matches!(self.idempotency, Idempotency::GroupOffsets) {
            request = request.header(HeaderName::from_static(header::IDEMPOTENCY_KEY), header_value(key));
        }
        Ok(request)
    }
}

/// Whether outdated routes can be the cause. An append is also invalid if a record exceeds a cached limit.
fn may_have_outdated_routes(error: &RequestError) -> bool {
    let codes = [ErrorCode::StaleRouting, ErrorCode::TopicRecreated, ErrorCode::TooLarge];
    matches!(error, RequestError::Invalid { .. }) || codes.into_iter().any(|code| error.is(code))
}

fn partition_for(record: &Record, route: &Route, key: &IdempotencyKey) -> PartitionIndex {
    match (record.partition, &record.key) {
        (Some(partition), _) => partition,
        (None, Some(key)) => partition_of(key, route.partition_count),
        // Spreads appends over the partitions, but does not change when the request is repeated.
        (None, None) => partition_of(key.as_str().as_bytes(), route.partition_count),
    }
}
