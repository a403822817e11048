//! Positions in a topic that separate the doubtful rows of a source table from the newer ones.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::columns::Columns;
use crate::error::Error;
use crate::reader::Reader;
use crate::scalar::Scalar;

/// The key of the first source table, which also has the events and the rows that name none.
pub(super) const FIRST: &str = "";

/// An offset for each partition. A partition beyond its end has 0.
pub(super) type Mark = Vec<u64>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Marks {
    /// The start of its newest snapshot.
    pub snapshot: Option<Mark>,
    /// Its newest migration.
    pub migration: Option<Mark>,
}

/// Returns the name of the source table with a key. `first` is that of [`FIRST`].
pub(super) fn source_name<'a>(key: &'a str, first: &'a str) -> &'a str {
    if key == FIRST { first } else { key }
}

/// For each row of a row group, the entry of its source table. `first` is the name of the source table [`FIRST`].
pub(crate) fn sources_of_rows<'a, T>(
    entries: &'a BTreeMap<String, T>,
    first: &str,
    file: &Reader,
    group: usize,
    columns: &Columns,
) -> Result<Vec<Option<(&'a String, &'a T)>>, Error> {
    let mut sources = vec![entries.get_key_value(FIRST); file.group_rows(group)];
    if let Some(column) = columns.source_column().filter(|column| file.has_leaf(column.id)) {
        file.cells(group, column.id, &mut |row, _, name| {
            if let Some(Scalar::Bytes(name)) = name
                && name != first.as_bytes()
            {
                sources[row] = entries.get_key_value(&*String::from_utf8_lossy(name));
            }
        })?;
    }
    Ok(sources)
}

pub(crate) fn is_below(mark: &[u64], partition: u32, offset: u64) -> bool {
    mark.get(partition as usize).is_some_and(|end| offset < *end)
}

/// Whether all that is below `mark` is also below `other`.
pub(super) fn is_within(mark: &[u64], other: &[u64]) -> bool {
    mark.iter().enumerate().all(|(partition, offset)| *offset <= other.get(partition).copied().unwrap_or(0))
}
