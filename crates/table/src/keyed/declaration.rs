//! What the owner of a table has stated about the migrations of its source, before or after their events.
//!
//! A statement holds until the source drops its column or changes it in another way. So it also covers events that come again,
//! source tables that are migrated later, and a rebuild.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use serde::{Deserialize, Serialize};

use super::info::Database;
use super::shape::{Cause, Difference, Shape};
use crate::columns::is_default;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Declarations {
    /// The new name of each renamed field.
    pub renames: BTreeMap<String, String>,
    /// The value of each added field in older rows, unless that is null.
    pub additions: BTreeMap<String, Option<String>>,
    /// The additions that were stated before their events. The default in the schema of such an event must agree.
    #[serde(skip_serializing_if = "is_default")]
    pub unconfirmed: BTreeSet<String>,
    /// For each awaited field, the time after which an event without it shows that its migration was given up.
    #[serde(skip_serializing_if = "is_default")]
    pub deadlines_ms: BTreeMap<String, i64>,
    /// Hashes of the last statements that were applied, the oldest first. They outlast them, so that a script can run again.
    #[serde(skip_serializing_if = "is_default")]
    pub applied: Vec<u64>,
}

impl Declarations {
    /// What a migration has changed. A rename counts only if the old name is gone and the new one has appeared.
    pub(super) fn compare(&self, old: &Shape, new: &Shape, database: Database) -> Difference {
        let mut renamed = BTreeMap::new();
        for field in old.names().filter(|field| self.renames.contains_key(*field)) {
            if let Some(name) = self.name_in(new, field).filter(|name| !old.has(name)) {
                renamed.insert(field.to_owned(), name.to_owned());
            }
        }

        let old = old.with_names(|field| renamed.get(field).map_or(field, String::as_str).to_owned());
        let mut difference = Difference { renamed, ..old.compare(new, database) };

        let origins: BTreeMap<_, _> =
            self.renames.iter().map(|(old, name)| (name.as_str(), old.as_str())).collect();
        difference.inserted.take_if(|field| new.has_reused_name(field, &origins));
        difference
    }

    /// Ends the statements about the fields that a migration to `new` has changed in another way.
    pub(super) fn follow(&mut self, new: &Shape, difference: &Difference) {
        for field in Vec::from_iter(self.additions.keys().cloned()) {
            let later = Vec::from_iter(self.names_from(&field).skip(1).map(str::to_owned));
            let Some(name) = later.iter().find(|name| new.has(name)) else { continue };
            if difference.causes.get(&field) == Some(&Cause::Added) {
                // The rename was that of a former column with its name.
                self.forget_successors(&field);
            } else if !new.has(&field) && !later.iter().any(|name| self.additions.contains_key(name)) {
                self.move_addition(&field, name.clone());
            }
        }

        for (field, cause) in &difference.causes {
            if *cause != Cause::Added || !self.additions.contains_key(field) {
                self.forget(field);
            }
        }
        difference.dropped.iter().for_each(|field| self.forget(field));
    }

    /// For a rebuild: the additions have the names with which their fields have appeared.
    pub(super) fn rewound(&self) -> Self {
        let former_name =
            |field: &&String| self.renames.iter().find(|(_, new)| new == field).map(|(old, _)| old);
        let mut rewound = self.clone();
        for field in self.additions.keys() {
            let first = successors(Some(field), former_name).take(self.renames.len() + 1).last();
            rewound.move_addition(field, first.unwrap_or(field).clone());
        }
        rewound
    }

    /// The name that a field has in a shape, after any number of renames.
    fn name_in<'a>(&'a self, shape: &Shape, field: &'a str) -> Option<&'a str> {
        self.names_from(field).find(|name| shape.has(name))
    }

    /// A field, and the names that successive renames give it.
    pub(super) fn names_from<'a>(&'a self, field: &'a str) -> impl Iterator<Item = &'a str> {
        let names = successors(Some(field), |name| self.renames.get(*name).map(String::as_str));
        names.take(self.renames.len() + 1)
    }

    pub(super) fn forget(&mut self, field: &str) {
        self.forget_addition(field);
        self.renames.retain(|old, new| old != field && new != field);
    }

    pub(super) fn forget_addition(&mut self, field: &str) {
        self.additions.remove(field);
        self.unconfirmed.remove(field);
    }

    /// Ends the rename of a field. A rebuild would then take its later names for new columns, so their additions end too.
    pub(super) fn forget_successors(&mut self, field: &str) {
        for name in Vec::from_iter(self.names_from(field).skip(1).map(str::to_owned)) {
            self.forget_addition(&name);
        }
        self.renames.remove(field);
    }

    fn move_addition(&mut self, field: &str, name: String) {
        let Some(value) = self.additions.remove(field) else { return };
        if self.unconfirmed.remove(field) {
            self.unconfirmed.insert(name.clone());
        }
        self.additions.insert(name, value);
    }
}
