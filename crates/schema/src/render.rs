//! Values as JSON.

use base64::prelude::{BASE64_STANDARD, Engine};
use carnax_core::time::Syntax;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::model::Value;
use crate::{calendar, decimal};

impl Value {
    /// Returns one line of JSON. Bytes (base64), decimals, times (ISO 8601), `NaN` and infinities are strings.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => out.serialize_unit(),
            Self::Boolean(value) => value.serialize(out),
            Self::Int(number) => number.serialize(out),
            Self::Long(number) => number.serialize(out),
            Self::Unsigned(number) => number.serialize(out),
            Self::Float(number) if number.is_finite() => number.serialize(out),
            Self::Float(number) => Self::Double(f64::from(*number)).serialize(out),
            Self::Double(number) if number.is_finite() => number.serialize(out),
            Self::Double(number) if number.is_nan() => out.serialize_str("NaN"),
            Self::Double(number) => out.serialize_str(if *number > 0.0 { "Infinity" } else { "-Infinity" }),
            Self::Decimal { unscaled, scale } => decimal::format(unscaled, i64::from(*scale)).serialize(out),
            Self::Date(days) => calendar::format_date(i128::from(*days)).serialize(out),
            Self::Time(micros) => calendar::format_time(i128::from(*micros) * 1000).serialize(out),
            Self::Timestamp { nanos, utc } => calendar::format_timestamp(*nanos, *utc).serialize(out),
            Self::ZonedTime(text) => {
                let nanos = Syntax::Complete.timestamp(text);
                nanos.map(|nanos| calendar::format_timestamp(nanos, true)).serialize(out)
            }
            Self::String(text) => text.serialize(out),
            Self::Bytes(bytes) => BASE64_STANDARD.encode(bytes).serialize(out),
            Self::Json(text) => match serde_json::from_str::<&RawValue>(text) {
                Ok(json) => json.serialize(out),
                Err(_) => text.serialize(out),
            },
            Self::Struct(fields) => out.collect_map(fields.iter().map(|(name, value)| (name, value))),
            Self::List(items) => items.serialize(out),
            Self::Map(entries) => out.collect_map(entries.iter().map(|(key, value)| (key, value))),
        }
    }
}
