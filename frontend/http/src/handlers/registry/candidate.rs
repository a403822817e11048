//! A schema in the body of a request.

use std::sync::Arc;

use carnax_core::limits;
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_frontend_base::metadata_client::schemas::Dependencies;
use carnax_rpc::acl::Operation;
use carnax_rpc::{
    CompatibilityLevel, SchemaFormat, SchemaKey, SchemaReference, SchemaVersion, SchemasFound, StoredSchema,
    SubjectVersion,
};
use carnax_schema::limits::SCHEMA_WITH_REFERENCES_BYTES_MAX;
use carnax_schema::{Compatibility, Schema};
use serde::Deserialize;
use serde_json::Value;

use super::reply::{Error, refused};
use super::request::{Request, subject_name};
use super::subject::{self, Subject};
use crate::confluent::{Code, topic_of};
use crate::parameters::quoted;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct SchemaBody {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<ReferenceBody>>,
    pub(super) id: Option<i32>,
    pub(super) version: Option<i32>,
    metadata: Value,
    rule_set: Value,
}

#[derive(Debug, Deserialize)]
struct ReferenceBody {
    name: String,
    subject: String,
    /// Negative for the latest one.
    version: i32,
}

/// A valid schema that may not be registered.
pub(super) struct Candidate {
    schema: Schema,
    pub(super) stored: Arc<StoredSchema>,
}

impl Candidate {
    pub(super) async fn parse(
        request: &Request,
        subject: &Subject,
        body: &SchemaBody,
    ) -> Result<Self, Error> {
        if !is_blank(&body.metadata) || !is_blank(&body.rule_set) {
            return Err(invalid("metadata and ruleSet are not supported"));
        }
        let sent = body.schema.as_deref().filter(|text| !text.trim().is_empty());
        let sent = sent.ok_or_else(|| invalid("the field schema is missing or empty"))?;
        let format = match body.schema_type.as_deref() {
            None | Some("" | "AVRO") => SchemaFormat::Avro,
            Some("JSON") => SchemaFormat::Json,
            Some("PROTOBUF") => SchemaFormat::Protobuf,
            Some(other) => {
                return Err(invalid(format!(
                    "schemaType {}: expected AVRO, JSON or PROTOBUF",
                    quoted(other)
                )));
            }
        };
        let (references, found) = resolve(request, body.references.as_deref().unwrap_or_default()).await?;
        let normalize = request.query.normalize || subject::normalize(&subject.state) == Some(true);
        let parsed = run_blocking(|| {
            let text = match normalize {
                true => Dependencies::of(format, &references, &found)?.parse(sent)?.normalized(),
                false => sent.to_owned(),
            };
            Dependencies::prepare(format, &text, references, &found)
        });
        let (schema, stored) = parsed.map_err(invalid)?;
        Ok(Self { schema, stored: Arc::new(stored) })
    }

    /// Applies the rules from which imports and known versions are exempt.
    pub(super) fn check_as_new(&self) -> Result<(), Error> {
        run_blocking(|| self.schema.check_as_new()).map_err(invalid)
    }

    /// The newest of the `versions` that has this schema, or else one that differs only in the order in which Java prints it, or
    /// in a GUID that it has brought from another registry.
    pub(super) async fn find(
        &self,
        request: &Request,
        mut versions: &[SchemaVersion],
    ) -> Result<Option<SchemaVersion>, Error> {
        if let Some(same) = versions.iter().rfind(|version| version.guid == self.stored.guid) {
            return Ok(Some(*same));
        }
        let (hash, ordered) = run_blocking(|| (self.schema.hash(), self.schema.in_java_order()));
        let has_same_references = |other: &StoredSchema| {
            let own = &self.stored.references;
            own.len() == other.references.len()
                && own.iter().all(|reference| other.references.contains(reference))
        };
        while !versions.is_empty() {
            let found = request
                .schemas()
                .find(versions.iter().rev().map(|version| SchemaKey::Id(version.id)))
                .await?;
            for version in versions.iter().rev().take(found.ids.len()) {
                if found.schemas.get(&version.id).is_some_and(|stored| has_same_references(stored))
                    && let Some(known) = request.schemas().parsed(&found, version.id)
                    && run_blocking(|| {
                        known.schema.hash() == hash
                            || (ordered.is_some() && known.schema.in_java_order() == ordered)
                    })
                {
                    return Ok(Some(*version));
                }
            }
            versions = &versions[..versions.len() - found.ids.len()];
        }
        Ok(None)
    }

    /// Describes the incompatibilities with the newest of the `earlier` versions that has any.
    pub(super) async fn incompatibilities(
        &self,
        request: &Request,
        level: CompatibilityLevel,
        earlier: &[SchemaVersion],
    ) -> Result<Vec<String>, Error> {
        let rule = match level {
            CompatibilityLevel::None => return Ok(Vec::new()),
            CompatibilityLevel::Backward => Compatibility::Backward,
            CompatibilityLevel::BackwardTransitive => Compatibility::BackwardTransitive,
            CompatibilityLevel::Forward => Compatibility::Forward,
            CompatibilityLevel::ForwardTransitive => Compatibility::ForwardTransitive,
            CompatibilityLevel::Full => Compatibility::Full,
            CompatibilityLevel::FullTransitive => Compatibility::FullTransitive,
        };
        let mut rest =
            if rule.is_transitive() { earlier } else { &earlier[earlier.len().saturating_sub(1)..] };
        while !rest.is_empty() {
            let found =
                request.schemas().find(rest.iter().rev().map(|version| SchemaKey::Id(version.id))).await?;
            for (&SchemaVersion { version, .. }, id) in rest.iter().rev().zip(&found.ids) {
                // A schema is missing if its version was deleted meanwhile.
                let Some(id) = id else { continue };
                let Some(known) = request.schemas().parsed(&found, *id) else {
                    return Ok(vec![format!("version {version} cannot be parsed")]);
                };
                let reasons = run_blocking(|| rule.check(&self.schema, &[(version, known.schema)]));
                if !reasons.is_empty() {
                    return Ok(reasons.iter().map(ToString::to_string).collect());
                }
            }
            rest = &rest[..rest.len() - found.ids.len()];
        }
        Ok(Vec::new())
    }
}

/// Whether a field has no content. Clients send empty objects for features that they do not use.
pub(super) fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_blank),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

/// The references with their ids, and all schemas that they lead to.
async fn resolve(
    request: &Request,
    sent: &[ReferenceBody],
) -> Result<(Vec<SchemaReference>, SchemasFound), Error> {
    let (count_max, bytes_max) = (limits::SCHEMA_REFERENCES_MAX, SCHEMA_WITH_REFERENCES_BYTES_MAX);
    let too_large = || {
        invalid(format!(
            "too many references, direct or not: limit {count_max} schemas with {bytes_max} bytes"
        ))
    };
    if sent.is_empty() {
        return Ok(Default::default());
    }
    if sent.len() > count_max {
        return Err(too_large());
    }
    let mut targets = Vec::with_capacity(sent.len());
    for reference in sent {
        targets.push(target(request, reference).await?);
    }
    let found = request.schemas().find(targets.iter().cloned().map(SchemaKey::Version)).await?;
    let bytes: usize = found.schemas.values().map(|schema| schema.bytes()).sum();
    if found.ids.len() < sent.len() || found.schemas.len() > count_max || bytes > bytes_max {
        return Err(too_large());
    }
    let mut references = Vec::with_capacity(sent.len());
    for ((reference, to), id) in sent.iter().zip(targets).zip(&found.ids) {
        let id = id.ok_or_else(|| missing(reference))?;
        references.push(SchemaReference { name: reference.name.clone(), to, id });
    }
    Ok((references, found))
}

async fn target(request: &Request, reference: &ReferenceBody) -> Result<SubjectVersion, Error> {
    let subject = subject_name(&reference.subject)?;
    request.caller.check(Operation::Describe, topic_of(subject.as_str()))?;
    if let Ok(version) = u32::try_from(reference.version) {
        return Ok(SubjectVersion { subject, version });
    }
    let versions = request.describe(Some(&subject)).await?.versions;
    let latest = versions.iter().rfind(|version| !version.deleted).ok_or_else(|| missing(reference))?;
    Ok(SubjectVersion { subject, version: latest.version })
}

fn missing(ReferenceBody { name, subject, version }: &ReferenceBody) -> Error {
    invalid(format!("reference {}: subject {subject} has no version {version}", quoted(name)))
}

fn invalid(reason: impl std::fmt::Display) -> Error {
    let reason = reason.to_string();
    refused(Code::InvalidSchema, format!("Invalid schema: {}", reason.trim_start_matches("invalid schema: ")))
}
