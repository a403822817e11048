//! The copies of erased records that may be left. The state does not know which dead bytes had a key, so an erasure waits for
//! all that are older than it, unless their object has only ever had records of other topics.
//!
//! Design: `docs/dev/design/erasure.md`.

use std::cell::OnceCell;
use std::time::Duration;

use carnax_core::id::{LogIndex, TopicId};
use carnax_core::time::Timestamp;
use carnax_rpc::{ErasureId, ErasureStage, ErasureWait};

use crate::State;
use crate::answer::due_object::{DeadBytes, DueObject, ObjectTopics, next_dead_object};
use crate::maintenance::key_erasure::KeyErasure;

/// Searches the state at most once for all erasures.
pub(super) struct Copies<'a> {
    state: &'a State,
    now: Timestamp,
    backup_start: LogIndex,
    inspected: &'a ObjectTopics,
    dead_bytes: OnceCell<DeadBytes<'a>>,
    oldest_dropped_table: OnceCell<Option<Timestamp>>,
}

impl<'a> Copies<'a> {
    pub(super) fn new(
        state: &'a State,
        now: Timestamp,
        backup_start: LogIndex,
        inspected: &'a ObjectTopics,
    ) -> Self {
        Self {
            state,
            now,
            backup_start,
            inspected,
            dead_bytes: OnceCell::new(),
            oldest_dropped_table: OnceCell::new(),
        }
    }

    /// What keeps an erasure in one of the stages after its search.
    pub(super) fn remaining(&self, id: ErasureId, erasure: &KeyErasure) -> Option<ErasureWait> {
        let state = self.state;
        let KeyErasure { updated, copied_until, cut, .. } = *erasure;
        let precedes_stage = |time: Option<Timestamp>| time.is_some_and(|time| time <= updated);
        let swept_until = erasure.last_search_since().unwrap_or(copied_until);

        // The order of the stages matters, because removing one copy can leave another. A merge that has read
        // the key can still commit its object, with dead bytes. Rewriting that leaves a dead object, and a
        // cut leaves an old backup. Each stage therefore waits for all that existed when it began, which
        // includes the remains of the stage before. Later dead bytes and objects do not count, or a busy
        // cluster would never finish.
        let waits: &[_] = match erasure.stage {
            ErasureStage::Log | ErasureStage::Table | ErasureStage::Done => &[],
            ErasureStage::Uploads => &[
                (
                    self.now.since(updated) <= state.settings.typed.commit_deadline,
                    ErasureWait::CommitDeadline,
                ),
                (precedes_stage(self.oldest_inline()), ErasureWait::Flush),
                // Their segments are not marked yet.
                (!state.backlog.slices.is_empty(), ErasureWait::Rewrite),
            ],
            ErasureStage::Rewrites => &[
                (precedes_stage(self.dead_bytes().since(id.topic)), ErasureWait::Rewrite),
                (precedes_stage(state.erasure.logged_since), ErasureWait::LogCut),
            ],
            ErasureStage::Deletions => &[
                (precedes_stage(self.oldest_death()), ErasureWait::DeadObjects),
                (self.has_table_files(id, swept_until), ErasureWait::TableSweep),
                (state.jobs.done_until <= copied_until, ErasureWait::Orphans),
                (cut.is_some_and(|cut| self.backup_start < cut), ErasureWait::Backup),
                (erasure.waits_for_last_search(), ErasureWait::Orphans),
            ],
        };
        waits.iter().find(|(applies, _)| *applies).map(|(_, wait)| *wait)
    }

    /// The object that an erasure in a topic waits for, if its rewrite or deletion is due.
    pub(super) fn due_object(&self, topic: TopicId, wait: Option<ErasureWait>) -> Option<DueObject> {
        let object = match wait? {
            ErasureWait::Rewrite => self.dead_bytes().next_for(topic),
            ErasureWait::DeadObjects => next_dead_object(self.state),
            _ => None,
        };
        object.filter(|object| object.due <= self.now)
    }

    fn oldest_inline(&self) -> Option<Timestamp> {
        let (number, _) = self.state.segments.inline().iter().next()?;
        Some(self.state.segments.get(number)?.append_time)
    }

    fn dead_bytes(&self) -> &DeadBytes<'a> {
        self.dead_bytes.get_or_init(|| DeadBytes::find(self.state, self.inspected))
    }

    fn oldest_death(&self) -> Option<Timestamp> {
        let segment = self.state.segments.dead().get_min().map(|(_, dead)| dead.died);
        segment.into_iter().chain(self.state.dead_pages.iter().next().map(|(_, dead)| dead.died)).min()
    }

    /// Whether unused files from up to a time may be left. Any dropped table may have been one of the topic.
    fn has_table_files(&self, id: ErasureId, until: Timestamp) -> bool {
        let tables = &self.state.tables;
        let dropped = self.oldest_dropped_table.get_or_init(|| {
            let dropped = tables.by_id.iter().filter(|(_, table)| table.topic.is_none());
            dropped.map(|(id, table)| table.swept_before.unwrap_or(id.time())).min()
        });
        let own = self.state.topics.get(id.topic).and_then(|topic| tables.of(topic));
        let own = own.map(|(id, table)| table.swept_before.unwrap_or(id.time()));
        own.into_iter().chain(*dropped).any(|swept_before| swept_before <= until)
    }
}

/// When the last copy is due for deletion, without the time that workers need.
pub(super) fn expected_by(state: &State, erasure: &KeyErasure) -> Option<Timestamp> {
    let settings = &state.settings.typed;
    let has_tables = !state.tables.by_id.is_empty();
    let sweeps =
        if has_tables { settings.commit_deadline + 2 * settings.table_grace } else { Duration::ZERO };
    if let Some(since) = erasure.last_search_since() {
        return Some(since.saturating_add(settings.orphan_scan_interval.max(sweeps)));
    }

    let copied_until = match erasure.stage {
        ErasureStage::Log | ErasureStage::Table | ErasureStage::Done => return None,
        ErasureStage::Uploads => erasure.updated.saturating_add(settings.commit_deadline),
        ErasureStage::Rewrites | ErasureStage::Deletions => erasure.copied_until,
    };
    let rewrites = settings.erase_delay + settings.delete_grace;
    let orphans = settings.orphan_age + settings.orphan_scan_interval;
    Some(copied_until.saturating_add(rewrites.max(orphans).max(sweeps)))
}
