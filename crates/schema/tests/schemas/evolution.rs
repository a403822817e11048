//! Goal: if `BACKWARD` accepts a change, the new schema reads the values of the old one.
//!
//! Method: random bytes make the choices of a schema, and changing one of them makes the next version. `apache-avro` and `boon`,
//! which get the original texts, decide whether a value is readable.

use std::cell::Cell;

use apache_avro::reader::datum::GenericDatumReader;
use carnax_schema::Frame;
use proptest::prelude::any;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use serde_json::{Map, Value, json};

use crate::support::{avro, broken_rule, json_schema, proto3, round_trip};

struct Choices<'a>(std::slice::Iter<'a, u8>);

impl Choices<'_> {
    fn below(&mut self, limit: usize) -> usize {
        self.0.next().map_or(0, |byte| usize::from(*byte) % limit)
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }
}

/// `check` returns whether the change was accepted. Both answers must be frequent.
fn for_random_changes<T: PartialEq>(
    make: fn(&mut Choices<'_>) -> T,
    check: fn(&T, &T, &mut Choices<'_>) -> bool,
) {
    let config =
        Config { cases: 500, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() };
    let counts = [Cell::new(0), Cell::new(0)];
    let result = TestRunner::new(config).run(&any::<([u8; 256], usize, u8)>(), |(bytes, position, byte)| {
        let (mut choices, mut changed) = (Choices(bytes.iter()), bytes);
        let old = make(&mut choices);
        changed[position % (bytes.len() - choices.0.len())] = byte;
        let new = make(&mut Choices(changed.iter()));
        if old != new {
            counts[usize::from(check(&old, &new, &mut choices))].update(|count| count + 1);
        }
        Ok(())
    });
    result.unwrap();
    assert!(counts.iter().all(|count| count.get() >= 40), "{counts:?}");
}

fn avro_type(choices: &mut Choices<'_>, name: &str) -> Value {
    match if name.len() == 1 { 5 } else { choices.below(if name.len() < 4 { 6 } else { 3 }) } {
        0 | 1 => json!(choices.pick(&["int", "long", "double", "string", "boolean"])),
        2 => json!({"type": "enum", "name": name, "symbols": (["A", "B", "C"][choices.below(3)..])}),
        3 => json!({"type": "array", "items": avro_type(choices, &format!("{name}i"))}),
        4 => json!({"type": "map", "values": avro_type(choices, &format!("{name}v"))}),
        _ => {
            let fields = [["a", "b"], ["c", "d"]].map(|names| {
                let (field, kind) =
                    (choices.pick(&names), avro_type(choices, &format!("{name}{}", names[0])));
                let optional = json!({"name": field, "type": ["null", kind], "default": null});
                choices.pick(&[optional, json!({"name": field, "type": kind})])
            });
            json!({"type": "record", "name": name, "fields": fields})
        }
    }
}

fn avro_value(choices: &mut Choices<'_>, schema: &Value) -> Value {
    match schema.get("type").unwrap_or(schema).as_str() {
        Some("null") => Value::Null,
        Some("int") => json!(choices.pick(&[i32::MIN, 0, 300])),
        Some("long") => json!(choices.pick(&[i64::MAX, -1])),
        Some("double") => json!(-0.5),
        Some("string") => json!(choices.pick(&["", "é\n"])),
        Some("boolean") => json!(choices.pick(&[true, false])),
        Some("enum") => choices.pick(schema["symbols"].as_array().unwrap()),
        Some("array") => (0..choices.below(3)).map(|_| avro_value(choices, &schema["items"])).collect(),
        Some("map") => json!({"k": avro_value(choices, &schema["values"])}),
        Some(_) => {
            let fields = schema["fields"].as_array().unwrap().iter();
            fields
                .map(|field| (field["name"].as_str().unwrap(), avro_value(choices, &field["type"])))
                .collect()
        }
        None => {
            let branch = choices.below(2);
            avro_value(choices, &schema[branch])
        }
    }
}

#[test]
fn accepted_avro_changes_read_old_values() {
    for_random_changes(
        |choices| avro_type(choices, "R"),
        |old, new, choices| {
            let ours = avro(old);
            let accepted = broken_rule(&ours, &avro(new)).is_empty();
            let [writer, reader] =
                [old, new].map(|schema| apache_avro::Schema::parse(schema.clone()).unwrap());
            for _ in 0..5 {
                let value = avro_value(choices, old);
                let bytes = ours.encode(1, value.to_string().as_bytes()).unwrap();
                let read = GenericDatumReader::builder(&writer)
                    .build()
                    .unwrap()
                    .read_value(&mut &bytes[5..])
                    .unwrap();
                assert_eq!(Value::try_from(read.clone()).unwrap(), value);
                assert_eq!(round_trip(&ours, &value.to_string()), value.to_string());
                assert!(!accepted || read.resolve(&reader).is_ok(), "{old} to {new}: {value}");
            }
            accepted
        },
    );
}

/// A message, and a value that sets as many fields as it can.
fn message(choices: &mut Choices<'_>) -> (String, Value) {
    let (mut fields, mut oneof, mut value) = (String::new(), String::new(), Map::new());
    for number in 1..=3 {
        let kind = choices
            .pick(&["int32", "int64", "uint32", "sint32", "sint64", "fixed32", "float", "string", "M"]);
        let item = match kind {
            "M" => json!({}),
            "string" => json!("x"),
            _ => json!(7),
        };
        let field = format!("{kind} f{number} = {number};");
        let (text, field, item) = match choices.below(4) {
            0 if oneof.is_empty() => (&mut oneof, field, item),
            0 => (&mut oneof, field, Value::Null),
            1 => (&mut fields, format!("repeated {field}"), json!([item])),
            _ => (&mut fields, field, item),
        };
        *text += &field;
        value.insert(format!("f{number}"), item);
    }
    (format!("message M {{ {fields} oneof o {{ {oneof} bool last = 9; }} }}"), value.into())
}

#[test]
fn accepted_protobuf_changes_read_old_values() {
    for_random_changes(message, |(old, value), (new, _), _| {
        let (old, new) = (proto3(old), proto3(new));
        if !broken_rule(&old, &new).is_empty() {
            return false;
        }
        let bytes = old.encode(1, value.to_string().as_bytes()).unwrap();
        let read: Value = new.to_json(&Frame::parse(&bytes, None).unwrap()).unwrap().parse().unwrap();
        for (name, written) in value.as_object().unwrap().iter().filter(|(_, written)| !written.is_null()) {
            let [written, read] = [written, &read[name]].map(|value| {
                let item = value.get(0).unwrap_or(value);
                (item.as_f64(), item.as_str(), item.is_object())
            });
            assert_eq!(written, read, "{old:?} to {new:?}");
        }
        true
    });
}

fn subschema(choices: &mut Choices<'_>, depth: usize) -> Value {
    let mut schema = Map::new();
    for _ in 0..choices.below(3) + depth / 2 {
        let (keywords, value): (&[&str], _) = match choices.below(if depth == 0 { 6 } else { 11 }) {
            0 => (&["type"], json!(choices.pick(&["integer", "number", "string", "array", "object"]))),
            1 => (
                &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"],
                json!(1 + choices.below(2)),
            ),
            2 => (
                &["minLength", "maxLength", "minItems", "maxItems", "maxProperties"],
                json!(choices.below(3)),
            ),
            3 => (&["enum", "const"], json!([json_value(choices, 0)])),
            4 => (&["required"], json!([choices.pick(&["a", "b"])])),
            5 => (
                &["additionalProperties", "additionalItems", "items"],
                choices.pick(&[json!(false), json!({"$ref": "#"})]),
            ),
            6 | 7 => (
                &["properties", "patternProperties", "dependencies"],
                json!({choices.pick(&["a", "b"]): subschema(choices, depth - 1)}),
            ),
            8 => (
                &["anyOf", "allOf", "items"],
                json!([subschema(choices, depth - 1), subschema(choices, depth - 1)]),
            ),
            _ => (
                &["additionalProperties", "items", "not", "contains", "if", "then", "propertyNames"],
                subschema(choices, depth - 1),
            ),
        };
        schema.insert(choices.pick(keywords).to_owned(), value);
    }
    schema.into()
}

fn json_value(choices: &mut Choices<'_>, depth: usize) -> Value {
    match choices.below(if depth == 0 { 1 } else { 3 }) {
        0 => choices.pick(json!([null, 0, 1, 1.5, 2, 3, "", "a", "ab"]).as_array().unwrap()),
        1 => (0..choices.below(4)).map(|_| json_value(choices, depth - 1)).collect(),
        _ => (0..choices.below(3))
            .map(|_| (choices.pick(&["a", "b", "ab"]), json_value(choices, depth - 1)))
            .collect(),
    }
}

#[test]
fn accepted_json_schema_changes_allow_old_values() {
    for_random_changes(
        |choices| subschema(choices, 2),
        |old, new, choices| {
            let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
            compiler.set_default_draft(boon::Draft::V7);
            let compiled = [("test:old", old), ("test:new", new)].map(|(url, schema)| {
                compiler.add_resource(url, schema.clone()).unwrap();
                compiler.compile(url, &mut schemas).unwrap()
            });
            let ours = json_schema(old);
            let accepted = broken_rule(&ours, &json_schema(new)).is_empty();
            while choices.0.len() > 0 {
                let value = json_value(choices, 2);
                let [was_valid, is_valid] = compiled.map(|schema| schemas.validate(&value, schema).is_ok());
                assert_eq!(
                    ours.validate_plain(value.to_string().as_bytes()).is_ok(),
                    was_valid,
                    "{old}: {value}"
                );
                assert!(!accepted || !was_valid || is_valid, "{old} to {new}: {value}");
            }
            accepted
        },
    );
}
