//! The calls between frontends and metadata nodes, with one current message for each call.
//!
//! This crate is not published, so a message may gain fields. Each needs a default, because servers of two versions call
//! each other during an upgrade.
//!
//! Design: `docs/dev/design/rpc.md`.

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

pub mod acl;
pub mod activity;
mod audit;
pub mod backup;
mod batch_link;
pub mod bucket;
mod check;
mod classic_group;
mod cluster;
mod columns;
mod commit;
mod compaction;
pub mod concern;
mod dead;
mod erasure;
mod feed;
mod fencing;
mod fetch;
mod frontend;
mod group;
pub mod inline_usage;
mod job;
mod kafka_member;
mod kafka_producer;
pub mod keys;
pub mod level;
mod manifest;
mod merge;
pub mod mirror;
mod missing;
mod offsets;
mod once;
pub mod outcome;
mod page;
mod producer;
mod queue;
pub mod quota;
mod registry;
pub mod released;
mod repeated;
pub mod schedule;
mod settings;
pub mod standby;
mod table;
mod tails;
mod token;
mod topic;
mod topic_config;
mod transaction;
mod unit;
mod usage;
pub mod user;
mod wakeup;

pub use carnax_core::call::{BidirectionalCall, Call, Callers, StreamCall};
// The parts of messages that the HTTP API or the stored objects have too.
pub use carnax_core::http::{
    AssignedTopic, Assignor, ClusterStatus, ClusterUpgraded, CommitEvent, CommittedRange, DiskUsage,
    FrontendList, GroupPhase, GroupSummary, JobDescription, JobKind, ListedFrontend, MaintenanceDescription,
    MembershipChanged, NodeChecksum, NodeRole, NodeStatus, QueueStart, QueueTotals, StateChecksum,
    StateComparison, TokenDescription, TransactionState, UsageMonth, WakeupDescription,
};
pub use carnax_core::object_key::TableVersion;
pub use carnax_core::segment::{PlannedSlice, SourceSlice, UnitSlice};

pub use self::acl::{ChangeAcls, SetDisabled};
pub use self::audit::{AUDIT_TOPIC, AuditState, DescribeAudit, OpenAudit, audit_topic_id};
pub use self::batch_link::{BatchLink, Predecessor, SEQUENCES, SentBatch};
pub use self::check::{CheckCommand, CommandChecked};
pub use self::classic_group::*;
pub use self::cluster::*;
pub use self::columns::{ColumnsCommitted, CommitColumns, InvalidColumns};
pub use self::commit::*;
pub use self::compaction::*;
pub use self::dead::*;
pub use self::erasure::{
    COUNTED_ERASURES_MAX, ERASURE_DIGESTS_MAX, ERASURE_KEYS_MAX, ERASURE_RANGES_MAX, ERASURE_SEARCHES_MAX,
    ERASURE_TEXT_BYTES_MAX, ERASURES_MAX, EraseKeys, ErasureCounts, ErasureDescription, ErasureId,
    ErasureList, ErasurePlan, ErasureProgress, ErasureReported, ErasureStage, ErasureTask, ErasureWait,
    GivenKeys, KeyCounts, KeyFindings, ListErasures, PlanErasure, ReportErasure, TOPIC_ERASURE_SEARCHES_MAX,
    TOPIC_ERASURES_MAX,
};
pub use self::feed::*;
pub use self::fencing::*;
pub use self::fetch::*;
pub use self::frontend::*;
pub use self::group::*;
pub use self::job::*;
pub use self::kafka_member::*;
pub use self::kafka_producer::*;
pub use self::keys::{CheckedKeys, CheckedKeysNoted, NoteCheckedKeys};
pub use self::manifest::*;
pub use self::merge::*;
pub use self::mirror::ChangeMirror;
pub use self::missing::{MissingObject, MissingObjects, MissingRecords};
pub use self::offsets::*;
pub use self::once::{FindOnceRecords, OnceKey, OnceRecordsFound};
pub use self::page::*;
pub use self::producer::*;
pub use self::queue::combined::{COMBINED_CALLS_MAX, CombinedCalls, RepeatedSlices, WorkerCall, WorkerReply};
pub use self::queue::config::*;
pub use self::queue::dead_letter::*;
pub use self::queue::member::*;
pub use self::queue::messages::*;
pub use self::queue::receive::*;
pub use self::queue::settlement::*;
pub use self::queue::single::{
    ALL_BITMAPS_MAX, ALL_COPIES_MAX, ChangeMessages, ChangeResult, FindMessages, FindOnceKey, FoundMessage,
    MessageChange, MessageStatus, MessagesChanged, MessagesFound, OnceKeyFound, QUEUE_BITMAPS_MAX,
    QUEUE_COPIES_MAX, QUEUE_RESCHEDULED_MAX, REMOVED_TOPIC_PERIOD, refused_id,
};
pub use self::queue::*;
pub use self::registry::*;
pub use self::released::{CommitExtendedSegments, CreateScramToken, PutQueueWakeup, UnitExtension};
pub use self::repeated::*;
pub use self::schedule::{RefillSchedule, ScheduleRefilled};
pub use self::settings::*;
pub use self::table::job::*;
pub use self::table::*;
pub use self::tails::{TAIL_SLICES_MAX, TAILS_MAX, TailChanges, TailFetch, TailSlice, TailUpdate, Tails};
pub use self::token::*;
pub use self::topic::*;
pub use self::topic_config::attributes::{EntryAttributes, ValueType};
pub use self::topic_config::ignored::*;
pub use self::topic_config::kafka_value::*;
pub use self::topic_config::table_types::{ColumnType, TABLE_TYPES_BYTES_MAX, TableTypes};
pub use self::topic_config::values::*;
pub use self::topic_config::*;
pub use self::transaction::admin::*;
pub use self::transaction::waits::*;
pub use self::transaction::*;
pub use self::unit::*;
pub use self::usage::*;
pub use self::user::{AlterUsers, RecordLogin};
pub use self::wakeup::*;

/// Whether the simulation can enable deliberate bugs in the servers. One switch below both servers spares their crates a
/// second build for the tests.
pub const DELIBERATE_BUGS: bool = cfg!(feature = "deliberate-bugs");
/// The fact `expected` of a refusal that keeps room in a limit of the cluster for others. The fact `actual` names the limit.
pub const SHARE: &str = "share";
/// The `disk` in the bootstrap document of a standby. Up to version 0.5, this was the only record of its role.
pub const STANDBY_DISK: &str = "standby";
/// The token id in the units of all SQS queues, which gives them one share of the cluster's limits. It grants no access.
pub const INGEST_TOKEN: &str = "sqsingest";
/// Bytes of metadata in the committed and pending offsets of all groups, from feature level 13 on.
pub const ALL_OFFSET_METADATA_BYTES_MAX: u64 = 256 * 1024 * 1024;
