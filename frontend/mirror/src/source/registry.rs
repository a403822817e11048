//! Reads the schema registry of a source.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::SchemaId;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_frontend_base::metadata_client::schemas::Dependencies;
use carnax_rpc::{CompatibilityLevel, SchemasFound};
use serde::Deserialize;
use serde_json::Value;

use super::client::Source;

const VERSIONS_PER_PAGE: usize = 500;
/// Versions can share a schema.
const LIST_BYTES_MAX: usize = 2 * limits::REGISTRY_BYTES_MAX;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RegisteredVersion {
    pub(crate) subject: String,
    pub(crate) version: u32,
    pub(crate) id: u32,
    /// The GUID, which Confluent's registry has since version 8.
    pub(crate) guid: Option<String>,
    pub(crate) schema: String,
    pub(crate) schema_type: Option<String>,
    pub(crate) references: Option<Vec<Reference>>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: u32,
}

impl Source {
    /// The versions of the default context. Other contexts have ids of their own.
    pub(crate) async fn schema_versions(
        &self,
        with_deleted: bool,
    ) -> Result<Vec<RegisteredVersion>, Problem> {
        let refused =
            |detail: &str| Problem::new(ErrorCode::Conflict, format!("the registry of the source {detail}"));
        let (mut versions, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        while bytes <= LIST_BYTES_MAX {
            let path =
                format!("/schemas?deleted={with_deleted}&offset={}&limit={VERSIONS_PER_PAGE}", seen.len());
            let body = self.registry_get(&path).await?.unwrap_or_default();
            let mut page: Vec<RegisteredVersion> = serde_json::from_slice(&body)
                .map_err(|_| refused("has no list at /schemas: check schema.registry.url"))?;
            // Some registries ignore the offset.
            page.retain(|one| seen.insert(one.key()));
            if page.is_empty() {
                return Ok(versions);
            }
            bytes += body.len();
            versions.extend(page.into_iter().filter(|one| !one.subject.starts_with(":.")));
        }
        Err(refused(&format!("is too large: limit {LIST_BYTES_MAX} bytes")))
    }

    /// The effective level of a subject.
    pub(crate) async fn compatibility(&self, subject: &str) -> Result<Option<CompatibilityLevel>, Problem> {
        let encoded = String::from_iter(subject.bytes().map(|byte| format!("%{byte:02X}")));
        let body = self.registry_get(&format!("/config/{encoded}?defaultToGlobal=true")).await?;
        let config: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
        Ok(CompatibilityLevel::deserialize(&config["compatibilityLevel"]).ok())
    }
}

impl RegisteredVersion {
    pub(crate) fn key(&self) -> (String, u32) {
        (self.subject.clone(), self.version)
    }

    /// Whether the id names another schema here. Registries format the same schema in different ways.
    pub(crate) fn is_taken(&self, found: &SchemasFound) -> bool {
        let Some(own) = found.schemas.get(&SchemaId(self.id)) else { return false };
        let normalized = |text: &str| {
            Dependencies::of(own.format, &own.references, found)?
                .parse(text)
                .map(|schema| schema.normalized())
        };
        own.text != self.schema && run_blocking(|| normalized(&own.text) != normalized(&self.schema))
    }
}
