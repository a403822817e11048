//! The paths by which errors and `table.types` name nested columns. The items of a list or a map have its path.

use super::column::{Column, Kind};

/// A column that a path can name: the innermost item of a list or map, or any other field.
#[derive(Debug)]
pub(crate) struct Path<'a> {
    pub column: &'a Column,
    /// With the names in queries.
    pub name: String,
    /// With the names in records: the current one, then those of a renamed field.
    pub fields: Vec<String>,
}

impl<'a> Path<'a> {
    /// The paths of some columns and of all columns in them.
    pub(crate) fn all(columns: &'a [Column]) -> Vec<Self> {
        let mut paths = Vec::new();
        for outer in columns {
            let mut column = outer;
            while let (Kind::List(_) | Kind::Map(_), [.., item]) = (&column.kind, column.kind.children()) {
                column = item;
            }
            paths.push(Self {
                column,
                name: outer.name.clone(),
                fields: outer.fields().map(str::to_owned).collect(),
            });
            for inner in Self::all(column.kind.children()) {
                let fields = inner.fields.iter().map(|field| format!("{}.{field}", outer.field())).collect();
                paths.push(Self {
                    column: inner.column,
                    name: format!("{}.{}", outer.name, inner.name),
                    fields,
                });
            }
        }
        paths
    }
}
