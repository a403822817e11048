//! The export of topics to tables, and the verification of a bucket.

pub mod table;
pub mod verify;
