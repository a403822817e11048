//! Which offsets of a partition are stored, whether in slices or in manifest pages.

use std::ops::ControlFlow;

use carnax_core::offset::Offset;
use carnax_rpc::MessageRange;

use super::partition_of;
use crate::log::partition::Partition;
use crate::log::topic::Topics;

/// Offsets of one slice or page. The holes of aborted transactions lie between extents, until a merge covers them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) from: Offset,
    /// One past the last offset.
    pub(crate) to: Offset,
    /// Stored bytes per offset, at least 1.
    pub(crate) message_bytes: u64,
}

impl Extent {
    /// The first stored offsets from `offset` on that are below the stable offset.
    pub(crate) fn first(partition: &Partition, offset: Offset) -> Option<Self> {
        let (base, end, bytes) = first_stored(partition, offset)?;
        let (from, to) = (base.max(offset), end.min(partition.stable_offset()));
        (from < to).then(|| Self { from, to, message_bytes: bytes.div_ceil(end.since(base)).max(1) })
    }

    /// The rest of a range from an offset on, without a hole at its start.
    pub(crate) fn stored_from(topics: &Topics, offset: Offset, range: MessageRange) -> Option<MessageRange> {
        let from = Self::first(partition_of(topics, range.on)?, offset.max(range.from))?.from;
        (from < range.to).then_some(MessageRange { from, ..range })
    }

    /// Whether a slice or page has an offset, which may be above the stable offset.
    pub(super) fn is_stored(partition: &Partition, offset: Offset) -> bool {
        first_stored(partition, offset).is_some_and(|(base, ..)| base <= offset)
    }
}

/// The bounds and the size of the first slice or page that ends after an offset.
fn first_stored(partition: &Partition, offset: Offset) -> Option<(Offset, Offset, u64)> {
    let mut found = partition.pages.first_ending_after(offset).map(|page| (page.base, page.end, page.bytes));
    if found.is_none() {
        partition.slices.visit_from(offset, &mut |slice| {
            found = Some((slice.base, slice.end(), u64::from(slice.length)));
            ControlFlow::Break(())
        });
    }
    found
}
