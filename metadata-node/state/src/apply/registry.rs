//! Changes of the schema registry. Frontends check compatibility and modes; the revision keeps their checks valid.
//!
//! Design: `docs/dev/design/schema-registry.md`.

use std::collections::BTreeSet;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, SchemaId};
use carnax_core::limits;
use carnax_core::name::SubjectName;
use carnax_core::problem::{Problem, Reason};
use carnax_rpc::{
    ConfigureSubject, DeleteSchemas, RegisterSchema, SchemaVersion, SubjectChanged, SubjectConfig,
    SubjectVersion,
};

use crate::command::{Apply, Outcome, Reply};
use crate::limit_share::Holding;
use crate::log::segment::Moment;
use crate::registry::{Registry, Subject};
use crate::state::State;

impl Apply for RegisterSchema {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let Self { subject, schema, .. } = self;
        let (incarnation, floor) = (state.cluster()?.incarnation, state.schema_id_floor(at));
        let registry = &mut state.registry;
        check_revision(registry, Some(subject), self.revision)?;
        let last_id = registry.head.last_id_in(incarnation).max(floor);
        let id =
            self.id.or_else(|| registry.id_of(schema.guid)).unwrap_or(SchemaId(last_id.0.saturating_add(1)));
        let latest = registry.versions_of(subject).next_back().map_or(0, |latest| latest.version);
        let version = self.version.unwrap_or(latest.saturating_add(1));
        let added = SchemaVersion { version, id, guid: schema.guid, deleted: false };
        check_version(registry, self, added)?;

        registry.head.last_id = last_id.max(id);
        registry.head.incarnation = incarnation;
        registry.add_schema(id, schema);
        registry.add_version(subject, added);
        registry.put_subject(subject, registry.config(subject), at.index);
        state.shares.changed.insert(Holding::Subject(subject.clone()));
        Ok(Reply::SchemaRegistered(added))
    }
}

impl Apply for DeleteSchemas {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let Self { subject, revision, versions, permanent } = self;
        let registry = &mut state.registry;
        check_revision(registry, Some(subject), *revision)?;
        let keys =
            versions.iter().map(|version| SubjectVersion { subject: subject.clone(), version: *version });
        let deleted: BTreeSet<_> = versions.iter().collect();
        // The records of a version that is only marked as deleted must stay readable.
        let remains = |referrer: &SubjectVersion| {
            !(referrer.subject == *subject && deleted.contains(&referrer.version))
                && registry.versions().get(referrer).is_some_and(|known| *permanent || !known.deleted)
        };
        if let Some(key) = keys.clone().find(|key| registry.referrers(key).any(remains)) {
            return Err(
                Problem::of(ErrorCode::Conflict).with(|facts| facts.actual = Some(key.version.to_string()))
            );
        }

        for key in keys {
            if *permanent {
                registry.remove_version(&key);
            } else {
                registry.mark_deleted(&key);
            }
        }
        let mut config = registry.config(subject);
        if registry.versions_of(subject).all(|version| version.deleted) {
            // The mode outlasts marked versions, so that an import can continue after them.
            let mode = registry.versions_of(subject).next().and(config.mode);
            config = SubjectConfig { mode, ..SubjectConfig::default() };
        }
        registry.put_subject(subject, config, at.index);
        state.shares.changed.insert(Holding::Subject(subject.clone()));
        Ok(Reply::SubjectChanged(SubjectChanged {}))
    }
}

impl Apply for ConfigureSubject {
    fn apply(&self, state: &mut State, at: Moment) -> Outcome {
        let registry = &mut state.registry;
        check_revision(registry, self.subject.as_ref(), self.revision)?;
        match &self.subject {
            Some(subject) => {
                check_room_for_subject(registry, subject)?;
                registry.put_subject(subject, self.config, at.index);
                state.shares.changed.insert(Holding::Subject(subject.clone()));
            }
            None => registry.head.defaults = Subject { config: self.config, changed: at.index },
        }
        Ok(Reply::SubjectChanged(SubjectChanged {}))
    }
}

fn check_revision(registry: &Registry, subject: Option<&SubjectName>, seen: LogIndex) -> Result<(), Problem> {
    if registry.revision(subject) == seen { Ok(()) } else { Err(Problem::of(ErrorCode::ConditionFailed)) }
}

fn check_version(registry: &Registry, request: &RegisterSchema, added: SchemaVersion) -> Result<(), Problem> {
    let RegisterSchema { subject, schema, .. } = request;
    let known = registry.schemas().get(&added.id);
    let key = SubjectVersion { subject: subject.clone(), version: added.version };
    if known.is_some_and(|known| known.guid != schema.guid) || registry.versions().contains_key(&key) {
        return Err(Problem::of(ErrorCode::Conflict));
    }
    for reference in &known.unwrap_or(schema).references {
        let target = registry.versions().get(&reference.to);
        if target.is_none_or(|target| target.deleted || target.id != reference.id) {
            return Err(Problem::because(Reason::ReferenceDeleted)
                .with(|facts| facts.actual = Some(reference.name.clone())));
        }
    }
    check_limit("ids", added.id.0 as usize, limits::SCHEMA_NUMBER_MAX as usize)?;
    check_limit("version_numbers", added.version as usize, limits::SCHEMA_NUMBER_MAX as usize)?;
    check_limit("versions", registry.versions().len() + 1, limits::SCHEMA_VERSIONS_MAX)?;
    check_limit(
        "versions_per_subject",
        registry.versions_of(subject).count() + 1,
        limits::SUBJECT_VERSIONS_MAX,
    )?;
    if known.is_none() {
        check_limit("bytes", registry.bytes() + schema.bytes(), limits::REGISTRY_BYTES_MAX)?;
    }
    check_room_for_subject(registry, subject)
}

fn check_room_for_subject(registry: &Registry, subject: &SubjectName) -> Result<(), Problem> {
    let added = usize::from(!registry.subjects.contains_key(subject));
    check_limit("subjects", registry.subjects.len() + added, limits::SUBJECTS_MAX)
}

/// The refusal has the name of the limit as its fact `expected`.
fn check_limit(name: &str, actual: usize, limit: usize) -> Result<(), Problem> {
    if actual <= limit {
        return Ok(());
    }
    Err(Problem::because(Reason::RegistryFull).with(|facts| {
        facts.expected = Some(name.to_owned());
        facts.limit = Some(limit as u64);
    }))
}
