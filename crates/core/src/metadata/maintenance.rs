//! The calls of maintenance workers, and of the verification of the bucket.

pub(super) mod compact;
pub(super) mod job;
pub(super) mod manifest;
pub(super) mod page;
pub(super) mod replace;
pub(super) mod table;
