//! Options as source text. The library's text format is not used for messages, because it writes maps in random order.

use prost_reflect::{DynamicMessage, Kind, Value};

/// Returns `name = value` for each option, ordered by number.
pub(super) fn assignments(options: &DynamicMessage) -> Vec<String> {
    entries(options, ['(', ')'], " = ")
}

pub(super) fn quote(text: &str) -> String {
    Value::String(text.to_owned()).to_string()
}

fn literal(value: &Value, kind: &Kind) -> String {
    match (value, kind) {
        (Value::Message(message), _) => format!("{{ {} }}", entries(message, ['[', ']'], ": ").join(", ")),
        (Value::EnumNumber(number), Kind::Enum(values)) => {
            values.get_value(*number).map_or_else(|| number.to_string(), |value| value.name().to_owned())
        }
        (Value::F32(number), _) => format!("{number:?}").to_lowercase(),
        (Value::F64(number), _) => format!("{number:?}").to_lowercase(),
        _ => value.to_string(),
    }
}

fn entries(message: &DynamicMessage, [open, close]: [char; 2], separator: &str) -> Vec<String> {
    let fields = message.fields().map(|(field, value)| (field.name().to_owned(), field.kind(), value));
    let extensions = message
        .extensions()
        .map(|(field, value)| (format!("{open}{}{close}", field.full_name()), field.kind(), value));
    let mut entries = Vec::new();
    for (name, kind, value) in fields.chain(extensions) {
        entries.extend(literals(value, &kind).iter().map(|literal| format!("{name}{separator}{literal}")));
    }
    entries
}

fn literals(value: &Value, kind: &Kind) -> Vec<String> {
    match (value, kind) {
        (Value::List(items), _) => items.iter().map(|item| literal(item, kind)).collect(),
        (Value::Map(map), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            let mut entries: Vec<_> = map
                .iter()
                .map(|(key, value)| {
                    format!("{{ key: {}, value: {} }}", Value::from(key.clone()), literal(value, &kind))
                })
                .collect();
            entries.sort();
            entries
        }
        _ => vec![literal(value, kind)],
    }
}
