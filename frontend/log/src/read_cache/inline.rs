//! Reads of inline slices, whose bytes come from the metadata nodes instead of the object store.
//!
//! They are cached as ranges of their segments. Their calls do not wait for the limits on GETs, so they continue during an
//! outage of the store.
//!
//! Design: `docs/dev/design/small-appends.md`.

use std::sync::Arc;

use bytes::Bytes;
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::ByteRange;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::{INLINE_READ_BYTES_MAX, INLINE_READ_SLICES_MAX, ReadInlineSlices, SliceRef};
use futures::FutureExt;
use futures::future::Shared;

use super::entries::{CacheKey, Piece, Purpose, RANGE_OVERHEAD_BYTES};
use super::state::{CallFuture, PendingSlice, State};
use super::{Buffers, ReadCache, ReadError, ReaderKind, in_memory};

/// Calls that readers can join while this value exists. Each is sent when its first reader needs it.
#[must_use = "dropping it cancels the calls"]
pub(crate) struct PreparedCalls {
    _calls: Vec<Shared<CallFuture>>,
}

/// A call to a metadata node. When it ends, also by cancellation, no further reader can join it.
struct RunningCall {
    cache: Arc<ReadCache>,
    slices: Vec<SliceRef>,
}

impl ReadCache {
    /// Caches an inline segment that this frontend has written.
    pub(crate) fn insert_inline_segment(&self, key: SegmentKey, object: Bytes) {
        self.insert_range(key, ByteRange { start: 0, length: object.len() as u64 }, object);
    }

    /// Reads an inline slice. `attached` are its bytes if they came with its plan.
    ///
    /// Cancellation: the call is dropped, unless other readers wait for it.
    ///
    /// # Errors
    /// `InlineSliceGone` if a new plan is needed; `Metadata` if no node answers.
    pub(crate) async fn read_inline(
        self: &Arc<Self>,
        client: &Arc<MetadataClient>,
        slice: SliceRef,
        attached: Option<&Bytes>,
    ) -> Result<Buffers, ReadError> {
        // A replay has no window for these bytes, so they are evicted like those of any other reader.
        let cached = self.state().touch_range(slice.segment, slice.bytes, ReaderKind::Tail);
        if let Some((start, bytes)) = cached {
            self.metrics.cache_hits.inc();
            return Ok(bytes.slice(in_memory(slice.bytes.start - start), in_memory(slice.bytes.length)));
        }

        let bytes = match attached {
            Some(bytes) => self.insert_received(&slice, bytes),
            None => {
                let (call, index) = self.call_for(client, slice);
                let bytes = call.await?.get(index).cloned().flatten();
                bytes
                    .ok_or(ReadError::InlineSliceGone { segment: slice.segment, offset: slice.base_offset })?
            }
        };
        Ok(Buffers::from_iter([bytes]))
    }

    /// Lets the reads of these slices share as few calls as possible, for those that the cache lacks.
    ///
    /// Slices beyond half of the cache are left out: they could evict the first ones before these are used.
    pub(crate) fn prepare_inline_reads(
        self: &Arc<Self>,
        client: &Arc<MetadataClient>,
        slices: &[SliceRef],
    ) -> PreparedCalls {
        if slices.is_empty() {
            return PreparedCalls { _calls: Vec::new() };
        }

        let mut state = self.state();
        let mut weight = 0;
        let fitting = slices.iter().take_while(|slice| {
            weight += slice.bytes.length + RANGE_OVERHEAD_BYTES;
            weight <= self.ahead_max()
        });
        let missing = fitting.filter(|slice| {
            state.entries.covering_range(slice.segment, slice.bytes).is_none()
                && !state.inline_reads.contains_key(&cache_key(slice.segment, slice.bytes))
        });

        let calls = divide_into_calls(missing.copied()).into_iter();
        PreparedCalls { _calls: calls.map(|slices| self.create_call(&mut state, client, &slices)).collect() }
    }

    /// Joins or creates the call for a slice. Returns it with the position of the slice.
    fn call_for(
        self: &Arc<Self>,
        client: &Arc<MetadataClient>,
        slice: SliceRef,
    ) -> (Shared<CallFuture>, usize) {
        let mut state = self.state();
        let pending = state.inline_reads.get(&cache_key(slice.segment, slice.bytes));
        let joined = pending.and_then(|pending| Some((pending.call.upgrade()?, pending.index)));
        joined.unwrap_or_else(|| (self.create_call(&mut state, client, &[slice]), 0))
    }

    /// Creates a call that other readers can join. It must not be dropped while the state is locked.
    fn create_call(
        self: &Arc<Self>,
        state: &mut State,
        client: &Arc<MetadataClient>,
        slices: &[SliceRef],
    ) -> Shared<CallFuture> {
        self.metrics.cache_misses.inc_by(slices.len() as u64);
        let running = RunningCall { cache: Arc::clone(self), slices: slices.to_vec() };
        let call = running.send(Arc::clone(client)).boxed().shared();

        let weak = call.downgrade().expect("not polled yet");
        for (index, slice) in slices.iter().enumerate() {
            let pending = PendingSlice { call: weak.clone(), index };
            state.inline_reads.insert(cache_key(slice.segment, slice.bytes), pending);
        }
        call
    }

    /// Caches and returns a copy of bytes from a metadata node. The original would keep its whole message in memory.
    fn insert_received(&self, slice: &SliceRef, bytes: &[u8]) -> Bytes {
        let copy = Bytes::copy_from_slice(bytes);
        self.insert_range(slice.segment, slice.bytes, copy.clone());
        copy
    }

    fn insert_range(&self, key: SegmentKey, range: ByteRange, bytes: Bytes) {
        let mut state = self.state();
        state.entries.insert(cache_key(key, range), Buffers::from_iter([bytes]), Purpose::Recent);
        self.evict(&mut state);
    }
}

impl RunningCall {
    async fn send(self, client: Arc<MetadataClient>) -> Result<Arc<[Option<Bytes>]>, ReadError> {
        let request = ReadInlineSlices { slices: self.slices.clone() };
        let answer = client.query(request).await.map_err(ReadError::Metadata)?;

        let found = self.slices.iter().zip(answer.slices);
        Ok(found.map(|(slice, bytes)| Some(self.cache.insert_received(slice, &bytes?))).collect())
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let mut state = self.cache.state();
        for slice in &self.slices {
            state.inline_reads.remove(&cache_key(slice.segment, slice.bytes));
        }
    }
}

fn cache_key(key: SegmentKey, ByteRange { start, length }: ByteRange) -> CacheKey {
    (key, Piece::Range { start, length })
}

/// Divides slices, in their order, by the limits of a call.
fn divide_into_calls(slices: impl Iterator<Item = SliceRef>) -> Vec<Vec<SliceRef>> {
    let mut calls: Vec<Vec<SliceRef>> = Vec::new();
    let mut bytes = 0;
    for slice in slices {
        bytes += slice.bytes.length;
        match calls.last_mut() {
            Some(last) if last.len() < INLINE_READ_SLICES_MAX && bytes <= INLINE_READ_BYTES_MAX => {
                last.push(slice)
            }
            _ => {
                calls.push(vec![slice]);
                bytes = slice.bytes.length;
            }
        }
    }
    calls
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{Incarnation, PartitionIndex, SegmentId, TopicId, TopicPartition};
    use carnax_core::offset::Offset;

    use super::*;

    #[test]
    fn calls_stay_within_the_limits_of_the_nodes() {
        let counts = |length, count| {
            let slice = SliceRef {
                on: TopicPartition { topic: TopicId::from_bytes([1; 16]), partition: PartitionIndex(0) },
                base_offset: Offset::ZERO,
                segment: SegmentKey::appended(Incarnation(1), SegmentId::from_bytes([3; 16])),
                bytes: ByteRange { start: 8, length },
            };
            Vec::from_iter(divide_into_calls(std::iter::repeat_n(slice, count)).iter().map(Vec::len))
        };
        assert_eq!(counts(100, INLINE_READ_SLICES_MAX + 1), [INLINE_READ_SLICES_MAX, 1]);
        assert_eq!(counts(INLINE_READ_BYTES_MAX / 32, 70), [32, 32, 6]);
    }
}
