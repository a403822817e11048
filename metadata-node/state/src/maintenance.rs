//! Maintenance: the jobs of workers, and the policies that decide what they rewrite or remove.

pub(crate) mod compact;
pub(crate) mod erasure;
pub(crate) mod job;
pub(crate) mod key_erasure;
pub(crate) mod letter_topics;
pub(crate) mod merge;
pub(crate) mod retention;
pub(crate) mod table;
