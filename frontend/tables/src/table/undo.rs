//! Undoes the removal of rows by a repair.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::object_key::table_folder;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_object_store::LIST_PAGE_KEYS_MAX;
use carnax_rpc::{ErasureStage, ListErasures, TopicConfig, TopicRef};
use carnax_table::{Table, Undo};

use super::Tables;
use super::commit::Progress;
use super::files::unavailable;
use super::plan::Plan;

impl Tables {
    /// Returns the version before the removal, as the successor of `stored`. Readers keep `stored` until the export has caught up.
    pub(super) async fn before_removal(
        &self,
        plan: &Plan,
        stored: &Table,
    ) -> Result<(Table, Progress), Problem> {
        let refuse = |reason: &str| {
            let detail = format!(
                "repair of table {} not undone: {reason}; the next snapshot of the source sends missing rows again",
                plan.topic.name
            );
            Problem::new(ErrorCode::Conflict, detail)
        };
        let undo = stored.undo().filter(|undo| undo.incarnation == plan.incarnation);
        let undo = undo.ok_or_else(|| {
            refuse("no repair has removed rows since the last undo, erasure, rebuild or restore")
        })?;
        if plan.log_time >= undo.expires || !self.has_files(plan, undo).await? {
            return Err(refuse("the earlier files are kept only for table.grace.ms"));
        }
        if !has_records(plan, undo) {
            return Err(refuse("the topic no longer has all changes since then"));
        }
        if self.is_being_erased(plan).await? {
            return Err(refuse("an erasure of keys is running"));
        }

        let earlier = self.metadata(plan, Some(undo.version)).await?;
        let table = stored
            .returning_to(&earlier)
            .ok_or_else(|| refuse("the columns have changed, or a rewrite is running"))?;
        // Partitions that were added later start at 0.
        let mut offsets = undo.offsets.clone();
        offsets.resize(plan.partitions.len(), Offset::ZERO);
        Ok((table, Progress { offsets, returns_to: Some(undo.current_at), ..Progress::restart(plan) }))
    }

    /// `table.grace.ms` may have been shorter for a while.
    async fn has_files(&self, plan: &Plan, undo: &Undo) -> Result<bool, Problem> {
        let mut absent = match self.files.used_by(plan.table.id, undo.version).await {
            Err(problem) if problem.code == ErrorCode::DamagedBatch => return Ok(false),
            used => used?,
        };
        let (folder, mut after) = (table_folder(plan.table.id), String::new());
        loop {
            let page = self.files.store.list(&folder, &after, LIST_PAGE_KEYS_MAX).await;
            let page = page.map_err(|error| unavailable(&error))?;
            for object in page.objects {
                absent.remove(&object.key);
                after = object.key;
            }
            if !page.more {
                return Ok(absent.is_empty());
            }
        }
    }

    /// An erasure does not search the files before its cursor again, so it would miss those that an undo brings back. One that
    /// starts after this check commits a version first, which either follows the undo or ends it.
    async fn is_being_erased(&self, plan: &Plan) -> Result<bool, Problem> {
        let topic = TopicRef { name: plan.topic.name.clone(), id: Some(plan.topic.topic_id) };
        let list = self.client.idempotent_command(ListErasures { topic, number: None }).await;
        let erasures = list.map_err(CommandError::into_problem)?.erasures;
        Ok(erasures.iter().any(|erasure| !erasure.dry_run && erasure.stage == ErasureStage::Table))
    }
}

/// The way back from a removal that follows the version of a plan.
pub(super) fn way_back(plan: &Plan) -> Option<Undo> {
    Some(Undo {
        incarnation: plan.incarnation,
        version: plan.table.version?,
        offsets: plan.offsets(|partition| partition.exported),
        current_at: plan.log_time,
        expires: plan.log_time.saturating_add(Duration::from_millis(plan.grace_ms)),
    })
}

/// Whether the topic has every change after the earlier version. Key compaction removes the tombstone of a deleted row, and an
/// erasure that has not reached the table yet removes only records whose rows it will remove too.
fn has_records(plan: &Plan, undo: &Undo) -> bool {
    let config = TopicConfig::from_known_entries(&plan.topic.config);
    let has_tombstones =
        !config.cleanup_compact || plan.log_time.since(undo.current_at) < config.delete_retention;
    let offsets = undo.offsets.iter().copied().chain(std::iter::repeat(Offset::ZERO));
    has_tombstones
        && plan.partitions.iter().zip(offsets).all(|(partition, offset)| partition.log_start <= offset)
}
