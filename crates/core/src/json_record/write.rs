//! Writes records as JSON objects.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::IgnoredAny;

use super::{Encoding, write_compact};
use crate::id::PartitionIndex;
use crate::limits;
use crate::offset::Offset;
use crate::record::Header;
use crate::time::Timestamp;
use crate::topic::TopicName;

/// A stored record to write as a JSON object.
#[derive(Debug, Clone, Copy)]
pub struct StoredRecord<'a> {
    /// The topic name, if it is written.
    pub topic: Option<&'a TopicName>,
    /// The partition, if it is written.
    pub partition: Option<PartitionIndex>,
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    /// The value, or none for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers in order.
    pub headers: &'a [Header],
}

impl StoredRecord<'_> {
    /// The size of key, value and headers.
    pub fn bytes(&self) -> usize {
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = self.headers.iter().map(|header| header.key.len() + length(header.value.as_deref()));
        length(self.key) + length(self.value) + headers.sum::<usize>()
    }

    /// Appends the record to `out` as one JSON object without line breaks.
    pub fn write(&self, out: &mut Vec<u8>, encoding: Encoding) {
        self.write_with(out, encoding, None);
    }

    /// As [`write`](Self::write) with [`Encoding::Json`], for a value that a registered schema has decoded to `json`.
    pub fn write_decoded(&self, out: &mut Vec<u8>, schema_id: u32, json: &str) {
        // The value `null` differs from a tombstone.
        let value =
            if json.trim_ascii() == "null" { Representation::Other } else { Representation::Json(json) };
        self.write_with(out, Encoding::Json, Some((schema_id, value)));
    }

    fn write_with(&self, out: &mut Vec<u8>, encoding: Encoding, decoded: Option<(u32, Representation<'_>)>) {
        let is_large = self.bytes() > limits::BATCH_BYTES_MAX;
        out.push(b'{');
        if let Some(topic) = self.topic {
            out.extend_from_slice(b"\"topic\":");
            write_string(out, topic.as_str());
            out.push(b',');
        }
        if let Some(partition) = self.partition {
            out.extend_from_slice(format!("\"partition\":{partition},").as_bytes());
        }
        out.extend_from_slice(
            format!("\"offset\":{},\"timestamp\":{},", self.offset, self.timestamp).as_bytes(),
        );
        write_field(out, "key", self.key, Representation::of(self.key, encoding, is_large));
        out.push(b',');
        let value = match (decoded, encoding) {
            (Some((schema_id, value)), _) => {
                out.extend_from_slice(format!("\"schema_id\":{schema_id},").as_bytes());
                value
            }
            (None, Encoding::Json) => self.value.map_or(Representation::Null, Representation::of_json),
            (None, Encoding::Text | Encoding::Base64) => Representation::of(self.value, encoding, is_large),
        };
        write_field(out, "value", self.value, value);
        out.extend_from_slice(b",\"headers\":[");
        for (index, header) in self.headers.iter().enumerate() {
            out.extend_from_slice(if index == 0 { b"[" } else { b",[" });
            write_header_text(out, Some(&header.key), Encoding::Text, is_large);
            out.push(b',');
            write_header_text(out, header.value.as_deref(), encoding, is_large);
            out.push(b']');
        }
        out.extend_from_slice(b"]}");
    }
}

/// How a key or value is written.
#[derive(Clone, Copy)]
enum Representation<'a> {
    Null,
    String(&'a str),
    /// Written without white space. Line breaks between tokens would break NDJSON and server-sent events.
    Json(&'a str),
    Base64,
    /// Does not fit the encoding.
    Other,
}

impl<'a> Representation<'a> {
    fn of(bytes: Option<&'a [u8]>, encoding: Encoding, is_large_record: bool) -> Self {
        match (bytes, encoding) {
            (None, _) => Self::Null,
            (Some(_), Encoding::Base64) => Self::Base64,
            (Some(bytes), _) if is_large_record && escaped_bytes(bytes) > bytes.len() / 3 => Self::Other,
            (Some(bytes), Encoding::Text | Encoding::Json) => {
                std::str::from_utf8(bytes).map_or(Self::Other, Self::String)
            }
        }
    }

    fn of_json(value: &'a [u8]) -> Self {
        let text = std::str::from_utf8(value).ok();
        let Some(json) = text.filter(|text| serde_json::from_str::<IgnoredAny>(text).is_ok()) else {
            return Self::Other;
        };
        // The value `null` differs from a tombstone.
        if json.trim_ascii() == "null" { Self::Other } else { Self::Json(json) }
    }
}

/// The bytes that escape sequences add to text in a JSON string.
fn escaped_bytes(text: &[u8]) -> usize {
    let added = |byte: &u8| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 1,
        0..0x20 => 5,
        _ => 0,
    };
    text.iter().map(added).sum()
}

fn write_field(out: &mut Vec<u8>, name: &str, bytes: Option<&[u8]>, representation: Representation<'_>) {
    let suffix = if matches!(representation, Representation::Other) { "_base64" } else { "" };
    out.extend_from_slice(format!("\"{name}{suffix}\":").as_bytes());
    match representation {
        Representation::Null => out.extend_from_slice(b"null"),
        Representation::String(text) => write_string(out, text),
        Representation::Json(json) => write_compact(out, json),
        Representation::Base64 | Representation::Other => write_base64(out, bytes.unwrap_or_default()),
    }
}

fn write_header_text(out: &mut Vec<u8>, bytes: Option<&[u8]>, encoding: Encoding, is_large_record: bool) {
    match Representation::of(bytes, encoding, is_large_record) {
        Representation::Null => out.extend_from_slice(b"null"),
        Representation::String(text) => write_string(out, text),
        Representation::Base64 => write_base64(out, bytes.unwrap_or_default()),
        Representation::Json(_) | Representation::Other => {
            out.extend_from_slice(b"{\"base64\":");
            write_base64(out, bytes.unwrap_or_default());
            out.push(b'}');
        }
    }
}

fn write_string(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("a string can always be written to memory");
}

fn write_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    // A multiple of three bytes is encoded without padding.
    for chunk in bytes.chunks(3 * 16 * 1024) {
        out.extend_from_slice(STANDARD.encode(chunk).as_bytes());
    }
    out.push(b'"');
}
