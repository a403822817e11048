//! Uploads the objects of merges and key compactions, and replaces the old slices in the manifests.

use carnax_core::id::{Incarnation, SegmentId, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::segment::{SealedSegment, SegmentWriter};
use carnax_core::time::Timestamp;
use carnax_frontend_base::cpu_bound::compute;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_object_store::Payload;
use carnax_rpc::{ReplaceSlices, ReplacedPart, SlicesReplaced, UnitSlice};
use tokio::time::Instant;

use super::{Maintenance, MaintenanceError};

/// The log time of a plan plus the time since then. An object gets its id only when it is written: reading its sources
/// may take longer than the maximum age of an object at its commit.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlanTime {
    log_time: Timestamp,
    planned: Instant,
}

impl PlanTime {
    pub(super) fn new(log_time: Timestamp) -> Self {
        Self { log_time, planned: Instant::now() }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.log_time.saturating_add(self.planned.elapsed())
    }
}

/// An object that is not yet referenced.
pub(super) struct Uploaded {
    key: SegmentKey,
    pub(super) size: u64,
    /// One slice per partition.
    pub(super) slices: Vec<UnitSlice>,
}

/// Uploads an object with one unit per partition, in order of partitions.
pub(super) async fn upload(
    maintenance: &Maintenance,
    incarnation: Incarnation,
    now: Timestamp,
    writer: SegmentWriter,
) -> Result<Uploaded, MaintenanceError> {
    let SealedSegment { chunks, size, crc32c, units } = compute(|| writer.seal_without_copies());
    let slices: Vec<UnitSlice> = units.into_iter().flatten().collect();
    let segment = SegmentId::from_parts(now, maintenance.entropy.next_u128());
    let key = SegmentKey::rewritten(incarnation, segment, slices.iter().map(on));
    let payload = Payload::with_checksum(chunks, crc32c);
    let name = key.to_string();
    maintenance.bucket.confirm(incarnation).await?;
    maintenance.throttle.request(maintenance.object_store.put_if_absent(&name, payload)).await?;
    Ok(Uploaded { key, size, slices })
}

fn on(slice: &UnitSlice) -> TopicPartition {
    TopicPartition { topic: slice.topic, partition: slice.partition }
}

/// Replaces the old slices in the manifests by those of the object. Parts whose slices have changed since the plan are
/// not replaced.
pub(super) async fn replace(
    maintenance: &Maintenance,
    uploaded: &Uploaded,
    parts: Vec<ReplacedPart>,
) -> Result<SlicesReplaced, MaintenanceError> {
    let SegmentKey { incarnation, segment, .. } = uploaded.key;
    let request = ReplaceSlices { incarnation, segment, size: uploaded.size, parts };
    let replaced = maintenance.client.command(request).await.map_err(CommandError::into_problem)?;
    tracing::debug!(key = %uploaded.key, bytes = uploaded.size, "rewrote slices");
    Ok(replaced)
}
