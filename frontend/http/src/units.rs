//! Durations, times and sizes as people write them, where the API has numbers of milliseconds or bytes.

use std::borrow::Cow;
use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::ConfigValue;
use carnax_core::problem::Problem;
use carnax_core::time::{Timestamp, iso_8601};
use carnax_core::topic::ConfigEntries;
use carnax_platform::quantity;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Larger bodies are not typed by people, and are not parsed a second time.
const TYPED_BYTES_MAX: usize = 16 * 1024;

/// Milliseconds since 1970, or a time in ISO 8601.
pub(crate) fn query_time(text: &str) -> Option<Timestamp> {
    // The plus sign of a zone becomes a space if it is not encoded.
    let with_plus = || text.rsplit_once(' ').and_then(|(time, zone)| iso_8601(&format!("{time}+{zone}")));
    text.parse().ok().map(Timestamp::from_millis).or_else(|| iso_8601(text)).or_else(with_plus)
}

/// Replaces the durations in a query by their milliseconds.
pub(super) fn plain_query(query: &str) -> Cow<'_, str> {
    let converted = |pair: &str| {
        let (name, value) = pair.split_once('=').filter(|(name, _)| name.ends_with("_ms"))?;
        Some(format!("{name}={}", millis(value)?))
    };
    if query.split('&').all(|pair| converted(pair).is_none()) {
        return query.into();
    }
    let pairs: Vec<_> =
        query.split('&').map(|pair| converted(pair).unwrap_or_else(|| pair.to_owned())).collect();
    pairs.join("&").into()
}

/// Configuration entries as they are stored. Those with `.ms` may be durations, and those with `.bytes` may have a unit.
pub(super) fn entries(given: BTreeMap<String, ConfigValue>) -> ConfigEntries {
    given.into_iter().map(|(name, value)| (name.clone(), plain_value(&name, value))).collect()
}

/// As [`entries`], where `None` restores a default.
pub(super) fn changes(given: BTreeMap<String, Option<ConfigValue>>) -> BTreeMap<String, Option<String>> {
    given
        .into_iter()
        .map(|(name, value)| (name.clone(), value.map(|value| plain_value(&name, value))))
        .collect()
}

fn plain_value(name: &str, ConfigValue(text): ConfigValue) -> String {
    let number = if name.ends_with(".ms") {
        millis(&text)
    } else if name.contains(".bytes") && text.ends_with(|last: char| last.is_ascii_alphabetic()) {
        quantity::bytes::<u64>(&text).ok()
    } else {
        None
    };
    number.map_or(text, |number| number.to_string())
}

/// Parses a request body. Fields with `_ms` may be durations, and `timestamp` may be a time.
///
/// # Errors
/// `malformed`, with the name of the field.
pub(super) fn parse_document<T: DeserializeOwned>(document: &[u8]) -> Result<T, Problem> {
    if let Ok(parsed) = serde_json::from_slice(document) {
        return Ok(parsed);
    }
    let plain = Some(document).filter(|document| document.len() <= TYPED_BYTES_MAX).and_then(|document| {
        let mut value = serde_json::from_slice(document).ok()?;
        convert(&mut value).then(|| value.to_string())
    });
    let mut deserializer =
        serde_json::Deserializer::from_slice(plain.as_ref().map_or(document, String::as_bytes));
    let malformed =
        |detail: String| Problem::new(ErrorCode::Malformed, format!("invalid request body: {detail}"));
    let parsed = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| {
        let field: String = error.path().to_string().chars().take(100).collect();
        let form =
            if field.ends_with("_ms") { "; write milliseconds, or a duration such as \"30s\"" } else { "" };
        match field.as_str() {
            "." | "?" => malformed(error.into_inner().to_string()),
            _ => malformed(format!("field {field:?}: {}{form}", error.into_inner())),
        }
    })?;
    deserializer.end().map_err(|error| malformed(error.to_string()))?;
    Ok(parsed)
}

/// Returns whether anything was converted. The parser limits the depth.
fn convert(value: &mut Value) -> bool {
    let mut is_converted = false;
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| is_converted |= convert(item)),
        Value::Object(fields) => {
            for (name, value) in fields {
                if let Some(number) = value.as_str().and_then(|text| number(name, text)) {
                    *value = number;
                    is_converted = true;
                } else {
                    is_converted |= convert(value);
                }
            }
        }
        _ => {}
    }
    is_converted
}

fn number(name: &str, text: &str) -> Option<Value> {
    if name.ends_with("_ms") {
        millis(text).map(Value::from)
    } else if name == "timestamp" {
        iso_8601(text).map(|time| time.millis().into())
    } else {
        None
    }
}

fn millis(duration: &str) -> Option<u64> {
    quantity::duration(duration).ok()?.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_fields_with_such_a_unit_are_converted() {
        let mut typed = json!({
            "release": [{"receipt": "5s", "delay_ms": "5s"}],
            "timestamp": "2026-12-23",
        });
        let plain = json!({
            "release": [{"receipt": "5s", "delay_ms": 5_000}],
            "timestamp": 1_797_984_000_000_i64,
        });
        assert!(convert(&mut typed));
        assert_eq!(typed, plain);
        assert_eq!(plain_query("key=5s&wait_ms=5s&follow"), "key=5s&wait_ms=5000&follow");
    }

    #[test]
    fn entries_have_units_however_their_names_are_written() {
        let body = br#"{"a":"7d", "b\u002ems":"7d", "c\u002ebytes":"1KiB", "d\u002ems":"-1"}"#;
        let values: Vec<String> = entries(parse_document(body).unwrap()).into_values().collect();
        assert_eq!(values, ["7d", "604800000", "1024", "-1"]);
    }

    #[test]
    fn an_error_names_the_field_and_the_form() {
        let error =
            parse_document::<BTreeMap<String, u32>>(br#"{"wait_ms":"soon"}"#).unwrap_err().to_string();
        assert!(error.contains(r#"field "wait_ms""#) && error.contains(r#"such as "30s""#), "{error}");
        assert!(parse_document::<Value>(b"{} x").is_err());
    }

    #[test]
    fn times_in_queries_may_have_lost_their_plus() {
        for text in [
            "1798020000000",
            "2026-12-23T10:00:00Z",
            "2026-12-23 10:00",
            "2026-12-23T11:00 01:00",
            "2026-12-23 11:00 01:00",
        ] {
            assert_eq!(query_time(text), Some(Timestamp::from_millis(1_798_020_000_000)), "{text}");
        }
        assert_eq!(query_time("noon"), None);
    }
}
