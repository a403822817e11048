//! The input of both passes.

use std::sync::Arc;

use carnax_schema::{Type, Value};

/// The column for a decoded value that is not a struct.
pub(crate) const ROOT_FIELD: &str = "value";

/// A record of the log.
#[derive(Debug, Clone, Copy, Default)]
pub struct Record<'a> {
    /// The index of its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// Its timestamp.
    pub timestamp_ms: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// The key and value of each header.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
    /// `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    /// How the value becomes columns.
    pub content: Content<'a>,
}

/// How a value becomes columns.
#[derive(Debug, Clone, Copy, Default)]
pub enum Content<'a> {
    /// It is copied to `_value`.
    #[default]
    Raw,
    /// It has no schema. Each field of a JSON object gets a column.
    Plain,
    /// It names a registered schema.
    Decoded {
        /// Shared by the records of that schema.
        kind: &'a Arc<Type>,
        /// The decoded value.
        value: &'a Value,
    },
    /// It is plain JSON, and the topic has a JSON Schema. In a rebuild, its types replace the inferred ones.
    Declared {
        /// Shared by all records.
        kind: &'a Arc<Type>,
        /// The decoded value.
        value: &'a Value,
    },
    /// It could not be decoded, for this reason.
    Error(&'a str),
}

impl<'a> Record<'a> {
    pub(crate) fn bytes(&self) -> usize {
        let length = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
        let headers: usize = self.headers.iter().map(|(key, value)| key.len() + length(*value)).sum();
        length(self.key) + length(self.value) + headers
    }

    pub(crate) fn effective_content(&self) -> Content<'a> {
        match self.content {
            _ if self.value.is_none() => Content::Raw,
            // A schema that names no properties declares no columns.
            Content::Declared { kind, .. } if **kind == Type::Json => Content::Plain,
            content => content,
        }
    }
}

/// The top-level fields of a type.
pub(crate) fn root_fields(kind: &Type) -> Vec<(&str, &Type)> {
    match kind {
        Type::Struct(fields) => fields.iter().map(|field| (&*field.name, &field.kind)).collect(),
        other => vec![(ROOT_FIELD, other)],
    }
}
