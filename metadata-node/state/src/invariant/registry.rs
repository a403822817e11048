//! Invariants of the schema registry.

use super::violated;
use crate::State;
use crate::registry::Registry;

pub(super) fn check(state: &State) -> impl Iterator<Item = String> {
    let names = violated!(
        &state.registry,
        registry_indexes_match,
        schemas_have_versions_and_references,
        versions_have_subjects_and_assigned_schemas,
    );
    names.into_iter().map(str::to_owned)
}

/// Schemas and versions change only through methods that update the indexes.
fn registry_indexes_match(registry: &Registry) -> bool {
    let mut rebuilt = Registry::default();
    rebuilt.head = registry.head;
    rebuilt.subjects = registry.subjects.clone();
    for (id, schema) in registry.schemas() {
        rebuilt.add_schema(*id, schema);
    }
    for (key, version) in registry.versions() {
        rebuilt.add_version(&key.subject, *version);
    }
    rebuilt == *registry
}

/// A schema is removed with its last version, and a referenced version only together with all that refer to it.
fn schemas_have_versions_and_references(registry: &Registry) -> bool {
    registry.is_complete()
}

/// A registration stores all three, and is refused if its id names another schema.
fn versions_have_subjects_and_assigned_schemas(registry: &Registry) -> bool {
    registry.versions().iter().all(|(key, version)| {
        registry.subjects.contains_key(&key.subject)
            && version.id <= registry.head.last_id
            && registry.schemas().get(&version.id).is_some_and(|schema| schema.guid == version.guid)
    })
}
