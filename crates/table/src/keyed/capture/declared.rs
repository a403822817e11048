//! How the columns follow the [declarations](crate::keyed::declaration) when an event shows their migration.

use super::Capture;
use crate::keyed::shape::{Cause, Difference, EventShape};
use crate::keyed::source::Refusal;

impl Capture {
    /// Returns whether the columns have changed.
    pub(super) fn follow_declarations(
        &mut self,
        source: &str,
        new: &EventShape,
        difference: &Difference,
    ) -> bool {
        self.lineage.declared.follow(&new.shape, difference);

        let mut has_changed = !difference.renamed.is_empty();
        for (old, name) in &difference.renamed {
            if !self.columns.is_one_column(old, name) {
                self.reuse_name(source, name);
            }
            self.note_reuse_by_rename(old, name);
            self.columns.rename(old, name);
            self.lineage.tables.values_mut().for_each(|table| table.rename(old, name));
        }

        for field in difference.causes.keys() {
            has_changed |= self.reuse_name(source, field);
            // Older rows get their values before any reader sees the event.
            if let Some(field) =
                new.field(field).filter(|_| self.lineage.declared.additions.contains_key(field))
            {
                self.columns.add(field);
                has_changed = true;
            }
        }

        self.columns.retain_defaults(|field| self.lineage.declared.additions.contains_key(field));
        has_changed
    }

    /// An entry of `table.types` with the former name of a column would give its type to a new column with that name. The
    /// declaration of such a column has checked this already, so a later entry is meant for it.
    pub(super) fn check_pins(&self, difference: &Difference) -> Result<(), Refusal> {
        for field in difference.causes.keys() {
            let is_reused = self.columns.newest_name(field) != field;
            let is_declared = self.lineage.declared.additions.contains_key(field);
            if is_reused && !is_declared && self.pins.iter().any(|pin| pin.is_within(field)) {
                return Err(Refusal::PinnedName(field.clone()));
            }
        }
        Ok(())
    }

    /// Lets the writer give their stated values to the rows of events that are older than a column.
    pub(super) fn set_defaults(&mut self) {
        for (field, value) in &self.lineage.declared.additions {
            if let Some(text) = value.as_ref().filter(|_| self.lineage.is_sent(field)) {
                self.columns.set_default(field, text);
            }
        }
    }

    /// Whether the row of an event that is older than a field gets the right value in it.
    pub(super) fn fills(&self, field: &str, own: &EventShape) -> bool {
        self.lineage
            .declared
            .additions
            .get(field)
            .is_some_and(|value| value.is_none() || !own.fields.is_empty() && self.columns.has_default(field))
    }

    /// Takes a former name from its column, because another column has got it. Returns false if it is no former name.
    fn reuse_name(&mut self, source: &str, name: &str) -> bool {
        let Some(renamed) = self.columns.remove_alias(name) else { return false };
        self.lineage.declared.forget_addition(&renamed);

        let mut inner_paths =
            self.failing.iter().filter_map(|path| path.strip_prefix(self.columns.name_of(&renamed)));
        let is_failing = inner_paths.any(|rest| rest.is_empty() || rest.starts_with('.'));
        for (key, table) in &mut self.lineage.tables {
            let shape = table.presumed.or(table.shape).and_then(|id| self.lineage.shapes.get(&id));
            // It has not taken part in the rename, so its values are in the wrong column from now on.
            if key != source && shape.is_some_and(|shape| shape.has(name)) {
                table.doubt(name, Cause::Added);
                table.marks.migration = Some(self.next.clone());
            }

            // The records and errors of older rows have the name too. Only a confirmation has changed the errors.
            if !table.confirmed.contains_key(name) {
                table.note_outdated(name, &self.next);
                if is_failing {
                    table.doubt(&renamed, Cause::Moved);
                    table.marks.migration = Some(self.next.clone());
                }
            }
        }
        true
    }
}
