//! How columns change for a new field or a new type.

use super::column::{Column, Kind};
use super::names;
use crate::limits::{COLUMN_NAME_BYTES_MAX, COLUMNS_MAX};

/// Assigns field ids and enforces the limits. A field beyond them gets no column, which the writer reports in its rows.
#[derive(Debug)]
pub(crate) struct Evolution {
    last_id: i32,
    /// No file has a column with a higher id.
    last_written_id: i32,
    leaves: usize,
}

impl Evolution {
    pub(crate) fn new(columns: &[Column], last_id: i32, last_written_id: i32) -> Self {
        Self { last_id, last_written_id, leaves: columns.iter().map(|column| column.kind.leaves()).sum() }
    }

    /// Whether a new field can get a column.
    pub(crate) fn has_room_for(&self, field: &str) -> bool {
        self.leaves < COLUMNS_MAX && field.len() <= COLUMN_NAME_BYTES_MAX
    }

    /// Makes one of `siblings` hold the values of `field` that have the type `kind`.
    pub(crate) fn require(&mut self, siblings: &mut Vec<Column>, field: &str, kind: &Kind) {
        let mut existing: Vec<_> = siblings.iter_mut().filter(|column| column.field() == field).collect();
        let wanted =
            existing.first().map_or(field.to_owned(), |first| format!("{}_{}", first.name, kind.name()));
        // A column with its type in its name keeps that type.
        let may_widen = existing.len() == 1;
        existing.sort_by_key(|column| !column.kind.holds(kind));
        if !existing.into_iter().any(|column| self.extend(column, kind, may_widen)) {
            let column = self.column(siblings, field, &wanted, kind);
            siblings.extend(column);
        }
    }

    /// Gives the type `kind` to the column of `field`, which no file may use.
    pub(crate) fn replace(&mut self, siblings: &mut Vec<Column>, field: &str, kind: &Kind) {
        let Some(position) = siblings.iter().position(|column| column.field() == field) else { return };
        let old = siblings.remove(position);
        self.leaves -= old.kind.leaves();
        let column = self.column(siblings, field, &old.name, kind).unwrap_or_else(|| {
            self.leaves += old.kind.leaves();
            old
        });
        siblings.insert(position, column);
    }

    /// Returns false, and changes nothing, if the column cannot be made to hold `kind`.
    fn extend(&mut self, column: &mut Column, kind: &Kind, may_widen: bool) -> bool {
        match (&mut column.kind, kind) {
            (Kind::Struct(siblings), Kind::Struct(fields)) => {
                fields.iter().for_each(|field| self.require(siblings, field.field(), &field.kind));
                true
            }
            (Kind::List(element), Kind::List(other)) => self.extend(element, &other.kind, may_widen),
            (Kind::Map(entry), Kind::Map(other)) => self.extend(&mut entry[1], &other[1].kind, may_widen),
            (current, _) => {
                let wider = current.flattened().join(kind.flattened());
                let is_promotion = matches!(current, Kind::Primitive(current) if current.promotes_to(wider));
                let is_possible = is_promotion || (may_widen && column.id > self.last_written_id);
                if is_possible {
                    self.leaves -= current.leaves() - 1;
                    *current = Kind::Primitive(wider);
                }
                is_possible
            }
        }
    }

    fn column(&mut self, siblings: &[Column], field: &str, wanted: &str, kind: &Kind) -> Option<Column> {
        if !self.has_room_for(field) {
            return None;
        }
        let before = (self.last_id, self.leaves);
        let id = self.next_id();
        let Some(kind) = self.with_ids(kind) else {
            (self.last_id, self.leaves) = before;
            return None;
        };
        let name = names::unique(wanted, &kind, siblings);
        Some(Column { doc: (name != field).then(|| field.to_owned()), ..Column::new(id, &name, kind) })
    }

    /// The part of `kind` that is within the limits.
    fn with_ids(&mut self, kind: &Kind) -> Option<Kind> {
        match kind {
            Kind::Primitive(_) => {
                self.leaves += 1;
                (self.leaves <= COLUMNS_MAX).then(|| kind.clone())
            }
            Kind::Struct(fields) => {
                let mut siblings = Vec::new();
                fields.iter().for_each(|field| self.require(&mut siblings, field.field(), &field.kind));
                (!siblings.is_empty()).then_some(Kind::Struct(siblings))
            }
            Kind::List(element) => Some(Kind::list(self.next_id(), self.with_ids(&element.kind)?)),
            Kind::Map(entry) => {
                self.with_ids(&entry[0].kind)?;
                Some(Kind::map([self.next_id(), self.next_id()], self.with_ids(&entry[1].kind)?))
            }
        }
    }

    fn next_id(&mut self) -> i32 {
        self.last_id = self.last_id.saturating_add(1);
        self.last_id
    }
}
