//! What the subjects of a topic mean for appended values: which are valid, and how JSON is encoded.

use std::collections::BTreeMap;
use std::fmt;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::SchemaId;
use carnax_core::name::SubjectName;
use carnax_core::problem::Problem;
use carnax_core::record::Header;
use carnax_core::topic::TopicName;
use carnax_rpc::{SchemaGuid, SchemaValidation, SchemaVersion};
use carnax_schema::{Format, SchemaId as FrameId};

use super::parsed::{Registered, Resolved, frame};

/// Memory of the rules besides their schemas and ids, and of one id.
const RULES_BYTES: usize = 1024;
const ID_BYTES: usize = 48;

#[derive(Debug)]
pub struct ValueRules {
    pub validation: SchemaValidation,
    subject: SubjectName,
    /// The versions of the subjects that start with it are also valid.
    pub(super) prefix: Option<SubjectName>,
    /// The ids and GUIDs of the versions.
    ids: BTreeMap<FrameId, SchemaId>,
    latest: Option<SchemaId>,
    /// The latest schema, and for full validation all others.
    schemas: Resolved,
}

pub(super) fn value_subject(topic: &TopicName) -> SubjectName {
    format!("{topic}-value").parse().expect("topic names are shorter than subjects, and plain text")
}

impl ValueRules {
    pub(super) fn new(
        topic: &TopicName,
        validation: SchemaValidation,
        prefix: Option<SubjectName>,
        versions: &[SchemaVersion],
        latest: Option<SchemaId>,
        schemas: Resolved,
    ) -> Self {
        let names = |&SchemaVersion { id, guid, .. }: &SchemaVersion| {
            [(FrameId::Id(id.0), id), (FrameId::Guid(guid.0.to_be_bytes()), id)]
        };
        let ids = versions.iter().flat_map(names).collect();
        Self { validation, subject: value_subject(topic), prefix, ids, latest, schemas }
    }

    pub(super) fn bytes(&self) -> usize {
        RULES_BYTES + self.ids.len() * ID_BYTES + self.schemas.bytes()
    }

    /// Checks a value as `value.schema.validation` demands.
    ///
    /// # Errors
    /// `invalid_value`.
    pub fn check(&self, value: &[u8], headers: &[Header]) -> Result<(), Problem> {
        if self.validation == SchemaValidation::Off {
            return Ok(());
        }
        let Some(frame) = frame(value, headers) else {
            let is_only_prefix = self.latest.is_none() && self.prefix.is_some();
            if is_only_prefix || self.latest()?.schema.format() != Format::Json {
                return Err(invalid(format_args!(
                    "value without a schema id: expected one of subject {}; use a serializer, or encoding=schema",
                    self.subjects()
                )));
            }
            let Registered { id, schema, .. } = self.latest()?;
            return schema.validate_plain(value).map_err(|error| self.mismatch(*id, &error));
        };
        let Some(id) = self.ids.get(&frame.id) else {
            let id = match frame.id {
                FrameId::Id(id) => id.to_string(),
                FrameId::Guid(guid) => SchemaGuid(u128::from_be_bytes(guid)).to_string(),
            };
            return Err(invalid(format_args!(
                "schema {id} of the value is not a version of subject {}",
                self.subjects()
            )));
        };
        if self.validation == SchemaValidation::Full {
            self.schema(*id)?.schema.validate(&frame).map_err(|error| self.mismatch(id.0, &error))?;
        }
        Ok(())
    }

    /// Encodes JSON with the latest schema.
    ///
    /// # Errors
    /// `invalid_value`.
    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, Problem> {
        let Registered { id, schema, .. } = self.latest()?;
        schema.encode(*id, json).map_err(|error| self.mismatch(*id, &error))
    }

    fn latest(&self) -> Result<&Registered, Problem> {
        let missing = || invalid(format_args!("subject {} has no schema: register one first", self.subject));
        self.schema(self.latest.ok_or_else(missing)?)
    }

    fn schema(&self, id: SchemaId) -> Result<&Registered, Problem> {
        self.schemas.get(FrameId::Id(id.0)).ok_or_else(|| {
            invalid(format_args!(
                "failed to load schema {id}: it was deleted, or subject {} is too large",
                self.subject
            ))
        })
    }

    fn mismatch(&self, id: u32, error: &dyn fmt::Display) -> Problem {
        invalid(format_args!("value does not match schema {id} of subject {}: {error}", self.subjects()))
    }

    fn subjects(&self) -> String {
        let subject = &self.subject;
        self.prefix.as_ref().map_or_else(|| subject.to_string(), |prefix| format!("{subject} or {prefix}*"))
    }
}

/// The GUIDs stand for the schemas.
impl PartialEq for ValueRules {
    fn eq(&self, other: &Self) -> bool {
        (self.validation, self.latest, &self.ids) == (other.validation, other.latest, &other.ids)
    }
}

impl Eq for ValueRules {}

fn invalid(detail: impl fmt::Display) -> Problem {
    Problem::new(ErrorCode::InvalidValue, detail)
}
