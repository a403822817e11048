//! The append, fetch and receive paths of a frontend.

pub mod append;
pub mod fetch;
pub mod queue;
pub mod read_cache;
