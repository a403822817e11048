//! The schema registry in a snapshot: its head, then schemas, subjects and versions.

use std::sync::Arc;

use carnax_core::id::SchemaId;
use carnax_core::name::SubjectName;
use carnax_rpc::{SchemaVersion, StoredSchema, SubjectVersion};

use super::check::{Checked, require};
use crate::State;
use crate::registry::{RegistryHead, Subject};

pub(super) type SchemaRow = (SchemaId, Arc<StoredSchema>);
pub(super) type SubjectRow = (SubjectName, Subject);
pub(super) type VersionRow = (SubjectName, SchemaVersion);

pub(super) fn head(state: &State) -> Option<RegistryHead> {
    Some(state.registry.head).filter(|head| *head != RegistryHead::default())
}

/// Each row with its weight.
pub(super) fn schema_rows(state: &State) -> impl Iterator<Item = (u64, SchemaRow)> {
    state.registry.schemas().iter().map(|(id, schema)| (schema.bytes() as u64, (*id, Arc::clone(schema))))
}

pub(super) fn subject_rows(state: &State) -> impl Iterator<Item = SubjectRow> {
    state.registry.subjects.iter().map(|(name, subject)| (name.clone(), *subject))
}

pub(super) fn version_rows(state: &State) -> impl Iterator<Item = VersionRow> {
    state.registry.versions().iter().map(|(key, version)| (key.subject.clone(), *version))
}

pub(super) fn set_head(State { registry, .. }: &mut State, head: RegistryHead) -> Checked {
    registry.head = head;
    require(registry.schemas().is_empty(), "the head of the registry after its schemas")
}

pub(super) fn add_schema(State { registry, .. }: &mut State, (id, schema): SchemaRow) -> Checked {
    require(id <= registry.head.last_id, "a schema whose id was not assigned")?;
    require(!registry.schemas().contains_key(&id), "a schema twice")?;
    registry.add_schema(id, &schema);
    Ok(())
}

pub(super) fn add_subject(state: &mut State, (name, subject): SubjectRow) -> Checked {
    require(state.registry.subjects.insert(name, subject).is_none(), "a subject twice")
}

pub(super) fn add_version(State { registry, .. }: &mut State, (subject, version): VersionRow) -> Checked {
    let has_schema = registry.schemas().get(&version.id).is_some_and(|schema| schema.guid == version.guid);
    require(
        has_schema && registry.subjects.contains_key(&subject),
        "a version without its schema or subject",
    )?;
    let key = SubjectVersion { subject, version: version.version };
    require(!registry.versions().contains_key(&key), "a version twice")?;
    registry.add_version(&key.subject, version);
    Ok(())
}

pub(super) fn end(state: &State) -> Checked {
    require(state.registry.is_complete(), "a schema without a version, or without one that it refers to")
}
