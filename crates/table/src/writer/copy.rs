//! Copies stored rows by field id, so it needs neither their records nor their schemas.

use super::group::{RowGroup, with_leaves};
use super::leaf::Leaf;
use crate::columns::{Column, Kind, Primitive};
use crate::error::Error;
use crate::reader::{Reader, StoredRow};
use crate::scalar::{Levels, Scalar};

/// Adds rows of a row group of `file`, which must be in the order of the file.
pub(super) fn copy_rows(
    target: &mut RowGroup,
    columns: &[Column],
    file: &Reader,
    group: usize,
    rows: &[StoredRow],
) -> Result<(), Error> {
    let Some(last) = rows.last() else { return Ok(()) };
    assert!(rows.is_sorted_by(|a, b| a.index < b.index), "rows are copied in the order of their file");
    let mut targets = vec![None; last.index + 1];
    for row in rows {
        targets[row.index] = Some(target.rows);
        target.rows += 1;
    }
    let mut copy = GroupCopy { file, group, targets, bytes: 0 };
    copy.columns(columns, &mut target.leaves, Levels::default())?;
    target.bytes += copy.bytes;
    Ok(())
}

struct GroupCopy<'a> {
    file: &'a Reader,
    group: usize,
    /// The new position of each row that is copied.
    targets: Vec<Option<u32>>,
    bytes: usize,
}

impl GroupCopy<'_> {
    /// Copies sibling columns. `parent` has the highest levels of the group that contains them.
    fn columns(&mut self, columns: &[Column], leaves: &mut [Leaf], parent: Levels) -> Result<(), Error> {
        for (column, range) in with_leaves(columns, 0) {
            let leaves = &mut leaves[range];
            if self.file.first_leaf(std::slice::from_ref(column)).is_none() {
                self.nulls(columns, leaves, parent)?;
                continue;
            }
            let Levels { definition, repetition } = parent;
            match &column.kind {
                Kind::Primitive(_) => self.values(&mut leaves[0])?,
                Kind::Struct(fields) => {
                    self.columns(fields, leaves, Levels { definition: definition + 1, repetition })?;
                }
                Kind::List(_) | Kind::Map(_) => {
                    let items = Levels { definition: definition + 2, repetition: repetition + 1 };
                    self.columns(column.kind.children(), leaves, items)?;
                }
            }
        }
        Ok(())
    }

    fn values(&mut self, leaf: &mut Leaf) -> Result<(), Error> {
        self.cells(leaf.id, |row, levels, value| {
            let value = match (value, leaf.kind) {
                (Some(Scalar::Integer(unscaled)), Primitive::Decimal { .. }) => {
                    Some(Scalar::Decimal(unscaled.into()))
                }
                (value, _) => value,
            };
            leaf.push(row, levels, value.as_ref())
        })
    }

    /// Fills a column that is newer than the file. In a struct, an older sibling shows where the struct is present.
    fn nulls(&mut self, siblings: &[Column], leaves: &mut [Leaf], parent: Levels) -> Result<(), Error> {
        let Some(sibling) = self.file.first_leaf(siblings).filter(|_| parent.definition > 0) else {
            return Ok(());
        };
        self.cells(sibling, |row, Levels { definition, repetition }, _| {
            if repetition > parent.repetition {
                return 0;
            }
            let null = Levels { definition: definition.min(parent.definition), repetition };
            leaves.iter_mut().map(|leaf| leaf.push(row, null, None)).sum()
        })
    }

    /// Passes the cells of the copied rows to `push`, which returns the bytes that it has buffered.
    fn cells(
        &mut self,
        id: i32,
        mut push: impl FnMut(u32, Levels, Option<Scalar<'_>>) -> usize,
    ) -> Result<(), Error> {
        self.file.cells(self.group, id, &mut |index, levels, value| {
            // A leaf adds the nulls of skipped rows itself.
            if let Some(Some(row)) = self.targets.get(index)
                && levels.definition > 0
            {
                self.bytes += push(*row, levels, value);
            }
        })
    }
}
