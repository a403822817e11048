//! Reads some rows of a table for people, from its newest files.

use std::slice::from_ref;

use carnax_core::problem::Problem;
use carnax_table::{Preview, Run, Table};
use futures::future::BoxFuture;

use super::Tables;
use super::copy::RowReader;
use super::plan::Plan;

/// A preview reads no further manifest or data file beyond these.
const FILES_MAX: usize = 128;
const BYTES_MAX: u64 = 128 * 1024 * 1024;

impl Tables {
    /// Fills a preview. Returns whether it has ended before the end of the table.
    pub fn preview<'a>(
        &'a self,
        plan: &'a Plan,
        table: &'a Table,
        only_errors: bool,
        preview: &'a mut Preview,
    ) -> BoxFuture<'a, Result<bool, Problem>> {
        Box::pin(async move {
            if only_errors && table.totals().errors == 0 {
                return Ok(false);
            }
            let _memory = self.turns.request_exports.acquire().await;
            let (mut files, mut bytes) = (0, 0);
            for manifest in table.manifests().iter().rev() {
                if files >= FILES_MAX {
                    return Ok(true);
                }
                files += 1;
                let mut runs = self.files.runs(plan.table.id, from_ref(manifest)).await?;
                runs.retain(|run| !only_errors || run.totals().errors > 0);
                runs.sort_by_cached_key(Run::cursor);
                for run in runs.iter().rev() {
                    if files >= FILES_MAX || bytes >= BYTES_MAX {
                        return Ok(true);
                    }
                    files += 1;
                    bytes += run.totals().file_bytes;
                    let mut reader = RowReader::new(&self.files, plan, from_ref(run));
                    reader.version = plan.table.published;
                    while let Some(mut group) = reader.next_group().await? {
                        group.rows.retain(|row| row.has_error || !only_errors);
                        group.show(preview)?;
                        if preview.is_full() {
                            return Ok(true);
                        }
                    }
                }
            }
            Ok(false)
        })
    }
}
