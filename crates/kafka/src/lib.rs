//! The Kafka wire protocol, as a broker speaks it: decodes requests and encodes responses.
//!
//! ```text
//! frame     length (4 bytes) │ request header │ request body       Frame::parse, then Message::decode
//!           length (4 bytes) │ response header │ response body     Response::encode
//! ```
//!
//! The module [`api`] lists the supported APIs and versions, [`message`] has one file per API. Record batches are passed
//! through as bytes; `carnax-core` decodes them. The module [`client`] has the other direction.
//!
//! Invariants: no input causes a panic; no allocation is based on an unverified length, and the number of array elements
//! in a request is limited. The crate is pure: no I/O, clock, randomness or async.
//!
//! Design: `docs/dev/design/kafka-protocol.md`.

#[macro_use]
mod schema;

pub mod api;
pub mod client;
pub mod consumer_protocol;
pub mod error_code;
pub mod frame;
pub mod message;
mod read;
pub mod sasl;
mod write;

pub use api::ApiKey;
pub use error_code::KafkaError;
pub use read::{DecodeError, DecodedSize, Reader};
pub use write::Writer;

/// The 16 bytes of a topic id.
pub type Uuid = [u8; 16];
