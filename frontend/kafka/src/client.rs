//! What a client says about itself, and the log of its failures.

pub(super) mod id;
pub(super) mod log;
pub(super) mod software;
