//! Reads the records of ranges of messages, and finds out what has become of each leased offset.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::record::Record;
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::{Budget, with_records};
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::schedule::delivery_time;
use carnax_rpc::{FetchFrom, FetchPlan, KeyHashes, LeasedRange, MessageRange, ReadableRange};
use futures::future::BoxFuture;

use crate::fetch::memory::MemoryPermit;
use crate::fetch::selected::{ReadLimits, Selected, Selection};
use crate::fetch::{Fetch, FetchRequest, Fetched};

/// After this time, a read returns what it has. A thousand messages can be in as many large batches.
pub(super) const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// Every leased offset is in exactly one of `partitions`, `holes`, `damaged` and `unread`.
#[derive(Debug, Default)]
pub struct LeasedRead {
    /// In the order of the leased ranges.
    pub partitions: Vec<LeasedRecords>,
    /// Offsets without records. A hole can reach beyond the lease.
    pub holes: Vec<MessageRange>,
    /// Messages that can never be read.
    pub damaged: Vec<MessageRange>,
    /// Messages that did not fit, or cannot be read at the moment.
    pub unread: Vec<MessageRange>,
    /// The first reason why messages could not be read.
    pub error: Option<Problem>,
    /// The reserved memory of all partitions.
    pub memory: Option<MemoryPermit>,
}

/// The leased messages of a partition with their batches.
#[derive(Debug)]
pub struct LeasedRecords {
    pub topic: Arc<Topic>,
    pub on: TopicPartition,
    /// Ascending and not empty. Each offset has a record.
    pub ranges: Vec<DeliveredRange>,
    /// The batches that have these records, ascending. Some are copies without the other records.
    pub fetched: Fetched,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveredRange {
    pub offsets: Range<Offset>,
    /// The number of deliveries, including this one.
    pub deliveries: u32,
}

/// Reads about `max_bytes` of the records of leased ranges. Those of each partition are adjacent and ascending.
///
/// # Errors
/// Errors that concern all partitions: a failed metadata query, or no memory.
pub fn read_leased<'a>(
    fetch: &'a Fetch,
    leased: Vec<LeasedRange>,
    max_bytes: u64,
    token: Option<&'a TokenId>,
) -> BoxFuture<'a, Result<LeasedRead, Problem>> {
    let limits = ReadLimits { max_bytes, time: READ_TIME_MAX, token, obeys_quotas: true };
    Box::pin(read_within(fetch, leased, limits, |_, _| Offset::ZERO..Offset::ZERO))
}

/// As [`read_leased`]. `sequential` returns the offsets of a partition that continue an earlier read.
pub(super) async fn read_within(
    fetch: &Fetch,
    leased: Vec<LeasedRange>,
    limits: ReadLimits<'_>,
    sequential: impl Fn(TopicPartition, &[DeliveredRange]) -> Range<Offset>,
) -> Result<LeasedRead, Problem> {
    let (mut selections, mut partitions) = (Vec::new(), Vec::new());
    let mut leased = leased.into_iter().filter(|leased| leased.messages.range.count() > 0).peekable();
    while let Some(first) = leased.peek() {
        let (topic, on) = (first.messages.topic.clone(), first.messages.range.on);
        let (mut ranges, mut plans, mut end) = (Vec::new(), Vec::new(), Offset::ZERO);
        while let Some(LeasedRange { messages, deliveries }) =
            leased.next_if(|next| next.messages.range.on == on && next.messages.range.from >= end)
        {
            end = messages.range.to;
            ranges.push(DeliveredRange { offsets: messages.range.from..end, deliveries });
            plans.extend(messages.plan.filter(has_slices));
        }
        let offsets = ranges.iter().map(|range| range.offsets.clone()).collect();
        selections.push(Selection { topic, on, ranges: offsets, sequential: sequential(on, &ranges), plans });
        partitions.push((on, ranges));
    }

    let (results, memory) = fetch.read_selected(selections, limits).await?;
    let mut read = LeasedRead { memory, ..LeasedRead::default() };
    for ((on, ranges), selected) in partitions.into_iter().zip(results) {
        read.add(on, &ranges, selected);
    }
    Ok(read)
}

/// To a fetch, a plan without slices means that there is no record up to the high watermark.
fn has_slices(plan: &FetchPlan) -> bool {
    !plan.slices.is_empty()
}

pub(super) type Times = Vec<(TopicPartition, Offset, Timestamp)>;

/// Reads the keys and delivery times of the first records of each range.
///
/// # Errors
/// The errors of a fetch, if no range can be read.
pub(super) async fn read_keys(
    fetch: &Fetch,
    ranges: Vec<ReadableRange>,
) -> Result<(Vec<KeyHashes>, Times), Problem> {
    if ranges.is_empty() {
        return Ok(Default::default());
    }
    let max_bytes = limits::FETCH_BYTES_DEFAULT;
    let offsets: Vec<MessageRange> = ranges.iter().map(|readable| readable.range).collect();
    let request = |ReadableRange { topic, range, plan }| {
        let request = FetchRequest {
            max_bytes,
            max_records: u32::try_from(range.to.since(range.from)).unwrap_or(u32::MAX),
            ..FetchRequest::new(
                topic,
                Some(range.on.topic),
                range.on.partition,
                FetchFrom::Offset(range.from),
            )
        };
        (request, plan.filter(has_slices))
    };
    let requests = ranges.into_iter().map(request).collect();
    let (results, _memory) = fetch.fetch_planned(requests, max_bytes).await?;
    let (mut keys, mut times, mut error) = (Vec::new(), Times::new(), None);
    let mut left = limits::READ_AHEAD_MAX as u64;
    for (range, result) in offsets.into_iter().zip(results) {
        let count = u32::try_from(range.to.since(range.from).min(left)).unwrap_or(u32::MAX);
        let (records, to) = match result
            .and_then(|(fetched, _)| hashes(&fetched, range.on, count, &mut times))
        {
            Ok(hashes) => hashes,
            // Without keys, the messages are leased and end as dead letters. Otherwise they would stop their partition.
            Err(Problem { code: ErrorCode::DamagedBatch, facts, .. }) if facts.next_offset.is_some() => {
                let to = facts.next_offset.unwrap_or(range.to).min(Offset(range.from.0 + u64::from(count)));
                ((range.from.0..to.0).map(|offset| (Offset(offset), None)).collect(), to)
            }
            Err(problem) => {
                error = error.or(is_reported(&problem).then_some(problem));
                continue;
            }
        };
        left -= records.len() as u64;
        if to > range.from {
            keys.push(KeyHashes { range: MessageRange { to, ..range }, records });
        }
    }
    times.sort_unstable();
    error.filter(|_| keys.is_empty()).map_or(Ok((keys, times)), Err)
}

impl LeasedRead {
    fn add(&mut self, on: TopicPartition, leased: &[DeliveredRange], selected: Selected) {
        let Selected { records, holes, mut end, failure, .. } = selected;
        let on_partition = |offsets: Range<Offset>| MessageRange { on, from: offsets.start, to: offsets.end };
        let messages = |offsets| within(leased, offsets).map(|range| on_partition(range.offsets));

        let (mut ranges, mut position) = (Vec::new(), Offset::ZERO);
        for hole in holes {
            ranges.extend(within(leased, position..hole.start));
            position = hole.end;
            self.holes.push(on_partition(hole));
        }
        ranges.extend(within(leased, position..end));

        // If the failure is in the middle of a range, the next receive starts with it, and can report it to its worker.
        let is_within_range = ranges.last().is_some_and(|last| last.offsets.end == end)
            && messages(end..Offset::MAX).next().is_some_and(|next| next.from == end);
        if let Some(problem) = failure.filter(|_| !is_within_range) {
            let damaged_end = damaged_until(&problem);
            if damaged_end > end {
                tracing::warn!(topic_id = %on.topic, partition = %on.partition, %problem, "failed to read leased messages");
                self.damaged.extend(messages(end..damaged_end));
                end = damaged_end;
            }
            if self.error.is_none() && is_reported(&problem) {
                self.error = Some(problem);
            }
        }
        self.unread.extend(messages(end..Offset::MAX));

        if let (Some((fetched, topic)), Some(first)) = (records, ranges.first()) {
            let fetched = Fetched { start: first.offsets.start, ..fetched };
            self.partitions.push(LeasedRecords { topic, on, ranges, fetched });
        }
    }
}

impl LeasedRecords {
    /// Calls `take` with the offset, the deliveries and the record of each message, until it refuses one. Returns the offset
    /// before which all messages were taken.
    ///
    /// # Errors
    /// `damaged_batch` if the first record is damaged.
    pub fn for_each(
        &self,
        budget: &mut Budget,
        mut take: impl FnMut(Offset, u32, &Record) -> bool,
    ) -> Result<Offset, Problem> {
        let mut ranges = self.ranges.iter().peekable();
        let mut taken = Offset::ZERO;
        let end = self.ranges.last().map_or(Offset::ZERO, |last| last.offsets.end);
        self.fetched.for_each_record(budget, u32::MAX, |offset, record| {
            while ranges.next_if(|range| range.offsets.end <= offset).is_some() {}
            let Some(range) = ranges.peek() else { return false };
            if offset < range.offsets.start.max(taken) {
                return true;
            }
            let is_taken = take(offset, range.deliveries, record);
            taken = Offset(offset.0 + u64::from(is_taken));
            is_taken && taken < end
        })?;
        Ok(taken)
    }

    pub(super) fn messages(&self) -> u64 {
        self.ranges.iter().map(|range| range.offsets.end.since(range.offsets.start)).sum()
    }

    /// The bytes to charge if only the messages are sent, which have `sent` bytes: at least their share of the batches, and at
    /// most what a fetch of the batches costs.
    pub fn share_of_bytes(&self, sent: u64) -> u64 {
        let records: u64 =
            self.fetched.batches.iter().map(|fetched| u64::from(fetched.batch.record_count())).sum();
        let bytes = self.fetched.bytes();
        (bytes * self.messages() / records.max(1)).max(sent).min(bytes)
    }

    /// The messages among some offsets.
    pub fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = MessageRange> {
        let on = self.on;
        within(&self.ranges, offsets).map(move |range| MessageRange {
            on,
            from: range.offsets.start,
            to: range.offsets.end,
        })
    }
}

/// The offset before which the records of a failed read can never be read; 0 if a later read can succeed.
pub fn damaged_until(problem: &Problem) -> Offset {
    match problem.code {
        ErrorCode::DamagedBatch => problem.facts.next_offset.unwrap_or(Offset::MAX),
        _ => Offset::ZERO,
    }
}

/// Whether a worker must learn of an error. Messages that were deleted after they were leased are no longer in the queue.
fn is_reported(problem: &Problem) -> bool {
    !matches!(
        problem.code,
        ErrorCode::OffsetBelowLogStart | ErrorCode::TopicNotFound | ErrorCode::TopicRecreated
    )
}

type Hashes = Vec<(Offset, Option<u64>)>;

/// The hashes of the keys of up to `count` records, and the end of what they cover. Adds their delivery times to `times`.
fn hashes(
    fetched: &Fetched,
    on: TopicPartition,
    count: u32,
    times: &mut Times,
) -> Result<(Hashes, Offset), Problem> {
    let before = times.len();
    with_records(|budget| {
        let mut hashes = Vec::new();
        times.truncate(before);
        let end = fetched.for_each_record(budget, count, |offset, record| {
            hashes.push((offset, record.key.as_deref().map(KeyHashes::hash)));
            times.extend(delivery_time(&record.headers).ok().flatten().map(|time| (on, offset, time)));
            true
        })?;
        Ok((hashes, end))
    })
}

/// The parts of ascending ranges that are among some offsets.
fn within(
    ranges: &[DeliveredRange],
    Range { start, end }: Range<Offset>,
) -> impl Iterator<Item = DeliveredRange> {
    let first = ranges.partition_point(|range| range.offsets.end <= start);
    let part = move |range: &DeliveredRange| DeliveredRange {
        offsets: range.offsets.start.max(start)..range.offsets.end.min(end),
        deliveries: range.deliveries,
    };
    ranges[first..].iter().map(part).take_while(|part| !part.offsets.is_empty())
}
