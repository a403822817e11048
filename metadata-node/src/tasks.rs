//! The tasks that run in the background of a node. Most of them work only while it leads.

pub(crate) mod address_reporter;
pub(crate) mod announce;
pub(crate) mod backup;
pub(crate) mod clocks;
pub(crate) mod concerns;
pub(crate) mod disk_monitor;
pub(crate) mod due_jobs;
pub(crate) mod duties;
pub(crate) mod erasures;
pub(crate) mod expire_leases;
pub(crate) mod expire_members;
pub(crate) mod flush;
pub(crate) mod footer;
pub(crate) mod group_evictions;
pub(crate) mod hand_over;
pub(crate) mod incarnation_check;
pub(crate) mod key_keeper;
pub(crate) mod lifecycle_check;
pub(crate) mod page_in;
pub(crate) mod queue_losses;
pub(crate) mod queue_wakeups;
pub(crate) mod retention;
pub(crate) mod start_check;
pub(crate) mod transactions;
pub(crate) mod upgrade;
pub(crate) mod usage_reporter;
