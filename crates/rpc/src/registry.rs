//! The schema registry. Metadata nodes store schemas as text, and never parse them.
//!
//! A frontend reads a subject, checks a change against it, and sends the change with the revision that it has read. If the
//! subject or the defaults have changed since, the command is refused with `condition_failed`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use carnax_core::id::{LogIndex, SchemaId};
use carnax_core::name::{SubjectName, TokenId};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Adds a version to a subject. A schema whose GUID is known keeps its id.
///
/// Refusals: `conflict` if the requested id or version is taken, `invalid_value` if a referenced version is deleted,
/// `too_large` at a limit of the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterSchema {
    pub subject: SubjectName,
    /// The [revision](crate::SubjectDescription::revision) against which the schema was checked.
    pub revision: LogIndex,
    pub schema: Arc<StoredSchema>,
    /// The id of an imported schema.
    pub id: Option<SchemaId>,
    /// The number of an imported version.
    pub version: Option<u32>,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// Deletes versions of a subject. Refused with `conflict` while other versions refer to them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSchemas {
    pub subject: SubjectName,
    /// The [revision](SubjectDescription::revision) from which the versions were chosen.
    pub revision: LogIndex,
    pub versions: BTreeSet<u32>,
    /// Removes the versions, and the schemas that no other version has. Otherwise they are only marked as deleted.
    pub permanent: bool,
}

/// Replaces the configuration of a subject, which need not have versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigureSubject {
    /// None for the defaults of all subjects.
    pub subject: Option<SubjectName>,
    /// The [revision](crate::SubjectDescription::revision) of the configuration that is replaced.
    pub revision: LogIndex,
    pub config: SubjectConfig,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// The reply to [`DeleteSchemas`] and [`ConfigureSubject`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubjectChanged {}

/// Describes a subject (linearizable read). An unknown subject has no versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeSubject {
    /// None for the defaults of all subjects.
    pub subject: Option<SubjectName>,
}

/// The answer to [`DescribeSubject`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubjectDescription {
    /// The log index of the last change of the subject or the defaults.
    pub revision: LogIndex,
    pub config: SubjectConfig,
    pub defaults: SubjectConfig,
    /// In ascending order, including those that are marked as deleted.
    pub versions: Vec<SchemaVersion>,
}

/// Finds schemas (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindSchemas {
    pub keys: Vec<SchemaKey>,
}

/// The answer to [`FindSchemas`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemasFound {
    /// The id for each key, or none if there is no such schema. A large answer covers only the first keys, at least one.
    pub ids: Vec<Option<SchemaId>>,
    /// These schemas, and all that they refer to, directly or not.
    pub schemas: BTreeMap<SchemaId, Arc<StoredSchema>>,
}

/// Lists versions in the order of their subjects and numbers (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListSchemaVersions {
    pub filter: VersionFilter,
    /// The last version of the previous page.
    pub after: Option<SubjectVersion>,
}

/// The answer to [`ListSchemaVersions`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaVersionPage {
    pub versions: Vec<(SubjectName, SchemaVersion)>,
    /// Whether another page follows.
    pub more: bool,
}

/// The versions that a list contains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionFilter {
    /// The versions whose subject starts with this text.
    Prefix(String),
    /// The versions with this schema.
    Schema(SchemaId),
    /// The versions whose schema refers to this version.
    ReferringTo(SubjectVersion),
}

/// A way to name a schema.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaKey {
    Id(SchemaId),
    /// The lowest id with this GUID. Only imports give a schema several ids.
    Guid(SchemaGuid),
    /// The schema of a version, which may be marked as deleted.
    Version(SubjectVersion),
}

/// A schema as it was registered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSchema {
    pub guid: SchemaGuid,
    pub format: SchemaFormat,
    pub text: String,
    pub references: Vec<SchemaReference>,
}

impl StoredSchema {
    /// The size that counts against the limits.
    pub fn bytes(&self) -> usize {
        /// About the size of the other fields in a message.
        const FIXED: usize = 64;
        let references = self.references.iter();
        let references = references.map(|known| FIXED + known.name.len() + known.to.subject.as_str().len());
        FIXED + self.text.len() + references.sum::<usize>()
    }
}

/// A hash of a schema's content and references.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SchemaGuid(pub u128);

impl SchemaGuid {
    /// The GUID of a schema whose content has this hash. Each reference comes with the GUID of its schema.
    pub fn of<'a>(content: &[u8], references: impl Iterator<Item = (&'a SchemaReference, Self)>) -> Self {
        let sorted: BTreeSet<_> = references.map(|(known, guid)| (&known.name, &known.to, guid)).collect();
        let mut hasher = Sha256::new_with_prefix(content);
        for (name, SubjectVersion { subject, version }, guid) in sorted {
            hasher.update(format!("{}\0{name}{subject}\0{version}\0{guid}", name.len()));
        }
        Self(hasher.finalize().iter().take(16).fold(0, |guid, byte| guid << 8 | u128::from(*byte)))
    }

    /// Reads the text of a UUID.
    pub fn parse(text: &str) -> Option<Self> {
        let guid = Self(u128::from_str_radix(&text.replace('-', ""), 16).ok()?);
        guid.to_string().eq_ignore_ascii_case(text).then_some(guid)
    }
}

impl fmt::Display for SchemaGuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

/// A schema that another one uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaReference {
    /// The Avro type, Protobuf file or JSON Schema URL by which it is used.
    pub name: String,
    pub to: SubjectVersion,
    /// The schema of that version.
    pub id: SchemaId,
}

/// Names a version of a subject.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SubjectVersion {
    pub subject: SubjectName,
    pub version: u32,
}

/// A version of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaVersion {
    /// The number, from 1.
    pub version: u32,
    pub id: SchemaId,
    pub guid: SchemaGuid,
    /// Whether it is marked as deleted. Its schema can still be read by id.
    pub deleted: bool,
}

/// The settings of a subject, or their defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubjectConfig {
    pub compatibility: Option<CompatibilityLevel>,
    /// Whether schemas are normalized before they are registered or looked up.
    pub normalize: Option<bool>,
    pub mode: Option<SubjectMode>,
}

/// The language of a schema.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SchemaFormat {
    #[default]
    Avro,
    Json,
    Protobuf,
}

/// Which changes a new version may make. Transitive levels compare it with all versions, the others with the latest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum CompatibilityLevel {
    None,
    /// The new schema reads old records.
    #[default]
    Backward,
    BackwardTransitive,
    /// The old schema reads new records.
    Forward,
    ForwardTransitive,
    /// Both.
    Full,
    FullTransitive,
}

/// Which changes of a subject are accepted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SubjectMode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Read-only. As a default, it also applies to subjects with a mode of their own.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// New versions bring their ids, and are not checked for compatibility.
    Import,
}

calls! {
    made by Frontends:
    RegisterSchema => SchemaVersion;
    DeleteSchemas => SubjectChanged;
    ConfigureSubject => SubjectChanged;
    DescribeSubject => SubjectDescription;
    FindSchemas => SchemasFound;
    ListSchemaVersions => SchemaVersionPage;
}
