//! The type that a JSON Schema declares, and JSON as a value of that type.

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::time::Syntax;
use serde_json::value::RawValue;

use super::graph::{ALL, ARRAY, BOOLEAN, FRACTION, INTEGER, NULL, NUMBER, OBJECT, STRING, Subschema};
use crate::budget::{Budget, Expansion, VALUE_BYTES};
use crate::error::ValueError;
use crate::json::{self, Json, Name};
use crate::limits::TYPE_FIELDS_MAX;
use crate::model::{Field, Type, Value};
use crate::{calendar, decimal};

/// The subschemas that are combined into one type.
const PARTS_MAX: usize = 64;

pub(super) fn kind(root: Subschema<'_>) -> Type {
    expand(root, &mut Expansion::new(TYPE_FIELDS_MAX))
}

pub(crate) fn decode(kind: &Type, json: &RawValue) -> Result<Value, ValueError> {
    let budget = &mut Budget::new(json.get().len());
    match kind {
        // The members of a root without a type can still become columns.
        Type::Json => value(&Type::Struct(Vec::new()), json, budget),
        _ => value(kind, json, budget),
    }
}

fn expand(schema: Subschema<'_>, expansion: &mut Expansion<usize>) -> Type {
    let parts = parts(schema);
    let with = |keyword| parts.iter().find(|part| part.has(keyword));
    let has_format = |format| parts.iter().any(|part| part.format == format);
    let types = parts.iter().fold(ALL, |types, part| types & part.types);
    if let Some(object) = with("properties").filter(|_| types == ALL || types & !NULL == OBJECT) {
        return expansion.nest(object.id, parts.iter().map(|part| part.properties.len()).sum(), |inner| {
            let mut seen = BTreeSet::new();
            let properties =
                parts.iter().flat_map(|part| part.named("properties")).filter(|(name, _)| seen.insert(*name));
            Type::Struct(properties.map(|(name, child)| Field::new(name, expand(child, inner))).collect())
        });
    }
    match types & !NULL {
        BOOLEAN => Type::Boolean,
        INTEGER => Type::Long,
        NUMBER | FRACTION => Type::Double,
        STRING if has_format("date-time") => Type::Timestamp { utc: true },
        STRING if has_format("date") => Type::Date,
        STRING => Type::String,
        ARRAY if with("prefixItems").is_none() => with("items").map_or(Type::Json, |array| {
            expansion.nest(array.id, 1, |inner| Type::List(expand(array.one("items"), inner).into()))
        }),
        OBJECT if with("patternProperties").is_none() => {
            match with("additionalProperties").map(|map| map.one("additionalProperties")) {
                Some(values) if values.types != 0 && !values.allows_everything() => {
                    expansion.nest(schema.id, 1, |inner| Type::Map(expand(values, inner).into()))
                }
                _ => Type::Json,
            }
        }
        _ => Type::Json,
    }
}

/// The subschemas that every value except null matches.
fn parts(schema: Subschema<'_>) -> Vec<Subschema<'_>> {
    let (mut parts, mut next) = (vec![schema], 0);
    while let Some(&part) = parts.get(next) {
        let optional = ["anyOf", "oneOf"]
            .into_iter()
            .filter(|keyword| part.all(keyword).len() <= 2)
            .filter_map(|keyword| {
                let mut others = part.all(keyword).filter(|branch| branch.types != NULL);
                others.next().filter(|_| others.next().is_none())
            });
        parts.extend(part.parts().chain(optional).take(PARTS_MAX - parts.len()));
        next += 1;
    }
    parts
}

fn value(kind: &Type, raw: &RawValue, budget: &mut Budget) -> Result<Value, ValueError> {
    budget.spend(VALUE_BYTES)?;
    match kind {
        Type::Logical { stored, .. } => return value(stored, raw, budget),
        Type::Struct(fields) if raw.get().starts_with('{') => return object(fields, raw, budget),
        _ => {}
    }

    let json = Json::open(raw)?;
    let declared = match (kind, &json) {
        (Type::Int, _) => json.integer().map(Value::Int),
        (Type::Float, _) => json.float().map(Value::Float),
        (Type::Bytes, _) => json.base64().map(Value::Bytes),
        (Type::Long, Json::Number(text)) => decimal::parse_integer(text).map(Value::Long),
        (Type::Double, Json::Number(text)) => double(text),
        (Type::Date, Json::String(text)) => {
            calendar::parse_date(text).and_then(|days| days.try_into().ok()).map(Value::Date)
        }
        (&Type::Timestamp { utc }, Json::String(text)) => {
            let has_offset = matches!(text.as_bytes(), [.., b'+' | b'-', _, _, b':', _, _]);
            Syntax::Complete.timestamp(text).map(|nanos| {
                if utc && has_offset {
                    Value::ZonedTime(text.clone())
                } else {
                    Value::Timestamp { nanos, utc }
                }
            })
        }
        (Type::List(kind), Json::Array(items)) => {
            Some(Value::List(items.iter().map(|raw| value(kind, raw, budget)).collect::<Result<_, _>>()?))
        }
        (Type::Map(kind), Json::Object(members)) => {
            let entries = members.iter().map(|(key, raw)| Ok((key.clone(), value(kind, raw, budget)?)));
            Some(Value::Map(entries.collect::<Result<_, ValueError>>()?))
        }
        _ => None,
    };
    Ok(declared.or_else(|| scalar(json)).unwrap_or_else(|| Value::Json(json::compact(raw.get()))))
}

fn object(fields: &[Field], raw: &RawValue, budget: &mut Budget) -> Result<Value, ValueError> {
    let members = json::members(raw)?;
    let names = members.iter().map(|(Name(name), _)| &**name);
    // The names of the schema are unique.
    if !names.clone().eq(fields.iter().map(|field| &*field.name)) {
        json::check_unique(names)?;
    }

    let mut values = Vec::with_capacity(members.len());
    let mut by_name = BTreeMap::new();
    for (position, (Name(name), raw)) in members.iter().enumerate() {
        // Members usually have the order of the schema, and need no index.
        let in_order = fields.get(position).filter(|field| *field.name == **name);
        if in_order.is_none() && by_name.is_empty() {
            budget.spend(fields.len())?;
            by_name = fields.iter().map(|field| (&*field.name, field)).collect();
        }
        values.push(match in_order.or_else(|| by_name.get(&**name).copied()) {
            Some(field) => (field.name.clone(), value(&field.kind, raw, budget)?),
            None => ((**name).into(), value(&Type::Json, raw, budget)?),
        });
    }
    Ok(Value::Struct(values))
}

/// Returns `None` for a number that a double would alter. Programs print a double with at most 17 significant digits.
fn double(text: &str) -> Option<Value> {
    let number: f64 = text.parse().ok()?;
    let mantissa = text.split(['e', 'E']).next()?;
    let digits = mantissa.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count();
    let is_rounded_integer = digits > 15 && !text.contains(['.', 'e', 'E']) && number.to_string() != text;
    let is_in_range = number.is_finite() && (number != 0.0 || digits == 0);
    (digits <= 17 && is_in_range && !is_rounded_integer).then_some(Value::Double(number))
}

fn scalar(json: Json<'_>) -> Option<Value> {
    match json {
        Json::Null => Some(Value::Null),
        Json::Boolean(value) => Some(Value::Boolean(value)),
        Json::Number(text) if text.contains(['.', 'e', 'E']) => double(text),
        Json::Number(text) => text.parse().ok().map(Value::Long),
        Json::String(text) => Some(Value::String(text)),
        Json::Array(_) | Json::Object(_) => None,
    }
}
