//! Parses registered schemas together with those that they refer to.

use std::collections::BTreeMap;

use carnax_core::id::SchemaId;
use carnax_core::limits;
use carnax_core::record::Header;
use carnax_rpc::{SchemaFormat, SchemaGuid, SchemaReference, SchemasFound, StoredSchema};
use carnax_schema::{Format, Frame, KEY_HEADER, Reference, Schema, SchemaId as FrameId, VALUE_HEADER};

/// The memory of an entry besides its schema.
const ENTRY_BYTES: usize = 1024;

/// A parsed schema of the registry.
#[derive(Debug, Clone)]
pub struct Registered {
    pub id: u32,
    pub schema: Schema,
    pub(super) guid: SchemaGuid,
    /// Its share of the limits on memory.
    pub(super) bytes: usize,
}

/// Schemas by the ids with which records name them.
#[derive(Debug, Clone, Default)]
pub struct Resolved {
    schemas: BTreeMap<FrameId, Registered>,
    bytes: usize,
}

/// All schemas that one refers to, directly or not.
#[derive(Debug)]
pub struct Dependencies<'a> {
    format: SchemaFormat,
    found: &'a SchemasFound,
    /// Each after those that it refers to.
    ordered: Vec<Reference<'a>>,
    /// The longest chain of references that starts with each name.
    heights: BTreeMap<&'a str, usize>,
}

/// The schema id and the payload of a value, if it has an id in its prefix or in a header.
pub fn frame<'a>(value: &'a [u8], headers: &'a [Header]) -> Option<Frame<'a>> {
    let header = headers.iter().rfind(|header| header.key == VALUE_HEADER);
    Frame::parse(value, header.and_then(|header| header.value.as_deref()))
}

/// As [`frame`], for a key.
pub fn key_frame<'a>(key: &'a [u8], headers: &'a [Header]) -> Option<Frame<'a>> {
    let header = headers.iter().rfind(|header| header.key == KEY_HEADER);
    Frame::parse(key, header.and_then(|header| header.value.as_deref()))
}

impl Registered {
    pub(super) fn parse(id: SchemaId, stored: &StoredSchema, found: &SchemasFound) -> Result<Self, String> {
        let schema = Dependencies::of(stored.format, &stored.references, found)?.parse(&stored.text)?;
        let bytes = ENTRY_BYTES + schema.memory_bytes();
        Ok(Self { id: id.0, schema, guid: stored.guid, bytes })
    }
}

impl Resolved {
    /// `None` if there is no such schema.
    pub fn get(&self, id: FrameId) -> Option<&Registered> {
        self.schemas.get(&id)
    }

    pub fn is_empty(&self) -> bool {
        self.schemas.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, id: FrameId, schema: Registered) {
        self.bytes += schema.bytes;
        self.schemas.insert(id, schema);
    }
}

impl<'a> Dependencies<'a> {
    /// Parses a schema, and also returns the form in which it is registered.
    pub fn prepare(
        format: SchemaFormat,
        text: &str,
        references: Vec<SchemaReference>,
        found: &SchemasFound,
    ) -> Result<(Schema, StoredSchema), String> {
        let schema = Dependencies::of(format, &references, found)?.parse(text)?;
        // Protobuf stays in the form that was sent: source and descriptor each have details that the other lacks.
        let text = if format == SchemaFormat::Protobuf { text } else { schema.text() }.to_owned();
        let guids = references.iter().filter_map(|known| Some((known, found.schemas.get(&known.id)?.guid)));
        let guid = SchemaGuid::of(&schema.hash(), guids);
        Ok((schema, StoredSchema { guid, format, text, references }))
    }

    /// If several references have the same name, the first one counts.
    ///
    /// # Errors
    /// A description of the exceeded limit, or of a reference to another format.
    pub fn of(
        format: SchemaFormat,
        references: &'a [SchemaReference],
        found: &'a SchemasFound,
    ) -> Result<Self, String> {
        let mut dependencies = Self { format, found, ordered: Vec::new(), heights: BTreeMap::new() };
        dependencies.add_all(references, 0)?;
        Ok(dependencies)
    }

    /// Parses the schema that has these dependencies, which can take long.
    pub fn parse(&self, text: &str) -> Result<Schema, String> {
        let format = match self.format {
            SchemaFormat::Avro => Format::Avro,
            SchemaFormat::Json => Format::Json,
            SchemaFormat::Protobuf => Format::Protobuf,
        };
        Schema::parse(format, text, &self.ordered).map_err(|error| error.to_string())
    }

    /// Returns the length of the longest chain that starts with one of the references.
    fn add_all(&mut self, references: &'a [SchemaReference], depth: usize) -> Result<usize, String> {
        let mut longest = 0;
        for reference in references {
            let known = self.heights.get(reference.name.as_str()).copied();
            if depth + known.unwrap_or(1) > limits::SCHEMA_REFERENCE_DEPTH_MAX {
                return Err(format!(
                    "chain of references too long: limit {}",
                    limits::SCHEMA_REFERENCE_DEPTH_MAX
                ));
            }
            longest = longest.max(known.map_or_else(|| self.add(reference, depth + 1), Ok)?);
        }
        Ok(longest)
    }

    fn add(
        &mut self,
        SchemaReference { name, id, .. }: &'a SchemaReference,
        depth: usize,
    ) -> Result<usize, String> {
        let stored = self.found.schemas.get(id).filter(|stored| stored.format == self.format);
        let stored = stored.ok_or_else(|| format!("reference {name:?} has another schema type"))?;
        self.heights.insert(name, 1);
        let height = 1 + self.add_all(&stored.references, depth)?;
        self.heights.insert(name, height);
        self.ordered.push(Reference { name, text: &stored.text });
        Ok(height)
    }
}
