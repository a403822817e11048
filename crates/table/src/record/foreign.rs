//! Recognizes the change events of other tools, whose deletes would otherwise become rows.

use carnax_schema::{Decoded, Value};

use crate::json;

/// The fields that all events of a format have, and the reason for refusing them.
const FORMATS: [(&[&str], &str); 10] = [
    (&["database", "table", "type", "isDdl"], "it has Canal's format"),
    (&["database", "table", "type", "ts", "data"], "it has Maxwell's format"),
    (&["table", "op_type", "op_ts"], "it has GoldenGate's format"),
    (&["action", "schema", "table", "columns"], "it has wal2json's format"),
    (&["action", "schema", "table", "identity"], "it has wal2json's format"),
    (&["operationType", "documentKey"], "it has the format of MongoDB's change streams"),
    (&["operationType", "ns"], "it has the format of MongoDB's change streams"),
    (&["eventName", "dynamodb"], "it has the format of DynamoDB's streams"),
    (&["specversion", "iodebeziumop"], "it is a CloudEvent"),
    (&["source", "databaseName", "ddl"], "it is a change of the schema"),
];
/// The fields that an event of CockroachDB can have.
const COCKROACH_FIELDS: [&str; 6] = ["after", "before", "key", "topic", "updated", "mvcc_timestamp"];

/// Returns why a value is not a row, if it is such an event.
pub(super) fn envelope(decoded: &Decoded) -> Option<&'static str> {
    // Debezium's name for a row that a transformation has taken out of its envelope.
    if decoded.name.ends_with(".Value") {
        return None;
    }
    match &decoded.value {
        Value::Struct(fields) => {
            let names = Vec::from_iter(fields.iter().map(|(name, _)| &**name));
            format(&names).or_else(|| nested(&decoded.value, &names))
        }
        // A converter with schemas makes a string of the JSON that MongoDB's own connector writes.
        Value::String(text) => {
            let fields = json::fields(text.as_bytes()).ok()?;
            let names = Vec::from_iter(fields.iter().map(|(name, _)| name.trim_matches('"')));
            let is_debezium = ["op", "source", "after"].iter().all(|field| names.contains(field));
            format(&names).or(is_debezium.then_some("its envelope is text"))
        }
        _ => None,
    }
}

fn format(names: &[&str]) -> Option<&'static str> {
    let found = FORMATS.iter().find(|(fields, _)| fields.iter().all(|field| names.contains(field)));
    found.map(|(_, reason)| *reason)
}

/// The formats whose top-level names could also be those of a row.
fn nested(value: &Value, names: &[&str]) -> Option<&'static str> {
    let has = |outer, inner: &str| value.field(outer).is_some_and(|part| json::text(part).contains(inner));
    if names.contains(&"after") && names.iter().all(|name| COCKROACH_FIELDS.contains(name)) {
        let is_row = matches!(value.field("after"), Some(Value::Null | Value::Struct(_) | Value::Json(_)));
        is_row.then_some("it has CockroachDB's format")
    } else if names.len() <= 3 && has("metadata", r#""record-type""#) {
        Some("it has the format of AWS DMS")
    } else {
        (names.len() <= 4 && has("change", r#""kind""#) && has("change", r#""table""#))
            .then_some("it has wal2json's format")
    }
}
