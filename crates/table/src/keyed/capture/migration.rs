//! What an event with other columns does to the table.

use std::collections::{BTreeMap, BTreeSet};

use super::Capture;
use crate::keyed::event::Event;
use crate::keyed::info::{Action, Database};
use crate::keyed::lineage::SourceTable;
use crate::keyed::marks::FIRST;
use crate::keyed::review::REVIEW_DIVISOR;
use crate::keyed::shape::{Cause, EventShape};
use crate::keyed::source::Refusal;
use crate::limits::{COLUMNS_MAX, SOURCE_SHAPES_MAX};
use crate::record::Operation;

impl Capture {
    /// Follows the shape of an event. Returns false if the export must end before it.
    pub(super) fn migrate(&mut self, source: &str, event: &Event, is_late: bool) -> Result<bool, Refusal> {
        let Some(new) = &event.shape else { return Ok(true) };
        let table = self.lineage.table(source);
        if table.shape == Some(new.id) {
            table.renewed.clear();
            // The row inherits a value from before the migration.
            if event.unchanged.iter().any(|field| table.causes.contains_key(field)) {
                self.mark_after(source, event);
            }
            return Ok(true);
        }
        let old = table.shape.or_else(|| self.sibling_shape(event, new));
        let causes = self.causes(source, event, old, new);
        if is_late && self.lineage.table(source).shape.is_some() {
            if event.operation == Operation::Upsert && !causes.is_empty() {
                let table = self.lineage.table(source);
                for field in causes.into_keys() {
                    table.causes.entry(field).or_insert(Cause::Retyped);
                }
                self.mark_after(source, event);
            }
            return Ok(true);
        }
        if self.has_changes && !causes.is_empty() {
            return Ok(false);
        }
        self.store_shape(source, event, new, &causes)?;
        let replaced = self.replaced_fields(source, new, &causes);
        // A migration of a partitioned table also changes the partitions that have sent no event since.
        let is_postgres = event.facts.is_some_and(|facts| facts.database == Database::Postgres);
        self.doubt(source, old.filter(|_| is_postgres), &causes, &replaced);
        self.unsurveyed = None;
        replaced.iter().for_each(|field| self.columns.set_aside(field));
        if event.unchanged.iter().any(|field| causes.contains_key(field)) && self.has_rows() {
            self.mark_after(source, event);
        }
        // The new columns are committed alone: an export that first needs a rewrite would set them aside again.
        Ok(replaced.is_empty())
    }

    /// The first change of a partition can be the first sign of a migration of its siblings.
    fn sibling_shape(&self, event: &Event, new: &EventShape) -> Option<u64> {
        let facts = event.facts.filter(|facts| !matches!(facts.action, Action::Read(_) | Action::Reread))?;
        let siblings = self.lineage.tables.values().filter(|table| table.shape.is_some());
        let newest = siblings.max_by_key(|table| table.latest.map(|(_, time_us)| time_us))?;
        newest
            .shape
            .filter(|_| facts.database == Database::Postgres && !self.lineage.shapes.contains_key(&new.id))
    }

    /// The fields in which the shape of an event differs from the `old` one.
    fn causes(
        &mut self,
        source: &str,
        event: &Event,
        old: Option<u64>,
        new: &EventShape,
    ) -> BTreeMap<String, Cause> {
        let Some(old) = old.and_then(|id| self.lineage.shapes.get(&id)) else {
            return self.adopt(source, new);
        };
        let table = &self.lineage.tables[source];
        let mut causes = old.compare(&new.shape, event.facts.map_or(Database::Other, |facts| facts.database));
        // A partition that was attached has its own order.
        causes.retain(|_, cause| table.shape.is_some() || !matches!(cause, Cause::AddedAgain | Cause::Moved));
        // Another source table has shown the same migrations earlier, and one by one.
        let time = |table: &SourceTable| table.latest.map(|(_, time_us)| time_us);
        let mut others = self.lineage.tables.values();
        let is_behind = others.any(|other| other.shape == Some(new.id) && time(other) > time(table));
        for (field, cause) in &mut causes {
            *cause = match *cause {
                Cause::Added if table.dropped.contains(field) => Cause::AddedAgain,
                // The keys of older rows have stayed, or the export stops.
                Cause::AddedAgain if is_behind || table.checks.is_key_field(field) => Cause::Moved,
                other => other,
            };
        }
        causes
    }

    /// Version 0.4 stored no shape, but the columns show which fields it has seen.
    fn adopt(&mut self, source: &str, new: &EventShape) -> BTreeMap<String, Cause> {
        if source != FIRST || !self.lineage.is_adopted || new.fields.is_empty() {
            return BTreeMap::new();
        }
        let known: BTreeSet<_> = self.columns.declared_fields().collect();
        let dropped = known.iter().filter(|field| new.kind(field).is_none());
        self.lineage.table(source).dropped = dropped.map(|field| (*field).to_owned()).collect();
        let added = new.shape.names().filter(|field| !known.contains(field));
        added.map(|field| (field.to_owned(), Cause::Added)).collect()
    }

    fn store_shape(
        &mut self,
        source: &str,
        event: &Event,
        new: &EventShape,
        causes: &BTreeMap<String, Cause>,
    ) -> Result<(), Refusal> {
        let lineage = &mut self.lineage;
        if lineage.shapes.len() >= SOURCE_SHAPES_MAX && !lineage.shapes.contains_key(&new.id) {
            return Err(Refusal::TooManySources);
        }
        let old = lineage.table(source).shape.replace(new.id).and_then(|id| lineage.shapes.get(&id));
        let changes_key = causes.iter().any(|(field, cause)| {
            *cause == Cause::Retyped
                && lineage.tables[source].checks.is_key_field(field)
                && old.is_some_and(|old| !old.keeps_keys(&new.shape, field))
        });
        lineage.shapes.insert(new.id, new.shape.clone());
        if changes_key && self.has_rows() && !self.is_superseded(event) {
            self.lose_key(source);
        }
        Ok(())
    }

    /// The fields whose columns cannot continue: they have the values of a dropped column, or another type.
    fn replaced_fields(
        &mut self,
        source: &str,
        new: &EventShape,
        causes: &BTreeMap<String, Cause>,
    ) -> Vec<String> {
        let renewed = std::mem::take(&mut self.lineage.table(source).renewed);
        let is_replaced = |field: &str, cause| {
            let has_dropped_values =
                cause == Cause::AddedAgain && self.has_rows() && !renewed.contains(field);
            self.columns.has_field(field)
                && (has_dropped_values
                    || new.kind(field).is_some_and(|kind| !self.columns.can_become(field, kind)))
        };
        causes
            .iter()
            .filter(|(field, cause)| is_replaced(field, **cause))
            .map(|(field, _)| field.clone())
            .collect()
    }

    /// Doubts the rows of a source table, and of those with the shape of its `siblings`.
    fn doubt(
        &mut self,
        source: &str,
        siblings: Option<u64>,
        causes: &BTreeMap<String, Cause>,
        replaced: &[String],
    ) {
        if causes.is_empty() || !self.has_rows() {
            return;
        }
        for (key, table) in &mut self.lineage.tables {
            if key == source || siblings.is_some() && table.shape == siblings {
                causes.iter().for_each(|(field, cause)| table.doubt(field, *cause));
            } else if replaced.is_empty() {
                continue;
            }
            if key == source {
                table.dropped.retain(|field| !causes.contains_key(field));
                let dropped = causes.iter().filter(|(_, cause)| **cause == Cause::Dropped);
                let room = COLUMNS_MAX.saturating_sub(table.dropped.len());
                table.dropped.extend(dropped.take(room).map(|(field, _)| field.clone()));
            } else {
                // The source tables share the column.
                replaced.iter().for_each(|field| table.doubt(field, causes[field]));
                let room = COLUMNS_MAX.saturating_sub(table.renewed.len());
                table.renewed.extend(replaced.iter().take(room).cloned());
            }
            table.marks.migration = Some(self.next.clone());
        }
        // The rows of one source table among several are not counted.
        let has_several = self.lineage.has_several_tables();
        self.lineage.rows_until_review = self.stored_rows / if has_several { REVIEW_DIVISOR } else { 1 };
        self.needs_review |= has_several;
    }

    /// Puts the row of an event below the mark of the migration.
    fn mark_after(&mut self, source: &str, event: &Event) {
        let mut mark = self.next.clone();
        if let Some(offset) = mark.get_mut(event.id.0 as usize) {
            *offset = event.id.1 + 1;
        }
        self.lineage.table(source).marks.migration = Some(mark);
    }
}
