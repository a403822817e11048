//! Reads selected records of several partitions, which can be far apart: locate → read → cut.
//!
//! ```text
//! offsets ──▶ locate   find their slices in the plans, and their batches in the footers
//!         ──▶ read     read each of these batches once, a few at a time
//!         ──▶ cut      copy the selected records into a small batch, and drop the stored one
//! ```
//!
//! Only the selected records count towards the size of the result, and stay in memory.
//!
//! Invariant: each selected offset before the end of a result has a record in it, or is in one of its holes.
//!
//! Design: `docs/dev/design/queues.md`.

mod cut;
mod extents;
mod parts;
mod pieces;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::limits;
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::cpu_bound::INLINE_BYTES_MAX;
use carnax_frontend_base::metadata_client::topics::Topic;
use carnax_rpc::{FetchFrom, FetchPlan};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::time::Instant;

use super::failure::{MISSING_OBJECTS_MAX, ReadFailure, lost_object};
use super::memory::MemoryPermit;
use super::read::{SliceRead, damaged_records};
use super::target::Target;
use super::{Fetch, FetchRequest, Fetched, FetchedBatch};
use cut::{Copying, cut};
use extents::Planned;
use pieces::{Content, Piece};

/// Pieces or footers that one call reads at the same time.
const CONCURRENT_READS: usize = 16;
/// The bytes of the pieces that are being read, unless one is larger.
const READING_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The memory for the records of a small result. Those of compressed batches need more than they count.
const KEPT_BYTES_MIN: u64 = limits::BATCH_BYTES_MAX as u64 - READING_BYTES_MAX;
/// A result can exceed its size by this fraction, because the offsets were chosen by the average size of records.
const EXCESS_FRACTION: u64 = 8;

/// The records to read from one partition.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) topic: TopicName,
    pub(crate) on: TopicPartition,
    /// Ascending and not empty.
    pub(crate) ranges: Vec<Range<Offset>>,
    /// The offsets that continue an earlier read. They are read in blocks, which the next read will need too.
    pub(crate) sequential: Range<Offset>,
    /// Known plans, in order of their starts. Each has a slice.
    pub(crate) plans: Vec<FetchPlan>,
}

/// The limits of a read. It reads at least one batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadLimits<'a> {
    /// About the most bytes that the selected records have in their stored batches.
    pub(crate) max_bytes: u64,
    /// No further GET starts after this time.
    pub(crate) time: Duration,
    /// Its quotas can lower the bytes.
    pub(crate) token: Option<&'a TokenId>,
    /// Whether the quotas of the token and the topics apply.
    pub(crate) obeys_quotas: bool,
}

/// What was read of a selection.
#[derive(Debug)]
pub(crate) struct Selected {
    /// The batches with the selected records, which can have other records too.
    pub(crate) records: Option<(Fetched, Arc<Topic>)>,
    /// Ascending offsets without records. They can reach beyond the selected ones.
    pub(crate) holes: Vec<Range<Offset>>,
    /// The selected offsets from here on were not read.
    pub(crate) end: Offset,
    /// Why the read has stopped there, unless it has reached a limit.
    pub(crate) failure: Option<Problem>,
    /// The bytes that count towards the limit.
    bytes: u64,
    has_stopped: bool,
}

/// The memory of a read.
#[derive(Debug, PartialEq, Eq)]
struct Memory {
    reserved: u64,
    /// The read ends once its result has this many bytes.
    kept_max: u64,
    concurrent_pieces: usize,
}

/// A read that is in progress.
struct Reading<'a> {
    partitions: &'a [Planned],
    results: Vec<Selected>,
    /// The objects that were not found.
    missing: BTreeSet<String>,
    /// For whole batches. Compressed ones are not worth cutting if the response has room for them.
    copying: Copying,
    bytes_left: u64,
    kept_left: u64,
}

impl Fetch {
    /// Reads the selections in their order until it reaches a limit, and returns a result for each. Counts nothing for quotas
    /// and usage.
    ///
    /// # Errors
    /// Errors that concern all selections: a failed metadata query, or no memory.
    pub(crate) async fn read_selected(
        &self,
        selections: Vec<Selection>,
        limits: ReadLimits<'_>,
    ) -> Result<(Vec<Selected>, Option<MemoryPermit>), Problem> {
        let started = Instant::now();
        let mut partitions = Vec::with_capacity(selections.len());
        for selection in selections {
            let Selection { topic, on, ranges, .. } = &selection;
            let from = FetchFrom::Offset(ranges[0].start);
            let request = FetchRequest {
                max_bytes: limits.max_bytes,
                token: limits.token.cloned(),
                ..FetchRequest::new(topic.clone(), Some(on.topic), on.partition, from)
            };
            let target = if limits.obeys_quotas {
                self.resolve(request).await
            } else {
                let topic = self.topic_of(&request).await;
                topic.map(|topic| Target::new(request, topic))
            };
            partitions.push(Planned::new(selection, target));
        }

        let (mut missing, mut attempts) = (BTreeSet::new(), 0);
        loop {
            self.complete_plans(&mut partitions).await?;
            let (reading, memory) = self.read_planned(&partitions, limits, started + limits.time).await?;
            // A slice can be merged or flushed after its plan was made. It is lost only if a new plan names it again.
            if reading.missing.is_subset(&missing) || attempts == MISSING_OBJECTS_MAX {
                self.metrics.fetch_seconds.observe(started.elapsed().as_secs_f64());
                return Ok((reading.results, memory));
            }
            tracing::debug!(missing = ?reading.missing, "planned objects not found, planning again");
            missing.extend(reading.missing);
            attempts += 1;
            partitions.iter_mut().for_each(Planned::forget_plans);
        }
    }

    async fn read_planned<'a>(
        &self,
        partitions: &'a [Planned],
        limits: ReadLimits<'_>,
        deadline: Instant,
    ) -> Result<(Reading<'a>, Option<MemoryPermit>), Problem> {
        let max_bytes = limits.max_bytes.min(self.memory.response_bytes_max());
        let pieces = self.locate_pieces(partitions, max_bytes, deadline).await;
        let sizes: Vec<u64> = pieces.iter().map(Piece::bytes).collect();
        let memory = Memory::of(&sizes, max_bytes, self.memory.response_bytes_max());
        let permit =
            if memory.reserved == 0 { None } else { Some(self.memory.reserve(memory.reserved).await?) };
        let all_fit = sizes.len() == 1 || sizes.iter().sum::<u64>() <= max_bytes;
        let mut reading = Reading {
            partitions,
            results: partitions.iter().map(|_| Selected::new()).collect(),
            missing: BTreeSet::new(),
            copying: if all_fit { Copying::Plain } else { Copying::Compressed },
            bytes_left: with_excess(max_bytes),
            kept_left: memory.kept_max,
        };

        let inline = Vec::from_iter(pieces.iter().filter_map(|piece| piece.inline_request(partitions)));
        let _inline_calls = self.cache.prepare_inline_reads(&self.client, &inline);

        let stopped: Vec<AtomicBool> = partitions.iter().map(|_| AtomicBool::new(false)).collect();
        let mut reads = Vec::with_capacity(pieces.len());
        for piece in pieces {
            let (planned, has_stopped) = (&partitions[piece.partition], &stopped[piece.partition]);
            reads.push(async move {
                let read = match has_stopped.load(Ordering::Relaxed) {
                    true => Ok(SliceRead::until(Offset::ZERO)),
                    // The future is large, so it is created only when it has its turn.
                    false => Box::pin(self.read_piece(planned, &piece)).await,
                };
                (piece, read)
            });
        }
        let mut reads = in_order(reads, memory.concurrent_pieces, deadline);
        let mut uninterrupted_bytes = 0;
        while let Some((piece, read)) = reads.next().await {
            let index = piece.partition;
            uninterrupted_bytes += piece.bytes();
            reading.add(piece, read);
            stopped[index].store(reading.results[index].has_stopped, Ordering::Relaxed);
            if reading.is_full() {
                break;
            }
            // Cached pieces never wait, and could keep other requests from this thread.
            if uninterrupted_bytes > INLINE_BYTES_MAX as u64 {
                uninterrupted_bytes = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok((reading, permit))
    }
}

impl Memory {
    /// The memory for pieces of these sizes. `room` is the size of a response that the free memory allows.
    ///
    /// What is kept of a batch is never larger than the batch. The last one can exceed `kept_max`, but is also being read.
    fn of(pieces: &[u64], max_bytes: u64, room: u64) -> Self {
        let (total, largest) = (pieces.iter().sum::<u64>(), pieces.iter().copied().max().unwrap_or(0).max(1));
        let kept_max = max_bytes.saturating_mul(2).max(KEPT_BYTES_MIN.min(room));
        let reading = READING_BYTES_MAX.min(room).max(largest);
        if total <= kept_max + reading {
            return Self { reserved: total, kept_max: u64::MAX, concurrent_pieces: CONCURRENT_READS };
        }
        let concurrent_pieces =
            usize::try_from(reading / largest).unwrap_or(usize::MAX).min(CONCURRENT_READS);
        Self { reserved: kept_max + reading, kept_max, concurrent_pieces }
    }
}

impl Reading<'_> {
    fn is_full(&self) -> bool {
        self.bytes_left == 0 || self.kept_left == 0
    }

    fn add(&mut self, piece: Piece<'_>, read: Result<SliceRead, ReadFailure>) {
        let Piece { partition: index, offsets, content } = piece;
        if !self.reaches(index, offsets.start) {
            return;
        }
        let failure = match (content, read) {
            (Content::Hole, _) => {
                self.results[index].add_hole(offsets.clone());
                self.results[index].end = offsets.end;
                return;
            }
            (Content::Unplanned(problem), _) => problem.clone(),
            (Content::Failed(ReadFailure::Missing(error)), _) | (_, Err(ReadFailure::Missing(error))) => {
                self.missing.insert(error.to_string());
                lost_object(error, self.partitions[index].selection.on.partition, Some(offsets.end))
            }
            (Content::Failed(failure), _) | (_, Err(failure)) => failure.into_problem(),
            (Content::Stored(stored), Ok(SliceRead { batches, damage, .. })) => {
                let copying = if stored.divided.is_some() { Copying::Parts } else { self.copying };
                let added =
                    batches.iter().try_for_each(|batch| self.add_batch(index, stored.plan, batch, copying));
                let Some(damage) = added.err().or(damage) else { return };
                damage.into_problem()
            }
        };
        let is_full = self.is_full();
        let result = &mut self.results[index];
        if !std::mem::replace(&mut result.has_stopped, true) && !is_full {
            result.failure = Some(failure);
        }
    }

    fn add_batch(
        &mut self,
        index: usize,
        plan: &FetchPlan,
        batch: &FetchedBatch,
        copying: Copying,
    ) -> Result<(), ReadFailure> {
        let planned = &self.partitions[index];
        let (start, end) = (batch.base_offset.max(self.results[index].end), batch.end_offset());
        let wanted: Vec<_> = planned.selection.within(start..end).collect();
        let (Ok(target), false) = (&planned.target, wanted.is_empty()) else { return Ok(()) };
        let is_full = self.is_full() || self.results[index].bytes >= with_excess(target.request.max_bytes);
        self.results[index].has_stopped |= is_full;
        if !self.reaches(index, start) {
            return Ok(());
        }

        let cut = cut(batch, &wanted, copying);
        let cut = cut.map_err(|error| damaged_records(planned.selection.on, batch, &error))?;
        let result = &mut self.results[index];
        cut.holes.into_iter().for_each(|hole| result.add_hole(hole));
        result.end = end;
        let Some(kept) = cut.batch else { return Ok(()) };
        result.bytes += cut.bytes;
        self.bytes_left = self.bytes_left.saturating_sub(cut.bytes);
        self.kept_left = self.kept_left.saturating_sub(kept.batch.bytes().len() as u64);
        let new = || (Fetched::new(plan, SliceRead::until(end)), Arc::clone(&target.topic));
        let (fetched, _) = result.records.get_or_insert_with(new);
        fetched.next_offset = kept.end_offset();
        fetched.batches.push(kept);
        Ok(())
    }

    /// Whether a partition continues at an offset. It stops before a selected offset that was left out, which would otherwise
    /// count as read. In a queue with an order, later messages must not pass it either.
    fn reaches(&mut self, index: usize, offset: Offset) -> bool {
        let result = &mut self.results[index];
        result.has_stopped |= self.partitions[index].selection.within(result.end..offset).next().is_some();
        !result.has_stopped
    }
}

impl Selected {
    fn new() -> Self {
        Self {
            records: None,
            holes: Vec::new(),
            end: Offset::ZERO,
            failure: None,
            bytes: 0,
            has_stopped: false,
        }
    }

    fn add_hole(&mut self, Range { start, end }: Range<Offset>) {
        match self.holes.last_mut() {
            Some(last) if last.end >= start => last.end = last.end.max(end),
            _ => self.holes.push(start.max(self.end)..end),
        }
    }
}

impl Selection {
    /// The selected offsets among some.
    fn within(&self, Range { start, end }: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let first = self.ranges.partition_point(|range| range.end <= start);
        let parts = self.ranges[first..].iter().map(move |range| range.start.max(start)..range.end.min(end));
        parts.take_while(|part| !part.is_empty())
    }
}

/// Runs some reads at a time. After the deadline, only the first ones start.
fn in_order<'a, F>(reads: Vec<F>, concurrent: usize, deadline: Instant) -> BoxStream<'a, F::Output>
where
    F: Future<Output: Send> + Send + 'a,
{
    let mut started = 0;
    let timely = reads.into_iter().take_while(move |_| {
        started += 1;
        started <= concurrent || Instant::now() < deadline
    });
    futures::stream::iter(timely).buffered(concurrent).boxed()
}

fn count(ranges: impl Iterator<Item = Range<Offset>>) -> u64 {
    ranges.map(|range| range.end.since(range.start)).sum()
}

fn with_excess(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / EXCESS_FRACTION).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn the_memory_of_a_read_does_not_grow_with_the_batches_that_it_passes() {
        let memory = |reserved, kept_max, concurrent_pieces| Memory { reserved, kept_max, concurrent_pieces };
        assert_eq!(Memory::of(&[100, 0, 200], MIB, u64::MAX), memory(300, u64::MAX, 16));
        assert_eq!(Memory::of(&[16 * 1024; 1_000], MIB, u64::MAX), memory(8 * MIB, 4 * MIB, 16));
        assert_eq!(Memory::of(&[MIB; 1_000], MIB, u64::MAX), memory(8 * MIB, 4 * MIB, 4));
        assert_eq!(Memory::of(&[8 * MIB; 1_000], 16 * MIB, u64::MAX), memory(40 * MIB, 32 * MIB, 1));
        assert_eq!(Memory::of(&[MIB; 1_000], 1, 1), memory(MIB + 2, 2, 1), "with little memory, one batch");
    }
}
