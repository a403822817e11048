//! Reads of inline slices, and changes between a plan and its read.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use carnax_core::id::SegmentId;
use carnax_core::object_key::SegmentKey;
use carnax_core::problem::Problem;
use carnax_core::rewrite::{Keep, Part, SliceContent, rewrite};
use carnax_core::segment::SegmentWriter;
use carnax_metadata_state::{Command, answer};
use carnax_object_store::{ObjectStore, Payload};
use carnax_platform::rpc::Router;
use carnax_rpc::{InlineBytes, MergePart, ReadInlineSlices, ReplaceSlices, SourceSlice};

use super::{FakeMetadata, Inner, handler};

#[derive(Default)]
pub(super) struct InlineReads {
    traffic: Mutex<InlineTraffic>,
    before_next: Mutex<Option<Command>>,
}

/// What the node has sent of inline slices, apart from commit feeds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InlineTraffic {
    /// The calls for their bytes.
    pub calls: u64,
    /// The bytes in the answers to these calls, and those that were attached to plans.
    pub bytes: usize,
}

impl FakeMetadata {
    /// The traffic since the last call.
    pub fn take_inline_traffic(&self) -> InlineTraffic {
        std::mem::take(&mut *self.inner.inline.traffic())
    }

    /// Applies a command when the next read of inline slices arrives, before it is answered.
    pub fn apply_before_inline_read(&self, command: Command) {
        *self.inner.inline.before_next.lock().unwrap() = Some(command);
    }

    /// Writes the records of all inline segments to an object. Returns the command that completes the flush.
    pub async fn prepare_flush(&self, store: &dyn ObjectStore) -> Command {
        let plan = answer::plan_flush(&self.inner.log().state, &BTreeSet::new()).unwrap();
        let mut writer = SegmentWriter::new();
        for MergePart { on, stamp, slices } in &plan.parts {
            let read = |source: &SourceSlice| {
                SliceContent::of_object(&plan.objects[&source.segment], *on, &source.slice)
            };
            let rewritten = rewrite(Part { on: *on, stamp: *stamp, slices }, read, Keep::All).unwrap();
            writer.push_unit(rewritten.unit).unwrap();
        }

        let object = writer.seal();
        let new = object.units.iter().flatten();
        let parts = Vec::from_iter(plan.parts.iter().zip(new).map(|(part, new)| part.replaced_by(new)));
        let segment = SegmentId::from_parts(self.inner.log().time, 1);
        let key = SegmentKey::rewritten(plan.incarnation, segment, parts.iter().map(|part| part.on));
        store.put_if_absent(&key.to_string(), Payload::new(object.chunks)).await.unwrap();

        Command::ReplaceSlices(ReplaceSlices {
            incarnation: plan.incarnation,
            segment,
            size: object.size,
            parts,
        })
    }
}

impl InlineReads {
    pub(super) fn count_attached(&self, bytes: usize) {
        self.traffic().bytes += bytes;
    }

    fn traffic(&self) -> MutexGuard<'_, InlineTraffic> {
        self.traffic.lock().unwrap()
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router.unary(handler(inner, read))
}

fn read(inner: &Inner, request: &ReadInlineSlices) -> Result<InlineBytes, Problem> {
    inner.check_quorum()?;
    let command = inner.inline.before_next.lock().unwrap().take();
    if let Some(command) = command {
        inner.apply(command).unwrap();
    }

    let found = answer::read_inline_slices(&inner.log().state, request)?;
    let mut traffic = inner.inline.traffic();
    traffic.calls += 1;
    traffic.bytes += found.slices.iter().flatten().map(Bytes::len).sum::<usize>();
    Ok(found)
}
