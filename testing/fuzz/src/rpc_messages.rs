//! Every message of the metadata RPC in MessagePack: a decoded message can be encoded and decoded again.

use std::fmt::Debug;

use carnax_core::problem::Problem;
use carnax_rpc as rpc;
use serde::Serialize;
use serde::de::DeserializeOwned;

macro_rules! messages {
    ($($($message:ident)::+),+ $(,)?) => {
        pub(crate) fn fuzz(data: &[u8]) {
            $(check::<rpc$(::$message)+>(data);)+
            check::<Problem>(data);
        }
    };
}

messages! {
    OpenSession, SessionOpened, CommitSegments, SegmentsCommitted, CreateTopic, AlterTopic,
    DeleteTopic, DeletedTopic, DescribeTopic, TopicDescription, ListTopics, TopicPage,
    TrimPartition, TrimmedPartition, PlanFetch, FetchPlan, PlanFetches, FetchPlans, WatchPartitions,
    CommitNotice, FeedNotice, RaiseProducerEpoch, ProducerDescription, DescribeProducer, SetFencingToken,
    PartitionFence, DescribeFencingToken, JoinGroup, MemberAssignment, Heartbeat, LeaveGroup,
    LeftGroup, CommitOffsets, OffsetsCommitted, FetchOffsets, OffsetPage, DescribeGroup,
    GroupDescription, ListGroups, GroupPage, DeleteGroup, DeletedGroup, AlterSettings,
    DescribeSettings, SettingsDescription, DescribeCluster, ClusterStatus, AddNode, RemoveNode,
    TransferLeadership, MembershipChanged, TakeJob, JobTaken, ReportJob, JobReported, FindOrphans,
    Orphans, PlanMerge, MergePlan, ReplaceSlices, SlicesReplaced, PlanCompaction, CompactionPlan,
    FinishCompaction, CompactionFinished, PlanPage, PagePlan, ReplaceByPage, PageReplaced, FindDead,
    EraseKeys, ErasurePlan, ReportErasure, ListErasures, ErasureList, ReadInlineSlices, InlineBytes,
    DeadObjects, ForgetDead, DeadForgotten, ListManifests, ManifestList, ListDead, DeadList,
    ListPages, PageList, DescribeMaintenance, MaintenanceDescription, PutWakeup, DeleteWakeup,
    DeletedWakeup, ListWakeups, WakeupList, WakeupDescription, JoinClassicGroup, ClassicJoin,
    SyncClassicGroup, ClassicSync, HeartbeatClassicGroup, ClassicHeartbeat, OpenKafkaProducer,
    KafkaProducerOpened, LiveFrontends,
    ListKafkaProducers, KafkaProducerPage, ExchangeNotices, FrontendNotices, ListFrontends, FrontendList,
    RankedFrontends, ReportFrontend, FrontendReported,
    CommitExtendedSegments, OpenTransactionalProducer, TransactionalProducerOpened, AddToTransaction, StageOffsets,
    EndTransaction, TransactionEnded, AbortTransaction, TransactionAborted, ListTransactions, TransactionPage,
    keys::LocateKey, keys::KeyLocation, NoteCheckedKeys, CheckedKeysNoted,
    ExtendTransactions, TransactionsExtended, CheckCommand, CommandChecked,
    DescribeTransaction, TransactionDescription,
    PutQueue, DescribeQueue, QueueDescription, ListQueues, QueuePage, ResetQueue, DeleteQueue, ReceiveMessages,
    MessagesReceived, SettleMessages, MessagesSettled, TakeDeadLetters, DeadLettersTaken, JoinQueue, HeartbeatQueue,
    RepeatCalls, CallsRepeated, LeaveQueue, ForcePutQueue, PutQueueWakeup,
    PlanTable, TablePlan, ListTables, TablePage, CommitTable, DropTable, TakeTable, TableTaken, ReportTable, MarkTable,
    FindOrphanTables,
    RegisterSchema, DeleteSchemas, ConfigureSubject, DescribeSubject, SubjectDescription, FindSchemas, SchemasFound,
    ListSchemaVersions, SchemaVersionPage, CommitColumns, ColumnsCommitted,
}

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(data: &[u8]) {
    if let Ok(message) = carnax_msgpack::decode::<T>(data) {
        let bytes = rmp_serde::to_vec_named(&message).expect("a decoded message can be encoded");
        assert_eq!(carnax_msgpack::decode::<T>(&bytes).expect("an encoded message can be decoded"), message);
    }
}
