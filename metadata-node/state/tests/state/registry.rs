//! The schema registry: revisions, ids across restores, limits, and the formats.

mod model;

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, Incarnation, SchemaId};
use carnax_core::limits;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::{
    CompatibilityLevel, ConfigureSubject, DeleteSchemas, DescribeSubject, FindSchemas, ListSchemaVersions,
    RegisterSchema, SchemaFormat, SchemaGuid, SchemaKey, SchemaReference, SchemaVersion, StoredSchema,
    SubjectConfig, SubjectDescription, SubjectMode, SubjectVersion, VersionFilter,
};

use crate::support::{Cluster, START, code, reason};

pub(crate) fn schema(number: u128) -> StoredSchema {
    let text = format!("schema {number}");
    StoredSchema { guid: SchemaGuid(number), format: SchemaFormat::Avro, text, references: Vec::new() }
}

fn key(subject: &str, version: u32) -> SubjectVersion {
    SubjectVersion { subject: subject.parse().unwrap(), version }
}

fn describe(cluster: &Cluster, subject: Option<&str>) -> SubjectDescription {
    answer::describe_subject(
        &cluster.state,
        &DescribeSubject { subject: subject.map(|name| name.parse().unwrap()) },
    )
}

pub(crate) fn registration(cluster: &Cluster, subject: &str, schema: StoredSchema) -> RegisterSchema {
    let revision = describe(cluster, Some(subject)).revision;
    RegisterSchema {
        subject: subject.parse().unwrap(),
        revision,
        schema: Arc::new(schema),
        id: None,
        version: None,
        token: None,
    }
}

fn register(cluster: &mut Cluster, subject: &str, schema: StoredSchema) -> Result<SchemaVersion, Problem> {
    match cluster.apply(Command::RegisterSchema(registration(cluster, subject, schema)))? {
        Reply::SchemaRegistered(version) => Ok(version),
        other => panic!("{other:?}"),
    }
}

fn deletion(cluster: &Cluster, subject: &str, versions: &[u32], permanent: bool) -> Command {
    let (revision, versions) =
        (describe(cluster, Some(subject)).revision, versions.iter().copied().collect());
    Command::DeleteSchemas(DeleteSchemas { subject: subject.parse().unwrap(), revision, versions, permanent })
}

fn configuration(cluster: &Cluster, subject: Option<&str>) -> Command {
    let compatibility = Some(CompatibilityLevel::Full);
    Command::ConfigureSubject(ConfigureSubject {
        subject: subject.map(|name| name.parse().unwrap()),
        revision: describe(cluster, subject).revision,
        config: SubjectConfig { compatibility, normalize: Some(true), mode: Some(SubjectMode::Import) },
        token: None,
    })
}

fn begin_incarnation(cluster: &mut Cluster, incarnation: Incarnation) {
    let id = ClusterId::from_bytes([2; 16]);
    let new = NewCluster { cluster: id, incarnation, voters_wanted: 1, address: "new:1".to_owned(), disk: 9 };
    restore::begin(&mut cluster.state, &new).unwrap();
    cluster.index = cluster.state.applied().0;
}

fn referring() -> StoredSchema {
    let references = vec![SchemaReference { name: "shop.Item".to_owned(), to: key("a", 1), id: SchemaId(1) }];
    StoredSchema { references, ..schema(2) }
}

/// Each command of the registry, with all its fields.
pub(crate) fn golden_entry() -> Entry {
    let cluster = golden_cluster();
    let import = RegisterSchema {
        id: Some(SchemaId(9)),
        version: Some(4),
        ..registration(&cluster, "b", referring())
    };
    let commands = vec![
        Command::RegisterSchema(import),
        deletion(&cluster, "b", &[1, 2], true),
        configuration(&cluster, Some("c")),
    ];
    Entry { level: FeatureLevel::V0_3, log_time: Timestamp::from_millis(START), commands }
}

/// A shared schema, a reference, a deleted version, a subject without versions, and defaults.
pub(crate) fn golden_cluster() -> Cluster {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_3);
    for (subject, schema) in [("a", schema(1)), ("b", schema(1)), ("b", referring())] {
        register(&mut cluster, subject, schema).unwrap();
    }
    for command in [
        deletion(&cluster, "b", &[1], false),
        configuration(&cluster, Some("c")),
        configuration(&cluster, None),
    ] {
        cluster.apply(command).unwrap();
    }
    cluster
}

#[test]
fn the_registry_needs_feature_level_12() {
    let mut cluster = Cluster::of_level(FeatureLevel(11));
    for command in golden_entry().commands {
        assert_eq!(code(cluster.apply(command)), ErrorCode::FeatureLevelTooLow);
    }
}

#[test]
fn only_a_change_of_the_subject_or_the_defaults_outdates_a_revision() {
    let mut cluster = golden_cluster();
    let add = |subject| Command::RegisterSchema(registration(&cluster, subject, schema(5)));
    let commands = vec![
        add("a"),
        add("a"),
        deletion(&cluster, "a", &[2], false),
        configuration(&cluster, Some("a")),
        add("b"),
        configuration(&cluster, None),
        add("new"),
    ];
    let codes: Vec<_> =
        cluster.apply_all(commands).into_iter().map(|outcome| Some(outcome.err()?.code)).collect();
    let stale = Some(ErrorCode::ConditionFailed);
    assert_eq!(codes, [None, stale, stale, stale, None, None, stale]);
}

#[test]
fn each_restore_skips_ids_even_if_the_backup_has_no_registry() {
    for (incarnation, first) in [(2, 10_001), (3, 20_001)] {
        let mut cluster = Cluster::new();
        begin_incarnation(&mut cluster, Incarnation(incarnation));
        let ids = [1, 2].map(|number| register(&mut cluster, "a", schema(number)).unwrap().id.0);
        assert_eq!(ids, [first, first + 1]);
    }
}

#[test]
fn a_full_registry_accepts_known_schemas_and_a_permanent_deletion_makes_room() {
    let mut cluster = Cluster::new();
    let large = |number| StoredSchema { text: "x".repeat(limits::REGISTRY_BYTES_MAX / 8), ..schema(number) };
    for number in 1..8 {
        register(&mut cluster, "a", large(number)).unwrap();
    }
    assert_eq!(reason(register(&mut cluster, "a", large(8)).unwrap_err()), Reason::RegistryFull);
    register(&mut cluster, "b", large(2)).unwrap();
    cluster.apply(deletion(&cluster, "a", &[1], true)).unwrap();
    register(&mut cluster, "a", large(8)).unwrap();

    let keys = (1..=8).map(SchemaId).map(SchemaKey::Id).collect();
    assert_eq!(answer::find_schemas(&cluster.state, &FindSchemas { keys }).ids, [None, Some(SchemaId(2))]);
}

#[test]
fn a_long_list_continues_after_its_last_version() {
    let mut cluster = golden_cluster();
    let add = |number| Command::RegisterSchema(registration(&cluster, &format!("a{number:05}"), schema(1)));
    let commands = (1..=limits::SCHEMAS_PAGE_MAX).map(add).collect();
    cluster.apply_all(commands);
    for (filter, rest) in [
        (VersionFilter::Prefix("a".to_owned()), &["a10000"][..]),
        (VersionFilter::Schema(SchemaId(1)), &["a10000", "b"]),
    ] {
        let list = |after| {
            answer::list_schema_versions(
                &cluster.state,
                &ListSchemaVersions { filter: filter.clone(), after },
            )
        };
        let first = list(None);
        let second = list(Some(key(first.versions.last().unwrap().0.as_str(), 1)));
        assert!(first.more && !second.more);
        assert_eq!(second.versions.iter().map(|(subject, _)| subject.as_str()).collect::<Vec<_>>(), rest);
    }
}

#[test]
fn a_reference_to_a_deleted_version_has_its_own_reason() {
    let mut cluster = Cluster::new();
    let id = register(&mut cluster, "a", schema(1)).unwrap().id;
    cluster.apply(deletion(&cluster, "a", &[1], false)).unwrap();
    let references = vec![SchemaReference { name: "item".to_owned(), to: key("a", 1), id }];
    let refused = register(&mut cluster, "b", StoredSchema { references, ..schema(2) });
    assert_eq!(reason(refused.unwrap_err()), Reason::ReferenceDeleted);
}
