//! The salted digests by which an erasure finds keys, so that the metadata nodes never see one. They are a stored format.

use carnax_rpc::EraseKeys;
use carnax_schema::{Format, Frame, SchemaId};
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::parsed::Registered;

/// Bytes before a key that names its schema by id, and by GUID.
const ID_PREFIX_BYTES: usize = 5;
const GUID_PREFIX_BYTES: usize = 17;
/// The start of a key that the JSON converter of Kafka Connect has written with its schema.
const CONNECT_START: &[u8] = br#"{"schema":"#;

/// What the digested bytes are. Equal bytes of different forms are different keys.
#[derive(Clone, Copy)]
enum Form {
    Bytes = 0,
    /// A header of the record names their schema.
    WithSchemaHeader = 1,
    /// JSON that had a schema, with sorted fields and without white space.
    Json = 2,
}

#[derive(Debug, Clone, Copy)]
pub struct Salt(pub u128);

/// Whether an erasure is for the key of a record or row.
pub fn is_erased(erasure: &EraseKeys, key: Option<&[u8]>, has_schema_header: bool) -> bool {
    let Some(key) = key else { return false };
    let has =
        |form, bytes: &[u8]| erasure.digests.binary_search(&Salt(erasure.salt).digest(form, bytes)).is_ok();
    has(if has_schema_header { Form::WithSchemaHeader } else { Form::Bytes }, key)
        || typed_json(key, has_schema_header)
            .and_then(|json| canonical(&json))
            .is_some_and(|json| has(Form::Json, &json))
}

impl Salt {
    /// For exactly these bytes.
    pub fn of_bytes(self, key: &[u8]) -> [u128; 2] {
        [Form::Bytes, Form::WithSchemaHeader].map(|form| self.digest(form, key))
    }

    /// For a text, and for the same JSON with a schema.
    pub fn of_text(self, key: &str) -> impl Iterator<Item = u128> {
        let json = serde_json::from_str(key).unwrap_or_else(|_| Value::from(key));
        let typed = canonical(&json).map(|json| self.digest(Form::Json, &json));
        typed.into_iter().chain([self.digest(Form::Bytes, key.as_bytes())])
    }

    /// For each way in which serializers write a key with a schema. A string needs no quotes.
    ///
    /// # Errors
    /// Why the key does not match the schema.
    pub fn of_encoded(self, key: &str, with: &Registered) -> Result<Vec<u128>, String> {
        let encode =
            |json: &str| with.schema.encode(with.id, json.as_bytes()).map_err(|error| error.to_string());
        let encoded =
            encode(key).or_else(|error| encode(&Value::from(key).to_string()).map_err(|_| error))?;
        let (by_id, body) = encoded.split_at(ID_PREFIX_BYTES);
        // A header takes the message index of Protobuf too, and KafkaJS omits it.
        let bare = &body[usize::from(with.schema.format() == Format::Protobuf)..];
        Ok(vec![
            self.digest(Form::Bytes, &encoded),
            self.digest(Form::Bytes, &[by_id, bare].concat()),
            self.digest(Form::Bytes, &[&[1][..], &with.guid.0.to_be_bytes(), body].concat()),
            self.digest(Form::WithSchemaHeader, bare),
        ])
    }

    fn digest(self, form: Form, bytes: &[u8]) -> u128 {
        let hash = Sha256::new()
            .chain_update(self.0.to_be_bytes())
            .chain_update([form as u8])
            .chain_update(bytes)
            .finalize();
        u128::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// The JSON of a key that has a schema.
fn typed_json(key: &[u8], has_schema_header: bool) -> Option<Value> {
    #[derive(Deserialize)]
    struct Connect {
        payload: Value,
    }

    let start = match Frame::parse(key, None).map(|frame| frame.id) {
        _ if has_schema_header => 0,
        Some(SchemaId::Id(_)) => ID_PREFIX_BYTES,
        Some(SchemaId::Guid(_)) => GUID_PREFIX_BYTES,
        None if key.starts_with(CONNECT_START) => {
            return Some(serde_json::from_slice::<Connect>(key).ok()?.payload);
        }
        None => return None,
    };
    // Binary keys can look like a number.
    key.get(start).filter(|first| b"{[\"".contains(first))?;
    serde_json::from_slice(&key[start..]).ok()
}

/// `None` if a number may have been rounded, which could make different keys equal.
fn canonical(json: &Value) -> Option<Vec<u8>> {
    fn is_exact(json: &Value) -> bool {
        match json {
            Value::Array(items) => items.iter().all(is_exact),
            Value::Object(fields) => fields.values().all(is_exact),
            _ => !json.is_f64(),
        }
    }
    is_exact(json).then(|| json.to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_with_a_schema_matches_in_any_order_but_never_after_rounding() {
        let matches = |text: &str, json: &str| {
            let stored = typed_json(&[b"\0\0\0\0\x01", json.as_bytes()].concat(), false).unwrap();
            canonical(&stored).is_some_and(|stored| {
                Salt(1).of_text(text).any(|it| it == Salt(1).digest(Form::Json, &stored))
            })
        };
        assert!(matches(r#"{"a":1,"b":{"c":"é","d":2}}"#, r#"{"b": {"d": 2, "c": "\u00e9"}, "a": 1}"#));
        assert!(!matches("[100000000000000000001]", "[100000000000000000002]"));
    }
}
