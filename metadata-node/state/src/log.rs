//! The log: topics, their partitions, and the objects that contain their records.

pub(crate) mod append_time;
pub(crate) mod inline;
pub(crate) mod page;
pub(crate) mod partition;
pub(crate) mod segment;
pub(crate) mod topic;
