//! `/registry`: the REST API of Confluent's Schema Registry.
//!
//! Every request reads from the metadata nodes, so it sees all earlier changes through any frontend. A change is checked
//! here against one revision of its subject, and checked again if the nodes report another one.
//!
//! Design: `docs/dev/design/schema-registry.md`.

mod candidate;
pub(crate) mod config;
pub(crate) mod delete;
pub(crate) mod read;
pub(crate) mod register;
mod reply;
mod request;
mod subject;
