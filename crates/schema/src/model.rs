//! Types and values that are the same for all formats.

use std::sync::Arc;

/// The type of a decoded value. Every type also admits [`Value::Null`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Type {
    /// True or false.
    Boolean,
    /// A signed integer of 32 bits.
    Int,
    /// A signed integer of 64 bits.
    Long,
    /// A floating-point number of 32 bits.
    Float,
    /// A floating-point number of 64 bits.
    Double,
    /// A [`Value::Decimal`], or with 20 digits and scale 0 also a [`Value::Unsigned`].
    Decimal {
        /// The number of digits, from 1 to 38.
        precision: u8,
        /// The number of digits after the point, at most `precision`.
        scale: u8,
    },
    /// Text with a decimal number of any scale.
    VariableDecimal,
    /// A day.
    Date,
    /// A time of day.
    Time,
    /// A day and a time.
    Timestamp {
        /// False for a local time without a zone.
        utc: bool,
    },
    /// Text, an enum symbol or a UUID.
    String,
    /// Binary data.
    Bytes,
    /// Any [`Value`]: a union, a recursive type, a struct without fields, or a part beyond the limits.
    Json,
    /// At least one field, in the order of the schema.
    Struct(Vec<Field>),
    /// A list with items of this type.
    List(Box<Type>),
    /// A map from strings to this type.
    Map(Box<Type>),
    /// Values that stand for others.
    Logical {
        /// What they stand for.
        meaning: Meaning,
        /// The type with which they are decoded.
        stored: Box<Type>,
    },
}

/// What the values of a [`Type::Logical`] stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meaning {
    /// A day. Numbers count from 1970-01-01.
    Date,
    /// A time of day.
    Time {
        /// Numbers count 10<sup>`unit`</sup> nanoseconds.
        unit: u8,
    },
    /// A day and a time.
    Timestamp {
        /// Numbers count 10<sup>`unit`</sup> nanoseconds.
        unit: u8,
        /// False for a local time without a zone.
        utc: bool,
    },
    /// A decimal number.
    Decimal {
        /// The number of digits.
        precision: u16,
        /// The number of digits after the point.
        scale: i32,
    },
    /// A decimal number with its own scale.
    VariableDecimal,
    /// A database's decimal number as text, which can also be `NaN`. Has the precision and scale, if they are declared.
    DecimalText(Option<(u16, i32)>),
}

impl Type {
    pub(crate) fn meaning(self, meaning: Option<Meaning>) -> Self {
        match meaning {
            Some(meaning) => Self::Logical { meaning, stored: self.into() },
            None => self,
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Field>()
            + match self {
                Self::Struct(fields) => {
                    let text =
                        |field: &Field| field.name.len() + field.default.as_ref().map_or(0, String::len);
                    fields.iter().map(|field| text(field) + field.kind.memory_bytes()).sum()
                }
                Self::List(inner) | Self::Map(inner) | Self::Logical { stored: inner, .. } => {
                    inner.memory_bytes()
                }
                _ => 0,
            }
    }
}

/// A field of a [`Type::Struct`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// The name, which is unique in its struct.
    pub name: Arc<str>,
    /// The type of its values.
    pub kind: Type,
    /// Its former names in Avro.
    pub aliases: Arc<[String]>,
    /// Its number in Protobuf.
    pub number: Option<u32>,
    /// The JSON of its value in records whose schema lacks it, unless that is null, binary or nested.
    pub default: Option<String>,
    /// The type of its column in a database, with the length and the scale, if Debezium passes it on in Connect's JSON.
    pub source_type: Option<String>,
    /// Whether an Avro or Connect schema forbids null.
    pub is_required: bool,
}

impl Field {
    /// Returns a field without aliases, number and default.
    pub fn new(name: impl Into<Arc<str>>, kind: Type) -> Self {
        Self {
            name: name.into(),
            kind,
            aliases: Arc::default(),
            number: None,
            default: None,
            source_type: None,
            is_required: false,
        }
    }
}

/// A decoded value.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// No value.
    Null,
    /// See [`Type::Boolean`].
    Boolean(bool),
    /// See [`Type::Int`].
    Int(i32),
    /// See [`Type::Long`].
    Long(i64),
    /// Protobuf's `uint64` and `fixed64`.
    Unsigned(u64),
    /// See [`Type::Float`].
    Float(f32),
    /// See [`Type::Double`].
    Double(f64),
    /// A decimal number, within the precision of its type.
    Decimal {
        /// The digits, without the point.
        unscaled: i128,
        /// The number of digits after the point.
        scale: u8,
    },
    /// Days since 1970-01-01.
    Date(i32),
    /// Microseconds since midnight, less than a day.
    Time(i64),
    /// A day and a time.
    Timestamp {
        /// Nanoseconds since 1970-01-01.
        nanos: i128,
        /// False for a local time without a zone.
        utc: bool,
    },
    /// A valid ISO timestamp with an offset, as JSON has it. Its own JSON form is in UTC, like that of a `Timestamp`.
    ZonedTime(String),
    /// See [`Type::String`].
    String(String),
    /// See [`Type::Bytes`].
    Bytes(Vec<u8>),
    /// JSON text for which a JSON Schema declares no type, or another type.
    Json(String),
    /// Fields with unique names. Declared fields may be missing, and JSON may have undeclared ones.
    Struct(Vec<(Arc<str>, Value)>),
    /// See [`Type::List`].
    List(Vec<Value>),
    /// Entries with unique keys. Protobuf's integer and boolean keys become text.
    Map(Vec<(String, Value)>),
}

impl Value {
    /// A field of a struct.
    pub fn field(&self, name: &str) -> Option<&Self> {
        let Self::Struct(fields) = self else { return None };
        fields.iter().find(|(field, _)| **field == *name).map(|(_, value)| value)
    }

    /// Estimates the memory that its parts take. Names count only if no schema shares them.
    pub fn heap_bytes(&self) -> usize {
        const ALLOCATION_BYTES: usize = 16;
        let content = match self {
            Self::String(text) | Self::ZonedTime(text) | Self::Json(text) => text.capacity(),
            Self::Bytes(bytes) => bytes.capacity(),
            Self::Struct(fields) => {
                let parts = fields.iter().map(|(name, value)| {
                    let name_bytes =
                        if Arc::strong_count(name) == 1 { 2 * ALLOCATION_BYTES + name.len() } else { 0 };
                    name_bytes + value.heap_bytes()
                });
                fields.capacity() * size_of::<(Arc<str>, Self)>() + parts.sum::<usize>()
            }
            Self::List(items) => {
                items.capacity() * size_of::<Self>() + items.iter().map(Self::heap_bytes).sum::<usize>()
            }
            Self::Map(entries) => {
                let parts =
                    entries.iter().map(|(key, value)| ALLOCATION_BYTES + key.len() + value.heap_bytes());
                entries.capacity() * size_of::<(String, Self)>() + parts.sum::<usize>()
            }
            _ => return 0,
        };
        ALLOCATION_BYTES + content
    }
}

/// A value with the type that its schema declares.
#[derive(Debug, Clone, PartialEq)]
pub struct Decoded {
    /// The full name of its record, message or Connect schema; otherwise empty.
    pub name: Arc<str>,
    /// Shared by all values of one schema and Protobuf message.
    pub kind: Arc<Type>,
    /// Avro and Protobuf values always fit `kind`. JSON values may not.
    pub value: Value,
    /// Describes the first part of the encoding that `value` lacks, such as a Protobuf field that is not in the schema.
    pub omission: Option<String>,
    /// Whether another value of the schema has the same JSON, as bytes and their base64 text have in an Avro union of both.
    pub is_ambiguous: bool,
}
