//! The doubts of a table with change data capture, and the requests that end them.
//!
//! A repair notes the end of the topic, waits for a snapshot, and removes the rows that were not sent again. It is never
//! automatic: a snapshot with a filter has the same events as one of a table that has lost rows.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::lineage::{Lineage, Loss, Repair};
use super::marks::{Marks, is_within};
use super::removal::Removal;
use super::shape::Cause;
use super::snapshot::Snapshot;
use crate::condition::Doubt;
use crate::table::Table;

/// Why a repair cannot remove rows yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum RepairRefusal {
    #[error(
        "no snapshot of {0} has started since the repair began; let Debezium take one, or use --allow-empty if each \
         source table without one is empty or dropped"
    )]
    NoSnapshot(String),
    #[error("a snapshot is running or was interrupted; wait for its end, or let Debezium take another one")]
    UnfinishedSnapshot,
    #[error(
        "it would remove {bound}{removed} of {rows} rows, but {reason}; let Debezium finish a snapshot of all rows, or \
         count the rows of the source and confirm with --max-removed {removed}",
        bound = if .removal.is_exact { "" } else { "up to " },
        removed = .removal.rows
    )]
    Unconfirmed { removal: Removal, rows: u64, reason: String },
}

/// The instruction that makes any table with change data capture equal to its source.
pub fn repair_advice(topic: &str) -> String {
    format!("run `carnax table repair {topic} --begin`, {}", snapshot_advice(topic))
}

impl Table {
    /// Returns this table with a repair that will remove the rows below `end`, which has an offset for each partition.
    pub fn beginning_repair(&self, end: Vec<u64>) -> Self {
        self.with_lineage(|lineage| {
            lineage.tables.values_mut().for_each(|table| table.excuse());
            (lineage.has_begun, lineage.has_new_gap, lineage.review) = (true, false, None);
            lineage.repair = Some(Repair { mark: end, waiting: lineage.tables.keys().cloned().collect() });
        })
    }

    /// Returns this table with the [review](Self::review) that removes its stale rows. A new one must pass
    /// [`check_removal`](Self::check_removal).
    ///
    /// # Errors
    ///
    /// The reason why it would remove rows that the source still has.
    pub fn finishing_repair(&self, allows_empty: bool) -> Result<Self, RepairRefusal> {
        let lineage = self.lineage_or_new();
        if self.is_removing_rows() {
            return Ok(self.clone());
        } else if lineage.has_unfinished_snapshot() {
            return Err(RepairRefusal::UnfinishedSnapshot);
        } else if let Some(names) = lineage.waiting().filter(|_| !allows_empty) {
            return Err(RepairRefusal::NoSnapshot(names));
        }
        let mut review = lineage.new_review(None);
        (review.removes, review.repair) = (true, lineage.repair.map(|repair| repair.mark));
        Ok(self.with_lineage(|lineage| {
            (lineage.review, lineage.removed_rows) = ((!review.is_empty()).then_some(review), 0);
        }))
    }

    /// Checks the removal of a table that [`finishing_repair`](Self::finishing_repair) has returned. `max_removed` replaces
    /// the default rules.
    ///
    /// # Errors
    ///
    /// [`RepairRefusal::Unconfirmed`] if the source may still have the rows.
    pub fn check_removal(&self, removal: Removal, max_removed: Option<u64>) -> Result<(), RepairRefusal> {
        let rows = self.visible_totals().rows;
        let reason = match max_removed {
            _ if removal.rows <= max_removed.unwrap_or(0) => None,
            Some(max) => Some(format!("the limit is {max}")),
            None => self.lineage_or_new().objection(removal, rows),
        };
        reason.map_or(Ok(()), |reason| Err(RepairRefusal::Unconfirmed { removal, rows, reason }))
    }

    /// Returns this table with the same rows, and without a repair and its doubts about the source.
    pub fn accepted(&self) -> Self {
        self.with_lineage(|lineage| {
            for table in lineage.tables.values_mut() {
                lineage.accepts_expiry |= table.loss == Some(Loss::Expiry);
                table.excuse();
                table.is_ambiguous = false;
                (table.is_whole, table.marks, table.causes) = (true, Marks::default(), BTreeMap::new());
            }
            (lineage.has_begun, lineage.has_new_gap, lineage.is_unattributed) = (true, false, false);
            (lineage.repair, lineage.review, lineage.removed_rows) = (None, None, 0);
        })
    }

    /// Notes the log starts from which a rebuild begins. There may be no record for an export to notice a loss.
    pub fn note_log_starts(&mut self, log_starts: &[u64]) {
        let mut lineage = self.lineage_or_new();
        if !is_within(log_starts, &lineage.repaired) {
            lineage.lose_records();
        }
        self.set_lineage(lineage);
    }

    /// Notes that `table.retention.ms` removes rows, although the source still has them.
    pub fn note_expiry(&mut self) {
        let mut lineage = self.lineage_or_new();
        if !lineage.accepts_expiry {
            lineage.tables.values_mut().for_each(|table| table.loss = table.loss.or(Some(Loss::Expiry)));
            self.set_lineage(lineage);
        }
    }

    /// Whether a repair is removing rows.
    pub fn is_removing_rows(&self) -> bool {
        self.review().is_some_and(|review| review.removes)
    }

    /// The rows that the last repair has removed so far.
    pub fn removed_rows(&self) -> u64 {
        self.progress.lineage.as_ref().map_or(0, |lineage| lineage.removed_rows)
    }

    /// The doubts that follow from change events.
    pub fn change_doubts(&self, topic: &str) -> Vec<Doubt> {
        let Some(lineage) = self.lineage() else { return Vec::new() };
        let (tables, finish) = (|| lineage.tables.values(), format!("carnax table repair {topic}"));
        let advice = match &lineage.repair {
            Some(repair) if repair.waiting.is_empty() => {
                format!("when the snapshot has ended, run `{finish}`")
            }
            Some(_) => snapshot_advice(topic),
            None => repair_advice(topic),
        };
        let mut doubts = Vec::new();
        let mut add = |(kind, message): (&'static str, &str), column, repair: &str| {
            doubts.push(Doubt { kind, column, message: message.to_owned(), repair: repair.to_owned() });
        };

        let mut losses: BTreeSet<_> = tables().filter_map(|table| table.loss).collect();
        losses.extend(tables().any(|table| !table.outdated.is_empty()).then_some(Loss::Updates));
        losses.iter().for_each(|loss| add(loss.describe(), None, &advice));
        if lineage.is_unattributed || tables().any(|table| table.is_ambiguous) {
            add(UNKNOWN_SOURCE, None, &advice);
        }
        let is_unfinished = lineage.has_unfinished_snapshot();
        if is_unfinished {
            add(UNFINISHED_SNAPSHOT, None, &format!("wait for its end; if it was interrupted, {advice}"));
        } else if lineage.repair.is_some() {
            add(UNFINISHED_REPAIR, None, if self.is_removing_rows() { &finish } else { &advice });
        } else if tables().any(|table| table.marks.snapshot.is_some()) {
            add(STALE_ROWS, None, &finish);
        }

        let mut columns = BTreeMap::new();
        for table in tables() {
            let marks = table.marks.migration.as_ref().zip(table.marks.snapshot.as_ref());
            let has_snapshot =
                !is_unfinished && marks.is_some_and(|(own, snapshot)| is_within(own, snapshot));
            for (field, cause) in &table.causes {
                columns.entry(field).or_insert((*cause, true)).1 &= has_snapshot && lineage.repair.is_none();
            }
        }
        for (field, (cause, has_snapshot)) in columns {
            let column = self.columns().name_of(field).to_owned();
            add(cause.describe(), Some(column), if has_snapshot { &finish } else { &advice });
        }
        doubts
    }

    pub(super) fn with_lineage(&self, change: impl FnOnce(&mut Lineage)) -> Self {
        let (mut table, mut lineage) = (self.clone(), self.lineage_or_new());
        change(&mut lineage);
        table.set_lineage(lineage);
        table
    }
}

impl Lineage {
    pub(super) fn has_unfinished_snapshot(&self) -> bool {
        self.tables.values().filter_map(|table| table.snapshot.as_ref()).any(Snapshot::is_unfinished)
    }
}

fn snapshot_advice(topic: &str) -> String {
    format!("let Debezium take a snapshot of the source table, and run `carnax table repair {topic}`")
}

/// The kind and the message of a doubt.
type Description = (&'static str, &'static str);

const STALE_ROWS: Description = (
    "stale_rows",
    "the last snapshot lacks some rows of the table; unless it had a filter, the source has deleted them",
);
const UNFINISHED_SNAPSHOT: Description =
    ("unfinished_snapshot", "a snapshot is running or was interrupted, so rows may be missing or stale");
const UNFINISHED_REPAIR: Description =
    ("unfinished_repair", "a repair has begun, and stale rows stay until its end");
const UNKNOWN_SOURCE: Description = (
    "unknown_source",
    "a truncate or a snapshot concerned one source table, but some rows do not name theirs: they are from before \
     the upgrade, or from the snapshot of a partitioned table",
);

impl Loss {
    fn describe(self) -> Description {
        match self {
            Self::Records => (
                "missing_changes",
                "records were deleted or skipped before their export, so rows may be missing or stale",
            ),
            Self::Snapshot => (
                "missing_snapshot",
                "the source changed a row that the table never had, so the topic lacks a snapshot",
            ),
            Self::Key => ("changed_key", "the key of the source has changed, so changes may miss their rows"),
            Self::Duplicates => (
                "duplicate_keys",
                "a transaction had two rows with one key, as a deferrable key allows, so rows may be missing",
            ),
            Self::Expiry => (
                "expired_rows",
                "table.retention.ms removes rows that the source still has; remove that setting before a repair",
            ),
            Self::Repetition => (
                "repeated_inserts",
                "the connector repeated inserts of a source table without a key, so rows may be duplicates",
            ),
            Self::Updates => (
                "incomplete_updates",
                "an update came without its row, which needs capture.mode=change_streams_update_full in MongoDB",
            ),
        }
    }
}

impl Cause {
    fn describe(self) -> Description {
        match self {
            Self::Added => (
                "added_column",
                "the source added this column or renamed another one to it; older rows are null, but may have a value \
                 in the source",
            ),
            Self::Dropped => {
                ("dropped_column", "the source dropped or renamed this column; older rows keep their values")
            }
            Self::AddedAgain => (
                "replaced_column",
                "the source replaced this column by one with the same name, or changed the order; older rows are null, but may have a \
                 value in the source",
            ),
            Self::Retyped => (
                "retyped_column",
                "the source changed the type of this column, which may have changed the values of older rows",
            ),
            Self::Moved => (
                "moved_column",
                "the source moved this column or gave its name to another one; older rows keep their values",
            ),
            Self::Defaulted => (
                "defaulted_column",
                "before the upgrade, older rows got the default of this column, which the source may not have",
            ),
        }
    }
}
