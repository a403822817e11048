//! Avro, Protobuf and JSON Schema: parsing, compatibility and values; no I/O.

mod model;

pub use model::{Field, Type, Value};
