//! A value as Parquet stores it in a column of a primitive type. A conversion that would change the value gives `None`.

use std::borrow::Cow;

use carnax_core::time::Syntax;
use carnax_schema::{Meaning, Value, parse_decimal};

use crate::columns::{Column, Kind, Primitive};
use crate::json;

/// The start of `_error` if a conversion fails. The name of the field follows.
pub(crate) const MISFIT: &str = "value does not fit its column: ";
const NANOS_PER_MICRO: i128 = 1_000;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Scalar<'a> {
    /// An integer, a boolean, a date or a time.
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

/// The type of a primitive column, and what numbers stand for in it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target {
    pub kind: Primitive,
    numbers: Option<Meaning>,
}

impl From<Primitive> for Target {
    fn from(kind: Primitive) -> Self {
        Self { kind, numbers: None }
    }
}

impl Column {
    /// The type to which values are converted. It is meaningful only for a primitive column.
    pub(crate) fn target(&self) -> Target {
        let kind = if let Kind::Primitive(kind) = self.kind { kind } else { Primitive::String };
        Target { kind, numbers: self.notes.numbers.map(Meaning::from) }
    }

    /// The name of a type, and the value for its records whose schema lacks the field.
    pub(crate) fn default_value(&self) -> Option<(&str, Scalar<'_>)> {
        let json = self.notes.default.as_ref().filter(|_| self.kind.children().is_empty())?;
        Some((&self.notes.source.as_ref()?.name, Scalar::from_json(json, self.target())?))
    }
}

impl<'a> Scalar<'a> {
    /// Converts valid JSON other than `null`.
    pub(crate) fn from_json(json: &'a str, to: Target) -> Option<Self> {
        Self::from_text(if json.starts_with('"') { json::string(json)? } else { json.into() }, to)
    }

    /// Converts a value other than null. A timestamp is rounded down to microseconds.
    pub(crate) fn from_value(value: &'a Value, to: Target) -> Option<Self> {
        use Primitive as P;
        Some(match (value, to.kind) {
            (Value::Boolean(value), P::Boolean) => Self::Integer((*value).into()),
            (Value::Int(value), P::Int | P::Long) | (Value::Date(value), P::Date) => {
                Self::Integer((*value).into())
            }
            (Value::Long(value), P::Long) | (Value::Time(value), P::Time) => Self::Integer(*value),
            (Value::Int(value), P::Double) => Self::Real((*value).into()),
            (Value::Long(value), P::Double) => Self::Real(exact_double(*value)?),
            (Value::Float(value), P::Float | P::Double) => Self::Real((*value).into()),
            (Value::Double(value), P::Double) => Self::Real(*value),
            // Its shortest text can end with other digits.
            (Value::Double(value), P::Long | P::Decimal { .. }) if value.fract() == 0.0 => {
                Self::from_text(format!("{value:.0}").into(), to)?
            }
            (Value::Decimal { unscaled, scale }, P::Decimal { .. }) => {
                Self::exact(*unscaled, *scale, to.kind)?
            }
            (Value::Timestamp { nanos, .. }, P::Timestamp { .. }) => Self::micros(*nanos)?,
            (Value::Bytes(value), P::Binary) => Self::Bytes(value),
            (Value::Bytes(_), kind) if kind != P::String => return None,
            (Value::String(text), _) => Self::from_text(text.into(), to)?,
            (Value::Json(json), _) => Self::from_json(json, to)?,
            _ => Scalar::from_json(&value.to_json(), to)?.into_owned()?,
        })
    }

    /// The value that it stands for in a column.
    pub(crate) fn to_value(&self, kind: Primitive) -> Option<Value> {
        use Primitive as P;
        Some(match (self, kind) {
            (&Self::Integer(value), P::Boolean) => Value::Boolean(value != 0),
            (&Self::Integer(days), P::Date) => Value::Date(days.try_into().ok()?),
            (&Self::Integer(micros), P::Time) => Value::Time(micros),
            (&Self::Integer(micros), P::Timestamp { utc }) => {
                Value::Timestamp { nanos: i128::from(micros) * NANOS_PER_MICRO, utc }
            }
            (&Self::Integer(digits), P::Decimal { scale, .. }) => {
                Value::Decimal { unscaled: digits.into(), scale }
            }
            (&Self::Integer(value), _) => Value::Long(value),
            (&Self::Decimal(unscaled), P::Decimal { scale, .. }) => Value::Decimal { unscaled, scale },
            (Self::Decimal(_), _) => return None,
            #[allow(clippy::cast_possible_truncation, reason = "it was stored as a float")]
            (&Self::Real(value), P::Float) => Value::Float(value as f32),
            (&Self::Real(value), _) => Value::Double(value),
            (Self::Text(text), _) => Value::String(text.to_string()),
            (Self::Bytes(bytes), P::String) => Value::String(str::from_utf8(bytes).ok()?.to_owned()),
            (Self::Bytes(bytes), _) => Value::Bytes(bytes.to_vec()),
        })
    }

    /// Quotes make no difference, because CSV and many programs write numbers as strings.
    fn from_text(text: Cow<'a, str>, to: Target) -> Option<Self> {
        if let Some(meaning) = to.numbers {
            let number = text.parse().map_or_else(|_| Value::Json(text.to_string()), Value::Long);
            if let Some(time) = meaning.interpret(&number) {
                return Scalar::from_value(&time, to.kind.into())?.into_owned();
            }
        }
        let exact =
            || parse_decimal(&text).and_then(|(unscaled, scale)| Self::exact(unscaled, scale, to.kind));
        match to.kind {
            Primitive::String | Primitive::Binary => Some(Self::Text(text)),
            Primitive::Boolean => {
                let mut names = (0..).zip(["false", "true"]);
                names
                    .find(|(_, name)| name.eq_ignore_ascii_case(&text))
                    .map(|(value, _)| Self::Integer(value))
            }
            Primitive::Long => text.parse().ok().map(Self::Integer).or_else(exact),
            Primitive::Int | Primitive::Decimal { .. } => exact(),
            Primitive::Double => double(&text).map(Self::Real),
            Primitive::Float => {
                let (float, double) = (text.parse::<f32>().ok()?, double(&text)?);
                let is_kept =
                    double.is_nan() || f64::from(float) == double || float.to_string().parse() == Ok(double);
                is_kept.then_some(Self::Real(float.into()))
            }
            Primitive::Date => {
                let days = Syntax::Complete.date(&text)? / (86_400_000_000 * NANOS_PER_MICRO);
                Self::exact(days, 0, Primitive::Int)
            }
            Primitive::Time => Self::micros(Syntax::Typed.time(&text)?),
            Primitive::Timestamp { utc } => {
                Syntax::Typed.timestamp(&text).and_then(Self::micros).or_else(|| {
                    let distant =
                        Meaning::Timestamp { unit: 0, utc }.interpret(&Value::String(text.into_owned()))?;
                    Scalar::from_value(&distant, to)?.into_owned()
                })
            }
        }
    }

    fn exact(unscaled: i128, from_scale: u8, to: Primitive) -> Option<Self> {
        let scale = if let Primitive::Decimal { scale, .. } = to { scale } else { 0 };
        let factor = 10_i128.checked_pow(scale.abs_diff(from_scale).into())?;
        let unscaled = match scale >= from_scale {
            true => unscaled.checked_mul(factor)?,
            false => (unscaled % factor == 0).then_some(unscaled / factor)?,
        };
        match to {
            Primitive::Decimal { precision, .. } => {
                (unscaled.unsigned_abs() < 10_u128.pow(precision.into())).then_some(Self::Decimal(unscaled))
            }
            Primitive::Int => Some(Self::Integer(i32::try_from(unscaled).ok()?.into())),
            _ => unscaled.try_into().ok().map(Self::Integer),
        }
    }

    fn micros(nanos: i128) -> Option<Self> {
        nanos.div_euclid(NANOS_PER_MICRO).try_into().ok().map(Self::Integer)
    }

    /// `None` for bytes, which no conversion from another type gives.
    fn into_owned(self) -> Option<Scalar<'static>> {
        Some(match self {
            Self::Integer(value) => Scalar::Integer(value),
            Self::Real(value) => Scalar::Real(value),
            Self::Decimal(value) => Scalar::Decimal(value),
            Self::Text(text) => Scalar::Text(text.into_owned().into()),
            Self::Bytes(_) => return None,
        })
    }
}

impl Target {
    /// Whether a value loses its nanoseconds, or a spelling such as `007` or `+1`.
    pub(crate) fn rounds(self, value: &Value) -> bool {
        match value {
            Value::Timestamp { nanos, .. } => nanos % NANOS_PER_MICRO != 0,
            Value::String(text) | Value::Json(text) => self.rounds_text(text),
            _ => false,
        }
    }

    pub(crate) fn rounds_text(self, text: &str) -> bool {
        match self.kind {
            Primitive::Boolean | Primitive::Date | Primitive::String | Primitive::Binary => false,
            Primitive::Time | Primitive::Timestamp { .. } => {
                text.split_once(['.', ',']).is_some_and(|(_, fraction)| {
                    fraction.bytes().take_while(u8::is_ascii_digit).skip(6).any(|digit| digit != b'0')
                })
            }
            _ => {
                matches!(text.trim_start_matches(['"', '-']).as_bytes(), [b'+', ..] | [b'0', b'0'..=b'9', ..])
            }
        }
    }
}

fn double(text: &str) -> Option<f64> {
    match text {
        "NaN" | "Infinity" | "-Infinity" => text.parse().ok(),
        _ => text.parse().map_or_else(|_| json::double(text), exact_double),
    }
}

/// The double with the same value, if the digits from the first to the last 1 fit into its mantissa.
pub(crate) fn exact_double(value: i64) -> Option<f64> {
    let magnitude = value.unsigned_abs();
    let zeros = magnitude.leading_zeros() + magnitude.trailing_zeros();
    (zeros >= u64::BITS - f64::MANTISSA_DIGITS).then_some(value as f64)
}
