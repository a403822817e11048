//! The crate through its public interface.
#![cfg(test)]

mod avro;
mod evolution;
mod json_schema;
mod levels;
mod limits;
mod protobuf;
mod rows;
mod support;
