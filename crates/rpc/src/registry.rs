//! Changes of the schema registry.

use std::sync::Arc;

use carnax_core::id::{LogIndex, SchemaId};
use carnax_core::name::{SubjectName, TokenId};
use serde::{Deserialize, Serialize};

use crate::{SchemaVersion, StoredSchema, SubjectChanged, SubjectConfig};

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
    /// The token of the caller, for its share of the cluster's limits. Removed below feature level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// Replaces the configuration of a subject, which need not have versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigureSubject {
    /// None for the defaults of all subjects.
    pub subject: Option<SubjectName>,
    /// The [revision](crate::SubjectDescription::revision) of the configuration that is replaced.
    pub revision: LogIndex,
    pub config: SubjectConfig,
    /// The token of the caller, for its share of the cluster's limits. Removed below feature level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

calls! {
    made by Frontends:
    RegisterSchema => SchemaVersion;
    ConfigureSubject => SubjectChanged;
}
