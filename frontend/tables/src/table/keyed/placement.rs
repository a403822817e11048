//! Finds keys that are in several partitions of a compacted topic. While one partitioner explains all records, a key has no
//! other possible partition, and nothing is looked up.
//!
//! Design: `docs/dev/design/keyed-tables.md`.

use std::collections::BTreeMap;

use carnax_core::id::PartitionIndex;
use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::compute;
use carnax_rpc::keys::{KeyModulus, key_hash};
use carnax_table::{
    ChangedKey, Changes, KeyHash, OffsetRange, Placement, Run, SeparateKeys, SharedKey, Table,
};

use super::review::StoredRows;
use crate::table::Tables;
use crate::table::plan::Plan;

/// The hashes of one lookup.
const LOOKUP_KEYS_MAX: usize = 1 << 18;

type ChangedKeys = BTreeMap<KeyHash, ChangedKey>;

/// One export of a compacted topic.
#[derive(Clone, Copy)]
pub(super) struct Export<'a> {
    pub(super) rows: StoredRows<'a, 'a>,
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
    /// The moduli of the known keys and the changed ones.
    fn new(known: &SeparateKeys, changed: &ChangedKeys) -> Self {
        let mut murmur2 = KeyModulus(known.murmur2);
        let mut crc32 = KeyModulus(known.crc32);
        for ChangedKey { partition, key, .. } in changed.values() {
            let partition = PartitionIndex(*partition);
            murmur2 = murmur2.and(KeyModulus::of(key_hash(key), partition));
            crc32 = crc32.and(KeyModulus::of(crc_fast::crc32_iso_hdlc(key), partition));
        }
        Self { murmur2, crc32 }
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
    known_keys(plan, table, &[]).is_some()
}

/// What is known about the keys of a table with these files; `None` if exports do not check them.
fn known_keys(plan: &Plan, table: &Table, runs: &[Run]) -> Option<SeparateKeys> {
    let count = plan.topic.partition_count;
    match table.placement() {
        _ if plan.is_cdc => None,
        Some(Placement::Shared(_)) => None,
        Some(Placement::Separate(keys)) => Some(keys.clone()),
        Some(Placement::Accepted { partition_count }) => {
            (*partition_count != count).then(|| SeparateKeys::new(1, 1))
        }
        None if runs.is_empty() => {
            // Retention or a trim may have removed a tombstone whose value is still in another partition.
            let is_trimmed = plan.partitions.iter().any(|partition| partition.log_start.0 > 0);
            let may_lack_tombstones = is_trimmed && !plan.has_keys_in_place;
            Some(SeparateKeys { may_lack_tombstones, ..SeparateKeys::new(count, count) })
        }
        // An earlier release has exported the rows.
        None => Some(SeparateKeys::new(if plan.has_keys_in_place { count } else { 1 }, 1)),
    }
}

/// Forgets the tombstones after which no older record can follow any more, and notes those of this export after which one can.
fn update_tombstones(keys: &mut SeparateKeys, plan: &Plan, ranges: &[OffsetRange], changed: &ChangedKeys) {
    let offsets = |ranges: &[OffsetRange]| ranges.iter().map(|range| range.end - range.start).sum::<u64>();
    let is_caught_up = offsets(ranges) >= offsets(&plan.backlog());
    let is_settled =
        |exported_ms| is_caught_up && plan.unsettled_since.is_none_or(|since| exported_ms < since.millis());
    keys.early_tombstones.retain(|early| !is_settled(early.exported_ms));

    let now = plan.log_time.millis();
    if !is_settled(now) && !plan.has_keys_in_place {
        keys.add_tombstones(now, changed.iter().filter(|(_, key)| key.is_deleted).map(|(hash, _)| *hash));
    }
}

impl Tables {
    /// Returns the placement of the table after an export; `None` if it stays as it is.
    pub(super) async fn placement_after(&self, export: Export<'_>) -> Result<Option<Placement>, Problem> {
        let Export { rows, changes, ranges } = export;
        let StoredRows { plan, table, runs, .. } = rows;
        let Some((changed, mut keys)) = changes.changed_keys.as_ref().zip(known_keys(plan, table, runs))
        else {
            return Ok(None);
        };

        let moduli = compute(|| Moduli::new(&keys, changed));
        let is_early_tombstone = keys.listed_tombstones();
        let is_known = |key: &ChangedKey, hash| match changes.has_row(hash) {
            Some(true) => Some(true),
            _ if !key.is_deleted && is_early_tombstone(hash) => Some(true),
            has_row => has_row,
        };
        if let Some(shared) = self.find_shared(rows, moduli, changed, is_known).await? {
            return Ok(Some(Placement::Shared(shared)));
        }

        let count = plan.topic.partition_count;
        let may_be_deleted =
            |key: &ChangedKey| !key.is_deleted && moduli.others(key.partition, count).next().is_some();
        keys.may_lack_tombstones |= keys.has_unlisted_tombstones() && changed.values().any(may_be_deleted);
        keys.murmur2 = moduli.murmur2.0;
        keys.crc32 = moduli.crc32.0;
        compute(|| update_tombstones(&mut keys, plan, ranges, changed));
        Ok(Some(Placement::Separate(keys)))
    }

    /// Finds a tombstone that may be meant for a row of another partition. A paused table needs this, because compaction can
    /// remove the tombstone before its export.
    pub(in crate::table) async fn find_foreign_tombstone(
        &self,
        plan: &Plan,
        table: &Table,
        runs: &[Run],
        tombstones: &ChangedKeys,
    ) -> Result<Option<SharedKey>, Problem> {
        let Some(keys) = known_keys(plan, table, runs).filter(|_| !tombstones.is_empty()) else {
            return Ok(None);
        };
        let moduli = compute(|| Moduli::new(&keys, tombstones));

        let deletes = self.files.deletes(plan.table.id, table).await?;
        let rows = StoredRows { plan, table, runs, deletes: &deletes };
        self.find_shared(rows, moduli, tombstones, |_, _| None).await
    }

    /// Finds a changed key that another partition has too. `is_known` decides for a hash, unless the stored rows must.
    async fn find_shared(
        &self,
        rows: StoredRows<'_, '_>,
        moduli: Moduli,
        changed: &ChangedKeys,
        is_known: impl Fn(&ChangedKey, KeyHash) -> Option<bool> + Send + Sync,
    ) -> Result<Option<SharedKey>, Problem> {
        let count = rows.plan.topic.partition_count;
        let mut changed = changed.values().peekable();
        while changed.peek().is_some() {
            let mut lookups = BTreeMap::new();
            let known = compute(|| {
                while lookups.len() < LOOKUP_KEYS_MAX {
                    let key = changed.next()?;
                    for other in moduli.others(key.partition, count) {
                        let hash = KeyHash::in_partition(other, &key.key);
                        let shared = SharedKey { partition: key.partition, offset: key.offset, other };
                        match is_known(key, hash) {
                            Some(true) => return Some(shared),
                            Some(false) => {}
                            None => drop(lookups.insert(hash, shared)),
                        }
                    }
                }
                None
            });

            let found = if known.is_some() { known } else { self.find_stored(rows, &lookups).await? };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Returns the value of a key that has a stored row.
    async fn find_stored(
        &self,
        StoredRows { plan, table, runs, deletes }: StoredRows<'_, '_>,
        lookups: &BTreeMap<KeyHash, SharedKey>,
    ) -> Result<Option<SharedKey>, Problem> {
        if lookups.is_empty() {
            return Ok(None);
        }

        let keys = Vec::from_iter(lookups.keys().copied());
        for found in Box::pin(self.find_rows(plan, table, runs, &keys)).await? {
            let deleted = self.files.positions(plan.table.id, deletes, found.run.path()).await?;
            // A scan also returns the rows whose records are gone.
            let mut live = found.rows.iter().filter(|(row, _)| !deleted.contains(*row));
            if let Some(shared) = live.find_map(|(_, key)| lookups.get(key)) {
                return Ok(Some(*shared));
            }
        }
        Ok(None)
    }
}
