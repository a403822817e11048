//! Consumer groups: several processes share the partitions of topics. Each partition is read by one member at a time.

//              poll, commit, seek …                       join, heartbeat
//  caller ──▶ GroupConsumer ──▶ Membership ◀── heartbeat task ──────────▶ frontend
//                  │    next change?     next request?
//                  ▼
//               Reader: prefetches records
//
// | file | contents |
// |---|---|
// | `builder` | settings |
// | `membership` | the partitions that the member may read, and its next request; pure |
// | `member` | shared state, and the requests of the member |
// | `heartbeat` | the task that joins and sends heartbeats |
// | `consumer` | polling, and the rebalance listener |
// | `offsets` | positions and offset commits |
// | `rebalance` | changes of the assignment |
// | `commits` | the queue of offset commits |
// | `process` | exactly-once processing |
//
// Invariants: no record of a partition is returned after its loss is known; a partition is released only after the
// caller has processed its records and their offsets are committed; one offset commit is in flight at a time.

mod announcement;
mod builder;
mod commits;
mod consumer;
mod error;
mod heartbeat;
mod member;
mod membership;
mod offsets;
mod partition;
mod process;
mod rebalance;

pub use carnax_core::http::Assignor;
pub use carnax_core::name::{GroupName, MemberId, TopicPattern};

pub use builder::GroupBuilder;
pub use commits::PendingCommit;
pub use consumer::{GroupConsumer, RebalanceListener};
pub use error::GroupError;
pub use partition::GroupPartition;
pub use process::ProcessError;
