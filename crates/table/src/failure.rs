//! Values that are not in their columns. Each is a line of its row's `_error`, from which all counts are made.
//!
//! Design: `docs/dev/design/table-columns.md`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The characters of a path in `_error`.
const LABEL_CHARS_MAX: usize = 100;

/// Why a value is not in its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Cause {
    /// Another type would hold it.
    Misfit,
    /// It stands for no value of its logical type.
    Invalid,
    /// An update has left it out, and no former row has it.
    Missing,
}

/// The rows of some files that fail in one column, for one cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    /// Its id, since a name can be personal data.
    pub column: i32,
    pub cause: Cause,
    pub rows: u64,
    /// The other rows without a value in the column.
    pub empty: u64,
}

impl Cause {
    /// The line of `_error` for the path of a field.
    pub(crate) fn line(self, path: &str) -> String {
        format!("{}{}", self.prefix(), label(path))
    }

    /// The cause and the [`label`] in a line of `_error`.
    pub(crate) fn of(line: &str) -> Option<(Self, &str)> {
        let all = [Self::Misfit, Self::Invalid, Self::Missing];
        all.into_iter().find_map(|cause| Some((cause, line.strip_prefix(cause.prefix())?)))
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Misfit => "value does not fit its column: ",
            Self::Invalid => "value is invalid for its type: ",
            Self::Missing => "unchanged value is missing: ",
        }
    }
}

impl Failure {
    /// Returns one sum for each column and cause, in their order.
    pub(crate) fn sum<'a>(all: impl IntoIterator<Item = &'a Self>) -> Vec<Self> {
        let mut sums = BTreeMap::new();
        for next in all {
            let sum = sums.entry((next.column, next.cause)).or_insert(Self { rows: 0, empty: 0, ..*next });
            sum.rows = sum.rows.saturating_add(next.rows);
            sum.empty = sum.empty.saturating_add(next.empty);
        }
        sums.into_values().collect()
    }
}

/// The path of a field as `_error` has it.
pub(crate) fn label(path: &str) -> String {
    path.chars().take(LABEL_CHARS_MAX).map(|own| if own.is_control() { '_' } else { own }).collect()
}
