//! From Protobuf's binary encoding to a value. What the value lacks is reported as an [omission](super::omission).

use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, Value as Dynamic};

use super::builtin::WellKnown;
use super::omission::OmissionFinder;
use crate::budget::{Budget, VALUE_BYTES};
use crate::calendar::SECOND_NANOS;
use crate::decimal;
use crate::error::ValueError;
use crate::limits::DECIMAL_DIGITS_MAX;
use crate::model::Value;

/// What a nested message costs. The library allocates a tree for each.
pub(super) const MESSAGE_BYTES: usize = 256;

/// Returns the value, and its first omission.
pub(super) fn decode(
    descriptor: &MessageDescriptor,
    bytes: &[u8],
) -> Result<(Value, Option<String>), ValueError> {
    let omission = measure(Some(descriptor), &mut &*bytes, &mut Budget::new(bytes.len()), 1)?;
    let decoded = DynamicMessage::decode(descriptor.clone(), bytes).map_err(ValueError::invalid)?;
    Ok((message(&decoded, &mut Budget::new(bytes.len()), 0)?, omission))
}

/// Checks the limits before the library allocates anything, and returns the first omission.
fn measure(
    message: Option<&MessageDescriptor>,
    input: &mut &[u8],
    budget: &mut Budget,
    depth: usize,
) -> Result<Option<String>, ValueError> {
    budget.spend(MESSAGE_BYTES)?;
    let mut finder = OmissionFinder::new(message);
    while !input.is_empty() {
        budget.enter(depth)?;
        let (number, wire_type) = decode_key(input).map_err(ValueError::invalid)?;
        let field = message.and_then(|message| message.get_field(number));
        // Setting a field of a oneof clears each of the others.
        budget.spend(
            field.as_ref().and_then(|field| field.containing_oneof()).map_or(0, |oneof| oneof.fields().len()),
        )?;
        let kind = field.as_ref().map(|field| field.kind());
        let kind = kind.or_else(|| Some(message?.get_extension(number)?.kind()));

        let mut content = *input;
        let mut nested = None;
        match wire_type {
            WireType::Varint => {
                decode_varint(input).map_err(ValueError::invalid)?;
                content = &content[..content.len() - input.len()];
            }
            WireType::ThirtyTwoBit => content = take(input, 4)?,
            WireType::SixtyFourBit => content = take(input, 8)?,
            WireType::StartGroup => {
                nested = measure(kind.as_ref().and_then(Kind::as_message), input, budget, depth + 1)?;
            }
            WireType::EndGroup => break,
            WireType::LengthDelimited => {
                let size = decode_varint(input).map_err(ValueError::invalid)?;
                content = take(input, size)?;
                match kind {
                    Some(Kind::Message(inner)) => {
                        nested = measure(Some(&inner), &mut &*content, budget, depth + 1)?;
                    }
                    Some(kind) => budget.spend(packed_items(&kind, content) * VALUE_BYTES)?,
                    None => {}
                }
            }
        }
        finder.add(number, field.as_ref(), content, nested);
    }
    Ok(finder.finish())
}

fn take<'a>(input: &mut &'a [u8], size: u64) -> Result<&'a [u8], ValueError> {
    let bytes = usize::try_from(size).ok().and_then(|size| input.split_off(..size));
    bytes.ok_or_else(|| ValueError::invalid("unexpected end of the value"))
}

fn packed_items(kind: &Kind, bytes: &[u8]) -> usize {
    match kind.wire_type() {
        WireType::Varint => bytes.iter().filter(|byte| **byte < 0x80).count(),
        WireType::ThirtyTwoBit => bytes.len() / 4,
        WireType::SixtyFourBit => bytes.len() / 8,
        _ => 0,
    }
}

fn message(message: &DynamicMessage, budget: &mut Budget, depth: usize) -> Result<Value, ValueError> {
    let descriptor = message.descriptor();
    let well_known = WellKnown::of(&descriptor);
    let depth = depth + usize::from(well_known.is_none());
    let mut fields = Vec::new();
    for field in descriptor.fields() {
        if !field.supports_presence() || message.has_field(&field) {
            budget.spend(field.name().len())?;
            let value = value(&message.get_field(&field), &field.kind(), budget, depth);
            fields.push((field.name().into(), value.map_err(|error| error.at(field.name()))?));
        } else if field.is_required() {
            return Err(ValueError::invalid("missing required field").at(field.name()));
        } else {
            budget.spend(1)?;
        }
    }
    Ok(match (well_known, fields.as_slice()) {
        (None, _) => Value::Struct(fields),
        (Some(WellKnown::Timestamp), [(_, Value::Long(seconds)), (_, Value::Int(nanos))]) => {
            Value::Timestamp { nanos: i128::from(*seconds) * SECOND_NANOS + i128::from(*nanos), utc: true }
        }
        (Some(WellKnown::Decimal), [(_, Value::Bytes(bytes)), _, (_, Value::Int(scale))]) => string(
            decimal::format(decimal::from_bytes(bytes, DECIMAL_DIGITS_MAX)?, i64::from(*scale)),
            budget,
        )?,
        (Some(WellKnown::Json), _) if message.has_field_by_name("null_value") => Value::Null,
        (Some(_), _) => fields.pop().map_or(Value::Null, |(_, value)| value),
    })
}

fn value(dynamic: &Dynamic, kind: &Kind, budget: &mut Budget, depth: usize) -> Result<Value, ValueError> {
    budget.enter(depth)?;
    Ok(match dynamic {
        Dynamic::Bool(value) => Value::Boolean(*value),
        Dynamic::I32(number) => Value::Int(*number),
        Dynamic::I64(number) => Value::Long(*number),
        Dynamic::U32(number) => Value::Long(i64::from(*number)),
        Dynamic::U64(number) => Value::Unsigned(*number),
        Dynamic::F32(number) => Value::Float(*number),
        Dynamic::F64(number) => Value::Double(*number),
        Dynamic::String(text) => string(text.clone(), budget)?,
        Dynamic::Bytes(bytes) => budget.spend(bytes.len()).map(|()| Value::Bytes(bytes.to_vec()))?,
        Dynamic::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|values| values.get_value(*number));
            string(known.map_or_else(|| number.to_string(), |value| value.name().to_owned()), budget)?
        }
        Dynamic::Message(nested) => message(nested, budget, depth)?,
        Dynamic::List(items) => {
            let convert =
                |(index, item)| value(item, kind, budget, depth + 1).map_err(|error| error.at(index));
            Value::List(items.iter().enumerate().map(convert).collect::<Result<_, _>>()?)
        }
        Dynamic::Map(map) => {
            let kind = kind.as_message().expect("a map has entries").map_entry_value_field().kind();
            let mut sorted: Vec<_> = map.iter().collect();
            sorted.sort_by_key(|(key, _)| *key);
            let mut entries = Vec::new();
            for (key, item) in sorted {
                let key = match key {
                    MapKey::String(text) => text.clone(),
                    other => Dynamic::from(other.clone()).to_string(),
                };
                let item = value(item, &kind, budget, depth + 1).map_err(|error| error.at(&key))?;
                entries.push((key, item));
            }
            Value::Map(entries)
        }
    })
}

fn string(text: String, budget: &mut Budget) -> Result<Value, ValueError> {
    budget.spend(text.len())?;
    Ok(Value::String(text))
}
