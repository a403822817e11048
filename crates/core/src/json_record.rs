//! Records as JSON objects, as appends and fetches over HTTP and the files of the command line contain them.
//!
//! ```json
//! {"offset":7,"timestamp":1797616042235,"key":"1041","value":"2 shirts","headers":[["source","web"]]}
//! ```
//!
//! Every record can be written in every [`Encoding`]. A key or value that does not fit is written as `key_base64` or
//! `value_base64`, and its plain field is left out, because `null` means that there is none. A header name or value
//! that is not UTF-8 is written as `{"base64":"…"}`. In a record above 8 MiB, the same applies to text with many control
//! characters, which would be six times as long.

mod parse;
mod write;

use serde::Deserialize;

pub use parse::{JsonRecord, ParsedRecord};
pub use write::StoredRecord;

/// How keys, values and headers are represented in JSON.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Encoding {
    /// UTF-8 strings.
    #[default]
    Text,
    /// Base64 strings, for any bytes.
    Base64,
    /// Any JSON for values; UTF-8 strings for keys and headers.
    Json,
}

impl Encoding {
    /// The name in query parameters.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Base64 => "base64",
            Self::Json => "json",
        }
    }
}

/// Appends JSON without the white space between its tokens. Numbers and the order of fields are unchanged.
fn write_compact(out: &mut Vec<u8>, json: &str) {
    out.reserve(json.len());
    let mut in_string = false;
    let mut escaped = false;
    for byte in json.bytes() {
        if in_string {
            in_string = escaped || byte != b'"';
            escaped = !escaped && byte == b'\\';
        } else if byte == b'"' {
            in_string = true;
        } else if byte.is_ascii_whitespace() {
            continue;
        }
        out.push(byte);
    }
}

#[cfg(test)]
mod tests;
