//! Which changes of a schema are allowed.

use std::fmt;

use crate::error::Violation;
use crate::schema::Schema;

/// A compatibility level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Compatibility {
    /// Any change is allowed.
    None,
    /// The new schema reads values of the latest version.
    #[default]
    Backward,
    /// The new schema reads values of all versions.
    BackwardTransitive,
    /// The latest version reads values of the new schema.
    Forward,
    /// All versions read values of the new schema.
    ForwardTransitive,
    /// Both `Backward` and `Forward`.
    Full,
    /// Both `BackwardTransitive` and `ForwardTransitive`.
    FullTransitive,
}

/// Which of two schemas is the reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The new schema.
    Backward,
    /// The earlier version.
    Forward,
}

/// A reason to refuse a new schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The earlier version.
    pub version: u32,
    /// Which schema is the reader.
    pub direction: Direction,
    /// The field or subschema. Empty for the whole schema.
    pub field: String,
    /// The name of the rule, such as `TYPE_MISMATCH`.
    pub rule: &'static str,
    /// The difference between reader and writer.
    pub reason: String,
}

impl Compatibility {
    /// Whether [`check`](Self::check) needs all earlier versions, not only the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    /// Compares `new` with the `earlier` versions, which are ordered from old to new.
    ///
    /// Returns nothing if it is compatible, or else the first problem in each direction with the latest version that has one.
    pub fn check(self, new: &Schema, earlier: &[(u32, Schema)]) -> Vec<Incompatibility> {
        let directions: &[Direction] = match self {
            Self::None => &[],
            Self::Backward | Self::BackwardTransitive => &[Direction::Backward],
            Self::Forward | Self::ForwardTransitive => &[Direction::Forward],
            Self::Full | Self::FullTransitive => &[Direction::Backward, Direction::Forward],
        };
        let mut found = Vec::new();
        for (version, old) in earlier.iter().rev() {
            for &direction in directions {
                let result = match direction {
                    Direction::Backward => new.can_read(old),
                    Direction::Forward => old.can_read(new),
                };
                if let Err(Violation { field, rule, reason }) = result {
                    found.push(Incompatibility { version: *version, direction, field, rule, reason });
                }
            }
            if !found.is_empty() || !self.is_transitive() {
                break;
            }
        }
        found
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, direction, field, rule, reason } = self;
        match direction {
            Direction::Backward => {
                write!(out, "the new schema cannot read values written with version {version}")?
            }
            Direction::Forward => {
                write!(out, "version {version} cannot read values written with the new schema")?
            }
        }
        if !field.is_empty() {
            write!(out, ": {field}")?;
        }
        write!(out, ": {reason} ({rule})")
    }
}
