//! Golden files of the calls of the schema registry.

use std::sync::Arc;

use carnax_core::id::{LogIndex, SchemaId};
use carnax_core::metadata::*;
use carnax_core::name::SubjectName;

use crate::messages::check;

const GUID: SchemaGuid = SchemaGuid(0x0123_4567_89ab_cdef_0011_2233_4455_6677);

fn reference() -> SchemaReference {
    let to = SubjectVersion { subject: "shop/item.proto".parse().unwrap(), version: 2 };
    SchemaReference { name: "item.proto".to_owned(), to, id: SchemaId(3) }
}

#[test]
fn calls_of_the_registry_match_their_golden_files() {
    let subject = || "orders-value".parse::<SubjectName>().unwrap();
    let (id, revision) = (SchemaId(7), LogIndex(9));
    let text = "message A {}".to_owned();
    let schema = Arc::new(StoredSchema {
        guid: GUID,
        format: SchemaFormat::Protobuf,
        text,
        references: vec![reference()],
    });
    let version = SchemaVersion { version: 4, id, guid: GUID, deleted: true };
    let config = SubjectConfig {
        compatibility: Some(CompatibilityLevel::FullTransitive),
        normalize: Some(true),
        mode: Some(SubjectMode::Import),
    };
    let keys = vec![SchemaKey::Id(id), SchemaKey::Guid(GUID), SchemaKey::Version(reference().to)];
    check("FindSchemas", &FindSchemas { keys });
    check(
        "SchemasFound",
        &SchemasFound { ids: vec![Some(id), None], schemas: [(id, Arc::clone(&schema))].into() },
    );
    check(
        "RegisterSchema",
        &RegisterSchema { subject: subject(), revision, schema, id: Some(id), version: Some(4) },
    );
    check(
        "DeleteSchemas",
        &DeleteSchemas { subject: subject(), revision, versions: [1, 4].into(), permanent: true },
    );
    check("ConfigureSubject", &ConfigureSubject { subject: Some(subject()), revision, config });
    check("SubjectChanged", &SubjectChanged {});
    check("DescribeSubject", &DescribeSubject { subject: Some(subject()) });
    let defaults = SubjectConfig::default();
    check("SubjectDescription", &SubjectDescription { revision, config, defaults, versions: vec![version] });
    for (name, filter) in [
        ("ListSchemaVersions-prefix", VersionFilter::Prefix("o".to_owned())),
        ("ListSchemaVersions-schema", VersionFilter::Schema(id)),
        ("ListSchemaVersions-referring", VersionFilter::ReferringTo(reference().to)),
    ] {
        check(name, &ListSchemaVersions { filter, after: Some(reference().to) });
    }
    check("SchemaVersionPage", &SchemaVersionPage { versions: vec![(subject(), version)], more: true });
}

/// Records contain GUIDs, and registrations find known schemas by them.
#[test]
fn guids_are_stable() {
    let guid = SchemaGuid::of(b"content", [(&reference(), GUID)].into_iter());
    assert_eq!(guid.to_string(), "692c9371-3cb3-f7dd-73e6-79d95648170e");
    assert_eq!(SchemaGuid::parse(&guid.to_string().to_uppercase()), Some(guid));
    assert_eq!(SchemaGuid::parse("1-2-3-4-5"), None);
}
