//! Goal: what is the same for all formats, namely levels, ids and hashes.

use carnax_schema::{Compatibility, Frame, Schema, SchemaId};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::support::{avro, broken_rule, json_schema, proto3};

#[test]
fn each_level_checks_its_directions_and_versions() {
    use Compatibility::{
        Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive, None,
    };
    let refusing = |first: &str, second: &str| {
        let earlier = [(1, avro(json!(first))), (2, avro(json!(second)))];
        let mut levels =
            vec![None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive];
        levels.retain(|level| !level.check(&avro(json!("long")), &earlier).is_empty());
        levels
    };
    assert_eq!(refusing("long", "long"), []);
    assert_eq!(refusing("double", "long"), [BackwardTransitive, FullTransitive]);
    assert_eq!(refusing("int", "long"), [ForwardTransitive, FullTransitive]);
    assert_eq!(refusing("long", "double"), [Backward, BackwardTransitive, Full, FullTransitive]);
    assert_eq!(refusing("long", "int"), [Forward, ForwardTransitive, Full, FullTransitive]);
    assert_eq!(broken_rule(&avro(json!("int")), &json_schema("{}")), "SCHEMA_TYPE_CHANGED");
}

#[test]
fn a_refusal_names_the_version_the_field_and_the_rule() {
    let check = |make: fn(&str) -> Schema, old, expected| {
        let found = Compatibility::Backward.check(&make("string"), &[(3, make(old))]);
        assert_eq!(
            found[0].to_string(),
            format!("the new schema cannot read values written with version 3: {expected}")
        );
    };
    check(
        |kind| avro(json!({"type": "record", "name": "R", "fields": [{"name": "id", "type": kind}]})),
        "int",
        "R.id: written as int, read as string (TYPE_MISMATCH)",
    );
    check(
        |kind| proto3(&format!("message R {{ {kind} id = 1; }}")),
        "int32",
        "R.id: field 1 is written as int32, read as string (FIELD_SCALAR_KIND_CHANGED)",
    );
    check(
        |kind| json_schema(json!({"properties": {"id": {"type": kind}}})),
        "integer",
        "#/properties/id: the writer allows the type integer, the reader does not (TYPE_NARROWED)",
    );
}

#[test]
fn the_id_is_in_the_header_or_else_in_the_prefix() {
    let id = |value: &[u8], header: Option<&[u8]>| Frame::parse(value, header).map(|frame| frame.id);
    assert_eq!(id(&[0, 0, 0, 1, 2], None), Some(SchemaId::Id(258)));
    assert_eq!(id(&[0, 0, 0, 1, 2], Some(&[1; 17])), Some(SchemaId::Guid([1; 16])));
    assert_eq!(id(&[0, 0, 0, 1, 2], Some(&[1; 16])), None);
    assert_eq!(id(&[0, 0, 0, 1], None), None);
    assert_eq!(id(b"{\"a\":1}", None), None);
}

/// Hashes are stored, and records contain them as GUIDs.
#[test]
fn the_hashed_text_never_changes() {
    let check = |schema: Schema, text: &str| {
        assert_eq!(schema.hash()[..], Sha256::digest(text)[..], "{}", schema.normalized())
    };
    check(
        avro(
            r#"{"type": "record", "name": "a.R", "fields": [{"type": [{"type": "int"}, "R"], "name": "x", "default": 1}]}"#,
        ),
        concat!(
            "AVRO\n",
            r#"{"fields":[{"default":1,"name":"x","type":["int","a.R"]}],"name":"R","namespace":"a","type":"record"}"#
        ),
    );
    check(
        json_schema("\u{feff}{\"type\": \"null\",\r\n\"title\": \"a b\"}"),
        "JSON\n{\"title\":\"a b\",\"type\":\"null\"}",
    );
    check(
        proto3("package a; /* comment */ message R { map<int32,R> y=2; sint64 x=1 [deprecated=true]; }"),
        "PROTOBUF\nsyntax = \"proto3\";\npackage a;\n\nmessage R {\n  map<int32, .a.R> y = 2;\n  sint64 x = 1 [deprecated = true];\n}\n",
    );
}
