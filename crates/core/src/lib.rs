//! Types shared by all parts of Carnax.
//!
//! This crate owns ids, offsets, limits, the record batch and segment formats, the partitioner, the error codes, and
//! the request and response types of the [`http`] API.
//!
//! It is pure: no I/O, clock, randomness, threads or hash-ordered iteration. Time and ids are passed as arguments.

pub mod access;
#[doc(hidden)]
pub mod call;
pub mod checksum;
pub mod cluster_document;
pub mod error_code;
pub mod hash;
#[doc(hidden)]
pub mod holes;
pub mod http;
pub mod id;
pub mod json_record;
pub mod limits;
pub mod manifest_page;
pub mod name;
pub mod object_key;
pub mod offset;
pub mod partitioner;
#[doc(hidden)]
pub mod pem;
pub mod problem;
pub mod record;
pub mod request_hash;
pub mod rewrite;
pub mod segment;
pub mod temporary_producer;
pub mod time;
pub mod topic;
pub mod usage;

pub use access::quota;
