//! Generates the history of a partition with the commands that appends and merges would send. Only the objects of some
//! slices exist.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use carnax_core::id::{CommitNumber, SegmentId, SegmentNumber, TopicPartition};
use carnax_core::limits::{COMMIT_SEGMENTS_MAX, MERGED_BYTES_ENOUGH};
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::record::{Batch, BatchBuilder, Compression, NewRecord};
use carnax_core::segment::{PartitionBatches, SealedSegment, SegmentWriter};
use carnax_core::time::Timestamp;
use carnax_object_store::{ObjectStore, Payload};
use carnax_platform::clock::{Clock, SystemClock};
use carnax_platform::entropy::{Entropy, SystemEntropy};
use carnax_platform::rpc::Channel;
use carnax_rpc::{
    CommitSegments, OpenSession, ReplaceSlices, ReplacedPart, SegmentCommit, SegmentOutcome, SessionOpened,
    UnitCommit, UnitOutcome, UnitSlice,
};
use tokio::task::JoinSet;

const RPC_TIMEOUT: Duration = Duration::from_secs(10);
/// The timestamp of the first slice in milliseconds. Each slice covers one second.
const FIRST_TIMESTAMP: i64 = 1_700_000_000_000;
/// The size of a record. Each record is a batch.
const VALUE_BYTES: usize = 64 * 1_024;
/// Slices of this size are not merged again.
pub(super) const RECORDS_PER_SLICE: u32 = 512;
const _: () = assert!(VALUE_BYTES as u64 * RECORDS_PER_SLICE as u64 >= MERGED_BYTES_ENOUGH);

pub(super) struct Generator<'a> {
    leader: Channel,
    store: &'a dyn ObjectStore,
    on: TopicPartition,
    session: SessionOpened,
    /// The byte range of every slice in its segment.
    slice_bytes: ByteRange,
    segment_size: u64,
    /// The number of slices so far.
    pub(super) slices: u64,
    commits: u64,
    /// The number of segments so far, including replaced ones.
    segments: u64,
    /// The slices whose objects exist.
    stored: &'a [u64],
}

impl<'a> Generator<'a> {
    pub(super) async fn new(
        leader: Channel,
        store: &'a dyn ObjectStore,
        on: TopicPartition,
        stored: &'a [u64],
    ) -> Result<Self> {
        let open = OpenSession { frontend: "history".to_owned() };
        let session = leader.call(open, RPC_TIMEOUT).await.context("failed to open a session")?;
        let sealed = seal_segment(on, 0)?;
        Ok(Self {
            leader,
            store,
            on,
            session,
            slice_bytes: sealed.units[0][0].bytes,
            segment_size: sealed.size,
            slices: 0,
            commits: 0,
            segments: 0,
            stored,
        })
    }

    /// The timestamp of all records of a slice.
    pub(super) fn timestamp(slice: u64) -> Timestamp {
        Timestamp::from_millis(FIRST_TIMESTAMP + i64::try_from(slice).unwrap_or(i64::MAX / 2_000) * 1_000)
    }

    /// Appends up to `slices_max` segments in one commit, and replaces each with a merged one.
    pub(super) async fn add_block(&mut self, slices_max: u64) -> Result<()> {
        let count = slices_max.min(COMMIT_SEGMENTS_MAX as u64);
        self.append(count).await.context("failed to commit segments")?;
        let mut merging = JoinSet::new();
        for index in 0..count {
            let slice = self.slices + index;
            let segment = new_segment_id();
            if self.stored.contains(&slice) {
                self.upload(slice, segment).await.context("failed to upload a segment")?;
            }
            let part = ReplacedPart {
                on: self.on,
                base_offset: Offset(slice * u64::from(RECORDS_PER_SLICE)),
                end_offset: Offset((slice + 1) * u64::from(RECORDS_PER_SLICE)),
                sources: vec![SegmentNumber(self.segments + index)],
                bytes: self.slice_bytes,
                max_timestamp: Self::timestamp(slice),
            };
            let incarnation = self.session.incarnation;
            let request = ReplaceSlices { incarnation, segment, size: self.segment_size, parts: vec![part] };
            let leader = self.leader.clone();
            merging.spawn(async move { leader.call(request, RPC_TIMEOUT).await });
        }
        while let Some(merged) = merging.join_next().await {
            let merged = merged?.context("failed to replace a slice")?;
            ensure!(merged.replaced == [true], "a slice was not replaced");
        }
        self.slices += count;
        self.segments += 2 * count;
        Ok(())
    }

    async fn append(&mut self, count: u64) -> Result<()> {
        let TopicPartition { topic, partition } = self.on;
        let segments = (0..count).map(|index| {
            let slice = UnitSlice {
                topic,
                partition,
                bytes: self.slice_bytes,
                records: RECORDS_PER_SLICE,
                max_timestamp: Self::timestamp(self.slices + index),
            };
            let units = vec![UnitCommit { slices: vec![slice], ..UnitCommit::default() }];
            SegmentCommit { segment: new_segment_id(), size: self.segment_size, units, content: None }
        });
        let segments = segments.collect();
        self.commits += 1;
        let SessionOpened { session, incarnation, .. } = self.session;
        let request = CommitSegments { incarnation, session, number: CommitNumber(self.commits), segments };
        for outcome in self.leader.call(request, RPC_TIMEOUT).await?.outcomes {
            let SegmentOutcome::Decided(units) = &outcome else { bail!("segment rejected: {outcome:?}") };
            ensure!(matches!(units.as_slice(), [UnitOutcome::Accepted { .. }]), "unit rejected: {units:?}");
        }
        Ok(())
    }

    async fn upload(&self, slice: u64, segment: SegmentId) -> Result<()> {
        let SealedSegment { chunks, crc32c, .. } = seal_segment(self.on, slice)?;
        let key = SegmentKey::rewritten(self.session.incarnation, segment, std::iter::once(self.on));
        Ok(self.store.put_if_absent(&key.to_string(), Payload::with_checksum(chunks, crc32c)).await?)
    }
}

/// Builds the object of a merged slice.
fn seal_segment(on: TopicPartition, slice: u64) -> Result<SealedSegment> {
    let value = vec![b'-'; VALUE_BYTES];
    let timestamp = Generator::timestamp(slice);
    let mut batches = Vec::new();
    for _ in 0..RECORDS_PER_SLICE {
        let mut builder = BatchBuilder::new(2 * VALUE_BYTES);
        builder.push(&NewRecord { timestamp, key: None, value: Some(&value), headers: &[] })?;
        batches.extend(Batch::parse_all(builder.build(Compression::None))?);
    }
    let mut writer = SegmentWriter::new();
    writer.push_unit(vec![PartitionBatches { on, batches, encoded_by_frontend: false }])?;
    Ok(writer.seal())
}

/// Segment ids contain their time. The state machine rejects old ones.
fn new_segment_id() -> SegmentId {
    SegmentId::from_parts(SystemClock::new().wall(), SystemEntropy.next_u128())
}
