//! A schema, a zero byte, and a value in binary or JSON.

use carnax_schema::{Compatibility, Format, Frame, Schema};

pub(crate) fn avro(data: &[u8]) {
    fuzz(Format::Avro, data);
}

pub(crate) fn json(data: &[u8]) {
    fuzz(Format::Json, data);
}

pub(crate) fn protobuf(data: &[u8]) {
    fuzz(Format::Protobuf, data);
}

fn fuzz(format: Format, data: &[u8]) {
    let mut parts = data.splitn(2, |byte| *byte == 0);
    let (text, value) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let Ok(schema) = Schema::parse(format, &String::from_utf8_lossy(text), &[]) else { return };
    let serialized = Schema::parse(format, &schema.serialized(), &[]).expect("a serialized schema parses");
    let normalized = Schema::parse(format, &schema.normalized(), &[]).expect("a normalized schema parses");
    assert_eq!(serialized.hash(), schema.hash());
    assert_eq!(Compatibility::Full.check(&schema, &[(1, normalized)]), []);

    check_value(&schema, &[&[0; 5], value].concat());
    if let Ok(encoded) = schema.encode(1, value) {
        assert!(check_value(&schema, &encoded), "an encoded value is valid");
    }
}

/// Returns whether the value is valid.
fn check_value(schema: &Schema, value: &[u8]) -> bool {
    let frame = Frame::parse(value, None).expect("the value has a prefix");
    let texts = [schema.to_json(&frame), schema.decode(&frame).map(|decoded| decoded.value.to_json())];
    for text in texts.iter().flatten() {
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok() && !text.contains('\n'));
    }
    schema.validate(&frame).is_ok() && texts[0].is_ok()
}
