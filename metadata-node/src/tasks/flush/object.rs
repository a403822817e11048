//! The object of a flush. Pure.

use carnax_core::id::TopicPartition;
use carnax_core::rewrite::{Keep, Part, Rewritten, SliceContent, rewrite};
use carnax_core::segment::{SealedSegment, SegmentFull, SegmentWriter};
use carnax_metadata_state::answer::FlushPlan;
use carnax_rpc::{MergePart, ReplacedPart, SourceSlice};

/// An object with the records of inline slices.
#[derive(Debug)]
pub(super) struct FlushedObject {
    pub(super) object: SealedSegment,
    /// What the object replaces; empty if all slices are damaged.
    pub(super) parts: Vec<ReplacedPart>,
    /// Partitions that are not in the object, and why.
    pub(super) damaged: Vec<(TopicPartition, String)>,
}

impl FlushedObject {
    /// # Errors
    /// The plan is too large for one object.
    pub(super) fn of(plan: &FlushPlan) -> Result<Self, SegmentFull> {
        let mut writer = SegmentWriter::new();
        let mut written = Vec::new();
        let mut damaged = Vec::new();
        for part in &plan.parts {
            let MergePart { on, stamp, slices } = part;
            let read = |source: &SourceSlice| {
                let object = plan.objects.get(&source.segment).ok_or("object not planned")?;
                SliceContent::of_object(object, *on, &source.slice)
            };
            match rewrite(Part { on: *on, stamp: *stamp, slices }, read, Keep::All) {
                Ok(Rewritten { unit, .. }) => {
                    writer.push_unit(unit)?;
                    written.push(part);
                }
                Err(reason) => damaged.push((*on, reason)),
            }
        }
        let object = writer.seal();
        let new = object.units.iter().flatten();
        let parts = written.iter().zip(new).map(|(part, new)| part.replaced_by(new)).collect();
        Ok(Self { object, parts, damaged })
    }
}
