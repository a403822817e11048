//! The type of a message.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::builtin::WellKnown;
use crate::budget::Expansion;
use crate::model::{Field, Type};

pub(super) fn of(message: &MessageDescriptor, fields_max: usize) -> Type {
    of_message(message, &mut Expansion::new(fields_max))
}

fn of_message(message: &MessageDescriptor, expansion: &mut Expansion<String>) -> Type {
    match WellKnown::of(message) {
        Some(WellKnown::Timestamp) => Type::Timestamp { utc: true },
        Some(WellKnown::Decimal) => Type::String,
        Some(WellKnown::Json) => Type::Json,
        Some(WellKnown::Wrapper) => {
            message.get_field_by_name("value").map_or(Type::Json, |field| of_field(&field, expansion))
        }
        None => expansion.nest(message.full_name().to_owned(), message.fields().len(), |inner| {
            let expand =
                |field: FieldDescriptor| Field { name: field.name().into(), kind: of_field(&field, inner) };
            Type::Struct(message.fields().map(expand).collect())
        }),
    }
}

fn of_field(field: &FieldDescriptor, expansion: &mut Expansion<String>) -> Type {
    let key = field.full_name().to_owned();
    match field.kind() {
        Kind::Message(entry) if field.is_map() => expansion
            .nest(key, 1, |inner| Type::Map(of_kind(&entry.map_entry_value_field().kind(), inner).into())),
        kind if field.is_list() => expansion.nest(key, 1, |inner| Type::List(of_kind(&kind, inner).into())),
        kind => of_kind(&kind, expansion),
    }
}

fn of_kind(kind: &Kind, expansion: &mut Expansion<String>) -> Type {
    match kind {
        Kind::Bool => Type::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Type::Int,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => Type::Long,
        Kind::Uint64 | Kind::Fixed64 => Type::Decimal { precision: 20, scale: 0 },
        Kind::Float => Type::Float,
        Kind::Double => Type::Double,
        Kind::String | Kind::Enum(_) => Type::String,
        Kind::Bytes => Type::Bytes,
        Kind::Message(message) => of_message(message, expansion),
    }
}
