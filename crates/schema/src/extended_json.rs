//! MongoDB's extended JSON, which wraps the values that JSON has no type for: `{"$date": 0}`.

use apache_avro::Uuid;
use carnax_core::time::Syntax;
use serde_json::value::RawValue;

use crate::json::Json;
use crate::model::{Type, Value};

const MILLI_NANOS: i128 = 1_000_000;

/// Returns the value in a wrapper of the strict, relaxed or canonical form, with a decimal number as text. `None` for any
/// other JSON, and for the types that no column has.
pub fn unwrap_extended_json(text: &str) -> Option<(Type, Value)> {
    if !text.strip_prefix('{')?.trim_ascii_start().starts_with("\"$") {
        return None;
    }
    let members = members(serde_json::from_str(text).ok()?)?;
    let members: Vec<_> = members.iter().map(|(name, raw)| (name.as_str(), *raw)).collect();
    Some(match members[..] {
        [("$oid", raw)] => (Type::String, Value::String(string(raw)?)),
        [("$numberInt" | "$numberLong", raw)] => (Type::Long, Value::Long(string(raw)?.parse().ok()?)),
        [("$numberDouble", raw)] => (Type::Double, Value::Double(string(raw)?.parse().ok()?)),
        [("$numberDecimal", raw)] => (Type::VariableDecimal, Value::String(string(raw)?)),
        [("$date", raw)] => {
            (Type::Timestamp { utc: true }, Value::Timestamp { nanos: nanos(raw)?, utc: true })
        }
        [("$binary", bytes), ("$type", subtype)] => binary(bytes, subtype)?,
        [("$binary", raw)] => match &self::members(raw)?[..] {
            [(first, bytes), (second, subtype)] if first == "base64" && second == "subType" => {
                binary(bytes, subtype)?
            }
            _ => return None,
        },
        _ => return None,
    })
}

fn members(raw: &RawValue) -> Option<Vec<(String, &RawValue)>> {
    if let Json::Object(members) = Json::open(raw).ok()? { Some(members) } else { None }
}

fn string(raw: &RawValue) -> Option<String> {
    serde_json::from_str(raw.get()).ok()
}

fn nanos(date: &RawValue) -> Option<i128> {
    let millis: i64 = match Json::open(date).ok()? {
        Json::String(text) => return Syntax::Complete.timestamp(&text),
        Json::Object(members) => match &members[..] {
            [(name, raw)] if name == "$numberLong" => string(raw)?.parse().ok()?,
            _ => return None,
        },
        number => number.integer()?,
    };
    Some(i128::from(millis) * MILLI_NANOS)
}

fn binary(base64: &RawValue, subtype: &RawValue) -> Option<(Type, Value)> {
    let bytes = Json::open(base64).ok()?.base64()?;
    match u8::from_str_radix(&string(subtype)?, 16).ok()? {
        0 => Some((Type::Bytes, Value::Bytes(bytes))),
        4 => Some((Type::String, Value::String(Uuid::from_slice(&bytes).ok()?.to_string()))),
        _ => None,
    }
}
