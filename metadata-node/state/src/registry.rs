//! The tables of the schema registry. Schemas are opaque text here, so that no update of a parser changes `apply`.
//!
//! A schema exists exactly as long as a version has it, and a version at least as long as a schema refers to it.
//!
//! Design: `docs/dev/design/schema-registry.md`.

use std::sync::Arc;

use carnax_core::id::{Incarnation, LogIndex, SchemaId};
use carnax_core::limits;
use carnax_core::name::SubjectName;
use carnax_rpc::{SchemaGuid, SchemaVersion, StoredSchema, SubjectConfig, SubjectVersion};
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Registry {
    pub(crate) head: RegistryHead,
    /// The subjects that have a version or a configuration.
    pub(crate) subjects: OrdMap<SubjectName, Subject>,
    schemas: OrdMap<SchemaId, Arc<StoredSchema>>,
    versions: OrdMap<SubjectVersion, SchemaVersion>,
    by_guid: OrdSet<(SchemaGuid, SchemaId)>,
    /// The versions that have each schema. `None` is only used as the bound of a range.
    uses: OrdSet<(SchemaId, Option<SubjectVersion>)>,
    /// The schemas that refer to each version.
    referrers: OrdSet<(SubjectVersion, SchemaId)>,
    bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegistryHead {
    pub(crate) defaults: Subject,
    /// The highest id that was assigned or skipped up to `incarnation`.
    pub(crate) last_id: SchemaId,
    /// The incarnation of the last registration.
    pub(crate) incarnation: Incarnation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Subject {
    pub(crate) config: SubjectConfig,
    pub(crate) changed: LogIndex,
}

impl Default for RegistryHead {
    fn default() -> Self {
        let defaults = Subject { config: SubjectConfig::default(), changed: LogIndex(0) };
        Self { defaults, last_id: SchemaId(0), incarnation: Incarnation(1) }
    }
}

impl RegistryHead {
    /// The highest id that may be in use. Each restore since the last registration may have lost some. They are skipped
    /// here and not by the restore, whose state may have a feature level without a registry.
    pub(crate) fn last_id_in(&self, incarnation: Incarnation) -> SchemaId {
        let restores = u32::try_from(incarnation.0.saturating_sub(self.incarnation.0)).unwrap_or(u32::MAX);
        SchemaId(self.last_id.0.saturating_add(restores.saturating_mul(limits::SCHEMA_IDS_SKIPPED)))
    }
}

impl Registry {
    pub(crate) fn schemas(&self) -> &OrdMap<SchemaId, Arc<StoredSchema>> {
        &self.schemas
    }

    pub(crate) fn versions(&self) -> &OrdMap<SubjectVersion, SchemaVersion> {
        &self.versions
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn revision(&self, subject: Option<&SubjectName>) -> LogIndex {
        let defaults = self.head.defaults.changed;
        subject.and_then(|name| self.subjects.get(name)).map_or(defaults, |known| known.changed.max(defaults))
    }

    pub(crate) fn config(&self, subject: &SubjectName) -> SubjectConfig {
        self.subjects.get(subject).map(|known| known.config).unwrap_or_default()
    }

    pub(crate) fn versions_of(
        &self,
        subject: &SubjectName,
    ) -> impl DoubleEndedIterator<Item = SchemaVersion> {
        let key = |version| SubjectVersion { subject: subject.clone(), version };
        self.versions.range(key(0)..=key(u32::MAX)).map(|(_, version)| *version)
    }

    pub(crate) fn id_of(&self, guid: SchemaGuid) -> Option<SchemaId> {
        self.by_guid.range((guid, SchemaId(0))..=(guid, SchemaId(u32::MAX))).next().map(|(_, id)| *id)
    }

    /// The versions that have a schema, in order.
    pub(crate) fn uses(&self, id: SchemaId) -> impl Iterator<Item = &SubjectVersion> {
        self.uses.range((id, None)..).map_while(move |(used, by)| by.as_ref().filter(|_| *used == id))
    }

    /// The versions whose schema refers to a version.
    pub(crate) fn referrers(&self, to: &SubjectVersion) -> impl Iterator<Item = &SubjectVersion> {
        let schemas = self.referrers.range((to.clone(), SchemaId(0))..=(to.clone(), SchemaId(u32::MAX)));
        schemas.flat_map(|(_, id)| self.uses(*id))
    }

    /// Adds a schema, unless its id is known.
    pub(crate) fn add_schema(&mut self, id: SchemaId, schema: &Arc<StoredSchema>) {
        if self.schemas.contains_key(&id) {
            return;
        }
        self.bytes += schema.bytes();
        self.by_guid.insert((schema.guid, id));
        self.referrers.extend(schema.references.iter().map(|reference| (reference.to.clone(), id)));
        self.schemas.insert(id, Arc::clone(schema));
    }

    pub(crate) fn add_version(&mut self, subject: &SubjectName, version: SchemaVersion) {
        let key = SubjectVersion { subject: subject.clone(), version: version.version };
        self.uses.insert((version.id, Some(key.clone())));
        self.versions.insert(key, version);
    }

    pub(crate) fn mark_deleted(&mut self, key: &SubjectVersion) {
        if let Some(version) = self.versions.get_mut(key) {
            version.deleted = true;
        }
    }

    /// Removes a version, and its schema if no other version has it.
    pub(crate) fn remove_version(&mut self, key: &SubjectVersion) {
        let Some(SchemaVersion { id, .. }) = self.versions.remove(key) else { return };
        self.uses.remove(&(id, Some(key.clone())));
        if self.uses(id).next().is_none()
            && let Some(schema) = self.schemas.remove(&id)
        {
            self.bytes -= schema.bytes();
            self.by_guid.remove(&(schema.guid, id));
            for reference in &schema.references {
                self.referrers.remove(&(reference.to.clone(), id));
            }
        }
    }

    /// Ends every change of a subject.
    pub(crate) fn put_subject(&mut self, name: &SubjectName, config: SubjectConfig, changed: LogIndex) {
        if config == SubjectConfig::default() && self.versions_of(name).next().is_none() {
            self.subjects.remove(name);
        } else {
            self.subjects.insert(name.clone(), Subject { config, changed });
        }
    }

    /// Whether each schema has a version, and each reference names a version and its schema.
    pub(crate) fn is_complete(&self) -> bool {
        self.schemas.iter().all(|(id, schema)| {
            let id_of = |key| self.versions.get(key).map(|version| version.id);
            self.uses(*id).next().is_some()
                && schema.references.iter().all(|reference| id_of(&reference.to) == Some(reference.id))
        })
    }
}
