//! The offsets that the records of a partition have in the destination. They can differ from those in the source: records
//! before the first copy were deleted, key compaction leaves gaps, and other producers may write to the destination.

use std::ops::Range;

use carnax::Offset;
use serde::{Deserialize, Serialize};

/// Copied records: those of the source range are in the destination range, in the same order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Span {
    pub(super) source: Range<Offset>,
    pub(super) destination: Range<Offset>,
}

impl Span {
    /// A position without records: there is nothing to copy before it.
    pub(super) fn empty(source: Offset, destination: Offset) -> Self {
        Self { source: source..source, destination: destination..destination }
    }

    /// Whether the source range has no gaps, so that each record has a known offset.
    fn is_exact(&self) -> bool {
        length(&self.source) == length(&self.destination)
    }
}

/// All spans of a partition, in the order of their offsets.
#[derive(Debug, Clone, Default)]
pub(super) struct OffsetMap {
    /// Without the empty ones.
    spans: Vec<Span>,
    end: Option<Offset>,
}

impl OffsetMap {
    /// The offset of the source at which the copy continues.
    pub(super) fn end(&self) -> Option<Offset> {
        self.end
    }

    pub(super) fn has_records(&self) -> bool {
        !self.spans.is_empty()
    }

    /// Returns the span to store for further records: the last one with its new end, or a new one.
    pub(super) fn extended(&self, added: Span) -> Span {
        let last = self.spans.last().filter(|last| {
            let is_adjacent =
                last.source.end == added.source.start && last.destination.end == added.destination.start;
            is_adjacent && last.is_exact() && added.is_exact()
        });
        match last {
            Some(last) => Span {
                source: last.source.start..added.source.end,
                destination: last.destination.start..added.destination.end,
            },
            None => added,
        }
    }

    /// Adds a span, or replaces the one with the same start.
    pub(super) fn put(&mut self, span: Span) {
        self.end = self.end.max(Some(span.source.end));
        if span.source.is_empty() {
            return;
        }
        match self.spans.binary_search_by_key(&span.source.start, |span| span.source.start) {
            Ok(index) => self.spans[index] = span,
            Err(index) => self.spans.insert(index, span),
        }
    }

    /// Returns the offset in the destination for a consumer that has read all records of the source before `offset`: one
    /// past the last of them. In a span with gaps, returns its start.
    pub(super) fn translate(&self, offset: Offset) -> Offset {
        let later = self.spans.partition_point(|span| span.source.start < offset);
        match later.checked_sub(1).map(|index| &self.spans[index]) {
            None => Offset::ZERO,
            Some(span) if offset >= span.source.end => span.destination.end,
            Some(span) if span.is_exact() => {
                Offset(span.destination.start.0 + offset.since(span.source.start))
            }
            Some(span) => span.destination.start,
        }
    }
}

fn length(range: &Range<Offset>) -> u64 {
    range.end.since(range.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(source: Range<u64>, destination: Range<u64>) -> Span {
        let offsets = |range: Range<u64>| Offset(range.start)..Offset(range.end);
        Span { source: offsets(source), destination: offsets(destination) }
    }

    fn copy(map: &mut OffsetMap, source: Range<u64>, destination: Range<u64>) {
        let span = map.extended(span(source, destination));
        map.put(span);
    }

    #[test]
    fn a_consumer_never_misses_a_record_and_repeats_only_within_gaps() {
        let mut map = OffsetMap::default();
        // Records before 100 had expired.
        copy(&mut map, 100..110, 0..10);
        copy(&mut map, 110..130, 10..30);
        // Key compaction left 5 of 20 records.
        copy(&mut map, 130..150, 30..35);
        copy(&mut map, 150..160, 35..45);
        // Another producer wrote 3 records.
        copy(&mut map, 160..170, 48..58);
        assert_eq!(map.spans.len(), 4);
        assert_eq!(map.end(), Some(Offset(170)));
        for (committed, expected) in [
            (0, 0),
            (100, 0),
            (101, 1),
            (129, 29),
            (130, 30),
            (149, 30),
            (150, 35),
            (155, 40),
            // Not 48: the records of the other producer are new to the consumer.
            (160, 45),
            (161, 49),
            (170, 58),
            (999, 58),
        ] {
            assert_eq!(map.translate(Offset(committed)), Offset(expected), "{committed}");
        }
    }

    #[test]
    fn without_copied_records_a_consumer_starts_at_the_beginning() {
        assert_eq!(OffsetMap::default().translate(Offset(7)), Offset(0));
        let mut map = OffsetMap::default();
        map.put(Span::empty(Offset(5), Offset(3)));
        assert_eq!(
            (map.end(), map.has_records(), map.translate(Offset(7))),
            (Some(Offset(5)), false, Offset(0))
        );
    }
}
