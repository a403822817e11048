//! The owner of a table declares the new columns of a migration before it runs, and the export that meets them confirms them.
//!
//! Design: `docs/dev/design/change-data-capture.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;

use carnax_schema::Value;

use super::confirmation::{Confirmation, ConfirmationRefusal, OlderValues, check_limits};
use super::declaration::Declarations;
use super::info::short_hash;
use super::lineage::Lineage;
use crate::columns::{Columns, Pin};
use crate::json;
use crate::limits::{COLUMNS_MAX, CONFIRMED_COLUMNS_MAX};
use crate::scalar::Scalar;
use crate::table::Table;

/// How long a declared addition or rename waits while its source sends events without the column.
const WAIT_MS: i64 = 24 * 60 * 60 * 1_000;

/// A declared addition that an event has shown.
struct Met {
    field: String,
    value: Option<String>,
    /// The JSON of those defaults in the schemas of its events that must agree with the value.
    defaults: Vec<String>,
}

impl Table {
    /// Returns this table with the new columns that its source is about to get. They have the names of the source. `pins`
    /// are its `table.types`.
    ///
    /// # Errors
    ///
    /// The reason why the events so far contradict one of them.
    pub fn declaring(
        &self,
        columns: &[Confirmation],
        pins: &[Pin],
        now_ms: i64,
    ) -> Result<Self, ConfirmationRefusal> {
        check_limits(columns)?;
        let mut lineage = self.lineage_or_new();
        lineage.note_applied(self.columns());
        for column in columns {
            if lineage.is_done(column) {
                lineage.repeat(column, self.columns());
            } else {
                lineage.declare(column)?;
                check_pins(column, self.columns(), pins)?;
                lineage.declared.deadlines_ms.insert(column.column.clone(), now_ms.saturating_add(WAIT_MS));
            }
        }
        let Declarations { renames, additions, deadlines_ms, .. } = &mut lineage.declared;
        deadlines_ms
            .retain(|field, _| additions.contains_key(field) || renames.values().any(|new| new == field));

        let stored = lineage.declared.renames.len() + lineage.declared.additions.len();
        if stored > COLUMNS_MAX || lineage.awaited(self.columns()).len() > CONFIRMED_COLUMNS_MAX {
            return Err(ConfirmationRefusal::TooManyDeclared);
        }

        let mut table = self.clone();
        table.set_lineage(lineage);
        Ok(table)
    }

    /// The declared columns that no event has shown yet.
    pub fn awaited_columns(&self) -> Vec<Confirmation> {
        self.progress.lineage.as_ref().map_or_else(Vec::new, |lineage| lineage.awaited(self.columns()))
    }

    /// Returns this table without the declarations of its [awaited columns](Self::awaited_columns).
    pub fn without_awaited_columns(&self) -> Self {
        self.with_lineage(|lineage| self.awaited_columns().iter().for_each(|column| lineage.withdraw(column)))
    }

    /// Confirms the declared columns that an export has met. If the event contradicts one, its doubt stays, with the reason.
    pub(crate) fn confirm_declared(&mut self) {
        let mut fitting = Vec::new();
        for Met { field, value, defaults } in self.take_met_columns() {
            let confirmation = addition(self.columns().name_of(&field), value.as_ref());
            let checked = self.confirming(from_ref(&confirmation), self.columns()).and_then(|_| {
                let agrees =
                    defaults.iter().all(|json| is_same_value(self.columns(), &field, value.as_ref(), json));
                agrees
                    .then_some(())
                    .ok_or_else(|| ConfirmationRefusal::OtherDefault(confirmation.column.clone()))
            });

            match (checked, &mut self.progress.lineage) {
                (Err(refusal), Some(lineage)) => lineage.refuse(&field, &refusal),
                _ => fitting.push(confirmation),
            }
        }

        if let Ok(confirmed) = self.confirming(&fitting, self.columns()) {
            *self = confirmed;
        }
    }

    /// Takes the additions that are to be confirmed now. A default waits until its field has a column.
    fn take_met_columns(&mut self) -> Vec<Met> {
        let Some(mut lineage) = self.progress.lineage.take() else { return Vec::new() };
        let Declarations { additions, unconfirmed, .. } = &mut lineage.declared;

        let mut defaults = BTreeMap::<String, Vec<String>>::new();
        for (field, column) in lineage.tables.values_mut().flat_map(|table| &mut table.added) {
            let default = column.default.take().filter(|_| unconfirmed.contains(field));
            let waits =
                matches!(additions.get(field), Some(Some(_))) && self.columns().of_field(field).is_none();
            if column.is_declared && !waits {
                column.is_declared = false;
                defaults.entry(field.clone()).or_default().extend(default);
            }
        }

        let met = defaults
            .into_iter()
            .filter_map(|(field, defaults)| Some(Met { value: additions.remove(&field)?, field, defaults }));
        let met = met.collect();
        self.progress.lineage = Some(lineage);
        met
    }
}

impl Lineage {
    /// Whether a source table has a field, as far as the events show.
    pub(super) fn is_sent(&self, field: &str) -> bool {
        let ids =
            BTreeSet::from_iter(self.tables.values().filter_map(|table| table.presumed.or(table.shape)));
        ids.iter().filter_map(|id| self.shapes.get(id)).any(|shape| shape.has(field))
    }

    /// Takes the time of an event with the current columns. A declaration that is overdue then must not give its values to
    /// the column of a later migration, whose events may look the same.
    pub(super) fn end_overdue_declarations(&mut self, time_ms: i64) {
        let overdue = self.declared.deadlines_ms.extract_if(.., |_, deadline_ms| *deadline_ms < time_ms);
        for (field, _) in Vec::from_iter(overdue) {
            if !self.is_sent(&field) {
                self.declared.forget_addition(&field);
            }

            // A rename has also run if its column was renamed again since.
            if !self.declared.names_from(&field).any(|name| self.is_sent(name)) {
                self.declared.renames.retain(|_, new| *new != field);
            }
        }
    }

    /// Keeps a confirmed value like a declared one.
    pub(super) fn note_addition(&mut self, field: &str, value: Option<&String>) {
        if self.is_sent(field) {
            self.declared.additions.insert(field.to_owned(), value.cloned());
        }
    }

    /// Remembers the statements that have been applied, before a migration or a declaration ends them.
    pub(super) fn note_applied(&mut self, columns: &Columns) {
        let awaited = self.awaited(columns);
        let Declarations { renames, additions, .. } = &self.declared;

        let mut applied =
            Vec::from_iter(additions.iter().map(|(field, value)| addition(field, value.as_ref())));
        applied.retain(|statement| !awaited.contains(statement));
        for (old, new) in renames.iter().filter(|(old, new)| !awaited.contains(&rename(old, new))) {
            applied.push(rename(old, new));
            // An addition has moved to the newest name of its field.
            let value = self.declared.names_from(new).find_map(|name| additions.get(name));
            applied.extend(value.map(|value| addition(old, value.as_ref())));
        }

        let known = &mut self.declared.applied;
        for hash in applied.iter().map(fingerprint) {
            known.retain(|own| *own != hash);
            known.push(hash);
        }
        known.drain(..known.len().saturating_sub(COLUMNS_MAX));
    }

    fn was_applied(&self, statement: &Confirmation) -> bool {
        self.declared.applied.contains(&fingerprint(statement))
    }

    /// Whether a declaration was applied, and cannot be that of a further migration.
    fn is_done(&self, declaration: &Confirmation) -> bool {
        let lacks_origin = matches!(&declaration.values, OlderValues::RenamedFrom(old) if !self.is_sent(old));
        self.was_applied(declaration) && (lacks_origin || self.is_sent(&declaration.column))
    }

    /// Scripts run again in their order. One that has added a column looks like a new migration, until the repeated rename of
    /// that column shows otherwise.
    fn repeat(&mut self, declaration: &Confirmation, columns: &Columns) {
        let OlderValues::RenamedFrom(old) = &declaration.values else { return };
        for awaited in self.awaited(columns) {
            if awaited.column == *old && !self.is_sent(old) && self.was_applied(&awaited) {
                self.withdraw(&awaited);
            }
        }
    }

    fn withdraw(&mut self, Confirmation { column, values }: &Confirmation) {
        match values {
            OlderValues::RenamedFrom(old) => _ = self.declared.renames.remove(old),
            OlderValues::Null | OlderValues::Default(_) => self.declared.forget_addition(column),
        }
    }

    fn refuse(&mut self, field: &str, refusal: &ConfirmationRefusal) {
        self.declared.forget_addition(field);
        for column in self.tables.values_mut().filter_map(|table| table.added.get_mut(field)) {
            column.refusal = Some(refusal.to_string());
        }
    }

    fn declare(&mut self, Confirmation { column, values }: &Confirmation) -> Result<(), ConfirmationRefusal> {
        let Declarations { renames, additions, .. } = &self.declared;
        let is_repeated = match values {
            OlderValues::RenamedFrom(old) => renames.get(old) == Some(column),
            OlderValues::Null | OlderValues::Default(_) => {
                additions.get(column).is_some_and(|value| addition(column, value.as_ref()).values == *values)
            }
        };
        if is_repeated {
            return Ok(());
        } else if self.is_sent(column) {
            return Err(ConfirmationRefusal::Exists(column.clone()));
        }

        if let OlderValues::RenamedFrom(old) = values {
            let is_declared = additions.contains_key(old) || renames.values().any(|new| new == old);
            if old == column || !(self.is_sent(old) || is_declared || self.shapes.is_empty()) {
                return Err(ConfirmationRefusal::NotInSource(old.clone()));
            } else if self.tables.values().any(|table| table.checks.is_key_field(old)) {
                return Err(ConfirmationRefusal::Key(old.clone()));
            }
        }

        let declared = &mut self.declared;
        let value = match values {
            OlderValues::Null => None,
            OlderValues::Default(text) => Some(text.clone()),
            OlderValues::RenamedFrom(old) => {
                declared.forget_successors(column);
                declared.forget(column);
                declared.renames.insert(old.clone(), column.clone());
                return Ok(());
            }
        };

        // If it repeats the addition of a column that was renamed since, the rename stays for a rebuild.
        if !declared.names_from(column).skip(1).any(|name| declared.additions.get(name) == Some(&value)) {
            declared.forget_successors(column);
            declared.forget(column);
        }
        declared.additions.insert(column.clone(), value);
        declared.unconfirmed.insert(column.clone());
        Ok(())
    }

    fn awaited(&self, columns: &Columns) -> Vec<Confirmation> {
        let mut awaited = Vec::new();
        for (field, value) in self.declared.additions.iter().filter(|(field, _)| !self.is_sent(field)) {
            awaited.push(addition(field, value.as_ref()));
        }
        for (old, new) in &self.declared.renames {
            let is_reached = self.declared.names_from(new).any(|name| self.is_sent(name));
            if self.is_sent(old) || !is_reached && !columns.is_one_column(old, new) {
                awaited.push(rename(old, new));
            }
        }
        awaited
    }
}

/// An entry of `table.types` for a former column would give its type to the column that gets the name.
fn check_pins(
    Confirmation { column, values }: &Confirmation,
    columns: &Columns,
    pins: &[Pin],
) -> Result<(), ConfirmationRefusal> {
    // An added column continues a dropped one with its name.
    let origin = if let OlderValues::RenamedFrom(old) = values { columns.newest_name(old) } else { column };
    let is_other = columns.of_field(column).is_some_and(|former| former.field() != origin);
    if is_other && pins.iter().any(|pin| pin.is_within(column)) {
        return Err(ConfirmationRefusal::Pinned(column.clone()));
    }
    Ok(())
}

/// Whether a declared value and some JSON are the same in the column of a field.
fn is_same_value(columns: &Columns, field: &str, declared: Option<&String>, json: &str) -> bool {
    let (Some(column), Some(text)) = (columns.of_field(field), declared) else { return false };
    let declared = Value::String(text.clone()).to_json();
    let declared = Scalar::from_json(&declared, column.target());

    // From a statement of MySQL, Debezium copies a text with its doubled quotes, and with its backslashes.
    let undoubled = json.replace("''", "'");
    let unescaped = json::string(json).map(|text| Value::String(unescape(&text)).to_json());
    let mut readings = [json, undoubled.as_str()].into_iter().chain(unescaped.as_deref());
    readings.any(|json| Scalar::from_json(json, column.target()) == declared)
}

/// The value of the text between the quotes of a literal of MySQL.
fn unescape(literal: &str) -> String {
    let mut text = String::new();
    let mut characters = literal.chars().peekable();
    while let Some(character) = characters.next() {
        if character != '\\' {
            characters.next_if(|next| character == '\'' && *next == '\'');
            text.push(character);
            continue;
        }

        match characters.next() {
            Some('0') => text.push('\0'),
            Some('b') => text.push('\u{8}'),
            Some('n') => text.push('\n'),
            Some('r') => text.push('\r'),
            Some('t') => text.push('\t'),
            Some('Z') => text.push('\u{1a}'),
            Some(wildcard @ ('%' | '_')) => text.extend(['\\', wildcard]),
            other => text.push(other.unwrap_or('\\')),
        }
    }
    text
}

/// It is stored, so it must stay the same.
fn fingerprint(Confirmation { column, values }: &Confirmation) -> u64 {
    let parts = match values {
        OlderValues::Null => ["null", column.as_str(), ""],
        OlderValues::Default(text) => ["default", column.as_str(), text.as_str()],
        OlderValues::RenamedFrom(old) => ["renamed", column.as_str(), old.as_str()],
    };
    short_hash(serde_json::json!(parts).to_string().as_bytes())
}

fn rename(old: &str, new: &str) -> Confirmation {
    Confirmation { column: new.to_owned(), values: OlderValues::RenamedFrom(old.to_owned()) }
}

fn addition(column: &str, value: Option<&String>) -> Confirmation {
    let values = value.cloned().map_or(OlderValues::Null, OlderValues::Default);
    Confirmation { column: column.to_owned(), values }
}
