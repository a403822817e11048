//! Changes of a schema's JSON.

use serde_json::{Map, Value};

use crate::error::SchemaError;
use crate::json;
use crate::limits::{DEFINITIONS_MAX, NAME_BYTES_MAX};

pub(super) const HIDDEN_DEFAULT: &str = "carnax.default";
pub(super) const HIDDEN_ALIASES: &str = "carnax.aliases";
pub(super) const HIDDEN_CONNECT_NAME: &str = "carnax.connect.name";
pub(super) const HIDDEN_CONNECT_PARAMETERS: &str = "carnax.connect.parameters";
const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// Sorts keys, qualifies names, and writes `{"type": "int"}` as `"int"`. Unlike Avro's canonical form, it keeps defaults and
/// documentation: a change of these is a new version.
pub(super) fn canonical(text: &str) -> Result<String, SchemaError> {
    let mut schema = json::parse_schema(text)?;
    qualify(&mut schema, "");
    Ok(schema.to_string())
}

/// Checks the limits, and turns defaults and aliases into attributes that the library ignores. It would expand defaults without a limit,
/// and copy a type for each of its aliases.
pub(super) fn prepare(schema: &mut Value, types: &mut usize) -> Result<(), SchemaError> {
    *types += 1;
    SchemaError::check_limit(*types, DEFINITIONS_MAX, "types")?;
    if let Value::Object(object) = schema {
        let name_bytes =
            string(object, "namespace").unwrap_or("").len() + string(object, "name").unwrap_or("").len();
        SchemaError::check_limit(name_bytes, NAME_BYTES_MAX, "bytes in a name")?;
        rename(object, "aliases", HIDDEN_ALIASES);
        for field in fields(object) {
            let name = field.get("type").and_then(connect_name).cloned();
            field.insert(HIDDEN_CONNECT_NAME.into(), name.unwrap_or_default());
            let parameters = field.get("type").and_then(connect_parameters).cloned();
            field.insert(HIDDEN_CONNECT_PARAMETERS.into(), parameters.unwrap_or_default());
        }
        if string(object, "type") == Some("error") && object.contains_key("fields") {
            object.insert("type".into(), "record".into());
        }
        fields(object).for_each(|field| rename(field, "default", HIDDEN_DEFAULT));
    }
    children(schema).into_iter().try_for_each(|child| prepare(child, types))
}

/// Connect's name for the values or items of a field. The library drops the attributes of primitive types.
fn connect_name(schema: &Value) -> Option<&Value> {
    match schema {
        Value::Array(branches) => branches.iter().find_map(connect_name),
        _ => schema.get("items").or(schema.get("values")).map_or(schema.get("connect.name"), connect_name),
    }
}

fn connect_parameters(schema: &Value) -> Option<&Value> {
    match schema {
        Value::Array(branches) => branches.iter().find_map(connect_parameters),
        _ => schema.get("connect.parameters"),
    }
}

fn qualify(schema: &mut Value, enclosing: &str) {
    let mut namespace = enclosing.to_owned();
    match schema {
        Value::String(name)
            if !PRIMITIVES.contains(&name.as_str()) && !name.contains('.') && !enclosing.is_empty() =>
        {
            *name = format!("{enclosing}.{name}");
        }
        Value::Object(object) if object.len() == 1 => {
            *schema = object.remove("type").unwrap_or_default();
            return qualify(schema, enclosing);
        }
        Value::Object(object)
            if matches!(string(object, "type"), Some("record" | "error" | "enum" | "fixed")) =>
        {
            let name = string(object, "name").unwrap_or("").to_owned();
            let declared = string(object, "namespace").unwrap_or(enclosing).to_owned();
            let (prefix, name) = name.rsplit_once('.').unwrap_or((&declared, &name));
            prefix.clone_into(&mut namespace);
            object.insert("name".into(), name.into());
            object.remove("namespace");
            if prefix != enclosing {
                object.insert("namespace".into(), prefix.into());
            }
        }
        _ => {}
    }
    children(schema).into_iter().for_each(|child| qualify(child, &namespace));
}

fn children(schema: &mut Value) -> Vec<&mut Value> {
    match schema {
        Value::Array(branches) => branches.iter_mut().collect(),
        Value::Object(object) => match string(object, "type") {
            Some("record" | "error") => fields(object).filter_map(|field| field.get_mut("type")).collect(),
            Some("array") => object.get_mut("items").into_iter().collect(),
            Some("map") => object.get_mut("values").into_iter().collect(),
            Some(_) => Vec::new(),
            None => object.get_mut("type").into_iter().collect(),
        },
        _ => Vec::new(),
    }
}

fn fields(record: &mut Map<String, Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    record
        .get_mut("fields")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
}

fn string<'a>(object: &'a Map<String, Value>, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str()
}

fn rename(object: &mut Map<String, Value>, from: &str, to: &str) {
    match object.remove(from) {
        Some(value) => object.insert(to.into(), value),
        None => object.remove(to),
    };
}
