//! Reads the records of ranges of messages, and finds out what has become of each leased offset.

mod spans;

use std::ops::Range;
use std::sync::Arc;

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
use carnax_rpc::{KeyHashes, LeasedRange, MessageRange, ReadableRange};
use futures::future::BoxFuture;

use crate::fetch::memory::MemoryPermit;
use crate::fetch::{Fetch, Fetched, FetchedBatch};
use spans::{Span, spans};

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
    /// The batches that have these records, ascending.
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
    Box::pin(async move {
        let mut spans = spans(leased);
        let requests = spans.iter_mut().map(|span| span.request(max_bytes, token)).collect();
        let (results, memory) = fetch.fetch_planned(requests, max_bytes).await?;
        let mut read = LeasedRead { memory, ..LeasedRead::default() };
        for (span, result) in spans.into_iter().zip(results) {
            // In a queue with an order, later messages must not pass those that are missing.
            if [read.unread.last(), read.damaged.last()]
                .into_iter()
                .flatten()
                .any(|missing| missing.on == span.on)
            {
                read.unread.extend(span.ranges.iter().map(|range| span.range(&range.offsets)));
                continue;
            }
            let result =
                result.and_then(|(fetched, topic)| Ok((recorded(&fetched, span.end())?, fetched, topic)));
            match result {
                Ok((recorded, fetched, topic)) => read.add(&span, &recorded, fetched, topic),
                Err(problem) => read.add_failed(&span, problem),
            }
        }
        Ok(read)
    })
}

/// Reads like [`read_leased`], which divides the bytes evenly. If that leaves out messages of the highest priority, these get
/// the whole response.
pub(super) async fn read_by_priority(
    fetch: &Fetch,
    leased: Vec<LeasedRange>,
    lower_priority_from: Option<usize>,
    max_bytes: u64,
    token: Option<&TokenId>,
) -> Result<LeasedRead, Problem> {
    let Some((urgent, lower)) = lower_priority_from.and_then(|index| leased.split_at_checked(index)) else {
        return read_leased(fetch, leased, max_bytes, token).await;
    };
    let urgent = urgent.to_vec();
    let lower: Vec<_> = lower.iter().map(|leased| leased.messages.range).collect();

    let all = read_leased(fetch, leased, max_bytes, token).await?;
    let is_urgent = |range: &MessageRange| urgent.iter().any(|leased| leased.messages.range.on == range.on);
    // Urgent messages that cannot be read must not stop the others.
    if all.error.is_some() || !all.unread.first().is_some_and(is_urgent) {
        return Ok(all);
    }

    // The second read may need its memory.
    drop(all);
    let mut read = read_leased(fetch, urgent, max_bytes, token).await?;
    read.unread.extend(lower);
    Ok(read)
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
    let mut spans: Vec<Span> = ranges.into_iter().map(|range| Span::new(range, 0)).collect();
    let requests = spans.iter_mut().map(|span| span.request(max_bytes, None)).collect();
    let (results, _memory) = fetch.fetch_planned(requests, max_bytes).await?;
    let (mut keys, mut times, mut error) = (Vec::new(), Times::new(), None);
    let mut left = limits::READ_AHEAD_MAX as u64;
    for (span, result) in spans.into_iter().zip(results) {
        let count = u32::try_from(span.end().since(span.start()).min(left)).unwrap_or(u32::MAX);
        let (records, to) = match result.and_then(|(fetched, _)| hashes(&fetched, span.on, count, &mut times))
        {
            Ok(hashes) => hashes,
            // Without keys, the messages are leased and end as dead letters. Otherwise they would stop their partition.
            Err(Problem { code: ErrorCode::DamagedBatch, facts, .. }) if facts.next_offset.is_some() => {
                let to =
                    facts.next_offset.unwrap_or(span.end()).min(Offset(span.start().0 + u64::from(count)));
                ((span.start().0..to.0).map(|offset| (Offset(offset), None)).collect(), to)
            }
            Err(problem) => {
                error = error.or(is_reported(&problem).then_some(problem));
                continue;
            }
        };
        left -= records.len() as u64;
        if to > span.start() {
            keys.push(KeyHashes { range: MessageRange { on: span.on, from: span.start(), to }, records });
        }
    }
    times.sort_unstable();
    error.filter(|_| keys.is_empty()).map_or(Ok((keys, times)), Err)
}

impl LeasedRead {
    fn add(&mut self, span: &Span, recorded: &Recorded, mut fetched: Fetched, topic: Arc<Topic>) {
        let mut ranges: Vec<DeliveredRange> = Vec::new();
        let mut position = span.start();
        for offsets in recorded.ranges.iter().chain([&(recorded.end..recorded.end)]) {
            if within(&span.ranges, position..offsets.start).next().is_some() {
                self.holes.push(span.range(&(position..offsets.start)));
            }
            ranges.extend(within(&span.ranges, offsets.clone()));
            position = position.max(offsets.end);
        }
        self.unread
            .extend(within(&span.ranges, position..Offset::MAX).map(|range| span.range(&range.offsets)));
        let Some(first) = ranges.first() else { return };
        fetched.start = first.offsets.start;
        fetched
            .batches
            .retain(|batch| within(&ranges, batch.base_offset..batch.end_offset()).next().is_some());
        match self.partitions.last_mut() {
            Some(records) if records.on == span.on => records.extend(ranges, fetched),
            _ => self.partitions.push(LeasedRecords { topic, on: span.on, ranges, fetched }),
        }
    }

    fn add_failed(&mut self, span: &Span, problem: Problem) {
        let end = damaged_until(&problem);
        let ranges =
            |offsets: Range<Offset>| within(&span.ranges, offsets).map(|range| span.range(&range.offsets));
        self.damaged.extend(ranges(Offset::ZERO..end));
        self.unread.extend(ranges(end..Offset::MAX));
        if end > Offset::ZERO {
            tracing::warn!(topic = %span.topic, partition = %span.on.partition, %problem, "failed to read leased messages");
        }
        if self.error.is_none() && is_reported(&problem) {
            self.error = Some(problem);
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
        self.fetched.excerpt(end).for_each_record(budget, u32::MAX, |offset, record| {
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

    /// Adds later messages, whose first batch can be the last one of the others.
    fn extend(&mut self, ranges: Vec<DeliveredRange>, fetched: Fetched) {
        let end = self.fetched.batches.last().map_or(Offset::ZERO, FetchedBatch::end_offset);
        self.fetched.batches.extend(fetched.batches.into_iter().filter(|batch| batch.end_offset() > end));
        self.ranges.extend(ranges);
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

/// The offsets that have records, of all that were read.
struct Recorded {
    /// Ascending.
    ranges: Vec<Range<Offset>>,
    /// The end of what was read.
    end: Offset,
}

/// Finds the offsets with records, at least up to the first one at or after `until`.
fn recorded(fetched: &Fetched, until: Offset) -> Result<Recorded, Problem> {
    let mut ranges: Vec<Range<Offset>> = Vec::new();
    let add = |ranges: &mut Vec<Range<Offset>>, offsets: Range<Offset>| match ranges.last_mut() {
        Some(last) if last.end == offsets.start => last.end = offsets.end,
        _ => ranges.push(offsets),
    };
    let has_no_hole =
        |fetched: &FetchedBatch| fetched.batch.record_count() == fetched.batch.header().offset_count();
    if fetched.batches.iter().all(has_no_hole) {
        fetched.batches.iter().for_each(|batch| add(&mut ranges, batch.base_offset..batch.end_offset()));
        return Ok(Recorded { ranges, end: fetched.next_offset });
    }
    let end = with_records(|budget| {
        ranges.clear();
        fetched.for_each_record(budget, u32::MAX, |offset, _| {
            add(&mut ranges, offset..Offset(offset.0 + 1));
            offset < until
        })
    })?;
    Ok(Recorded { ranges, end })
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
