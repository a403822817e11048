//! Until which offsets a table was exported at earlier times. Rows have no append time and outlive their records, so this shows
//! which of them are beyond `table.retention.ms`.
//!
//! Design: `docs/dev/design/retention.md`.

use serde::{Deserialize, Serialize};

/// Commits within this fraction of the retention share a checkpoint, which limits a table to about as many.
const SLOTS: i64 = 8;

/// The checkpoints of a table, in order of their times.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoints(Vec<Checkpoint>);

/// The offset of each partition below which all records had been appended at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Checkpoint {
    time_ms: i64,
    offsets: Vec<u64>,
}

impl Checkpoints {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes the exported offsets of a commit, and forgets the checkpoints that a later expired one covers.
    pub(crate) fn add(&mut self, now_ms: i64, mut offsets: Vec<u64>, retention_ms: i64) {
        let last = self.0.last();

        // A rebuild exports earlier offsets again.
        for (offset, earlier) in offsets.iter_mut().zip(last.iter().flat_map(|last| &last.offsets)) {
            *offset = (*offset).max(*earlier);
        }
        if last.is_some_and(|last| last.offsets == offsets) {
            return;
        }

        let time_ms = last.map_or(now_ms, |last| last.time_ms.max(now_ms));
        let slot = |time_ms: i64| time_ms / (retention_ms / SLOTS).max(1);
        self.0.pop_if(|last| slot(last.time_ms) == slot(time_ms));
        self.0.push(Checkpoint { time_ms, offsets });

        let expired = self.count_before(now_ms.saturating_sub(retention_ms));
        self.0.drain(..expired.saturating_sub(1));
    }

    /// The offsets below which all records were appended before a time; empty if none is known.
    pub(crate) fn offsets_before(&self, time_ms: i64) -> &[u64] {
        self.0[..self.count_before(time_ms)].last().map_or(&[], |checkpoint| &checkpoint.offsets)
    }

    fn count_before(&self, time_ms: i64) -> usize {
        self.0.partition_point(|checkpoint| checkpoint.time_ms < time_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_checkpoints_expire_no_row_early_and_each_within_an_eighth() {
        let mut checkpoints = Checkpoints::default();
        for now_ms in 0..5_000_i64 {
            // The record with offset n is exported at the time n.
            checkpoints.add(now_ms, vec![now_ms.unsigned_abs() + 1], 800);
            assert!(checkpoints.0.len() <= 10);

            let expired = checkpoints.offsets_before(now_ms - 800).first().copied().unwrap_or(0);
            assert!((now_ms - 900..=(now_ms - 800).max(0)).contains(&expired.cast_signed()), "at {now_ms}");
        }
    }

    #[test]
    fn a_rebuild_does_not_make_rows_younger() {
        let mut checkpoints = Checkpoints::default();
        checkpoints.add(0, vec![10], 800);
        checkpoints.add(1_000, vec![0, 5], 800);
        assert_eq!(checkpoints.offsets_before(1), [10]);
        assert_eq!(checkpoints.offsets_before(1_001), [10, 5]);
    }
}
