//! The failed values of the current rows, and the doubts that follow from them.

use std::collections::BTreeMap;

use crate::columns::{Kind, Path, Pin, Primitive};
use crate::condition::Doubt;
use crate::failure::{Cause, Failure};
use crate::iceberg::manifest_list::Manifest;
use crate::keyed::repair_advice;
use crate::table::Table;

#[derive(Debug)]
struct FailedColumn {
    name: String,
    /// The other paths that a pin can have.
    fields: Vec<String>,
    cause: Cause,
    rows: u64,
    /// Whether the owner has declared the type, and most values fit it.
    is_accepted: bool,
    /// Whether `table.types` can make it text.
    can_be_text: bool,
}

impl Table {
    /// For each column that has any, the number of rows whose value it could not hold. A nested one has its path.
    pub fn failed_values(&self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        for FailedColumn { name, rows, .. } in self.failed_columns() {
            *counts.entry(name).or_default() += rows;
        }
        counts
    }

    /// One failed value makes the answers of queries wrong. An owner accepts stray values by declaring the type of their column,
    /// except in the copy of a database.
    pub(crate) fn value_doubts(&self, topic: &str, pins: &[Pin]) -> Vec<Doubt> {
        let is_copy = self.progress.cdc_source.is_some();
        let mut columns = self.failed_columns();
        let counted = columns.iter().map(|column| column.rows).fold(0, u64::saturating_add);
        columns.retain(|column| is_copy || !column.is_accepted);

        let to_text = columns.iter().filter(|column| column.cause == Cause::Misfit && column.can_be_text);
        // The command replaces the whole entry, so it repeats the other types.
        let is_replaced = |pin: &Pin| {
            to_text.clone().any(|column| column.name == pin.path || column.fields.contains(&pin.path))
        };
        let kept = pins.iter().filter(|pin| !is_replaced(pin)).map(Pin::entry);
        let types =
            Vec::from_iter(kept.chain(to_text.clone().map(|column| format!("{}:string", column.name))));
        let types = types.join(",").replace('\'', r"'\''");
        let rewrite = format!("carnax table rewrite {topic}");
        let retype = format!("carnax topic alter {topic} --config 'table.types={types}' && {rewrite}");
        let mut doubts: Vec<_> = columns.into_iter().map(|column| column.doubt(topic, &retype)).collect();

        let totals = self.visible_totals();
        let others = totals.errors.saturating_sub(counted);
        if others > if is_copy { 0 } else { totals.rows / 2 } {
            let otherwise = match is_copy {
                true => repair_advice(topic),
                false => {
                    "correct what it names in the producer or the schema, or use table.mode=raw".to_owned()
                }
            };
            doubts.push(Doubt {
                kind: "failed_rows",
                column: None,
                message: format!(
                    "rows have an error that is not counted for a column: {others} of {}",
                    totals.rows
                ),
                repair: format!("run `{rewrite}`; if rows keep their `_error`, {otherwise}"),
            });
        }
        doubts
    }

    fn failed_columns(&self) -> Vec<FailedColumn> {
        let sum =
            |manifests: &[Manifest]| Failure::sum(manifests.iter().flat_map(|manifest| &manifest.failures));
        let stored = sum(&self.progress.manifests);
        if stored.is_empty() {
            return Vec::new();
        }
        let (deleted, paths) = (sum(&self.progress.deletes), Path::all(&self.columns().values));
        let (all, visible) = (self.totals(), self.visible_totals());
        let failed = |Failure { column, cause, rows, empty }| {
            let path = paths.iter().find(|path| path.column.id == column)?;
            let gone = deleted.iter().find(|gone| (gone.column, gone.cause) == (column, cause));
            // A delete file of version 0.4 subtracts only its errors.
            let failed = rows.saturating_sub(gone.map_or(0, |gone| gone.rows)).min(visible.errors);
            let values_max =
                all.rows.saturating_sub(rows.saturating_add(empty)).min(visible.rows.saturating_sub(failed));
            let values_max =
                self.progress.value_counts.get(&column).map_or(values_max, |count| values_max.min(*count));
            let is_text = matches!(path.column.kind, Kind::Primitive(Primitive::String | Primitive::Binary));
            (failed > 0).then(|| FailedColumn {
                name: path.name.clone(),
                fields: path.fields.clone(),
                cause,
                rows: failed,
                is_accepted: path.column.notes.is_pinned && failed <= values_max,
                can_be_text: !is_text && path.column.kind.children().is_empty() && is_nameable(&path.name),
            })
        };
        stored.into_iter().filter_map(failed).collect()
    }
}

impl FailedColumn {
    fn doubt(self, topic: &str, retype: &str) -> Doubt {
        let correct = || "correct the values in the source; the rows have them in `_value`".to_owned();
        let (kind, what, repair) = match self.cause {
            Cause::Misfit => {
                let repair = if self.can_be_text { retype.to_owned() } else { correct() };
                ("failed_values", "do not fit the type of the column", repair)
            }
            Cause::Invalid => ("invalid_values", "are invalid for their type", correct()),
            Cause::Missing => (
                "missing_values",
                "were left out of updates, and no former row had them",
                format!("{}; REPLICA IDENTITY FULL in the source prevents this", repair_advice(topic)),
            ),
        };
        let message = format!("values are null because they {what}: {} in all", self.rows);
        Doubt { kind, column: Some(self.name), message, repair }
    }
}

/// Whether `table.types` can have a name in its list.
fn is_nameable(name: &str) -> bool {
    name.trim() == name && !name.contains(',') && name.rfind('(') <= name.rfind(')')
}
