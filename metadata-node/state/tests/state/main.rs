//! Tests of the state machine through its public interface.
#![allow(clippy::unwrap_used, reason = "tests may")]
#![allow(clippy::disallowed_methods, reason = "tests read golden files")]

mod bucket;
mod classic_groups;
mod counts;
mod formats;
mod groups;
mod inline;
mod kafka_producers;
mod key_deadlines;
mod key_placement;
mod levels;
mod log;
mod maintenance;
mod nodes;
mod once_keys;
mod producer_model;
mod producers;
mod queues;
mod record_lifecycle;
mod registry;
#[path = "../generator/released_proposer.rs"]
mod released_proposer;
mod restore;
mod support;
mod tails;
mod temporary_producers;
mod tokens;
mod topics;
mod transactions;
mod usage;
mod wakeups;
mod writer;
