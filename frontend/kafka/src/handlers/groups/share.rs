//! Share groups (KIP-932). A share group is the queue with its name, and the id of a member is the holder of its leases.
//!
//! Design: `docs/dev/design/share-groups.md`.

pub(crate) mod acknowledge;
pub(crate) mod config;
pub(crate) mod describe;
pub(crate) mod fetch;
pub(crate) mod heartbeat;
pub(crate) mod offsets;
pub(crate) mod queues;
pub(crate) mod session;
mod topics;
