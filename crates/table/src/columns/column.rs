//! A column and its type, which serialize as a field of an Iceberg schema.

use std::fmt;

use carnax_schema::Type;
use serde::{Deserialize, Serialize};

use super::primitive::Primitive;
use crate::limits::COLUMN_DEPTH_MAX;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Column {
    pub id: i32,
    pub name: String,
    /// Only the key of a map is required.
    pub required: bool,
    #[serde(rename = "type")]
    pub kind: Kind,
    /// The name of the field in records, if the column has another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doc: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredKind", from = "StoredKind")]
pub(crate) enum Kind {
    Primitive(Primitive),
    Struct(Vec<Column>),
    List(Box<Column>),
    /// Key and value.
    Map(Box<[Column; 2]>),
}

/// The columns of every table. Iceberg reserves the name `_partition`.
pub(crate) fn envelope() -> [Column; 7] {
    let column = |id, name, kind| Column::new(id, name, Kind::Primitive(kind));
    let header = vec![column(9, "key", Primitive::String), column(10, "value", Primitive::Binary)];
    [
        column(Column::PARTITION, "_partition_id", Primitive::Int),
        column(Column::OFFSET, "_offset", Primitive::Long),
        column(Column::TIMESTAMP, "_timestamp", Primitive::Timestamp { utc: true }),
        column(Column::KEY, "_key", Primitive::Binary),
        Column::new(5, "_headers", Kind::list(8, Kind::Struct(header))),
        column(6, "_value", Primitive::Binary),
        column(Column::ERROR, "_error", Primitive::String),
    ]
}

impl Column {
    // Ids in the envelope.
    pub(crate) const PARTITION: i32 = 1;
    pub(crate) const OFFSET: i32 = 2;
    pub(crate) const TIMESTAMP: i32 = 3;
    pub(crate) const KEY: i32 = 4;
    pub(crate) const ERROR: i32 = 7;

    pub(super) fn new(id: i32, name: &str, kind: Kind) -> Self {
        Self { id, name: name.to_owned(), required: false, kind, doc: None }
    }

    /// The name of the field whose values it holds.
    pub(crate) fn field(&self) -> &str {
        self.doc.as_deref().unwrap_or(&self.name)
    }

    /// Whether a stored column has a form that a survey can produce.
    pub(super) fn is_writable(&self) -> bool {
        !self.required
            && match &self.kind {
                Kind::Primitive(_) => true,
                Kind::Struct(fields) => !fields.is_empty() && fields.iter().all(Self::is_writable),
                Kind::List(element) => element.is_writable(),
                Kind::Map(entry) => entry[1].is_writable(),
            }
    }

    pub(super) fn last_id(&self) -> i32 {
        self.kind.children().iter().map(Self::last_id).fold(self.id, i32::max)
    }
}

impl Kind {
    /// The type for values of `kind`, without ids.
    pub(crate) fn of(kind: &Type) -> Self {
        Self::nested(kind, 0)
    }

    fn nested(kind: &Type, depth: usize) -> Self {
        let inner = |kind| Self::nested(kind, depth + 1);
        let may_nest = depth < COLUMN_DEPTH_MAX;
        Self::Primitive(match kind {
            // Parquet has no empty groups.
            Type::Struct(fields) if may_nest && !fields.is_empty() => {
                return Self::Struct(
                    fields.iter().map(|field| Column::new(0, &field.name, inner(&field.kind))).collect(),
                );
            }
            Type::List(item) if may_nest => return Self::list(0, inner(item)),
            Type::Map(value) if may_nest => return Self::map([0, 0], inner(value)),
            Type::Struct(_) | Type::List(_) | Type::Map(_) | Type::Json | Type::String => Primitive::String,
            Type::Boolean => Primitive::Boolean,
            Type::Int => Primitive::Int,
            Type::Long => Primitive::Long,
            Type::Float => Primitive::Float,
            Type::Double => Primitive::Double,
            Type::Decimal { precision, scale } => {
                Primitive::decimal(*precision, *scale).unwrap_or(Primitive::String)
            }
            Type::Date => Primitive::Date,
            Type::Time => Primitive::Time,
            Type::Timestamp { utc } => Primitive::Timestamp { utc: *utc },
            Type::Bytes => Primitive::Binary,
        })
    }

    pub(super) fn list(element_id: i32, element: Self) -> Self {
        Self::List(Box::new(Column::new(element_id, "element", element)))
    }

    pub(super) fn map([key_id, value_id]: [i32; 2], value: Self) -> Self {
        let key = Column { required: true, ..Column::new(key_id, "key", Self::Primitive(Primitive::String)) };
        Self::Map(Box::new([key, Column::new(value_id, "value", value)]))
    }

    pub(crate) fn children(&self) -> &[Column] {
        match self {
            Self::Primitive(_) => &[],
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_ref(element),
            Self::Map(entry) => &entry[..],
        }
    }

    /// The number of its columns in a Parquet file.
    pub(crate) fn leaves(&self) -> usize {
        self.children().iter().map(|child| child.kind.leaves()).sum::<usize>().max(1)
    }

    /// Whether values of `other` belong in a column of this type. The fields of structs are matched separately.
    pub(crate) fn holds(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Primitive(kind), _) => kind.join(other.flattened()) == *kind,
            (Self::Struct(_), Self::Struct(_)) => true,
            (Self::List(element), Self::List(other)) => element.kind.holds(&other.kind),
            (Self::Map(entry), Self::Map(other)) => entry[1].kind.holds(&other[1].kind),
            _ => false,
        }
    }

    /// Nested values are JSON text in a primitive column.
    pub(super) fn flattened(&self) -> Primitive {
        if let Self::Primitive(kind) = self { *kind } else { Primitive::String }
    }

    /// The name without parameters.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Primitive(kind) => kind.name(),
            Self::Struct(_) => "struct",
            Self::List(_) => "list",
            Self::Map(_) => "map",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<_> = match self {
            Self::Primitive(kind) => return kind.fmt(formatter),
            Self::Struct(fields) => {
                fields.iter().map(|field| format!("{}: {}", field.name, field.kind)).collect()
            }
            Self::List(_) | Self::Map(_) => {
                self.children().iter().map(|child| child.kind.to_string()).collect()
            }
        };
        write!(formatter, "{}<{}>", self.name(), parts.join(", "))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
enum StoredKind {
    Struct {
        fields: Vec<Column>,
    },
    List {
        element_id: i32,
        element: Kind,
        element_required: bool,
    },
    Map {
        key_id: i32,
        key: Kind,
        value_id: i32,
        value: Kind,
        value_required: bool,
    },
    #[serde(untagged)]
    Primitive(Primitive),
}

impl From<Kind> for StoredKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Primitive(kind) => Self::Primitive(kind),
            Kind::Struct(fields) => Self::Struct { fields },
            Kind::List(item) => {
                Self::List { element_id: item.id, element: item.kind, element_required: false }
            }
            Kind::Map(entry) => {
                let [(key_id, key), (value_id, value)] = entry.map(|part| (part.id, part.kind));
                Self::Map { key_id, key, value_id, value, value_required: false }
            }
        }
    }
}

impl From<StoredKind> for Kind {
    fn from(kind: StoredKind) -> Self {
        match kind {
            StoredKind::Primitive(kind) => Self::Primitive(kind),
            StoredKind::Struct { fields } => Self::Struct(fields),
            StoredKind::List { element_id, element, .. } => Self::list(element_id, element),
            StoredKind::Map { key_id, value_id, value, .. } => Self::map([key_id, value_id], value),
        }
    }
}
