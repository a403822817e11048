//! The calls between frontends and metadata nodes, with one current message for each call.
//!
//! This crate is not published, so a message may gain fields. Each needs a default, because servers of two versions call
//! each other during an upgrade.
//!
//! Releases up to 0.3 exported their messages from `carnax-core`, where they cannot change. A message is re-exported
//! from there until it needs a change; a definition in this crate then takes its name, and it leaves the list below.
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
mod columns;
mod commit;
mod compaction;
pub mod concern;
mod erasure;
mod feed;
mod fetch;
mod frontend;
mod group;
pub mod inline_usage;
pub mod keys;
pub mod level;
mod merge;
pub mod mirror;
mod missing;
mod offsets;
mod once;
pub mod outcome;
mod producer;
mod queue;
pub mod quota;
mod registry;
pub mod released;
pub mod schedule;
mod settings;
pub mod standby;
mod table;
mod tails;
mod token;
mod topic;
mod topic_config;
mod transaction;
pub mod user;
mod wakeup;

pub use carnax_core::metadata::{
    AbortTransaction, AddNode, AddToTransaction, AfterReport, AlterSettings, AlterToken, AnnounceFrontend,
    AppendedSlice, AssignedTopic, Assignor, BatchStamp, BidirectionalCall, Call, Callers, CheckpointState,
    ClassicAssignment, ClassicDescription, ClassicGeneration, ClassicHeartbeat, ClassicJoin,
    ClassicMemberDescription, ClassicMetadata, ClassicPhase, ClassicProtocol, ClassicSync, ClusterStatus,
    ClusterUpgraded, CommitEvent, CommitNotice, CommittedNow, CommittedOffset, CommittedRange,
    CompactionFinished, CompactionRound, CompatibilityLevel, Condition, ConditionKind, CoveringPage,
    DeadForgotten, DeadList, DeadObject, DeadObjects, DeadPage, DeadRange, DeadReason, DeleteGroup,
    DeleteQueue, DeleteSchemas, DeleteTopic, DeleteWakeup, DeletedGroup, DeletedQueue, DeletedTopic,
    DeletedWakeup, DescribeCluster, DescribeFencingToken, DescribeGroup, DescribeMaintenance,
    DescribeProducer, DescribeSettings, DescribeSubject, DescribeTransaction, DescribeUsage, DiskUsage,
    DropTable, EndTransaction, ExchangeNotices, FencedEpoch, FetchFrom, FetchPlan, FindDead, FindOrphans,
    FindSchemas, FindScramKeys, FinishCompaction, ForgetDead, FrontendList, FrontendNotices,
    GroupDescription, GroupOffset, GroupOffsets, GroupPage, GroupPhase, GroupSummary, HealthReported,
    Heartbeat, HeartbeatClassicGroup, HeartbeatQueue, HeldLeases, IdempotencyStamp, InlineSlice,
    InvalidSetting, IsolatedPlan, JobAnnouncement, JobDescription, JobKind, JobLease, JobReported, JobTaken,
    JobTask, KafkaHeartbeat, KafkaJoin, KafkaMemberDescription, KafkaProducerOpened, KafkaProducerPage,
    KafkaProducerPartition, KeptReply, KeyHashes, KnownToken, LeaseId, LeaseRef, LeasedRange, LeaveGroup,
    LeaveQueue, LeftGroup, ListDead, ListFrontends, ListGroups, ListKafkaProducers, ListManifests, ListPages,
    ListSchemaVersions, ListTokens, ListTransactions, ListedFrontend, ListedPage, LiveFrontend,
    LiveFrontends, MaintenanceDescription, Manifest, ManifestList, ManifestSlice, MemberAssignment,
    MemberDescription, MembershipChanged, MergePart, MessageRange, MessagesSettled, NodeChecksum, NodeRole,
    NodeStatus, OffsetCommit, OffsetsCommitted, OpenKafkaProducer, OpenSession, Orphans, PageList, PagePart,
    PagePlan, PageReplaced, PartitionFence, PartitionNotice, PartitionOffsets, PlanFetch, PlanPage,
    PlannedPage, PlannedSlice, ProducerDescription, ProducerPair, ProducerStamp, QueueCounts,
    QueueMemberDescription, QueueOrder, QueuePartition, QueueReset, QueueStart, QueueTotals, RankedFrontends,
    ReadableRange, ReceiveScope, RemoveNode, ReplaceByPage, ReplaceSlices, ReplacedPart, ReportHealth,
    ReportJob, ReportTable, ReportUsage, RevokeToken, RevokedToken, Routing, SchemaFormat, SchemaGuid,
    SchemaKey, SchemaReference, SchemaVersion, SchemaVersionPage, SchemasFound, ScramKeysFound,
    SegmentOutcome, SegmentsCommitted, SequenceMode, SessionOpened, SetFencingToken, SettingsDescription,
    SlicesReplaced, SourceSlice, StageOffsets, StagedOffset, StateCheckpoint, StateChecksum, StateComparison,
    StoredSchema, StreamCall, SubjectChanged, SubjectConfig, SubjectDescription, SubjectMode, SubjectVersion,
    SyncClassicGroup, TableChanged, TableJob, TablePartition, TableProgress, TableSchedule, TableSweep,
    TableTaken, TableVersion, TakeJob, TakeTable, TokenDescription, TokenNow, TokenPage, TokenTouched,
    TokenUsage, TopicRef, TopicUsage, TouchToken, TransactionAborted, TransactionDescription,
    TransactionEnded, TransactionNumber, TransactionPage, TransactionPartition, TransactionState,
    TransactionStatus, TransactionSummary, TransactionalProducerOpened, TransferLeadership, TrimPartition,
    TrimmedPartition, UnitOutcome, UnitSettlement, UnitSlice, UnitTransaction, Unsettled, UnsettledReason,
    UpgradeCluster, UsageDescription, UsageMonth, UsageReported, Validity, VersionFilter, WakeupDescription,
    WatchCommits, WatchedSubject, WatchedSubjects,
};

pub use self::acl::{ChangeAcls, SetDisabled};
pub use self::audit::{AUDIT_TOPIC, AuditState, DescribeAudit, OpenAudit, audit_topic_id};
pub use self::batch_link::{BatchLink, Predecessor, SEQUENCES, SentBatch};
pub use self::check::{CheckCommand, CommandChecked};
pub use self::columns::{ColumnsCommitted, CommitColumns, InvalidColumns};
pub use self::commit::{AppendFound, CommitSegments, FindAppend, SegmentCommit, UnitCommit};
pub use self::compaction::{CompactionPlan, PlanCompaction};
pub use self::erasure::{
    COUNTED_ERASURES_MAX, ERASURE_DIGESTS_MAX, ERASURE_KEYS_MAX, ERASURE_RANGES_MAX, ERASURE_SEARCHES_MAX,
    ERASURE_TEXT_BYTES_MAX, ERASURES_MAX, EraseKeys, ErasureCounts, ErasureDescription, ErasureId,
    ErasureList, ErasurePlan, ErasureProgress, ErasureReported, ErasureStage, ErasureTask, ErasureWait,
    GivenKeys, KeyCounts, KeyFindings, ListErasures, PlanErasure, ReportErasure, TOPIC_ERASURE_SEARCHES_MAX,
    TOPIC_ERASURES_MAX,
};
pub use self::feed::{FeedNotice, WatchPartitions};
pub use self::fetch::{FetchPlans, PlanFetches};
pub use self::frontend::{
    BrokerState, BrokersChanged, DescribeProgress, FrontendHealth, FrontendReported, NodeProgress,
    ReportFrontend, WatchBrokers,
};
pub use self::group::{CommitOffsets, DescribePatterns, JoinClassicGroup, JoinGroup, MemberPatterns};
pub use self::keys::{CheckedKeys, CheckedKeysNoted, NoteCheckedKeys};
pub use self::merge::{MergePlan, PlanMerge};
pub use self::mirror::ChangeMirror;
pub use self::missing::{MissingObject, MissingObjects, MissingRecords};
pub use self::offsets::{FetchOffsets, OffsetPage, unread_offsets};
pub use self::once::{FindOnceRecords, OnceKey, OnceRecordsFound};
pub use self::producer::{OpenTransactionalProducer, RaiseProducerEpoch};
pub use self::queue::combined::{COMBINED_CALLS_MAX, CombinedCalls, RepeatedSlices, WorkerCall, WorkerReply};
pub use self::queue::config::{InvalidQueueConfig, QUEUE_UNFINISHED_MAX, QueueConfig};
pub use self::queue::messages::{
    ALL_ERRORS_BYTES_MAX, ALL_KEPT_MAX, ChangedMessages, ClaimMessages, DEAD_LETTER_ERROR, DeadLetters,
    DeadLettersTaken, ErrorTexts, JobIds, ListMessages, ListedRange, MessageHistory, MessagePage,
    MessagePosition, MessageSelection, MessageState, QUEUE_ERRORS_BYTES_MAX, QUEUE_KEPT_MAX, REDRIVE_SUFFIX,
    RedriveMessages, TakeDeadLetters, redrive_queue, redriven_prefix,
};
pub use self::queue::settlement::{
    MessagesReceived, QUEUE_ERROR_BYTES_MAX, RETURNED_LEASES_MAX, ReceiveMessages, ReturnLeases,
    SettleAction, SettleMessages, Settlement,
};
pub use self::queue::single::{
    ALL_BITMAPS_MAX, ALL_COPIES_MAX, ChangeMessages, ChangeResult, FindMessages, FindOnceKey, FoundMessage,
    MessageChange, MessageStatus, MessagesChanged, MessagesFound, OnceKeyFound, QUEUE_BITMAPS_MAX,
    QUEUE_COPIES_MAX, QUEUE_RESCHEDULED_MAX, REMOVED_TOPIC_PERIOD, refused_id,
};
pub use self::queue::{
    DeclareQueue, DescribeQueue, FindWorkers, ForcePutQueue, JoinQueue, ListQueues, PauseQueue, PurgeQueue,
    PutQueue, QueueDescription, QueuePage, QueueTopic, ResetQueue, WorkersFound,
};
pub use self::registry::{ConfigureSubject, RegisterSchema};
pub use self::released::{CommitExtendedSegments, CreateScramToken, PutQueueWakeup, UnitExtension};
pub use self::schedule::{RefillSchedule, ScheduleRefilled};
pub use self::settings::{ChosenName, ClusterSettings, DescribeName};
pub use self::table::{
    CommitTable, FindOrphanTables, ListTables, MarkTable, PlanTable, TableFault, TablePage, TablePlan,
    TableSummary, has_former_format, metadata_file_id,
};
pub use self::tails::{TAIL_SLICES_MAX, TAILS_MAX, TailChanges, TailFetch, TailSlice, TailUpdate, Tails};
pub use self::token::{CreateToken, FindToken, TokenFound};
pub use self::topic::{
    AlterTopic, CreateTopic, DeletedTopicPage, DeletedTopicSummary, DescribeHoles, DescribeTopic,
    FindUnexpired, ListDeletedTopics, ListTopics, PurgeTopic, TopicDescription, TopicPage, UndeleteTopic,
};
pub use self::topic_config::attributes::{EntryAttributes, ValueType};
pub use self::topic_config::table_types::{ColumnType, TABLE_TYPES_BYTES_MAX, TableTypes};
pub use self::topic_config::{
    CLEANUP_POLICY, DELETION_PROTECTION, KEY_PLACEMENT_ENFORCED, REPLICATION_FACTOR, REPLICATION_FACTOR_MAX,
    TABLE_MODE_CDC, TIMESTAMP_LIMIT_SET, TablePartitioning, TopicConfig,
};
pub use self::transaction::{
    EXTENDED_TRANSACTIONS_MAX, ExtendTransactions, REPORTED_WAITS_MAX, TransactionWaits, TransactionsExtended,
};
pub use self::user::{AlterUsers, RecordLogin};
pub use self::wakeup::{ListWakeups, PutWakeup, WakeupList, check_wakeup};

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
