//! Why a schema, a value or a change is refused.

use std::fmt::Display;

use crate::limits::DEPTH_MAX;

/// Why a schema cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// The text breaks a rule of its format.
    #[error("invalid schema: {0}")]
    Invalid(String),
    /// An import or `$ref` is not among the references.
    #[error("unresolved reference {0:?}: register that schema and list it in `references`")]
    Unresolved(String),
    /// The schema exceeds a limit.
    #[error("schema too large: more than {limit} {unit}")]
    TooLarge {
        /// The limit.
        limit: usize,
        /// What it counts.
        unit: &'static str,
    },
}

impl SchemaError {
    pub(crate) fn invalid(reason: impl Display) -> Self {
        Self::Invalid(shorten(reason))
    }

    pub(crate) fn check_limit(actual: usize, limit: usize, unit: &'static str) -> Result<(), Self> {
        if actual > limit { Err(Self::TooLarge { limit, unit }) } else { Ok(()) }
    }
}

/// Why a value cannot be decoded or encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The value does not match its schema.
    #[error("invalid value{}{path}: {reason}", if path.is_empty() { "" } else { " at " })]
    Invalid {
        /// The field, such as `/lines/0/price`. Empty for the whole value.
        path: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The value, or the subschemas that apply to it, are nested too deeply.
    #[error("value nested too deeply: limit {DEPTH_MAX} levels")]
    TooDeep,
    /// The value needs too much memory or work for its size.
    #[error("value too large when expanded by its schema: limit {limit} bytes")]
    TooLarge {
        /// The limit for a value of this size.
        limit: usize,
    },
}

impl ValueError {
    pub(crate) fn invalid(reason: impl Display) -> Self {
        Self::Invalid { path: String::new(), reason: shorten(reason) }
    }

    /// Puts a field or an index before the path.
    pub(crate) fn at(mut self, step: impl Display) -> Self {
        if let Self::Invalid { path, .. } = &mut self {
            *path = shorten(format_args!("/{step}{path}"));
        }
        self
    }
}

/// Why a reader's schema cannot read all values of a writer's schema.
#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) field: String,
    pub(crate) rule: &'static str,
    pub(crate) reason: String,
}

impl Violation {
    pub(crate) fn new(field: impl Display, rule: &'static str, reason: impl Display) -> Self {
        Self { field: shorten(field), rule, reason: shorten(reason) }
    }

    pub(crate) fn too_complex() -> Self {
        Self::new(
            "",
            "TOO_COMPLEX",
            "the schemas are too complex to compare; set the level NONE to skip the check",
        )
    }
}

/// Messages quote their input, which may be long.
pub(crate) fn shorten(message: impl Display) -> String {
    const BYTES_MAX: usize = 400;
    let text = message.to_string();
    if text.len() > BYTES_MAX { format!("{}…", &text[..text.floor_char_boundary(BYTES_MAX)]) } else { text }
}
