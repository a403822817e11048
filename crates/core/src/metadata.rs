//! RPC types between frontends and metadata nodes, as version 0.3 has them. Servers use the unpublished `carnax-rpc`.
//! A type that is marked *frozen* has a successor of the same name there, and remains for released programs: change the successor.
//!
//! A [`Call`] consists of a request type, a reply type and a name. Messages are encoded as MessagePack with named
//! fields in gRPC frames; fields are only ever added, each with a default.
//!
//! Each call defines the roles that can make it ([`Callers`]); servers reject all others.
//!
//! Errors are [`Problem`](crate::problem::Problem)s. For calls that only the leader can serve, other nodes return
//! `not_leader`, with the leader in the facts if it is known.

mod admin;
mod append;
mod callers;
mod checksum;
mod classic_group;
mod cluster;
mod fencing;
mod fetch;
mod frontend;
mod group;
mod kafka_member;
mod kafka_producer;
mod maintenance;
mod notice;
mod producer;
mod queue;
mod schema;
mod settings;
mod token;
mod transaction;
mod usage;
mod wakeup;
mod watch;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use admin::{
    AlterTopic, CreateTopic, DeleteTopic, DeletedTopic, DescribeTopic, ListTopics, PartitionOffsets,
    TopicDescription, TopicPage, TrimPartition, TrimmedPartition,
};
pub use append::{
    AppendedSlice, CommitExtendedSegments, CommitSegments, Condition, ConditionKind, GroupOffset,
    GroupOffsets, IdempotencyStamp, OpenSession, ProducerStamp, Routing, SegmentCommit, SegmentOutcome,
    SegmentsCommitted, SequenceMode, SessionOpened, UnitCommit, UnitExtension, UnitOutcome, UnitSlice,
};
pub use callers::Callers;
pub use checksum::{CheckpointState, NodeChecksum, StateCheckpoint, StateChecksum, StateComparison};
pub use classic_group::{
    ClassicAssignment, ClassicDescription, ClassicGeneration, ClassicHeartbeat, ClassicJoin,
    ClassicMemberDescription, ClassicMetadata, ClassicPhase, ClassicProtocol, ClassicSync,
    HeartbeatClassicGroup, JoinClassicGroup, SyncClassicGroup,
};
pub use cluster::{
    AddNode, ClusterStatus, ClusterUpgraded, DescribeCluster, DiskUsage, MembershipChanged, NodeRole,
    NodeStatus, RemoveNode, TransferLeadership, UpgradeCluster,
};
pub use fencing::{DescribeFencingToken, PartitionFence, SetFencingToken, TokenNow};
pub use fetch::{
    CommitNotice, FetchFrom, FetchPlan, FetchPlans, InlineSlice, PartitionNotice, PlanFetch, PlanFetches,
    PlannedPage, PlannedSlice, TopicRef, WatchCommits,
};
pub use frontend::{
    AnnounceFrontend, FrontendList, HealthReported, ListFrontends, ListedFrontend, LiveFrontend,
    LiveFrontends, RankedFrontends, ReportHealth, ReportLoad,
};
pub use group::{
    AssignedTopic, Assignor, CommitOffsets, CommittedNow, CommittedOffset, DeleteGroup, DeletedGroup,
    DescribeGroup, FetchOffsets, GroupDescription, GroupPage, GroupPhase, GroupSummary, Heartbeat, JoinGroup,
    LeaveGroup, LeftGroup, ListGroups, MemberAssignment, MemberDescription, OffsetCommit, OffsetPage,
    OffsetsCommitted,
};
pub use kafka_member::{KafkaHeartbeat, KafkaJoin, KafkaMemberDescription};
pub use kafka_producer::{
    BatchStamp, KafkaProducerOpened, KafkaProducerPage, KafkaProducerPartition, ListKafkaProducers,
    OpenKafkaProducer,
};
pub use maintenance::compact::{
    CompactionFinished, CompactionPlan, CompactionRound, FinishCompaction, PlanCompaction,
};
pub use maintenance::job::{
    AfterReport, CoveringPage, DescribeMaintenance, FindOrphans, JobAnnouncement, JobDescription, JobKind,
    JobLease, JobReported, JobTaken, JobTask, MaintenanceDescription, Orphans, ReportJob, TakeJob,
};
pub use maintenance::manifest::{
    DeadList, ListDead, ListManifests, ListPages, ListedPage, Manifest, ManifestList, ManifestSlice, PageList,
};
pub use maintenance::page::{PagePart, PagePlan, PageReplaced, PlanPage, ReplaceByPage};
pub use maintenance::replace::{
    DeadForgotten, DeadObject, DeadObjects, DeadPage, FindDead, ForgetDead, MergePart, MergePlan, PlanMerge,
    ReplaceSlices, ReplacedPart, SlicesReplaced, SourceSlice,
};
pub use maintenance::table::{
    CommitTable, DropTable, ListTables, MarkTable, PlanTable, ReportTable, TableChanged, TableJob, TablePage,
    TablePartition, TablePlan, TableProgress, TableSchedule, TableSummary, TableSweep, TableTaken,
    TableVersion, TakeTable,
};
pub use notice::{ExchangeNotices, FrontendNotices};
pub use producer::{DescribeProducer, FencedEpoch, KeptReply, ProducerDescription, RaiseProducerEpoch};
pub use queue::{
    DeadLetters, DeadLettersTaken, DeadRange, DeadReason, DeleteQueue, DeletedQueue, DescribeQueue,
    HeartbeatQueue, HeldLeases, InvalidQueueConfig, JoinQueue, KeyHashes, LeaseId, LeaseRef, LeasedRange,
    LeaveQueue, ListQueueWakeups, ListQueues, MessageRange, MessagesReceived, MessagesSettled, PutQueue,
    PutQueueWakeup, QueueConfig, QueueCounts, QueueDescription, QueueMemberDescription, QueueOrder,
    QueuePage, QueuePartition, QueueReset, QueueStart, QueueTopic, QueueTotals, QueueWakeupList,
    ReadableRange, ReceiveMessages, ReceiveScope, ResetQueue, SettleAction, SettleMessages, Settlement,
    TakeDeadLetters, UnitSettlement, Unsettled, UnsettledReason,
};
pub use schema::{
    CompatibilityLevel, ConfigureSubject, DeleteSchemas, DescribeSubject, FindSchemas, ListSchemaVersions,
    RegisterSchema, SchemaFormat, SchemaGuid, SchemaKey, SchemaReference, SchemaVersion, SchemaVersionPage,
    SchemasFound, StoredSchema, SubjectChanged, SubjectConfig, SubjectDescription, SubjectMode,
    SubjectVersion, VersionFilter,
};
pub use settings::{
    AlterSettings, ClusterSettings, DescribeSettings, ExtendedSettings, InvalidSetting, SettingsDescription,
};
pub use token::{
    AlterToken, CreateScramToken, CreateToken, FindScramKeys, FindToken, KnownToken, ListTokens, RevokeToken,
    RevokedToken, ScramKeysFound, TokenDescription, TokenFound, TokenPage, TokenTouched, TouchToken,
    Validity,
};
pub use transaction::{
    AbortTransaction, AddToTransaction, DescribeTopicEnds, DescribeTransaction, EndTransaction,
    FetchStableOffsets, IsolatedPlan, IsolatedPlans, ListTransactions, OpenTransactionalProducer,
    PlanIsolatedFetches, ProducerPair, StableOffsetPage, StageOffsets, StagedOffset, TopicEnds,
    TransactionAborted, TransactionDescription, TransactionEnded, TransactionNumber, TransactionPage,
    TransactionPartition, TransactionState, TransactionStatus, TransactionSummary,
    TransactionalProducerOpened, UnitTransaction,
};
pub use usage::{
    DescribeUsage, ReportUsage, TokenUsage, TopicUsage, UsageDescription, UsageMonth, UsageReported,
};
pub use wakeup::{
    CommitEvent, CommittedRange, DeleteWakeup, DeletedWakeup, ListWakeups, PutWakeup, WakeupDescription,
    WakeupList, check_wakeup,
};
pub use watch::{WatchPartitions, WatchedSubject, WatchedSubjects};

/// A call with one reply.
pub trait Call: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name of the call on the wire; never changes.
    const NAME: &'static str;
    /// The roles that can make the call.
    const CALLERS: Callers;
    /// The reply type.
    type Reply: Serialize + DeserializeOwned + Send + Sync + 'static;
}

/// A call with a stream of replies.
pub trait StreamCall: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name of the call on the wire; never changes.
    const NAME: &'static str;
    /// The roles that can make the call.
    const CALLERS: Callers;
    /// The type of one reply.
    type Item: Serialize + DeserializeOwned + Send + Sync + 'static;
}

/// A call with a stream of requests and a stream of replies.
pub trait BidirectionalCall: Send + Sync + 'static {
    /// The name of the call on the wire; never changes.
    const NAME: &'static str;
    /// The roles that can make the call.
    const CALLERS: Callers;
    /// The type of one request.
    type Request: Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The type of one reply.
    type Reply: Serialize + DeserializeOwned + Send + Sync + 'static;
}

macro_rules! calls {
    (made by $callers:ident: $($request:ident => $reply:ty;)*) => {
        $(impl Call for $request {
            const NAME: &'static str = stringify!($request);
            const CALLERS: Callers = Callers::$callers;
            type Reply = $reply;
        })*
    };
}

calls! {
    made by Frontends:
    OpenSession => SessionOpened;
    CommitSegments => SegmentsCommitted;
    CommitExtendedSegments => SegmentsCommitted;
    CreateTopic => TopicDescription;
    AlterTopic => TopicDescription;
    DeleteTopic => DeletedTopic;
    DescribeTopic => TopicDescription;
    ListTopics => TopicPage;
    TrimPartition => TrimmedPartition;
    PlanFetch => FetchPlan;
    PlanFetches => FetchPlans;
    RaiseProducerEpoch => ProducerDescription;
    DescribeProducer => ProducerDescription;
    SetFencingToken => PartitionFence;
    DescribeFencingToken => PartitionFence;
    JoinGroup => MemberAssignment;
    Heartbeat => MemberAssignment;
    LeaveGroup => LeftGroup;
    CommitOffsets => OffsetsCommitted;
    FetchOffsets => OffsetPage;
    DescribeGroup => GroupDescription;
    ListGroups => GroupPage;
    DeleteGroup => DeletedGroup;
    JoinClassicGroup => ClassicJoin;
    SyncClassicGroup => ClassicSync;
    HeartbeatClassicGroup => ClassicHeartbeat;
    OpenKafkaProducer => KafkaProducerOpened;
    ListKafkaProducers => KafkaProducerPage;
    OpenTransactionalProducer => TransactionalProducerOpened;
    AddToTransaction => TransactionStatus;
    StageOffsets => TransactionStatus;
    EndTransaction => TransactionEnded;
    AbortTransaction => TransactionAborted;
    ListTransactions => TransactionPage;
    DescribeTransaction => TransactionDescription;
    PlanIsolatedFetches => IsolatedPlans;
    DescribeTopicEnds => TopicEnds;
    FetchStableOffsets => StableOffsetPage;
    PutQueue => QueueDescription;
    DescribeQueue => QueueDescription;
    ListQueues => QueuePage;
    ResetQueue => QueueDescription;
    DeleteQueue => DeletedQueue;
    ReceiveMessages => MessagesReceived;
    SettleMessages => MessagesSettled;
    TakeDeadLetters => DeadLettersTaken;
    JoinQueue => MemberAssignment;
    HeartbeatQueue => MemberAssignment;
    LeaveQueue => LeftGroup;
    PutQueueWakeup => WakeupDescription;
    ListQueueWakeups => QueueWakeupList;
    RegisterSchema => SchemaVersion;
    DeleteSchemas => SubjectChanged;
    ConfigureSubject => SubjectChanged;
    DescribeSubject => SubjectDescription;
    FindSchemas => SchemasFound;
    ListSchemaVersions => SchemaVersionPage;
    AnnounceFrontend => LiveFrontends;
    ReportLoad => RankedFrontends;
    ListFrontends => FrontendList;
    ReportHealth => HealthReported;
    ExchangeNotices => FrontendNotices;
    AlterSettings => SettingsDescription;
    DescribeSettings => SettingsDescription;
    PutWakeup => WakeupDescription;
    DeleteWakeup => DeletedWakeup;
    ListWakeups => WakeupList;
    TakeJob => JobTaken;
    ReportJob => JobReported;
    FindOrphans => Orphans;
    PlanMerge => MergePlan;
    ReplaceSlices => SlicesReplaced;
    PlanCompaction => CompactionPlan;
    FinishCompaction => CompactionFinished;
    PlanPage => PagePlan;
    ReplaceByPage => PageReplaced;
    FindDead => DeadObjects;
    ForgetDead => DeadForgotten;
    ListManifests => ManifestList;
    ListDead => DeadList;
    ListPages => PageList;
    DescribeMaintenance => MaintenanceDescription;
    PlanTable => TablePlan;
    ListTables => TablePage;
    CommitTable => TableChanged;
    DropTable => TableChanged;
    TakeTable => TableTaken;
    ReportTable => TableChanged;
    MarkTable => TableChanged;
    CreateToken => TokenDescription;
    CreateScramToken => TokenDescription;
    AlterToken => TokenDescription;
    RevokeToken => RevokedToken;
    TouchToken => TokenTouched;
    ListTokens => TokenPage;
    FindToken => TokenFound;
    FindScramKeys => ScramKeysFound;
    DescribeUsage => UsageDescription;
    RemoveNode => MembershipChanged;
    TransferLeadership => MembershipChanged;
    UpgradeCluster => ClusterUpgraded;
    CheckpointState => StateCheckpoint;
}

calls! {
    made by All:
    ReportUsage => UsageReported;
    DescribeCluster => ClusterStatus;
    AddNode => MembershipChanged;
}

impl StreamCall for WatchCommits {
    const NAME: &'static str = "WatchCommits";
    const CALLERS: Callers = Callers::Frontends;
    type Item = CommitNotice;
}

impl BidirectionalCall for WatchPartitions {
    const NAME: &'static str = "WatchPartitions";
    const CALLERS: Callers = Callers::Frontends;
    type Request = Self;
    type Reply = CommitNotice;
}
