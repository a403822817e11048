//! Finds keys that are in several partitions of a compacted topic. While one partitioner explains all records, a key has no
//! other possible partition, and nothing is looked up.
//!
//! Design: `docs/dev/design/keyed-tables.md`.

use carnax_core::id::PartitionIndex;
use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::compute;
use carnax_rpc::keys::{KeyModulus, key_hash};
use carnax_table::{ChangedKey, Changes, Deletes, KeyHash, OffsetRange, Placement, Run, Table};

use crate::table::Tables;
use crate::table::plan::Plan;

/// The hashes of one lookup.
const LOOKUP_KEYS_MAX: usize = 1 << 20;

/// One export of a compacted topic.
#[derive(Clone, Copy)]
pub(super) struct Export<'a> {
    pub(super) plan: &'a Plan,
    pub(super) table: &'a Table,
    pub(super) runs: &'a [Run],
    pub(super) deletes: &'a Deletes,
    pub(super) changes: &'a Changes,
    /// The offsets of the changes.
    pub(super) ranges: &'a [OffsetRange],
}

/// The moduli of all exported keys, for the hashes of Java and of librdkafka.
#[derive(Clone, Copy)]
struct Moduli {
    murmur2: KeyModulus,
    crc32: KeyModulus,
}

impl Moduli {
    fn add(&mut self, changed: &ChangedKey) {
        let partition = PartitionIndex(changed.partition);
        self.murmur2 = self.murmur2.and(KeyModulus::of(key_hash(&changed.key), partition));
        self.crc32 = self.crc32.and(KeyModulus::of(crc_fast::crc32_iso_hdlc(&changed.key), partition));
    }

    /// The other partitions that may have a key. The key fits both moduli in its own partition, and so in each one whose index
    /// differs by a multiple of both.
    fn others(self, own: u32, count: u32) -> impl Iterator<Item = u32> {
        let step = self.murmur2.0.max(self.crc32.0).max(1);
        let smaller = self.murmur2.0.min(self.crc32.0);
        let fitting = (own % step..count).step_by(step as usize);
        fitting.filter(move |other| *other != own && other.abs_diff(own).is_multiple_of(smaller))
    }
}

/// Whether the next export must look at the keys themselves. Rows outlive their records, so the log cannot vouch for them.
pub(super) fn needs_keys(plan: &Plan, table: &Table) -> bool {
    !plan.is_cdc && !matches!(table.placement(), Some(Placement::Shared | Placement::Accepted))
}

/// Whether retention or a trim may have removed a tombstone whose value is still in another partition.
fn may_lack_tombstones(plan: &Plan) -> bool {
    !plan.has_keys_in_place && plan.partitions.iter().any(|partition| partition.log_start.0 > 0)
}

impl Tables {
    /// Returns the placement of the table after an export; `None` if it stays as it is.
    pub(super) async fn placement_after(&self, export: Export<'_>) -> Result<Option<Placement>, Problem> {
        let Export { plan, table, runs, changes, ranges, .. } = export;
        let Some(changed) = &changes.changed_keys else { return Ok(None) };
        let count = plan.topic.partition_count;
        let (murmur2, crc32, had_early_tombstones) = match table.placement() {
            Some(Placement::Separate { murmur2, crc32, has_early_tombstones }) => {
                (murmur2, crc32, has_early_tombstones)
            }
            _ if runs.is_empty() && may_lack_tombstones(plan) => return Ok(Some(Placement::Shared)),
            _ if runs.is_empty() => (count, count, false),
            // An earlier release has exported the rows.
            _ => (if plan.has_keys_in_place { count } else { 1 }, 1, false),
        };
        let mut moduli = Moduli { murmur2: KeyModulus(murmur2), crc32: KeyModulus(crc32) };
        compute(|| changed.values().for_each(|key| moduli.add(key)));

        // A tombstone leaves no row, so it cannot be found when an older value follows in a later export.
        let may_be_deleted =
            |key: &ChangedKey| !key.is_deleted && moduli.others(key.partition, count).next().is_some();
        if had_early_tombstones && changed.values().any(may_be_deleted) {
            return Ok(Some(Placement::Shared));
        }

        let mut hashes = Vec::new();
        for key in changed.values() {
            hashes.extend(
                moduli.others(key.partition, count).map(|other| KeyHash::in_partition(other, &key.key)),
            );
            if hashes.len() >= LOOKUP_KEYS_MAX && self.has_row(export, std::mem::take(&mut hashes)).await? {
                return Ok(Some(Placement::Shared));
            }
        }
        if self.has_row(export, hashes).await? {
            return Ok(Some(Placement::Shared));
        }

        let has_tombstones = had_early_tombstones || changed.values().any(|key| key.is_deleted);
        let offsets =
            |ranges: &[OffsetRange]| ranges.iter().map(|range| range.end - range.start).sum::<u64>();
        let has_early_tombstones = has_tombstones && offsets(ranges) < offsets(&plan.backlog());
        Ok(Some(Placement::Separate {
            murmur2: moduli.murmur2.0,
            crc32: moduli.crc32.0,
            has_early_tombstones,
        }))
    }

    /// Whether one of the keys has a row after an export.
    async fn has_row(&self, export: Export<'_>, mut keys: Vec<KeyHash>) -> Result<bool, Problem> {
        let Export { plan, table, runs, deletes, changes, .. } = export;
        let has_new_row = compute(|| {
            keys.retain(|key| changes.has_row(*key) != Some(false));
            keys.sort_unstable();
            keys.dedup();
            keys.iter().any(|key| changes.has_row(*key).is_some())
        });
        if has_new_row || keys.is_empty() {
            return Ok(has_new_row);
        }

        for found in Box::pin(self.find_rows(plan, table, runs, &keys)).await? {
            let deleted = self.files.positions(plan.table.id, deletes, found.run.path()).await?;
            // A scan also returns the rows whose records are gone.
            if found.rows.iter().any(|(row, key)| !deleted.contains(*row) && keys.binary_search(key).is_ok())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
