//! Decodes the MessagePack of calls, log entries and snapshots, which `rmp_serde::to_vec_named` encodes.
//!
//! The decoder of `rmp_serde` offers every kind of value to every type, so the compiler generates a whole parser for each
//! struct, list and set of field names. Here the parser exists once, in `token`, and these types are offered only the form
//! in which they are written:
//!
//! | type | form |
//! |---|---|
//! | struct, map | map |
//! | list, tuple, tuple struct, unit struct | array |
//! | variant of an enum | its name, or a map from its name to its content |
//! | integer of 128 bits | 16 bytes, big-endian |
//!
//! A stored type therefore cannot change from one row of this table to another.
//!
//! Design: `docs/dev/design/rpc.md`.

mod decoder;
mod error;
#[cfg(test)]
mod tests;
mod token;

pub use decoder::Decoder;
pub use error::Error;

/// Decodes the value at the start of `bytes`, and ignores unknown fields.
///
/// # Errors
/// The bytes are not an encoding of `T`.
pub fn decode<'de, T: serde::Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, Error> {
    T::deserialize(&mut Decoder::new(bytes))
}
