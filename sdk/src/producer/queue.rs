//! The queued records, and the selection of records for the next request. Pure: time and randomness are arguments.

mod in_order;

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use carnax_core::id::PartitionIndex;
use carnax_core::limits;
use carnax_core::partitioner::partition_of;
use carnax_core::time::Timestamp;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::delivery::Delivery;
use super::encode;
use super::error::ProduceError;
use super::pending::PendingRecord;
use super::settings::Settings;
use crate::record::Record;
use crate::route::Route;

/// The records of one request.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) partitions: BTreeMap<PartitionIndex, Vec<PendingRecord>>,
    /// Whether any partition depends on the partition count.
    pub(super) routed_by_key: bool,
    bytes: usize,
    bytes_max: usize,
    count: usize,
    count_max: usize,
    /// When its first record was accepted.
    accepted: Option<Instant>,
    /// The largest difference to the acceptance times of the others.
    age_difference_max: Duration,
}

impl Draft {
    fn new(settings: &Settings) -> Self {
        Self {
            partitions: BTreeMap::new(),
            routed_by_key: false,
            bytes: 0,
            bytes_max: settings.request_bytes,
            count: 0,
            count_max: usize::MAX,
            accepted: None,
            // A request has the deadline of its oldest record, so new records must not share one with old records.
            age_difference_max: settings.linger.max(settings.delivery_timeout / 16),
        }
    }

    /// Whether the request can include another record. It can always include a first one.
    fn has_space_for(&self, record: &PendingRecord) -> bool {
        let Some(accepted) = self.accepted else { return true };
        let age_difference = accepted.max(record.accepted) - accepted.min(record.accepted);
        self.bytes + record.batch_bytes <= self.bytes_max
            && self.count < self.count_max.min(record.request_records_max)
            && age_difference <= self.age_difference_max
    }

    fn push(&mut self, partition: PartitionIndex, record: PendingRecord) {
        self.bytes += record.batch_bytes;
        self.count += 1;
        self.count_max = self.count_max.min(record.request_records_max);
        self.accepted.get_or_insert(record.accepted);
        self.routed_by_key |= record.routed_by_key;
        self.partitions.entry(partition).or_default().push(record);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &PendingRecord> {
        self.partitions.values().flatten()
    }
}

/// A record with the values that the caller determines.
pub(super) struct AcceptedRecord {
    pub(super) record: Record,
    pub(super) timestamp: Timestamp,
    pub(super) memory_bytes: u32,
    pub(super) accepted: Instant,
    pub(super) random: u64,
}

pub(super) struct Queued {
    pub(super) delivery: Delivery,
    /// Whether the record starts a queue or fills a batch.
    pub(super) wakes_sender: bool,
}

#[derive(Debug, Default)]
struct Queue {
    records: VecDeque<PendingRecord>,
    bytes: usize,
    in_flight: usize,
}

impl Queue {
    fn push_back(&mut self, record: PendingRecord) {
        self.bytes += record.batch_bytes;
        self.records.push_back(record);
    }

    fn push_front(&mut self, record: PendingRecord) {
        self.bytes += record.batch_bytes;
        self.records.push_front(record);
    }

    fn pop_front_if(&mut self, condition: impl FnOnce(&PendingRecord) -> bool) -> Option<PendingRecord> {
        self.records.front().filter(|record| condition(record))?;
        let record = self.records.pop_front()?;
        self.bytes -= record.batch_bytes;
        Some(record)
    }
}

/// The partition for records without a key, until they fill a batch.
#[derive(Debug, Clone, Copy)]
struct StickyPartition {
    partition: PartitionIndex,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Queues {
    settings: Settings,
    route: Route,
    /// The partitions with queued records or requests in flight.
    queues: BTreeMap<PartitionIndex, Queue>,
    /// The oldest record of each request in flight, with the number of these requests.
    in_flight: BTreeMap<u64, usize>,
    sticky: Option<StickyPartition>,
    /// The first partition for the next request, so that all partitions get their turn.
    next_partition: PartitionIndex,
    next_number: u64,
    /// Records before this number do not linger.
    flush_before: u64,
    /// The number of callers that wait for memory.
    pub(super) memory_waiters: usize,
    /// The error for new records after the producer was closed.
    closed: Option<ProduceError>,
    /// Whether the partition count is outdated. Nothing is sent until it is known again.
    pub(super) is_route_stale: bool,
}

impl Queues {
    pub(super) fn new(settings: Settings, route: Route) -> Self {
        Self {
            settings,
            route,
            queues: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            sticky: None,
            next_partition: PartitionIndex(0),
            next_number: 0,
            flush_before: 0,
            memory_waiters: 0,
            closed: None,
            is_route_stale: false,
        }
    }

    pub(super) fn route(&self) -> Route {
        self.route
    }

    /// Uses a new limit for batches. A changed partition count is handled when the server rejects it.
    pub(super) fn set_batch_bytes_max(&mut self, bytes: usize) {
        self.route.batch_bytes_max = bytes;
    }

    pub(super) fn batch_bytes(&self) -> usize {
        self.settings.batch_bytes.min(self.route.batch_bytes_max)
    }

    /// Rejects new records. An earlier reason is kept.
    pub(super) fn close(&mut self) {
        self.closed.get_or_insert(ProduceError::Closed);
    }

    /// Rejects new records with this error.
    pub(super) fn close_with(&mut self, error: ProduceError) {
        self.closed = Some(error);
    }

    /// Ends the linger time of all queued records. Returns the number of the last accepted record, or none if all
    /// deliveries are complete.
    pub(super) fn flush(&mut self) -> Option<u64> {
        self.flush_before = self.next_number;
        self.oldest().map(|_| self.next_number - 1)
    }

    /// Returns the number of the oldest record whose delivery is not complete.
    pub(super) fn oldest(&self) -> Option<u64> {
        let queued = self.queues.values().filter_map(|queue| Some(queue.records.front()?.number)).min();
        let in_flight = self.in_flight.keys().next().copied();
        queued.into_iter().chain(in_flight).min()
    }

    pub(super) fn is_finished(&self) -> bool {
        self.closed.is_some() && self.oldest().is_none()
    }

    pub(super) fn push(&mut self, accepted: AcceptedRecord) -> Result<Queued, ProduceError> {
        if let Some(error) = &self.closed {
            return Err(error.clone());
        }
        let AcceptedRecord { record, timestamp, memory_bytes, accepted, random } = accepted;
        let record_bytes = encode::batch_bytes(&record);
        let partition = self.select_partition(&record, record_bytes, random)?;
        let (sender, receiver) = oneshot::channel();
        let pending = PendingRecord {
            number: self.next_number,
            accepted,
            batch_bytes: record_bytes,
            request_records_max: usize::MAX,
            memory_bytes,
            routed_by_key: record.partition.is_none() && record.key.is_some(),
            timestamp,
            key: record.key,
            value: record.value,
            headers: record.headers,
            possibly_stored: None,
            delivery: sender,
        };
        self.next_number += 1;
        let batch_bytes = self.batch_bytes();
        let queue = self.queues.entry(partition).or_default();
        let starts_queue = queue.records.is_empty();
        let was_full = queue.bytes >= batch_bytes;
        queue.push_back(pending);
        let fills_batch = !was_full && queue.bytes >= batch_bytes;
        Ok(Queued { delivery: Delivery(receiver), wakes_sender: starts_queue || fills_batch })
    }

    fn select_partition(
        &mut self,
        record: &Record,
        record_bytes: usize,
        random: u64,
    ) -> Result<PartitionIndex, ProduceError> {
        let count = self.route.partition_count;
        if let Some(partition) = record.partition {
            if partition.0 >= count {
                let reason = format!("partition {partition} not found: the topic has {count} partitions");
                return Err(ProduceError::Invalid { reason });
            }
            return Ok(partition);
        }
        if let Some(key) = &record.key {
            return Ok(partition_of(key, count));
        }
        let batch_bytes = self.batch_bytes();
        let mut sticky = self.sticky.filter(|sticky| sticky.bytes < batch_bytes).unwrap_or_else(|| {
            let partition = PartitionIndex(u32::try_from(random % u64::from(count)).unwrap_or(0));
            StickyPartition { partition, bytes: 0 }
        });
        sticky.bytes += record_bytes;
        self.sticky = Some(sticky);
        Ok(sticky.partition)
    }

    /// Removes the records of the next request from the queues: as many as fit, from each partition that is ready, or
    /// the oldest ones of all partitions if the producer stops at the first failure.
    pub(super) fn take_request(&mut self, now: Instant) -> Option<Draft> {
        if self.is_route_stale {
            return None;
        }
        let ready = self.ready_partitions(now);
        let draft = match self.settings.stop_at_failure {
            true if ready.is_empty() => return None,
            true => self.take_in_order(),
            false => self.take_from(ready),
        };
        let oldest = draft.records().map(|record| record.number).min()?;
        *self.in_flight.entry(oldest).or_default() += 1;
        Some(draft)
    }

    fn take_from(&mut self, ready: Vec<PartitionIndex>) -> Draft {
        let mut draft = Draft::new(&self.settings);
        let mut excluded = None;
        for partition in ready.into_iter().take(limits::UNIT_PARTITIONS_MAX) {
            let Some(queue) = self.queues.get_mut(&partition) else { continue };
            let mut is_included = false;
            while let Some(record) = queue.pop_front_if(|record| draft.has_space_for(record)) {
                draft.push(partition, record);
                is_included = true;
            }
            if !is_included {
                // The next request starts with it.
                excluded.get_or_insert(partition);
                continue;
            }
            queue.in_flight += 1;
            self.next_partition = PartitionIndex(partition.0.wrapping_add(1));
            // The next batch without keys should not wait for this request.
            self.sticky = self.sticky.filter(|sticky| sticky.partition != partition);
        }
        self.next_partition = excluded.unwrap_or(self.next_partition);
        draft
    }

    fn ready_partitions(&self, now: Instant) -> Vec<PartitionIndex> {
        let before = self.queues.range(..self.next_partition);
        let in_order = self.queues.range(self.next_partition..).chain(before);
        in_order.filter(|(_, queue)| self.is_ready(queue, now)).map(|(partition, _)| *partition).collect()
    }

    fn is_ready(&self, queue: &Queue, now: Instant) -> bool {
        let Some(front) = queue.records.front() else { return false };
        let skips_linger =
            self.closed.is_some() || self.memory_waiters > 0 || front.number < self.flush_before;
        let has_lingered = queue.bytes >= self.batch_bytes() || now >= front.accepted + self.settings.linger;
        queue.in_flight < self.settings.max_in_flight_per_partition && (skips_linger || has_lingered)
    }

    /// Removes the records whose delivery timeout has passed.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<PendingRecord> {
        let timeout = self.settings.delivery_timeout;
        let mut expired = Vec::new();
        for queue in self.queues.values_mut() {
            while let Some(record) = queue.pop_front_if(|record| now >= record.accepted + timeout) {
                expired.push(record);
            }
        }
        expired
    }

    /// Returns when the next record can be sent (if `can_send`) or expires.
    pub(super) fn next_event(&self, can_send: bool) -> Option<Instant> {
        let next_event = |queue: &Queue| {
            let accepted = queue.records.front()?.accepted;
            let can_send = can_send
                && !self.is_route_stale
                && queue.in_flight < self.settings.max_in_flight_per_partition;
            let expiry = self.settings.delivery_timeout;
            Some(accepted + if can_send { self.settings.linger.min(expiry) } else { expiry })
        };
        self.queues.values().filter_map(next_event).min()
    }

    /// Ends a request, so that its partitions can send again. `requeued` records go to the front of their queues.
    pub(super) fn end_request(
        &mut self,
        oldest: u64,
        partitions: &[PartitionIndex],
        requeued: BTreeMap<PartitionIndex, Vec<PendingRecord>>,
    ) {
        if let Some(count) = self.in_flight.get_mut(&oldest) {
            *count -= 1;
            if *count == 0 {
                self.in_flight.remove(&oldest);
            }
        }
        for (partition, records) in requeued {
            let queue = self.queues.entry(partition).or_default();
            for record in records.into_iter().rev() {
                queue.push_front(record);
            }
        }
        for partition in partitions {
            if let Some(queue) = self.queues.get_mut(partition) {
                queue.in_flight = queue.in_flight.saturating_sub(1);
            }
        }
        self.queues.retain(|_, queue| queue.in_flight > 0 || !queue.records.is_empty());
    }

    /// Moves keyed records to their partitions in the new route. No request may be in flight.
    ///
    /// All records stay in the order of acceptance, and therefore also those of each key.
    pub(super) fn reroute(&mut self, route: Route) {
        self.route = route;
        self.is_route_stale = false;
        self.sticky = None;
        for (partition, record) in self.take_all() {
            let partition = match &record.key {
                Some(key) if record.routed_by_key => partition_of(key, route.partition_count),
                _ => partition,
            };
            self.queues.entry(partition).or_default().push_back(record);
        }
    }

    /// Removes all queued records, in the order of acceptance.
    pub(super) fn take_all(&mut self) -> Vec<(PartitionIndex, PendingRecord)> {
        let mut all = Vec::new();
        for (partition, queue) in mem::take(&mut self.queues) {
            all.extend(queue.records.into_iter().map(|record| (partition, record)));
        }
        all.sort_by_key(|(_, record)| record.number);
        all
    }
}
