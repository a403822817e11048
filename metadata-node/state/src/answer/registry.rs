//! Queries of the schema registry.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use carnax_core::limits;
use carnax_rpc::{
    DescribeSubject, FindSchemas, ListSchemaVersions, SchemaKey, SchemaVersionPage, SchemasFound,
    SubjectDescription, SubjectVersion, VersionFilter,
};

use crate::State;

/// An answer with this many bytes of schemas covers no further keys.
const FOUND_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Describes a subject, or the defaults.
pub fn describe_subject(State { registry, .. }: &State, request: &DescribeSubject) -> SubjectDescription {
    let subject = request.subject.as_ref();
    let defaults = registry.head.defaults.config;
    SubjectDescription {
        revision: registry.revision(subject),
        config: subject.map_or(defaults, |subject| registry.config(subject)),
        defaults,
        versions: subject.into_iter().flat_map(|subject| registry.versions_of(subject)).collect(),
    }
}

/// Finds schemas with all their references.
pub fn find_schemas(State { registry, .. }: &State, request: &FindSchemas) -> SchemasFound {
    let mut found = SchemasFound::default();
    let mut bytes = 0;
    for key in request.keys.iter().take(limits::SCHEMAS_PAGE_MAX) {
        let id = match key {
            SchemaKey::Id(id) => registry.schemas().contains_key(id).then_some(*id),
            SchemaKey::Guid(guid) => registry.id_of(*guid),
            SchemaKey::Version(key) => registry.versions().get(key).map(|version| version.id),
        };
        found.ids.push(id);
        let mut pending = Vec::from_iter(id);
        while let Some(id) = pending.pop() {
            if let Some(schema) = registry.schemas().get(&id)
                && found.schemas.insert(id, Arc::clone(schema)).is_none()
            {
                bytes += schema.bytes();
                pending.extend(schema.references.iter().map(|reference| reference.id));
            }
        }
        if bytes >= FOUND_BYTES_MAX {
            break;
        }
    }
    found
}

/// Lists one page of versions.
pub fn list_schema_versions(
    State { registry, .. }: &State,
    request: &ListSchemaVersions,
) -> SchemaVersionPage {
    let after = request.after.as_ref();
    let keys: Box<dyn Iterator<Item = &SubjectVersion>> = match &request.filter {
        VersionFilter::Prefix(prefix) => {
            let first = prefix.parse().ok().map(|subject| SubjectVersion { subject, version: 0 });
            let from = after.cloned().max(first).map_or(Bound::Unbounded, Bound::Included);
            let keys = registry.versions().range((from, Bound::Unbounded)).map(|(key, _)| key);
            Box::new(keys.take_while(move |key| key.subject.as_str().starts_with(prefix)))
        }
        VersionFilter::Schema(id) => Box::new(registry.uses(*id)),
        VersionFilter::ReferringTo(to) => {
            Box::new(registry.referrers(to).collect::<BTreeSet<_>>().into_iter())
        }
    };
    let mut rows = keys
        .skip_while(|key| Some(*key) <= after)
        .filter_map(|key| Some((key.subject.clone(), *registry.versions().get(key)?)));
    let versions = rows.by_ref().take(limits::SCHEMAS_PAGE_MAX).collect();
    SchemaVersionPage { versions, more: rows.next().is_some() }
}
