//! Goal: no schema or value exhausts the stack, the memory or the processor.
//!
//! Method: inputs at and beyond the limits, on the 2 MiB stack of a test. Without a limit, they would crash or never end.

use carnax_schema::limits::{DEPTH_MAX, SCHEMA_BYTES_MAX, TYPE_FIELDS_MAX};
use carnax_schema::{Format, Reference, Schema};
use serde_json::{Map, Value, json};

use crate::support::{
    assert_refused, avro, bare, broken_rule, json_schema, proto3, protobuf, round_trip, type_of,
};

fn nested(open: &str, inner: &str, close: &str, levels: usize) -> String {
    format!("{}{inner}{}", open.repeat(levels), close.repeat(levels))
}

/// `levels` definitions, of which each uses the next.
fn chain(levels: usize, link: fn(Value) -> Value, last: Value) -> Schema {
    let next = |level| (format!("{level}"), link(json!({"$ref": format!("#/$defs/{}", level + 1)})));
    let definitions: Map<_, _> = (0..levels).map(next).chain([(levels.to_string(), last)]).collect();
    json_schema(json!({"$ref": "#/$defs/0", "$defs": definitions}))
}

#[test]
fn large_and_deep_schemas_are_refused() {
    let long = "a".repeat(2000);
    let option = r#"import "google/protobuf/descriptor.proto"; message M { optional M m = 1; optional string s = 2; }
        extend google.protobuf.FileOptions { optional M m = 5000; } option (m)"#;
    for (format, text, expected) in [
        (Format::Avro, " ".repeat(SCHEMA_BYTES_MAX + 1), "1048576 bytes"),
        (Format::Avro, nested("[", "", "]", 100_000), "120 levels"),
        (Format::Avro, json!(vec!["int"; 20_000]).to_string(), "20000 types"),
        (Format::Avro, json!({"namespace": long}).to_string(), "bytes in a name"),
        (Format::Json, nested(r#"{"not":"#, "{}", "}", DEPTH_MAX), "levels of subschemas"),
        (Format::Json, json!({"anyOf": vec![true; 20_000]}).to_string(), "20000 subschemas"),
        (Format::Json, json!({"properties": {&long: {}}}).to_string(), "bytes in the path"),
        (
            Format::Json,
            json!({"anyOf": vec![json!({"pattern": "(a{999}){999}"}); 99]}).to_string(),
            "compiled patterns",
        ),
        (Format::Protobuf, nested("message M {", "", "}", 10_000), "nest"),
        (
            Format::Protobuf,
            format!("message M {{ {} }}", nested("oneof o { group G = 1 {", "", "}}", 5000)),
            "nest",
        ),
        (Format::Protobuf, format!("package {long};"), "bytes in a name"),
        (
            Format::Protobuf,
            format!(r#"{option} = {{ s: '"' {} }};"#, nested("m <", "", ">", 10_000)),
            "levels in an option",
        ),
        (Format::Protobuf, format!("{option}{} = {{}};", ".m".repeat(10_000)), "levels in an option"),
    ] {
        assert_refused(Schema::parse(format, &text, &[]), expected);
    }
    let cycle = Reference { name: "a", text: r#"import "a";"# };
    assert_refused(Schema::parse(Format::Protobuf, cycle.text, &[cycle]), "levels of imports");
    protobuf(&format!("{option} = {{ {} }};", nested("m <", "", ">", DEPTH_MAX - 1)));
}

#[test]
fn schemas_at_the_limits_work() {
    let long = "é a".repeat(30_000);
    for schema in [
        avro(nested(r#"{"type":"array","items":"#, r#""int""#, "}", 120)),
        json_schema(nested(r#"{"items":"#, "{}", "}", DEPTH_MAX - 1)),
        json_schema(nested(r#"{"allOf":["#, "{}", "]}", 59)),
        proto3(&nested("message M {", "", "}", 31)),
        proto3(&format!("// {long}\n/* {long} */ {} option go_package = '{long}';", " ".repeat(99_000))),
    ] {
        let normalized = Schema::parse(schema.format(), &schema.normalized(), &[]).unwrap();
        assert_eq!(broken_rule(&schema, &normalized), "");
    }
}

#[test]
fn recursive_values_have_a_limited_depth() {
    let record = |kind| {
        avro(json!({"type": "record", "name": "R", "fields": [{"name": "r", "type": kind, "default": {}}]}))
    };
    let (list, message) = (record(json!(["int", "R"])), proto3("message R { R r = 1; }"));
    let tree = json_schema(json!({"properties": {"r": {"anyOf": [{"type": "null"}, {"$ref": "#"}]}}}));
    for (schema, last) in [(&list, r#"{"r":1}"#), (&message, "{}"), (&tree, r#"{"r":1}"#)] {
        let value = |levels| nested(r#"{"r":"#, last, "}", levels);
        assert_eq!(round_trip(schema, &value(DEPTH_MAX - 1)), value(DEPTH_MAX - 1));
        assert_refused(schema.encode(1, value(DEPTH_MAX).as_bytes()), "too deeply");
    }
    assert_refused(list.validate(&bare(&vec![2; 100_000])), "too deeply");
    assert_refused(message.validate(&bare(&vec![0x13; 100_000])), "too deeply");
    assert_refused(record(json!("R")).validate(&bare(&[])), "too deeply");
    assert_refused(record(json!("R")).encode(1, b"{}"), "too deeply");
    assert_refused(json_schema(json!({"$ref": "#"})).validate_plain(b"1"), "too deeply");
}

#[test]
fn a_small_value_cannot_expand_without_bound() {
    let nulls = avro(json!({"type": "array", "items": "null"}));
    assert_refused(nulls.validate(&bare(&[0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f, 0])), "too large");
    let wide = avro(
        json!({"type": "fixed", "name": "F", "size": 1_u64 << 50, "logicalType": "decimal", "precision": 1}),
    );
    assert_refused(wide.encode(1, b"1"), "too large");
    assert_refused(avro(json!("int")).encode(1, b"1e999999999"), "expected int");
    let message = proto3(&format!(
        "message M {{ repeated M m = 1; int32 {0}a = 2; int32 {0}b = 3; }}",
        "x".repeat(1000)
    ));
    assert_refused(message.validate(&bare(&[10, 0].repeat(40_000))), "limit 67108864");
}

#[test]
fn exponential_schemas_are_not_expanded() {
    let doubled = (1..38).fold(json!({"type": "record", "name": "R0", "fields": []}), |inner, level| {
        let again = json!({"name": "b", "type": inner["name"], "default": {}});
        json!({"type": "record", "name": format!("R{level}"), "fields": [{"name": "a", "type": inner, "default": {}}, again]})
    });
    let records = avro(json!(["null", doubled]));
    assert_refused(records.validate(&bare(&[2])), "too large");
    assert_refused(records.encode(1, b"{}"), "too large");
    let message = |level| format!("message M{level} {{ M{0} a = 1; M{0} b = 2; }}", (level + 1) % 50);
    let messages = proto3(&(0..50).map(message).collect::<String>());
    let objects = chain(50, |next| json!({"properties": {"a": next, "b": next}}), json!({}));
    for (schema, value) in [(records, "null"), (messages, "{}"), (objects, "{}")] {
        assert_eq!(type_of(&schema, value).matches(':').count(), TYPE_FIELDS_MAX);
        assert_eq!(broken_rule(&schema, &schema), "");
    }
    let unions = chain(50, |next| json!({"anyOf": [next, next]}), json!({"type": "null"}));
    assert_refused(unions.validate_plain(b"1"), "too large");
    assert_eq!(broken_rule(&json_schema("{}"), &unions), "TOO_COMPLEX");
    let long = chain(300, |next| json!({"anyOf": [next]}), json!(false));
    assert_eq!(broken_rule(&json_schema("{}"), &long), "TOO_COMPLEX");
}

#[test]
fn the_memory_of_a_short_schema_includes_patterns_and_imports() {
    let small = [avro(json!("int")), json_schema("{}"), proto3("message M {}")];
    assert!(small.iter().all(|schema| schema.memory_bytes() < 10_000));
    let large = [json_schema(json!({"pattern": ".{500}"})), proto3(r#"import "confluent/meta.proto";"#)];
    assert!(large.iter().all(|schema| schema.memory_bytes() > 200_000));
}
