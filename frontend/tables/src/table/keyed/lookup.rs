//! Finds the stored rows of keys.

use std::ops::Range;
use std::slice::from_ref;

use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::{compute, with_bytes};
use carnax_frontend_base::deliberate_bugs::DeliberateBug;
use carnax_table::{KeyHash, KeyIndex, RowId, Run, Table};
use futures::{StreamExt, TryStreamExt, stream};

use crate::table::Tables;
use crate::table::copy::RowReader;
use crate::table::plan::Plan;

pub(super) const CONCURRENT_FILES: usize = 16;
/// In each file.
const CONCURRENT_SPANS: usize = 32;

/// Rows of one data file, sorted. Some may be deleted already.
pub(super) struct Found<'a> {
    pub(super) run: &'a Run,
    pub(super) rows: Vec<(RowId, KeyHash)>,
}

impl Tables {
    /// `keys` are sorted.
    pub(super) async fn find_rows<'a>(
        &self,
        plan: &Plan,
        table: &Table,
        runs: &'a [Run],
        keys: &[KeyHash],
    ) -> Result<Vec<Found<'a>>, Problem> {
        let is_overtaken = plan.partitions.iter().any(|partition| partition.clean_until > partition.exported);
        let must_scan =
            is_overtaken && table.was_complete() || self.bugs.makes(DeliberateBug::RebuildFromExpiredRecords);
        let (mut found, mut lookups) = (Vec::new(), Vec::new());
        for run in runs {
            match run.key_index_for(plan.key_kind()).filter(|_| plan.is_cdc || !must_scan) {
                Some(index) => lookups.push(self.look_up(plan, run, index, keys)),
                None => found.push(self.scan(plan, run, keys).await?),
            }
        }
        found.extend(stream::iter(lookups).buffer_unordered(CONCURRENT_FILES).try_collect::<Vec<_>>().await?);
        found.retain(|found| !found.rows.is_empty());
        Ok(found)
    }

    async fn look_up<'a>(
        &self,
        plan: &Plan,
        run: &'a Run,
        index: KeyIndex,
        keys: &[KeyHash],
    ) -> Result<Found<'a>, Problem> {
        let id = plan.table.id;
        let prefixes = &self.files.get_cached(id, run.path(), Some(index.prefixes())).await?;
        let read = |span: Range<usize>| async move {
            let entries = self.files.get_part(id, run.path(), index.entries(&span)).await?;
            Ok::<_, Problem>(with_bytes(entries.len(), || KeyIndex::find(prefixes, &span, &entries, keys)))
        };
        let spans = with_bytes(size_of_val(keys), || KeyIndex::spans(prefixes, keys));
        let mut rows = stream::iter(spans).map(read).buffer_unordered(CONCURRENT_SPANS).try_concat().await?;
        with_bytes(size_of_val(&rows[..]), || rows.sort_unstable());
        Ok(Found { run, rows })
    }

    /// Reads a whole file of a compacted topic. It also finds the rows whose tombstones the log has lost.
    async fn scan<'a>(&self, plan: &Plan, run: &'a Run, keys: &[KeyHash]) -> Result<Found<'a>, Problem> {
        let mut rows = Vec::new();
        let mut reader = RowReader::new(&self.files, plan, from_ref(run));
        while let Some(mut group) = reader.next_group().await? {
            // Readers still see the expired ones.
            group.rows.append(&mut group.deleted);
            let gone = self.compacted_records(plan, &group.rows).await?;
            compute(|| {
                for row in &group.rows {
                    let is_gone = gone.contains(&(row.partition, row.offset));
                    let key = row
                        .key_hash(plan.key_kind())
                        .filter(|key| is_gone || keys.binary_search(key).is_ok());
                    rows.extend(key.map(|key| (row.id(), key)));
                }
            });
        }
        compute(|| rows.sort_unstable());
        Ok(Found { run, rows })
    }
}
