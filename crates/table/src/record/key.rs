//! When two keys are the same. Tables compare the [`identity`] of keys, and erasures its normal form, so an erasure takes
//! all records that a table counts as one key.

use std::collections::{BTreeMap, BTreeSet};

use carnax_schema::limits::DEPTH_MAX;
use carnax_schema::{Decoded, Format, Frame, Meaning, Schema, SchemaId, Type, Value, unwrap_extended_json};
use serde_json::value::RawValue;

use super::{Unwrapper, root_fields};
use crate::numeral::Numeral;

/// An integer with more final zeros keeps an exponent.
const ZEROS_MAX: usize = 40;
/// What Debezium adds to the keys of source tables that share a topic.
const ROUTER_FIELD: &str = "__dbz__physicalTableIdentifier";

/// What a key stands for, as JSON in a normal form: without spaces, with sorted fields, and with one spelling for each
/// string and number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyValue {
    /// With the meaning of logical types: a decimal is a number, and a day is a text.
    pub identity: String,
    /// As the key has stored it, which `carnax consume` shows.
    pub stored: String,
    /// Further forms in which a user may give it.
    pub aliases: Vec<String>,
}

/// Why a key that names a schema has no value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Undecodable {
    #[error("schema of the key not found: id {0}")]
    UnknownId(u32),
    #[error("schema of the key not found: GUID {0:032x}")]
    UnknownGuid(u128),
    // The error of the decoder could quote the key.
    #[error("key does not match its schema")]
    Mismatch,
}

impl KeyValue {
    /// Reads a key without a schema id. `None` unless it is a JSON object, array or string: the texts `1e3` and `1000` are
    /// different keys.
    pub fn of_plain(key: &[u8], unwrapper: &Unwrapper) -> Option<Self> {
        let json = quoted_or_nested(key)?;
        let Some(payload) = connect_payload(json) else { return Some(Self::untyped(json)) };
        let stored = normal(payload, 0);
        let decoded = unwrapper.payload(json.get().as_bytes()).and_then(Result::ok);
        let identity = decoded.as_ref().map_or_else(|| stored.clone(), |key| normal_text(&identity(key)));
        Some(Self {
            aliases: decoded.map(|key| aliases(&key, &identity)).unwrap_or_default(),
            identity,
            stored,
        })
    }

    /// Reads a key with a schema id. JSON needs no schema.
    ///
    /// # Errors
    ///
    /// If any other key has no schema, or does not match it.
    pub fn of_frame(frame: &Frame<'_>, schema: Option<&Schema>) -> Result<Self, Undecodable> {
        // A value that lacks a part of its key could be that of another key.
        let decoded =
            schema.and_then(|schema| schema.decode(frame).ok()).filter(|key| key.omission.is_none());
        // Binary keys can look like a number.
        let json = match schema.map(Schema::format) {
            Some(Format::Json) => parse(frame.body()),
            Some(_) if decoded.is_some() => None,
            _ => quoted_or_nested(frame.body()),
        };
        match (decoded, json, frame.id) {
            (Some(key), json, _) => {
                let identity = normal_text(&identity(&key));
                let stored = json.map_or_else(|| normal_text(&key.value.to_json()), |json| normal(json, 0));
                Ok(Self { aliases: aliases(&key, &identity), identity, stored })
            }
            (None, Some(json), _) => Ok(Self::untyped(json)),
            _ if schema.is_some() => Err(Undecodable::Mismatch),
            (.., SchemaId::Id(id)) => Err(Undecodable::UnknownId(id)),
            (.., SchemaId::Guid(guid)) => Err(Undecodable::UnknownGuid(u128::from_be_bytes(guid))),
        }
    }

    /// The identities that a user may mean by a text: a string without its quotes, and the value of JSON.
    pub fn readings(text: &str) -> Vec<String> {
        let json = Self::of_plain(text.as_bytes(), &Unwrapper::default()).map(|key| key.identity);
        let json = json.or_else(|| Some(normal(parse(text.as_bytes())?, 0)));
        let mut readings = Vec::from_iter(json.into_iter().chain([quote(text)]));
        // Databases write UUIDs in lower case, but accept both.
        let lower = |part: &str| if is_uuid(part) { part.to_ascii_lowercase() } else { part.to_owned() };
        let folded = Vec::from_iter(readings[0].split('"').map(lower)).join("\"");
        if folded != readings[0] {
            readings.push(folded);
        }
        readings
    }

    fn untyped(json: &RawValue) -> Self {
        let stored = normal(json, 0);
        Self { identity: stored.clone(), stored, aliases: Vec::new() }
    }
}

/// JSON with sorted fields, in which a decimal is a number without final zeros. Key indexes store its hash, so it must
/// never change.
pub(super) fn identity(key: &Decoded) -> String {
    let Value::Struct(values) = &key.value else { return key.value.to_json() };
    let mut parts = BTreeMap::from_iter(values.iter().cloned());
    for field in root_fields(&key.kind).iter() {
        let Some(value) = parts.get_mut(&field.name) else { continue };
        if let Type::Logical { meaning, .. } = field.kind
            && let Some(interpreted) = meaning.interpret(value)
        {
            *value = interpreted;
        }
        if let Type::Decimal { .. }
        | Type::Logical { meaning: Meaning::Decimal { .. } | Meaning::VariableDecimal, .. } = field.kind
        {
            let json = value.to_json();
            let text = json.trim_matches('"');
            let text =
                if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text };
            *value = Value::Json(text.to_owned());
        }
    }
    Value::Struct(parts.into_iter().collect()).to_json()
}

/// The forms in which a table shows a key: with its decimals as numbers or as text. One of Debezium also lacks the field of
/// the router, and can be the bare value of its only column.
fn aliases(key: &Decoded, identity: &str) -> Vec<String> {
    let Some(members) = parse(identity.as_bytes()).and_then(members) else { return Vec::new() };
    let is_debezium = key.name.rsplit('.').next() == Some("Key");
    let (fields, mut aliases) = (root_fields(&key.kind), Vec::new());
    let decimals = fields.iter().filter(|field| {
        let kind = if let Type::Logical { meaning, .. } = field.kind { &meaning.kind() } else { &field.kind };
        matches!(kind, Type::Decimal { .. } | Type::VariableDecimal)
    });
    let decimals = BTreeSet::from_iter(decimals.map(|field| &*field.name));
    for is_quoted in [false, true].into_iter().take(1 + usize::from(!decimals.is_empty())) {
        let value = |name: &str, json: &RawValue| {
            let number =
                decimals.contains(name).then(|| Numeral::parse(json.get().trim_matches('"'))).flatten();
            match number.and_then(|number| number.plain()) {
                Some(text) if is_quoted => quote(&text),
                Some(text) => normal_text(&text),
                None => json.get().to_owned(),
            }
        };
        let mut parts = Vec::from_iter(members.iter().map(|(name, json)| (name, value(name, json))));
        let object = |parts: &[(&String, String)]| {
            format!(
                "{{{}}}",
                Vec::from_iter(parts.iter().map(|(name, json)| format!("{}:{json}", quote(name)))).join(",")
            )
        };
        aliases.push(object(&parts));
        if is_debezium {
            parts.retain(|(name, _)| *name != ROUTER_FIELD);
            aliases.push(object(&parts));
            if let [(name, json)] = &parts[..] {
                aliases.push(json.clone());
                aliases.extend(document_ids(json).filter(|_| *name == "id").unwrap_or_default());
            }
        }
    }
    aliases.retain(|alias| alias != identity);
    aliases
}

/// MongoDB's connector writes the JSON of an id into a string, so its keys look like those of a text column. A number must
/// therefore have one spelling, and is never bare: the texts `1e3` and `1000` are different keys.
fn document_ids(json: &str) -> Option<Vec<String>> {
    let text: String = serde_json::from_str(json).ok()?;
    let (id, is_bare) = (normal(parse(text.as_bytes())?, 0), quoted_or_nested(text.as_bytes()).is_some());
    if !is_bare && id != text {
        return None;
    }
    let mut forms = vec![format!("{{\"id\":{}}}", quote(&id))];
    for value in unwrap_extended_json(&text).map(|(_, value)| value.to_json()).into_iter().chain([id]) {
        forms.extend(["id", "_id"].map(|name| format!("{{\"{name}\":{value}}}")));
        forms.extend(is_bare.then_some(value));
    }
    Some(forms)
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

fn parse(bytes: &[u8]) -> Option<&RawValue> {
    serde_json::from_slice(without_bom(bytes)).ok()
}

fn quoted_or_nested(bytes: &[u8]) -> Option<&RawValue> {
    without_bom(bytes).trim_ascii_start().first().filter(|first| b"{[\"".contains(first))?;
    parse(bytes)
}

fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

fn members(json: &RawValue) -> Option<BTreeMap<String, &RawValue>> {
    serde_json::from_str(json.get()).ok()
}

/// The payload of Connect's envelope, also if its schema is invalid.
fn connect_payload(json: &RawValue) -> Option<&RawValue> {
    let members = members(json).filter(|members| members.len() == 2)?;
    members.get("schema").filter(|schema| schema.get().starts_with(['{', 'n']))?;
    members.get("payload").copied()
}

fn normal_text(json: &str) -> String {
    parse(json.as_bytes()).map_or_else(|| json.to_owned(), |json| normal(json, 0))
}

/// Digests of the normal form are a stored format. A part that is too deep, or not valid Unicode, keeps its spelling.
fn normal(json: &RawValue, depth: usize) -> String {
    let text = json.get();
    let normal = match text.as_bytes().first() {
        Some(b'{') if depth < DEPTH_MAX => members(json).map(|members| {
            let members =
                members.iter().map(|(name, value)| format!("{}:{}", quote(name), normal(value, depth + 1)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(","))
        }),
        Some(b'[') if depth < DEPTH_MAX => serde_json::from_str::<Vec<&RawValue>>(text).ok().map(|items| {
            format!("[{}]", items.iter().map(|item| normal(item, depth + 1)).collect::<Vec<_>>().join(","))
        }),
        Some(b'"') => serde_json::from_str::<String>(text).ok().map(|text| quote(&text)),
        Some(b'-' | b'0'..=b'9') => normal_number(text),
        _ => None,
    };
    normal.unwrap_or_else(|| text.to_owned())
}

/// Keeps all digits, because rounding could make different keys equal.
fn normal_number(text: &str) -> Option<String> {
    let (sign, text) = text.split_at(usize::from(text.starts_with('-')));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_matches('0');
    if digits.is_empty() {
        return Some("0".to_owned());
    }
    let final_zeros = all.len() - all.trim_end_matches('0').len();
    let exponent = i128::from(exponent.parse::<i64>().ok()?) + final_zeros as i128 - fraction.len() as i128;
    Some(match usize::try_from(exponent) {
        Ok(zeros @ ..=ZEROS_MAX) => format!("{sign}{digits}{}", "0".repeat(zeros)),
        _ => format!("{sign}{digits}e{exponent}"),
    })
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
