//! The other direction, for mirrors: encodes requests and decodes responses.
//!
//! A client needs other fields than a broker, so these messages have their own types. Each call starts with the version of
//! Kafka 1.0, which Event Hubs offers, or else with that of Kafka 2.1. It ends with the last one that adds something we use.
//!
//! Design: `docs/dev/design/mirror-client.md`.

pub mod cluster;
pub mod groups;
pub mod records;

use bytes::Bytes;

pub use crate::error_code::Code;
use crate::read::{DecodeError, Reader};
pub use crate::schema::Call;
use crate::schema::Message;
use crate::write::Writer;

/// Maximum number of array elements in a response. The metadata of a partition with three replicas has seven.
pub const RESPONSE_ELEMENTS_MAX: usize = 2_000_000;

/// Encodes a request with its length and header, in parts. Large byte fields are not copied.
pub fn encode<C: Call>(request: &C, version: i16, correlation_id: i32, client_id: &str) -> Vec<Bytes> {
    let mut writer = Writer::new(version, false);
    writer.i16(C::API.key());
    writer.i16(version);
    writer.i32(correlation_id);
    writer.string(client_id);
    writer.set_flexible(C::API.is_flexible(version));
    writer.no_tags();
    request.encode(&mut writer);
    writer.no_tags();
    writer.finish()
}

/// Decodes the bytes after the correlation id of a response.
///
/// # Errors
/// Any [`DecodeError`].
pub fn decode<C: Call>(bytes: Bytes, version: i16) -> Result<C::Response, DecodeError> {
    let mut reader =
        Reader::new(bytes, version, C::API.is_flexible(version)).with_elements_max(RESPONSE_ELEMENTS_MAX);
    reader.skip_tags()?;
    let response = C::Response::read(&mut reader)?;
    reader.skip_tags()?;
    if reader.rest().is_empty() { Ok(response) } else { Err(DecodeError::Length) }
}
