//! The window of a lagging reader: the bytes of its backlogs that are read from the store before it asks for them.
//!
//! The window is what the reader consumes in about a second. A reader that waits for the store consumes a whole window per
//! round trip, so the window grows until the reader is the bottleneck.
//!
//! Design: `docs/dev/design/read-ahead.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use carnax_core::object_key::SegmentKey;
use carnax_core::offset::ByteRange;
use carnax_core::problem::Problem;
use carnax_rpc::{FetchPlan, PlannedSlice};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use tokio::time::Instant;

use super::{is_read_whole, read_footer};
use crate::fetch::read_ahead::positions::{Position, Progress};
use crate::fetch::read_ahead::{ReadAhead, Reader, rest_of};
use crate::fetch::shares::{Backlog, take_turns};
use crate::fetch::target::Target;
use crate::fetch::{Fetched, readable};
use crate::read_cache::{BLOCK_BYTES, CachedObject, ReadCache, ReaderKind};

/// The size of a window relative to the [recent bytes](Progress::recent_bytes_at) of its reader.
const GROWTH: u64 = 8;
/// A window is filled again when this fraction of it is consumed. That keeps GETs large, and most plans short.
const REFILL_FRACTION: u64 = 8;

/// The window of one fetch.
pub(super) struct Window<'a> {
    read_ahead: &'a ReadAhead,
    targets: &'a [Target],
    /// The share of each target, after the backlogs have taken turns.
    pub(super) shares: Vec<Option<u64>>,
    /// In the order in which they will be read.
    backlogs: Vec<Backlog>,
    /// The progress in each target. Empty if there is no backlog, or if nothing is read in the background.
    progress: Vec<Option<Progress>>,
    /// The largest share of a backlog, if others have to wait for their turns.
    turn_bytes: Option<u64>,
    /// The recent bytes of all lagging readers, if their windows compete for memory. Otherwise 0.
    competing_bytes: u64,
    /// Its size, including this response.
    bytes: u64,
}

/// The reads that fill a window, in the order in which they are needed.
#[derive(Default)]
struct Reads<'a> {
    ranges: Vec<ObjectRange>,
    /// The slices that are read by their footers.
    located: Vec<(&'a PlannedSlice, Reader)>,
    /// The last range in each object.
    last_ranges: BTreeMap<SegmentKey, usize>,
}

struct ObjectRange {
    object: CachedObject,
    range: ByteRange,
    expected: Option<ByteRange>,
}

impl<'a> Window<'a> {
    pub(super) fn new(read_ahead: &'a ReadAhead, targets: &'a [Target], shares: &[Option<u64>]) -> Self {
        let mut window = Self {
            read_ahead,
            targets,
            shares: shares.to_vec(),
            backlogs: backlogs_of(targets, shares),
            progress: Vec::new(),
            turn_bytes: None,
            competing_bytes: 0,
            bytes: 0,
        };
        if !window.backlogs.is_empty() && read_ahead.cache.background.is_enabled() {
            window.open();
        }
        window
    }

    /// The kind of the GETs for the whole response.
    pub(super) fn kind(&self) -> ReaderKind {
        if self.bytes > 0 {
            ReaderKind::Replay
        } else if self.backlogs.is_empty() {
            ReaderKind::Tail
        } else {
            ReaderKind::Lagging
        }
    }

    /// Returns how `max_bytes` of a target are read.
    pub(super) fn reader(&self, target: &Target, plan: &FetchPlan, max_bytes: u64) -> Reader {
        let kind = ReaderKind::of(plan, max_bytes);
        let reader = self.read_ahead.reader(target.on(), plan.start, kind).selective(target.is_selective);
        if self.bytes == 0 {
            return reader;
        }
        reader.with_window(self.backlogs.len() == 1, self.turn_bytes.is_some())
    }

    /// Starts the reads for the missing parts of the window. If one fails, the fetch that needs its bytes tries again.
    pub(super) fn fill(&self) {
        let depth = self.depth_of(self.bytes);
        let mut reads = Reads::default();
        let mut bytes = 0;
        for backlog in &self.backlogs {
            if bytes >= self.bytes {
                break;
            }
            let target = &self.targets[backlog.index];
            bytes += match target.plan() {
                Ok(plan) if is_due(self.progress[backlog.index]) => {
                    self.add_reads(&mut reads, target, plan, depth)
                }
                _ => depth,
            };
        }

        let cache = &self.read_ahead.cache;
        let reads = reads.create(cache);
        if !reads.is_empty() {
            cache.background.spawn(join_all(reads));
        }
    }

    /// Notes where the fetch has ended, for the next one.
    pub(super) fn advance(&self, results: &[Result<Fetched, Problem>]) {
        // Readers at the end would only displace the positions of others.
        if self.backlogs.is_empty() && self.read_ahead.cache.background.is_enabled() {
            return;
        }

        let now = Instant::now();
        let response_bytes: u64 = results.iter().flatten().map(Fetched::bytes).sum();
        let depth = self.depth_of(self.size_for(self.recent_bytes(now) + response_bytes));
        let mut positions = self.read_ahead.positions();
        positions.count_response(response_bytes, now);
        let mut turns = vec![positions.next_turn(); self.targets.len()];
        for backlog in &self.backlogs {
            turns[backlog.index] = positions.next_turn();
        }
        for (index, (target, result)) in self.targets.iter().zip(results).enumerate() {
            let (Ok(plan), Some(_)) = (target.plan(), self.shares[index]) else { continue };
            let end = result.as_ref().map_or(plan.start, |fetched| fetched.next_offset);
            // A backlog that fails has had its turn too, or it would keep the others from theirs.
            if end == plan.start && self.progress.is_empty() {
                continue;
            }
            let last = plan.slices.iter().rfind(|slice| slice.base_offset < end).or(plan.slices.first());
            let Some(last) = last else { continue };

            let mut position = Position::new(last, plan.start..end);
            if let Some(&before) = self.progress.get(index) {
                let turn = turns[index];
                let last_bytes = result.as_ref().map_or(0, Fetched::bytes);
                let recent_bytes = before.map_or(0, |before| before.recent_bytes_at(now)) + last_bytes;
                let unfilled = before.filter(|_| !is_due(before));
                let unfilled_bytes = unfilled.map_or(0, |before| before.unfilled_bytes) + last_bytes;
                let due_depth = (unfilled_bytes >= depth / REFILL_FRACTION).then_some(depth);
                position.progress =
                    Some(Progress { turn, time: now, last_bytes, recent_bytes, unfilled_bytes, due_depth });
            }
            positions.insert(target.on(), position);
        }
    }

    /// Looks up the progress of the reader, which decides the turns and the size.
    fn open(&mut self) {
        let now = Instant::now();
        let is_crowded = self.read_ahead.cache.are_windows_crowded();
        let mut positions = self.read_ahead.positions();
        if is_crowded {
            self.competing_bytes = positions.all_recent_bytes_at(now);
        }
        let position_in = |target: &Target| positions.continued_at(target.on(), target.plan().ok()?.start);
        let continued: Vec<Option<Position>> = self.targets.iter().map(position_in).collect();
        self.progress =
            continued.iter().map(|position| position.and_then(|position| position.progress)).collect();

        // Another reader that repeats a fetch renews the turn at its end, so a consumer at that offset would never get one.
        // A backlog that has waited for more than a whole round therefore goes first.
        let round = self.backlogs.len();
        for backlog in &mut self.backlogs {
            let position = continued[backlog.index].filter(|position| position.waits <= round);
            backlog.turn =
                position.and_then(|position| position.progress).map_or(0, |progress| progress.turn);
        }
        take_turns(&mut self.backlogs, &mut self.shares);
        for backlog in &self.backlogs {
            let target = &self.targets[backlog.index];
            if let Ok(plan) = target.plan() {
                positions.note_wait(target.on(), plan.start, self.shares[backlog.index].is_none());
            }
        }
        drop(positions);

        self.bytes = self.size_for(self.recent_bytes(now));
        let served: Vec<u64> =
            self.backlogs.iter().filter_map(|backlog| self.shares[backlog.index]).collect();
        if served.len() < self.backlogs.len() {
            // Such a reader has asked for more than this response, even if it is new. Its responses are large, so this one
            // comes on top of the limit.
            let response_bytes: u64 = served.iter().sum();
            let next_bytes = response_bytes.min(self.read_ahead.cache.window_bytes_max());
            self.bytes = response_bytes + self.bytes.max(next_bytes);
            self.turn_bytes = served.into_iter().max();
        }
    }

    fn recent_bytes(&self, now: Instant) -> u64 {
        self.progress.iter().flatten().map(|progress| progress.recent_bytes_at(now)).sum()
    }

    /// Competing readers get parts by their rates. If the first ones took all, they would move far ahead of the readers with
    /// which they share objects.
    fn size_for(&self, recent_bytes: u64) -> u64 {
        let all_bytes = self.competing_bytes.max(recent_bytes).max(1);
        let part = self.read_ahead.cache.window_bytes_max().saturating_mul(recent_bytes) / all_bytes;
        recent_bytes.saturating_mul(GROWTH).min(part)
    }

    /// The part of a window in each backlog: whole turns, because the start of a further one would hold a block until then. If
    /// the window is too small for a turn of each, only the next backlogs get a part.
    fn depth_of(&self, window_bytes: u64) -> u64 {
        let turn_bytes = self.turn_bytes.unwrap_or(1);
        let turns = window_bytes / self.backlogs.len().max(1) as u64 / turn_bytes;
        turns.max(1) * turn_bytes
    }

    /// Adds the reads for about `depth` bytes from the start of a plan. Returns their bytes.
    fn add_reads(&self, reads: &mut Reads<'a>, target: &Target, plan: &'a FetchPlan, depth: u64) -> u64 {
        let max_bytes = self.turn_bytes.unwrap_or(target.request.max_bytes);
        let reader = self.reader(target, plan, max_bytes);
        let mut bytes = 0;
        for slice in &plan.slices {
            if bytes >= depth {
                break;
            }
            let is_whole = is_read_whole(slice, plan.start, max_bytes);
            let rest = self.rest_of(target, plan, slice);
            let taken = if is_whole { rest.length } else { rest.length.min(depth - bytes) };
            // A turn reads no slice that exceeds it, unless that is its first one.
            if reader.takes_turns && bytes > 0 && bytes + taken > depth {
                break;
            }

            bytes += taken;
            if plan.inline_slice(slice).is_some() || reader.is_exact_in(slice) {
                continue;
            }

            let range = if is_whole { slice.bytes } else { ByteRange { length: taken, ..rest } };
            reads.add(ObjectRange {
                object: CachedObject::of(slice),
                range,
                expected: reader.expected_in(slice),
            });
            if !is_whole {
                reads.located.push((slice, reader));
            }
        }
        bytes
    }

    /// The bytes of a slice from the start of its plan on. Without the footer, they are estimated.
    fn rest_of(&self, target: &Target, plan: &FetchPlan, slice: &PlannedSlice) -> ByteRange {
        if plan.start <= slice.base_offset {
            return slice.bytes;
        }
        let footer = self.read_ahead.cache.footers.get(&slice.segment);
        let first = footer.and_then(|footer| {
            footer.view(target.on(), slice.bytes, slice.base_offset).ok()?.at_offset(plan.start)
        });
        let Some(first) = first else { return rest_of(slice, plan.start, u64::MAX) };
        ByteRange {
            start: first.bytes.start,
            length: slice.bytes.start + slice.bytes.length - first.bytes.start,
        }
    }
}

impl Reads<'_> {
    /// Adds a range. It joins the last one in its object if there is no block between them.
    fn add(&mut self, new: ObjectRange) {
        if let Some(&last) = self.last_ranges.get(&new.object.key) {
            let last = &mut self.ranges[last].range;
            let end = last.start + last.length;
            if end <= new.range.start && new.range.start / BLOCK_BYTES <= end.div_ceil(BLOCK_BYTES) {
                last.length = new.range.start + new.range.length - last.start;
                return;
            }
        }
        self.last_ranges.insert(new.object.key, self.ranges.len());
        self.ranges.push(new);
    }

    /// Creates the reads that the cache lacks. They start when they are polled.
    fn create(self, cache: &Arc<ReadCache>) -> Vec<BoxFuture<'static, ()>> {
        let mut blocks = Vec::new();
        for ObjectRange { object, range, expected } in self.ranges {
            blocks.extend(cache.read_ahead(object, range, expected));
        }

        // Footers come first, because no byte of a slice can be used without its footer.
        let mut reads = Vec::new();
        for (&slice, reader) in self.located {
            let last_byte = ByteRange { start: slice.segment_size.saturating_sub(1), length: 1 };
            if !cache.has(CachedObject::of(&slice), last_byte) && cache.footers.get(&slice.segment).is_none()
            {
                let cache = Arc::clone(cache);
                reads.push(async move { drop(read_footer(&cache, &slice, reader).await) }.boxed());
            }
        }
        reads.extend(blocks.into_iter().map(|get| get.map(drop).boxed()));
        reads
    }
}

/// The targets whose shares do not reach the last slice of their partitions, or are smaller than a merged slice.
fn backlogs_of(targets: &[Target], shares: &[Option<u64>]) -> Vec<Backlog> {
    let mut backlogs = Vec::new();
    for (index, (target, share)) in targets.iter().zip(shares).enumerate() {
        let Ok(plan) = target.plan() else { continue };
        let Some(first) = plan.slices.first() else { continue };
        let first_slice_bytes = first.bytes.length;
        let is_backlog = share.is_none_or(|share| {
            ReaderKind::of(plan, share) == ReaderKind::Lagging
                || (first.rewritten && first_slice_bytes > share)
        });
        if is_backlog {
            backlogs.push(Backlog { index, planned: readable(target), first_slice_bytes, turn: 0 });
        }
    }
    backlogs
}

/// Whether this fetch fills the part of the window in a partition.
fn is_due(progress: Option<Progress>) -> bool {
    progress.is_none_or(|progress| progress.due_depth.is_some())
}
