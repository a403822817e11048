//! Tests of the state machine through its public interface.
#![allow(clippy::unwrap_used, reason = "tests may")]
#![allow(clippy::disallowed_methods, reason = "tests read golden files")]

mod archive;
mod bucket;
mod classic_groups;
mod compaction_lag;
mod compaction_worker;
mod conditions;
mod entries;
mod feature_level_10;
mod feature_level_11;
mod feature_level_7;
mod feature_level_8;
mod feature_level_9;
mod feature_levels;
mod fetch_plans;
mod golden_files;
mod groups;
mod inline;
mod kafka_producers;
mod key_compaction;
mod log_model;
mod manifests;
mod merging;
mod next_job;
mod nodes;
mod orphans;
mod page_in;
mod producer_model;
mod producers;
mod record_lifecycle;
mod released_limits;
mod restore;
mod retention;
mod segment_commits;
mod snapshots;
mod support;
mod tokens;
mod topics;
mod usage;
mod wakeups;
mod writer;
