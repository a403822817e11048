//! The cache of parsed schemas, which the registry's routes, appends, reads and tables share.
//!
//! An id is trusted for `ID_AGE_MAX`, so a permanently deleted schema is used for that long. Unknown ids are never
//! cached, because another frontend may register them at any time; all those of one call share their queries.
//!
//! Design: `docs/dev/design/schema-registry.md`.

mod cache;
mod copied;
mod encoding;
pub mod key_digest;
mod parsed;
pub(crate) mod rules;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::SchemaId;
use carnax_core::limits;
use carnax_core::name::SubjectName;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_platform::clock::Clock;
use carnax_rpc::{
    DescribeSubject, FindSchemas, ListSchemaVersions, SchemaGuid, SchemaKey, SchemaValidation, SchemaVersion,
    SchemasFound, SubjectVersion, VersionFilter,
};
use carnax_schema::SchemaId as FrameId;
use futures::future::BoxFuture;

use super::MetadataClient;
use crate::cpu_bound::run_blocking;
use cache::SchemaCache;
use rules::{ValueRules, value_subject};

pub use encoding::RecordEncoding;
pub use parsed::{Dependencies, Registered, Resolved, frame, key_frame};

const ID_AGE_MAX: Duration = Duration::from_secs(60);
/// For this time, an append can be accepted by rules that have changed. It is never refused by such rules.
const RULES_AGE_MAX: Duration = Duration::from_secs(10);
/// The memory of the schemas that one call resolves. Further ones count as unknown.
const RESOLVED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Clones share the cache.
#[derive(Debug, Clone)]
pub struct Schemas {
    client: Arc<MetadataClient>,
    clock: Arc<dyn Clock>,
    cache: Arc<Mutex<SchemaCache>>,
}

impl Schemas {
    pub fn new(client: Arc<MetadataClient>, clock: Arc<dyn Clock>) -> Self {
        Self { client, clock, cache: Arc::default() }
    }

    /// Returns those of the schemas that exist.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn resolve<'a>(&'a self, ids: &'a BTreeSet<FrameId>) -> BoxFuture<'a, Result<Resolved, Problem>> {
        Box::pin(async move {
            let now = self.clock.monotonic();
            let mut resolved = Resolved::default();
            let mut missing = Vec::new();
            // The newest schemas come first, in case not all fit.
            for id in ids.iter().rev().copied() {
                match self.cache().schema(id).filter(|(_, loaded)| now < *loaded + ID_AGE_MAX) {
                    Some((schema, _)) => resolved.insert(id, schema),
                    None => missing.push(id),
                }
            }
            let mut rest = missing.as_slice();
            while !rest.is_empty() && resolved.bytes() < RESOLVED_BYTES_MAX {
                let found = self.find(rest.iter().map(|id| key(*id))).await?;
                for (asked, id) in rest.iter().zip(&found.ids) {
                    let id = id.filter(|_| resolved.bytes() < RESOLVED_BYTES_MAX);
                    if let Some(schema) = id.and_then(|id| self.parsed(&found, id)) {
                        self.cache().put_schema(*asked, schema.clone(), now);
                        resolved.insert(*asked, schema);
                    }
                }
                rest = &rest[found.ids.len()..];
            }
            Ok(resolved)
        })
    }

    /// Queries the latest schema for the values of a topic.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn latest<'a>(&'a self, topic: &'a TopicName) -> BoxFuture<'a, Result<Option<Registered>, Problem>> {
        Box::pin(async move {
            let Some(latest) = self.value_versions(topic).await?.pop() else { return Ok(None) };
            let id = FrameId::Id(latest.id.0);
            Ok(self.resolve(&BTreeSet::from([id])).await?.get(id).cloned())
        })
    }

    /// Queries all versions of `<topic>-key`, also deleted ones, oldest first.
    ///
    /// # Errors
    /// `no_quorum`, and `invalid_value` if one cannot be loaded.
    pub fn of_keys<'a>(&'a self, topic: &'a TopicName) -> BoxFuture<'a, Result<Vec<Registered>, Problem>> {
        Box::pin(async move {
            let subject = format!("{topic}-key")
                .parse()
                .expect("topic names are shorter than subjects, and plain text");
            let versions = self.client.query(DescribeSubject { subject: Some(subject) }).await?.versions;
            versions.iter().for_each(|version| self.cache().forget_replaced(version));
            let ids: Vec<_> = versions.iter().map(|version| FrameId::Id(version.id.0)).collect();
            let resolved = self.resolve(&ids.iter().copied().collect()).await?;
            let missing = || {
                Problem::new(
                    ErrorCode::InvalidValue,
                    format!("failed to load a schema of subject {topic}-key"),
                )
            };
            ids.into_iter().map(|id| resolved.get(id).cloned().ok_or_else(missing)).collect()
        })
    }

    /// Queries whether the keys of a topic have a subject.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn has_key_subject<'a>(&'a self, topic: &'a TopicName) -> BoxFuture<'a, Result<bool, Problem>> {
        Box::pin(async move {
            let subject = format!("{topic}-key").parse().ok();
            Ok(!self.client.query(DescribeSubject { subject }).await?.versions.is_empty())
        })
    }

    /// The rules for the values of a topic. With `fresh`, its subject is queried even if it is cached.
    ///
    /// # Errors
    /// `no_quorum`.
    pub async fn rules(
        &self,
        topic: &TopicName,
        validation: SchemaValidation,
        prefix: Option<&SubjectName>,
        fresh: bool,
    ) -> Result<Arc<ValueRules>, Problem> {
        let now = self.clock.monotonic();
        if let Some((rules, loaded)) = self.cache().rules(topic)
            && !fresh
            && rules.validation == validation
            && rules.prefix.as_ref() == prefix
            && now < loaded + RULES_AGE_MAX
        {
            return Ok(rules);
        }
        let mut versions = self.value_versions(topic).await?;
        let latest = versions.last().map(|version| version.id);
        if let Some(prefix) = prefix.filter(|_| validation != SchemaValidation::Off) {
            let listed = self.versions(VersionFilter::Prefix(prefix.to_string())).await?;
            for (_, version) in listed.into_iter().filter(|(_, version)| !version.deleted) {
                self.cache().forget_replaced(&version);
                versions.push(version);
            }
        }
        let needed = versions
            .iter()
            .filter(|version| validation == SchemaValidation::Full || Some(version.id) == latest);
        let ids = needed.map(|version| FrameId::Id(version.id.0)).collect();
        let schemas = self.resolve(&ids).await?;
        let rules = Arc::new(ValueRules::new(topic, validation, prefix.cloned(), &versions, latest, schemas));
        self.cache().put_rules(topic, Arc::clone(&rules), now);
        Ok(rules)
    }

    /// Queries the schemas of the first keys, of which there must be at least one.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn find<K: IntoIterator<Item = SchemaKey>>(
        &self,
        keys: K,
    ) -> BoxFuture<'_, Result<SchemasFound, Problem>> {
        let keys: Vec<_> = keys.into_iter().take(limits::SCHEMAS_PAGE_MAX).collect();
        Box::pin(async move {
            let expected = 1..=keys.len();
            let found = self.client.query(FindSchemas { keys }).await?;
            if !expected.contains(&found.ids.len()) {
                return Err(Problem::new(
                    ErrorCode::Internal,
                    "wrong number of schemas from a metadata node",
                ));
            }
            Ok(found)
        })
    }

    /// Queries all versions of a list, including deleted ones.
    pub fn versions(
        &self,
        filter: VersionFilter,
    ) -> BoxFuture<'_, Result<Vec<(SubjectName, SchemaVersion)>, Problem>> {
        Box::pin(async move {
            let mut versions: Vec<(SubjectName, SchemaVersion)> = Vec::new();
            loop {
                let after = versions.last().map(|(subject, last)| SubjectVersion {
                    subject: subject.clone(),
                    version: last.version,
                });
                let page = self.client.query(ListSchemaVersions { filter: filter.clone(), after }).await?;
                versions.extend(page.versions);
                if !page.more {
                    return Ok(versions);
                }
            }
        })
    }

    /// Parses a schema of an answer, unless it is cached. `None` if this version of the parser refuses it.
    pub fn parsed(&self, found: &SchemasFound, id: SchemaId) -> Option<Registered> {
        let stored = found.schemas.get(&id)?;
        if let Some((known, _)) = self.cache().schema(FrameId::Id(id.0))
            && known.guid == stored.guid
        {
            return Some(known);
        }
        let parsed = run_blocking(|| Registered::parse(id, stored, found));
        let parsed = parsed
            .inspect_err(|error| tracing::warn!(%id, error, "failed to parse a registered schema"))
            .ok()?;
        self.cache().put_schema(FrameId::Id(id.0), parsed.clone(), self.clock.monotonic());
        Some(parsed)
    }

    /// The versions of `<topic>-value` that are not deleted.
    async fn value_versions(&self, topic: &TopicName) -> Result<Vec<SchemaVersion>, Problem> {
        let mut versions =
            self.client.query(DescribeSubject { subject: Some(value_subject(topic)) }).await?.versions;
        versions.retain(|version| !version.deleted);
        let mut cache = self.cache();
        versions.iter().for_each(|version| cache.forget_replaced(version));
        Ok(versions)
    }

    fn cache(&self) -> MutexGuard<'_, SchemaCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(id: FrameId) -> SchemaKey {
    match id {
        FrameId::Id(id) => SchemaKey::Id(SchemaId(id)),
        FrameId::Guid(guid) => SchemaKey::Guid(SchemaGuid(u128::from_be_bytes(guid))),
    }
}
