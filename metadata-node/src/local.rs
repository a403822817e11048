//! What a node knows outside the Raft state. It is lost at a restart.

pub(crate) mod activity;
pub(crate) mod concerns;
pub(crate) mod deletion_pause;
pub(crate) mod disk_space;
pub(crate) mod fitness;
pub(crate) mod frontends;
pub(crate) mod group_sessions;
pub(crate) mod job_scan;
pub(crate) mod known_key;
pub(crate) mod log_clock;
pub(crate) mod mirror_workers;
pub(crate) mod old_frontends;
pub(crate) mod queue_quota;
pub(crate) mod queue_workers;
pub(crate) mod read_activity;
pub(crate) mod shared_quotas;
pub(crate) mod start_findings;
pub(crate) mod table_claims;
pub(crate) mod upgrade;
pub(crate) mod usage;
