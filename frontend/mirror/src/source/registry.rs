//! Reads the schema registry of a source.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::SchemaId;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_frontend_base::cpu_bound::run_blocking;
use carnax_frontend_base::metadata_client::schemas::Dependencies;
use carnax_rpc::{CompatibilityLevel, SchemasFound};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::client::Source;
use super::error::printable;

const VERSIONS_PER_PAGE: usize = 500;
/// For a registry that has no list of all versions.
const CONCURRENT_REQUESTS: usize = 16;
const DEFAULT_CONTEXT: &str = ".";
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
    /// Confluent's rules, such as the encryption of fields.
    #[serde(default, deserialize_with = "has_content", rename = "ruleSet")]
    pub(crate) has_rules: bool,
    #[serde(default, deserialize_with = "has_content", rename = "metadata")]
    pub(crate) has_metadata: bool,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: u32,
}

impl Source {
    /// The versions of the context that the URL selects. Other contexts have ids of their own.
    pub(crate) async fn schema_versions(
        &self,
        with_deleted: bool,
    ) -> Result<Vec<RegisteredVersion>, Problem> {
        let mut versions = match self.listed_versions(with_deleted).await? {
            Some(versions) => versions,
            None => self.versions_by_subject(with_deleted).boxed().await?,
        };
        let qualifier = format!(":{}:", self.schema_context());
        for version in &mut versions {
            let referred = version.references.iter_mut().flatten().map(|reference| &mut reference.subject);
            for subject in referred.chain([&mut version.subject]).filter(|name| name.starts_with(&qualifier))
            {
                subject.drain(..qualifier.len());
            }
        }
        versions.retain(|one| !one.subject.starts_with(":."));
        Ok(versions)
    }

    /// The contexts that are not copied.
    pub(crate) async fn other_schema_contexts(&self) -> Result<Vec<String>, Problem> {
        let body = self.registry_get("/contexts").await?.unwrap_or_default();
        let all: Vec<String> = serde_json::from_slice(&body).unwrap_or_default();
        Ok(all.iter().filter(|name| *name != self.schema_context()).map(|name| printable(name)).collect())
    }

    /// The effective level of a subject.
    pub(crate) async fn compatibility(&self, subject: &str) -> Result<Option<CompatibilityLevel>, Problem> {
        let body = self.registry_get(&format!("/config/{}?defaultToGlobal=true", encoded(subject))).await?;
        let config: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
        Ok(CompatibilityLevel::deserialize(&config["compatibilityLevel"]).ok())
    }

    /// Confluent's clients select a context with a URL that ends with `/contexts/.NAME`.
    fn schema_context(&self) -> &str {
        let selected = self.registry().and_then(|registry| registry.url.rsplit_once("/contexts/"));
        selected.map_or(DEFAULT_CONTEXT, |(_, context)| context)
    }

    /// `None` if the registry lacks the route, as that of Redpanda does.
    async fn listed_versions(&self, with_deleted: bool) -> Result<Option<Vec<RegisteredVersion>>, Problem> {
        let (mut versions, mut seen, bytes) = (Vec::new(), BTreeSet::new(), AtomicUsize::new(0));
        loop {
            let path =
                format!("/schemas?deleted={with_deleted}&offset={}&limit={VERSIONS_PER_PAGE}", seen.len());
            let Some(mut page) = self.registry_json::<Vec<RegisteredVersion>>(path, &bytes).await? else {
                return Ok(None);
            };
            // Some registries ignore the offset.
            page.retain(|one| seen.insert(one.key()));
            if page.is_empty() {
                return Ok(Some(versions));
            }
            versions.extend(page);
        }
    }

    /// A subject or version that is deleted meanwhile is left out.
    async fn versions_by_subject(&self, with_deleted: bool) -> Result<Vec<RegisteredVersion>, Problem> {
        let bytes = &AtomicUsize::new(0);
        let subjects: Option<Vec<String>> =
            self.registry_json(format!("/subjects?deleted={with_deleted}"), bytes).await?;
        let subjects = subjects
            .ok_or_else(|| refused("has no list at /schemas or /subjects: check schema.registry.url"))?;
        let of_subject = |subject: String| async move {
            let path = format!("/subjects/{}/versions", encoded(&subject));
            let numbers: Option<Vec<u32>> =
                self.registry_json(format!("{path}?deleted={with_deleted}"), bytes).await?;
            let mut versions: Vec<RegisteredVersion> = Vec::new();
            for number in numbers.unwrap_or_default() {
                versions.extend(
                    self.registry_json::<RegisteredVersion>(
                        format!("{path}/{number}?deleted={with_deleted}"),
                        bytes,
                    )
                    .await?,
                );
            }
            Ok::<_, Problem>(versions)
        };
        stream::iter(subjects).map(of_subject).buffered(CONCURRENT_REQUESTS).try_concat().await
    }

    /// `bytes` counts the responses of one listing.
    async fn registry_json<T: DeserializeOwned>(
        &self,
        path: String,
        bytes: &AtomicUsize,
    ) -> Result<Option<T>, Problem> {
        if bytes.load(Ordering::Relaxed) > LIST_BYTES_MAX {
            return Err(refused(&format!("is too large: limit {LIST_BYTES_MAX} bytes")));
        }
        let Some(body) = self.registry_get(&path).await? else { return Ok(None) };
        bytes.fetch_add(body.len(), Ordering::Relaxed);
        let invalid = |_| {
            refused(&format!("sent an invalid response for {}: check schema.registry.url", printable(&path)))
        };
        serde_json::from_slice(&body).map(Some).map_err(invalid)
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

/// Whether the JSON is more than empty lists and objects.
fn has_content<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    fn is_filled(value: &Value) -> bool {
        match value {
            Value::Null => false,
            Value::Array(items) => !items.is_empty(),
            Value::Object(fields) => fields.values().any(is_filled),
            _ => true,
        }
    }
    Value::deserialize(deserializer).map(|value| is_filled(&value))
}

fn encoded(subject: &str) -> String {
    subject.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

fn refused(detail: &str) -> Problem {
    Problem::new(ErrorCode::Conflict, format!("the registry of the source {detail}"))
}
