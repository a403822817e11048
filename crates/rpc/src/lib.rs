//! The calls between frontends and metadata nodes, with one current message for each call.
//!
//! This crate is not published, so a message may gain fields. Each needs a default, because servers of two versions call
//! each other during an upgrade.
//!
//! Releases up to 0.3 exported their messages from `carnax-core`, where they cannot change. A message is re-exported
//! from there until it needs a change; a definition in this crate then replaces it under the same name.

/// Implements [`Call`] for requests. The name of a request is its name on the wire.
#[macro_export]
macro_rules! calls {
    (made by $callers:ident: $($request:ident => $reply:ty;)*) => {
        $(impl $crate::Call for $request {
            const NAME: &'static str = stringify!($request);
            const CALLERS: $crate::Callers = $crate::Callers::$callers;
            type Reply = $reply;
        })*
    };
}

mod commit;
mod fetch;
mod frontend;
mod group;
mod merge;
mod missing;
mod offsets;
mod producer;
mod queue;
mod registry;
pub mod released;
mod settings;
mod table;
mod token;
mod topic;
mod topic_config;
mod wakeup;

pub use carnax_core::metadata::*;

pub use self::commit::{AppendFound, CommitSegments, FindAppend, SegmentCommit, UnitCommit};
pub use self::fetch::{FetchPlans, PlanFetches};
pub use self::frontend::{BrokerState, FrontendHealth, FrontendReported, ReportFrontend};
pub use self::group::{CommitOffsets, JoinClassicGroup, JoinGroup};
pub use self::merge::{MergePlan, PlanMerge};
pub use self::missing::{MissingObject, MissingObjects, MissingRecords};
pub use self::offsets::{FetchOffsets, OffsetPage};
pub use self::producer::{OpenTransactionalProducer, RaiseProducerEpoch};
pub use self::queue::{
    DescribeQueue, JoinQueue, ListQueues, PutQueue, QueueDescription, QueuePage, QueueTopic, ResetQueue,
};
pub use self::registry::{ConfigureSubject, RegisterSchema};
pub use self::released::{CommitExtendedSegments, CreateScramToken, PutQueueWakeup, UnitExtension};
pub use self::settings::ClusterSettings;
pub use self::table::{PlanTable, TablePlan};
pub use self::token::CreateToken;
pub use self::topic::{AlterTopic, CreateTopic, DescribeTopic, ListTopics, TopicDescription, TopicPage};
pub use self::topic_config::{
    KAFKA_NOTES, REPLICATION_FACTOR, REPLICATION_FACTOR_MAX, TIMESTAMP_LIMIT_SET, TopicConfig,
};
pub use self::wakeup::{ListWakeups, PutWakeup, WakeupList, check_wakeup};

/// The fact `expected` of a refusal that keeps room in a limit of the cluster for others. The fact `actual` names the limit.
pub const SHARE: &str = "share";
/// Bytes of metadata in the committed and pending offsets of all groups, from feature level 13 on.
pub const ALL_OFFSET_METADATA_BYTES_MAX: u64 = 256 * 1024 * 1024;
