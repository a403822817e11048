//! Which snapshots a version lists.
//!
//! ```text
//! now - grace                                              now
//!   │   ●      ●      ●      ●      ●      ●   ●●●●●●●●●●●●●│
//!       one for each interval                  all of the newest
//! ```
//!
//! A snapshot after a gap keeps the id of its real parent. A stream therefore fails at the gap, instead of skipping rows.
//!
//! Design: `docs/dev/design/tables.md`.

use super::metadata::{Metadata, Snapshot};
use crate::limits::{HISTORY_INTERVALS, SCHEMAS_MAX, SNAPSHOTS_MAX};

/// The summary entry with the time at which a snapshot was replaced, because its successor may no longer be listed.
const REPLACED_KEY: &str = "carnax.replaced-ms";

impl Metadata {
    /// Keeps the newest snapshots, and those that time travel selects at the start of an interval.
    pub(crate) fn thin_snapshots(&mut self, grace_ms: i64) {
        let older = self.snapshots.len().saturating_sub(SNAPSHOTS_MAX);
        let interval_ms = grace_ms.unsigned_abs().div_ceil(HISTORY_INTERVALS as u64).max(1).cast_signed();
        let mut kept = Vec::new();
        for pair in self.snapshots.windows(2).take(older) {
            if pair[0].last_start_before(interval_ms) != pair[1].last_start_before(interval_ms) {
                let mut snapshot = pair[0].clone();
                snapshot.summary.insert(REPLACED_KEY.to_owned(), pair[0].replaced_ms(&pair[1]).to_string());
                kept.push(snapshot);
            }
        }

        // A snapshot can be valid from long before its commit, so the grace period alone does not limit their number.
        kept.drain(..kept.len().saturating_sub(HISTORY_INTERVALS + 1));
        self.snapshots.splice(..older, kept);
    }

    /// Drops the snapshots that may have rows which the current one lacks. Those in a gap may have removed any.
    pub(crate) fn drop_removed_rows(&mut self) {
        let last_removal = self.snapshots.windows(2).rposition(|pair| !pair[1].has_all_rows_of(&pair[0]));
        self.snapshots.drain(..last_removal.map_or(0, |position| position + 1));
    }

    /// Drops the snapshots that were replaced by `replaced_ms` or have too old a schema, and their schemas.
    pub(crate) fn drop_snapshots(&mut self, replaced_ms: i64) {
        self.snapshots.drain(..self.count_replaced_by(replaced_ms));

        let oldest_schema = self.schemas[self.schemas.len().saturating_sub(SCHEMAS_MAX)].schema_id;
        self.snapshots.retain(|snapshot| snapshot.schema_id >= oldest_schema);
        let current = self.schema().schema_id;
        let is_used = |id| id == current || self.snapshots.iter().any(|snapshot| snapshot.schema_id == id);
        self.schemas.retain(|schema| is_used(schema.schema_id));
    }

    /// The number of snapshots up to the last one that was replaced by this time.
    pub(crate) fn count_replaced_by(&self, replaced_ms: i64) -> usize {
        let last = self.snapshots.windows(2).rposition(|pair| pair[0].replaced_ms(&pair[1]) <= replaced_ms);
        last.map_or(0, |position| position + 1)
    }
}

impl Snapshot {
    /// Its files exist for the grace period from this time on. `next` is the next listed snapshot.
    fn replaced_ms(&self, next: &Self) -> i64 {
        self.summary
            .get(REPLACED_KEY)
            .and_then(|time| time.parse().ok())
            .unwrap_or_else(|| next.committed_ms())
    }

    /// The number of the last interval that starts before it is valid.
    fn last_start_before(&self, interval_ms: i64) -> i64 {
        self.valid_from_ms().saturating_sub(1).div_euclid(interval_ms)
    }

    fn has_all_rows_of(&self, earlier: &Self) -> bool {
        match self.summary.get("operation").map(String::as_str) {
            _ if self.parent_snapshot_id != Some(earlier.snapshot_id) => false,
            Some("append") => true,
            Some("replace") => self.summary.get("added-records") == self.summary.get("deleted-records"),
            _ => false,
        }
    }
}
