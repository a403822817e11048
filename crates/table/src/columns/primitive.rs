//! Iceberg's primitive types, and which of them holds the values of another.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) enum Primitive {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal { precision: u8, scale: u8 },
    Date,
    Time,
    Timestamp { utc: bool },
    String,
    Binary,
}

const NAMES: [(Primitive, &str); 11] = [
    (Primitive::Boolean, "boolean"),
    (Primitive::Int, "int"),
    (Primitive::Long, "long"),
    (Primitive::Float, "float"),
    (Primitive::Double, "double"),
    (Primitive::Date, "date"),
    (Primitive::Time, "time"),
    (Primitive::Timestamp { utc: false }, "timestamp"),
    (Primitive::Timestamp { utc: true }, "timestamptz"),
    (Primitive::String, "string"),
    (Primitive::Binary, "binary"),
];

impl Primitive {
    pub(super) fn decimal(precision: u8, scale: u8) -> Option<Self> {
        ((1..=38).contains(&precision) && scale <= precision).then_some(Self::Decimal { precision, scale })
    }

    /// The name without parameters.
    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(kind, _)| *kind == self).map_or("decimal", |(_, name)| name)
    }

    /// Whether Iceberg lets a column with files change to `wider`, or it already has that type.
    pub(super) fn promotes_to(self, wider: Self) -> bool {
        match (self, wider) {
            (Self::Int, Self::Long) | (Self::Float, Self::Double) => true,
            (Self::Decimal { precision, scale }, Self::Decimal { precision: more, scale: same }) => {
                precision <= more && scale == same
            }
            _ => self == wider,
        }
    }

    /// The narrowest type for the values of both.
    pub(super) fn join(self, other: Self) -> Self {
        let is_number = |kind| matches!(kind, Self::Int | Self::Long | Self::Float | Self::Double);
        if self.promotes_to(other) || other == Self::Binary {
            other
        } else if other.promotes_to(self) || self == Self::Binary {
            self
        } else if is_number(self) && is_number(other) {
            Self::Double
        } else {
            Self::String
        }
    }
}

impl fmt::Display for Primitive {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(formatter, "decimal({precision}, {scale})"),
            _ => formatter.write_str(self.name()),
        }
    }
}

impl From<Primitive> for String {
    fn from(kind: Primitive) -> Self {
        kind.to_string()
    }
}

impl TryFrom<String> for Primitive {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let decimal = || {
            let (precision, scale) = text.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(", ")?;
            Self::decimal(precision.parse().ok()?, scale.parse().ok()?)
        };
        NAMES
            .iter()
            .find(|(_, name)| *name == text)
            .map(|(kind, _)| *kind)
            .or_else(decimal)
            .ok_or("unknown type")
    }
}
