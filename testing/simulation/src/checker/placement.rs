//! Compares the offsets at which the metadata expects keys outside their partitions with the stored records.

use carnax_core::partitioner::partition_of;

use super::{Breach, Promise};
use crate::history::pipeline::PipelineHistory;
use crate::scenario::pipeline::ENTRIES;

/// A read by key searches only the ranges that the metadata names, and would miss a record outside of them.
pub(super) fn check(history: &PipelineHistory, breaches: &mut Vec<Breach>) {
    for (log, records) in history.stored.iter().filter(|(log, _)| ENTRIES.contains(log)) {
        for (offset, record) in records {
            let Some(location) = history.locations.get(&record.key) else { continue };
            let is_at_home = partition_of(&[record.key], location.partition_count).0 == log.index;
            let range = location.others.get(&log.index);
            if !is_at_home && !range.is_some_and(|range| range.contains(offset)) {
                let evidence =
                    format!("key {} is at offset {offset} of {log}, outside of {range:?}", record.key);
                breaches.push(Breach { promise: Promise::Placement, evidence });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::pipeline::{KeyLocation, Record};

    #[test]
    fn a_record_in_another_partition_must_be_in_its_range() {
        let other = 1 - partition_of(&[0], 2).0;
        for (end, expected) in [(6, 0), (5, 1)] {
            let stored = ENTRIES.map(|log| (log, [(5, Record { key: 0, value: 1 })].into()));
            let location = KeyLocation { partition_count: 2, others: [(other, 0..end)].into() };
            let locations = [(0, location)].into();
            let history = PipelineHistory { stored: stored.into(), locations, ..PipelineHistory::default() };

            let mut breaches = Vec::new();
            check(&history, &mut breaches);
            assert_eq!(breaches.len(), expected, "{breaches:?}");
        }
    }
}
