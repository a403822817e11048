//! Joins leased ranges that are close to each other, so that their batches are read once.

use std::ops::Range;

use carnax_core::id::TopicPartition;
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::topic::TopicName;
use carnax_rpc::{FetchFrom, FetchPlan, LeasedRange, MessageRange, ReadableRange};

use super::DeliveredRange;
use crate::fetch::FetchRequest;

/// The most bytes between two ranges of a span.
const GAP_BYTES_MAX: u64 = 256 * 1024;
/// The most offsets between them if their size is unknown.
const GAP_OFFSETS_MAX: u64 = 100;

/// Ranges of a partition that one fetch reads, with the records between them.
#[derive(Debug)]
pub(super) struct Span {
    pub(super) topic: TopicName,
    pub(super) on: TopicPartition,
    /// Ascending and not empty.
    pub(super) ranges: Vec<DeliveredRange>,
    /// Has all slices from the start up to its last one, and at least one.
    plan: Option<FetchPlan>,
}

/// The ranges of each partition are adjacent in `leased`, and ascending.
pub(super) fn spans(leased: Vec<LeasedRange>) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for LeasedRange { messages, deliveries } in leased {
        let span = Span::new(messages, deliveries);
        match spans.last_mut() {
            Some(last) if last.is_close_to(&span) => last.extend(span),
            _ => spans.push(span),
        }
    }
    spans
}

impl Span {
    pub(super) fn new(ReadableRange { topic, range, plan }: ReadableRange, deliveries: u32) -> Self {
        // To a fetch, a plan without slices means that there is no record up to the high watermark.
        let plan = plan.filter(|plan| !plan.slices.is_empty());
        Self {
            topic,
            on: range.on,
            ranges: vec![DeliveredRange { offsets: range.from..range.to, deliveries }],
            plan,
        }
    }

    pub(super) fn start(&self) -> Offset {
        self.ranges[0].offsets.start
    }

    pub(super) fn end(&self) -> Offset {
        self.ranges[self.ranges.len() - 1].offsets.end
    }

    pub(super) fn range(&self, offsets: &Range<Offset>) -> MessageRange {
        MessageRange { on: self.on, from: offsets.start, to: offsets.end }
    }

    /// The fetch that reads the span. Takes its plan.
    pub(super) fn request(
        &mut self,
        max_bytes: u64,
        token: Option<&TokenId>,
    ) -> (FetchRequest, Option<FetchPlan>) {
        let from = FetchFrom::Offset(self.start());
        let request = FetchRequest {
            max_bytes,
            max_records: u32::try_from(self.end().since(self.start())).unwrap_or(u32::MAX),
            token: token.cloned(),
            ..FetchRequest::new(self.topic.clone(), Some(self.on.topic), self.on.partition, from)
        };
        (request, self.plan.take())
    }

    fn is_close_to(&self, next: &Self) -> bool {
        let gap = next.start().since(self.end());
        let is_close = match self.plan.as_ref().and_then(|plan| plan.slices.last()) {
            // A slice between the two plans would look like a hole.
            Some(last) if next.start() > last.end_offset => false,
            Some(last) => {
                last.bytes.length.saturating_mul(gap) / last.end_offset.since(last.base_offset).max(1)
                    <= GAP_BYTES_MAX
            }
            None => gap <= GAP_OFFSETS_MAX,
        };
        next.on == self.on && next.start() >= self.end() && is_close
    }

    fn extend(&mut self, next: Self) {
        self.ranges.extend(next.ranges);
        let (Some(plan), Some(next)) = (&mut self.plan, next.plan) else { return };
        let end = plan.slices.last().map_or(Offset::ZERO, |last| last.end_offset);
        plan.slices.extend(next.slices.into_iter().filter(|slice| slice.base_offset >= end));
        plan.inline.extend(next.inline.into_iter().filter(|inline| inline.base_offset >= end));
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::{Incarnation, LogIndex, PartitionIndex, SegmentId, TopicId};
    use carnax_core::object_key::SegmentKey;
    use carnax_core::offset::ByteRange;
    use carnax_core::time::Timestamp;
    use carnax_rpc::PlannedSlice;

    use super::*;

    /// A range in a partition whose slices have 10,000 records of 100 bytes.
    fn leased(partition: u32, from: u64, to: u64) -> LeasedRange {
        let on = TopicPartition { topic: TopicId::from_bytes([1; 16]), partition: PartitionIndex(partition) };
        let slice = |index: u64| PlannedSlice {
            segment: SegmentKey::appended(
                Incarnation(1),
                SegmentId::from_parts(Timestamp::EPOCH, index.into()),
            ),
            segment_size: 1_001_000,
            bytes: ByteRange { start: 8, length: 1_000_000 },
            base_offset: Offset(index * 10_000),
            end_offset: Offset((index + 1) * 10_000),
            max_timestamp: Timestamp::EPOCH,
            append_time: Timestamp::EPOCH,
            rewritten: false,
            timestamp_type: None,
        };
        let plan = FetchPlan {
            topic_id: on.topic,
            log_start: Offset::ZERO,
            high_watermark: Offset(100_000),
            start: Offset(from),
            slices: (from / 10_000..=(to - 1) / 10_000).map(slice).collect(),
            page: None,
            applied: LogIndex(1),
            inline: Vec::new(),
        };
        let range = MessageRange { on, from: Offset(from), to: Offset(to) };
        LeasedRange {
            messages: ReadableRange { topic: "t".parse().unwrap(), range, plan: Some(plan) },
            deliveries: 1,
        }
    }

    #[test]
    fn close_ranges_share_a_plan_that_lacks_no_slice() {
        let ranges = [
            (0, 1, 2),
            (0, 50, 60),
            (0, 9_000, 9_001),
            (0, 9_990, 10_010),
            (0, 19_999, 20_000),
            (0, 20_000, 20_001),
            (0, 30_001, 30_002),
            (1, 30_002, 30_003),
        ];
        let summary = |span: &Span| (span.start().0, span.end().0, span.plan.as_ref().unwrap().slices.len());
        let spans = spans(ranges.map(|(partition, from, to)| leased(partition, from, to)).to_vec());
        let expected =
            [(1, 60, 1), (9_000, 10_010, 2), (19_999, 20_001, 2), (30_001, 30_002, 1), (30_002, 30_003, 1)];
        assert_eq!(spans.iter().map(summary).collect::<Vec<_>>(), expected);
    }
}
