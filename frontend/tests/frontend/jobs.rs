//! Maintenance jobs and verification.

pub(crate) mod compacting;
mod compaction_plans;
pub(crate) mod maintenance;
pub(crate) mod merging;
pub(crate) mod paging;
mod tables;
pub(crate) mod verifying;
mod wide_merges;
