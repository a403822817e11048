//! Compares what readers get with the model.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::offset::Offset;
use carnax_metadata_state::answer;
use carnax_rpc::{FetchFrom, IsolatedPlan, PlanFetches};

use super::{COMPACTED, Fate, Model, place};
use crate::bucket::Record;
use crate::support::plan;

impl Model {
    pub(super) fn check(&mut self) {
        for partition in 0..=COMPACTED {
            let (log, start, stable) =
                (&self.logs[partition], self.log_start(partition), self.stable_offset(partition));
            let bounds = self.plan(partition, FetchFrom::Latest, false);
            assert_eq!((bounds.stable_offset.0, bounds.end_offset.0), (stable as u64, log.len() as u64));
            let expected = |records: &[(Record, Fate)]| -> Vec<Record> {
                records.iter().filter(|(_, fate)| *fate != Fate::Aborted).map(|(record, _)| *record).collect()
            };
            let (readable, waiting) = (expected(&log[start..stable]), expected(&log[stable..]));
            let read = self.read(partition, false);
            assert_eq!(
                self.read(partition, true),
                [&read[..], &waiting[..]].concat(),
                "partition {partition}"
            );
            if partition == COMPACTED {
                check_compacted(&read, &readable);
                self.note(
                    "compaction below an open transaction",
                    read.len() < readable.len() && !waiting.is_empty(),
                );
            } else {
                assert_eq!(read, readable, "partition {partition}");
            }
        }
        let committed: Vec<(u32, u64)> = self.committed.clone().into_iter().collect();
        let pending: BTreeSet<u32> = self.pending.iter().map(|(_, partition, _)| *partition).collect();
        assert_eq!(self.fixture.group_offsets(), (committed, Vec::from_iter(pending)));
    }

    pub(super) fn stable_offset(&self, partition: usize) -> usize {
        let log = &self.logs[partition];
        log.iter().position(|(_, fate)| matches!(fate, Fate::Open(_))).unwrap_or(log.len())
    }

    pub(super) fn log_start(&self, partition: usize) -> usize {
        usize::try_from(self.plan(partition, FetchFrom::Latest, false).plan.log_start.0).unwrap()
    }

    fn plan(&self, partition: usize, from: FetchFrom, uncommitted: bool) -> IsolatedPlan {
        let (name, on) = place(partition);
        let request =
            PlanFetches { fetches: vec![plan(name, on.partition.0, from, u64::MAX, 7)], uncommitted };
        answer::plan_fetches(&self.fixture.cluster.state, &request).plans.remove(0).unwrap()
    }

    /// Reads like a frontend: it returns whole slices, and skips to the high watermark after a plan without any.
    fn read(&self, partition: usize, uncommitted: bool) -> Vec<Record> {
        let mut records = Vec::new();
        let mut next = Offset(self.log_start(partition) as u64);
        loop {
            let plan = self.plan(partition, FetchFrom::Offset(next), uncommitted).plan;
            let slices = plan.page.map_or(&plan.slices[..], |page| self.pages[&page.key].slices());
            let Some(last) = slices.last() else { return records };
            for slice in slices {
                let stored = self.bucket.fetch(slice).expect("live objects exist");
                records.extend(stored.into_iter().flatten().filter(|record| record.offset >= next.0));
            }
            assert!(next < last.end_offset && last.end_offset <= plan.high_watermark);
            next = last.end_offset;
        }
    }
}

/// Each key keeps its last committed record; only a tombstone may be gone, with all records before it.
fn check_compacted(read: &[Record], committed: &[Record]) {
    assert!(committed.iter().filter(|record| read.contains(record)).eq(read), "{read:?} of {committed:?}");
    let newest = |records: &[Record]| -> BTreeMap<u8, Record> {
        records.iter().map(|record| (record.key, *record)).collect()
    };
    let stored = newest(read);
    for (key, expected) in newest(committed) {
        let actual = stored.get(&key);
        assert!(
            actual == Some(&expected) || (actual.is_none() && expected.value.is_none()),
            "{actual:?}, not {expected:?}"
        );
    }
}
