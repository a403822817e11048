//! One new object of a plan: rewrite, upload, replace.

use bytes::BytesMut;
use carnax_core::record::Batch;
use carnax_core::rewrite::{Keep, Part, rewrite_from};
use carnax_core::segment::{PartitionBatches, SegmentWriter};
use carnax_rpc::{MergePart, ReplacedPart, SourceSlice};

use super::{Rewrite, WrittenObject};
use crate::sources::Sources;
use crate::upload::{replace, upload};
use crate::{Maintenance, MaintenanceError};

/// The parts of a wide round are rewritten in steps of this size, and the new batches of each step move into a large buffer.
/// The allocator returns that to the system, but would keep the batches of a whole object for each thread.
const STEP_BYTES: usize = 4 * 1024 * 1024;

/// A new object that is not yet written.
#[derive(Default)]
pub(super) struct NewObject {
    writer: SegmentWriter,
    /// The parts that it replaces.
    pub(super) parts: Vec<MergePart>,
    /// The parts that could not be rewritten, with the reason.
    pub(super) damaged: Vec<(MergePart, String)>,
}

impl NewObject {
    pub(super) fn rewrite(rewrite: &Rewrite, sources: &Sources, parts: Vec<MergePart>) -> Self {
        let mut object = Self::default();
        let mut buffer = BytesMut::new();
        for part in parts {
            let added = rewrite_part(rewrite, sources, &part, &mut buffer)
                .and_then(|unit| object.writer.push_unit(unit).map_err(|full| full.to_string()));
            match added {
                Ok(()) => object.parts.push(part),
                Err(reason) => object.damaged.push((part, reason)),
            }
        }
        object
    }

    pub(super) fn size(&self) -> u64 {
        self.writer.size()
    }

    /// Uploads the object and replaces its parts. Cancellation: may leave an orphan.
    pub(super) async fn write(
        self,
        maintenance: &Maintenance,
        Rewrite { plan, time, .. }: &Rewrite,
    ) -> Result<WrittenObject, MaintenanceError> {
        let Self { writer, parts, .. } = self;
        let uploaded = upload(maintenance, plan.incarnation, time.now(), writer).await?;
        let replaced = parts
            .iter()
            .zip(&uploaded.slices)
            .map(|(part, new)| ReplacedPart { base_offset: plan.start_of(part), ..part.replaced_by(new) });
        let replaced = replace(maintenance, &uploaded, replaced.collect()).await?.replaced;
        Ok(WrittenObject { size: uploaded.size, parts: parts.into_iter().zip(replaced).collect() })
    }
}

fn rewrite_part(
    Rewrite { plan, removals, .. }: &Rewrite,
    sources: &Sources,
    part: &MergePart,
    buffer: &mut BytesMut,
) -> Result<Vec<PartitionBatches>, String> {
    let start = plan.start_of(part);
    let whole = Part { on: part.on, stamp: part.stamp, slices: &part.slices };
    let read = |source: &SourceSlice| sources.slice(&source.slice);
    // Not in steps: each one without remaining records would leave an empty batch.
    if let Some(removals) = removals.get(&part.on) {
        let mut keeps = removals.filter(&part.slices);
        return Ok(rewrite_from(start, whole, read, Keep::Where(&mut |offset, _| keeps(offset)))?.unit);
    }
    if plan.object_bytes_max.is_none() {
        return Ok(rewrite_from(start, whole, read, Keep::All)?.unit);
    }
    let mut bytes = 0;
    // A step does not end at a hole, which would then not be filled.
    let steps = part.slices.chunk_by(|a, b| {
        bytes += a.slice.bytes.length;
        let continues = bytes < STEP_BYTES as u64 || a.slice.end_offset != b.slice.base_offset;
        if !continues {
            bytes = 0;
        }
        continues
    });
    let mut unit = Vec::new();
    for slices in steps {
        let mut step = rewrite_from(start, Part { slices, ..whole }, read, Keep::All)?.unit;
        // The other batches share the large buffers of their sources.
        let batches = step.iter_mut().flat_map(|entry| &mut entry.batches);
        for batch in batches.filter(|batch| batch.bytes().is_unique()) {
            if buffer.capacity() < batch.bytes().len() {
                *buffer = BytesMut::with_capacity(STEP_BYTES.max(batch.bytes().len()));
            }
            buffer.extend_from_slice(batch.bytes());
            *batch = Batch::parse_next(&mut buffer.split().freeze())
                .ok()
                .flatten()
                .expect("it is a copy of a batch");
        }
        unit.extend(step);
    }
    Ok(unit)
}
