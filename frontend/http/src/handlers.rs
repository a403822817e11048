//! The handlers of the routes, and what only they share.

pub(super) mod acls;
pub(crate) mod append;
pub(crate) mod atomic;
pub(crate) mod cluster;
pub(super) mod console;
pub(crate) mod deduplication;
mod download;
pub(crate) mod fencing;
pub(crate) mod fetch;
pub(crate) mod fetch_partitions;
pub(crate) mod groups;
pub(crate) mod key_query;
pub(crate) mod mirrors;
pub(crate) mod operations;
pub(crate) mod producers;
pub(crate) mod queues;
pub(crate) mod registry;
pub(crate) mod stream_permission;
pub(crate) mod tables;
pub(crate) mod tokens;
pub(crate) mod topic_records;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod usage;
pub(crate) mod wakeups;
