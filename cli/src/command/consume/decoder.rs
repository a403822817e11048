//! Decodes values with their registered schemas.

use std::collections::BTreeSet;

use carnax::ConsumedRecord;
use carnax::registry::{Registry, SchemaType};
use carnax_platform::cache::Cache;
use carnax_schema::{Format, Frame, Reference, Schema, SchemaId, VALUE_HEADER};

use crate::exit;
use crate::output::{message, printable};

const CACHED_SCHEMAS_MAX: usize = 1_000;

pub(super) struct Decoder {
    registry: Registry,
    /// Each schema with its id, or why there is none.
    schemas: Cache<SchemaId, Result<(u32, Schema), String>>,
    has_warned: bool,
}

pub(super) struct Decoded {
    pub(super) schema_id: u32,
    pub(super) json: String,
}

impl Decoder {
    pub(super) fn new(registry: Registry) -> Self {
        Self { registry, schemas: Cache::new(CACHED_SCHEMAS_MAX), has_warned: false }
    }

    /// None if the value names no schema, or cannot be decoded.
    ///
    /// # Errors
    /// The registry is unavailable.
    pub(super) async fn decode(&mut self, record: &ConsumedRecord) -> anyhow::Result<Option<Decoded>> {
        let header = record.headers.iter().rfind(|header| header.key == VALUE_HEADER.as_bytes());
        let header = header.and_then(|header| header.value.as_deref());
        let Some(frame) = record.value.as_deref().and_then(|value| Frame::parse(value, header)) else {
            return Ok(None);
        };
        let schema = match self.schemas.get(&frame.id).cloned() {
            Some(schema) => schema,
            None => {
                let schema = match Box::pin(self.load(frame.id)).await {
                    Err(error) if exit::is_temporary(&error) => return Err(error),
                    result => result.map_err(|error| format!("{error:#}")),
                };
                self.schemas.insert(frame.id, schema.clone(), 1);
                schema
            }
        };
        let decoded = schema.and_then(|(schema_id, schema)| {
            Ok(Decoded { schema_id, json: schema.to_json(&frame).map_err(|error| error.to_string())? })
        });
        if let Err(reason) = &decoded
            && !std::mem::replace(&mut self.has_warned, true)
        {
            let (partition, offset, reason) = (record.partition, record.offset, printable(reason));
            message(&format!(
                "warning: record {offset} of partition {partition} cannot be decoded; such records are printed as stored: {reason}"
            ));
        }
        Ok(decoded.ok())
    }

    async fn load(&self, id: SchemaId) -> anyhow::Result<(u32, Schema)> {
        let id = match id {
            SchemaId::Id(id) => id,
            SchemaId::Guid(guid) => self.registry.id_of(guid).await?,
        };
        let source = self.registry.schema(id).await?;
        // Each reference comes after those that it uses: it is on the stack first without its text, and then with it.
        let mut stack: Vec<_> =
            source.references.into_iter().rev().map(|reference| (reference, None)).collect();
        let mut visited = BTreeSet::new();
        let mut texts: Vec<(String, String)> = Vec::new();
        while let Some((reference, text)) = stack.pop() {
            if let Some(text) = text {
                texts.push((reference.name, text));
            } else if visited.insert(reference.name.clone()) {
                let used = self.registry.version(&reference.subject, Some(reference.version)).await?.source;
                stack.push((reference, Some(used.text)));
                stack.extend(used.references.into_iter().rev().map(|reference| (reference, None)));
            }
        }
        let references: Vec<_> = texts.iter().map(|(name, text)| Reference { name, text }).collect();
        let format = match source.schema_type {
            SchemaType::Avro => Format::Avro,
            SchemaType::Protobuf => Format::Protobuf,
            SchemaType::Json => Format::Json,
        };
        Ok((id, Schema::parse(format, &source.text, &references)?))
    }
}
