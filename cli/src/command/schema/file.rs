//! A schema in a file or on standard input.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use carnax::registry::{SchemaReference, SchemaSource, SchemaType};
use carnax_schema::limits::SCHEMA_BYTES_MAX;
use clap::{Args, ValueEnum};
use serde_json::Value;

use crate::exit::UsageError;
use crate::records::read_document;

#[derive(Debug, Args)]
pub(super) struct SchemaFile {
    /// File with the schema, or - for standard input
    file: PathBuf,
    /// Set the type of the schema [default: by the name or the content of the file]
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    language: Option<Language>,
    /// Resolve an Avro type, a Protobuf import or a $ref to a registered version; repeatable
    #[arg(long, value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    reference: Vec<SchemaReference>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Language {
    Avro,
    Protobuf,
    Json,
}

impl SchemaFile {
    pub(super) fn read(self) -> anyhow::Result<SchemaSource> {
        let name = self.file.display();
        let text = if self.file == Path::new("-") {
            read_document(io::stdin(), SCHEMA_BYTES_MAX)
        } else {
            File::open(&self.file).and_then(|file| read_document(file, SCHEMA_BYTES_MAX))
        };
        let text = text.with_context(|| format!("cannot read {name}"))?;
        ensure!(!text.trim().is_empty(), "no schema in {name}: it is empty");
        let schema_type = match self.language {
            Some(Language::Avro) => SchemaType::Avro,
            Some(Language::Protobuf) => SchemaType::Protobuf,
            Some(Language::Json) => SchemaType::Json,
            None => detect(&self.file, &text)?,
        };
        Ok(SchemaSource { schema_type, text, references: self.reference })
    }
}

/// Files that end in `.json` have Avro as often as JSON Schema. Almost any object is a valid JSON Schema, so that is no default.
fn detect(file: &Path, text: &str) -> anyhow::Result<SchemaType> {
    let ends_in = |ending| file.extension().is_some_and(|actual| actual.eq_ignore_ascii_case(ending));
    if ends_in("avsc") {
        return Ok(SchemaType::Avro);
    }
    if ends_in("proto") || !(ends_in("json") || text.trim_start().starts_with(['{', '[', '"'])) {
        return Ok(SchemaType::Protobuf);
    }
    let json: Value =
        serde_json::from_str(text).with_context(|| format!("invalid JSON in {}", file.display()))?;
    match json["type"].as_str() {
        Some("record" | "enum" | "fixed" | "map") => Ok(SchemaType::Avro),
        Some("object") => Ok(SchemaType::Json),
        _ if json["$schema"].is_string() => Ok(SchemaType::Json),
        _ => Err(UsageError("unknown type of schema: use --type avro or --type json").into()),
    }
}

fn reference(text: &str) -> Result<SchemaReference, &'static str> {
    let parsed = text.split_once('=').and_then(|(name, target)| {
        let (subject, version) = target.rsplit_once(':')?;
        Some(SchemaReference {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version: version.parse().ok()?,
        })
    });
    parsed.ok_or("expected NAME=SUBJECT:VERSION, such as address.proto=address:1")
}
