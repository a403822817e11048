//! A value as Parquet stores it in a column of a primitive type. A conversion that would change the value gives `None`.

use std::borrow::Cow;

use carnax_schema::Value;

use crate::columns::Primitive;
use crate::json;

pub(crate) const NANOS_PER_MICRO: i128 = 1_000;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Scalar<'a> {
    /// Also a boolean, a date or a time.
    Integer(i64),
    Real(f64),
    Decimal(i128),
    Text(Cow<'a, str>),
    Bytes(&'a [u8]),
}

/// The place of a value or a null among nested columns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Levels {
    /// How many optional or repeated fields on its path are present.
    pub definition: i16,
    /// The depth of the list that it continues; 0 starts a row.
    pub repetition: i16,
}

impl<'a> Scalar<'a> {
    /// Converts valid JSON other than `null`.
    pub(crate) fn from_json(json: &'a str, to: Primitive) -> Option<Self> {
        match to {
            Primitive::Boolean => json.parse::<bool>().ok().map(|value| Self::Integer(value.into())),
            Primitive::Long => json.parse().ok().map(Self::Integer),
            Primitive::Double => {
                json.parse().map_or_else(|_| json::double(json), exact_double).map(Self::Real)
            }
            Primitive::String | Primitive::Binary if json.starts_with('"') => {
                json::string(json).map(Self::Text)
            }
            Primitive::String | Primitive::Binary => Some(Self::Text(json.into())),
            _ => None,
        }
    }

    /// Converts a value other than null. A timestamp is rounded down to microseconds.
    pub(crate) fn from_value(value: &'a Value, to: Primitive) -> Option<Self> {
        use Primitive as P;
        let decimal = |unscaled: i128, precision: u8| {
            (unscaled.unsigned_abs() < 10_u128.pow(precision.into())).then_some(Self::Decimal(unscaled))
        };
        Some(match (value, to) {
            (Value::Boolean(value), P::Boolean) => Self::Integer((*value).into()),
            (Value::Int(value), P::Int | P::Long) | (Value::Date(value), P::Date) => {
                Self::Integer((*value).into())
            }
            (Value::Long(value), P::Long) | (Value::Time(value), P::Time) => Self::Integer(*value),
            (Value::Int(value), P::Double) => Self::Real((*value).into()),
            (Value::Long(value), P::Double) => Self::Real(exact_double(*value)?),
            (Value::Float(value), P::Float | P::Double) => Self::Real((*value).into()),
            (Value::Double(value), P::Double) => Self::Real(*value),
            (Value::Unsigned(value), P::Decimal { precision, scale: 0 }) => {
                decimal((*value).into(), precision)?
            }
            (Value::Decimal { unscaled, scale: from }, P::Decimal { precision, scale }) if *from == scale => {
                decimal(*unscaled, precision)?
            }
            (Value::Timestamp { nanos, utc: from }, P::Timestamp { utc }) if *from == utc => {
                Self::Integer(nanos.div_euclid(NANOS_PER_MICRO).try_into().ok()?)
            }
            (Value::Bytes(value), P::Binary) => Self::Bytes(value),
            (Value::String(value), P::String | P::Binary) => Self::Text(value.into()),
            (Value::Json(json), _) => Self::from_json(json, to)?,
            (_, P::String | P::Binary) => {
                let json = value.to_json();
                Self::Text(json::string(&json).map(Cow::into_owned).unwrap_or(json).into())
            }
            _ => return None,
        })
    }
}

/// The double with the same value, if the digits from the first to the last 1 fit into its mantissa.
pub(crate) fn exact_double(value: i64) -> Option<f64> {
    let magnitude = value.unsigned_abs();
    let zeros = magnitude.leading_zeros() + magnitude.trailing_zeros();
    (zeros >= u64::BITS - f64::MANTISSA_DIGITS).then_some(value as f64)
}
