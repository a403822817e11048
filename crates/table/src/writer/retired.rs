//! Fills the [`Retired`] columns, which are the last ones of a file.

use super::group::TOP_LEVEL;
use super::leaf::Leaf;
use crate::columns::{Column, Columns, Kind, Retired};
use crate::scalar::Scalar;

pub(super) fn columns(columns: &Columns) -> impl Iterator<Item = Column> {
    columns.history.retired.iter().map(|retired| {
        let mut name = format!("_retired_{}", retired.id);
        while columns.values.iter().any(|column| column.name.eq_ignore_ascii_case(&name)) {
            name.push('_');
        }
        Column::new(retired.id, &name, Kind::Primitive(retired.kind))
    })
}

/// Gives them the buffered values of their successors, as far as these fit.
pub(super) fn fill(retired: &[Retired], leaves: &mut [Leaf]) {
    let (current, own) = leaves.split_at_mut(leaves.len() - retired.len());
    for (retired, leaf) in retired.iter().zip(own) {
        let Some(successor) = current.iter().find(|leaf| leaf.id == retired.successor) else { continue };
        for (row, value) in successor.buffered() {
            if let Some(value) = value.to_value(successor.kind)
                && let Some(value) = Scalar::from_value(&value, retired.kind.into())
            {
                leaf.push(row, TOP_LEVEL, Some(&value));
            }
        }
    }
}
