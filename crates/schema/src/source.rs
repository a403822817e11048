//! What a schema is parsed from.

/// A schema language.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers, with the syntax `proto2` or `proto3`.
    Protobuf,
    /// JSON Schema, from draft 4 to 2020-12. The default is draft 7.
    Json,
}

/// A schema that another schema of the same format uses.
#[derive(Debug, Clone, Copy)]
pub struct Reference<'a> {
    /// The name of an Avro type, the path of a Protobuf `import`, or the URL in a `$ref`.
    pub name: &'a str,
    /// The schema.
    pub text: &'a str,
}

/// Removes the byte order mark that some editors write.
pub(crate) fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}
