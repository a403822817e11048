//! Goal: the names and forms of messages do not change, because log entries and the previous release have them.
//!
//! Method: each file in `golden/` is named after a type, and never changes. It must decode, and the result must encode to the same
//! values, apart from added fields.
#![expect(clippy::disallowed_methods, reason = "golden files are read")]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use carnax_core::problem::Problem;
use carnax_rpc as rpc;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Any MessagePack value.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(untagged)]
enum Value {
    Nil,
    Boolean(bool),
    Unsigned(u64),
    Signed(i64),
    List(Vec<Self>),
    Map(BTreeMap<Self, Self>),
    /// A byte string or a text.
    Bytes(Bytes),
}

impl Value {
    /// Whether it equals `stored`, apart from additional fields.
    fn extends(&self, stored: &Self) -> bool {
        match (self, stored) {
            (Self::Map(own), Self::Map(stored)) => {
                stored.iter().all(|(name, stored)| own.get(name).is_some_and(|own| own.extends(stored)))
            }
            (Self::List(own), Self::List(stored)) => {
                own.len() == stored.len() && own.iter().zip(stored).all(|(own, stored)| own.extends(stored))
            }
            _ => self == stored,
        }
    }
}

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(file: &str, stored: &[u8]) {
    let decode = |bytes: &[u8]| rmp_serde::from_slice::<T>(bytes);
    let value = |bytes: &[u8]| rmp_serde::from_slice::<Value>(bytes).unwrap();

    let message = decode(stored).unwrap_or_else(|error| panic!("{file}: {error}"));
    let current = rmp_serde::to_vec_named(&message).unwrap();
    assert!(value(&current).extends(&value(stored)), "{file} has changed to {message:?}");
    assert_eq!(decode(&current).unwrap(), message, "{file}");

    // Adds an entry to the outermost map; MessagePack stores its length in the low bits of the first byte.
    assert!((0x80..0x8f).contains(&stored[0]), "{file} must have fewer than 15 fields");
    let mut newer = stored.to_vec();
    newer[0] += 1;
    newer.extend(rmp_serde::to_vec("added_later").unwrap());
    newer.extend(rmp_serde::to_vec(&["any", "thing"]).unwrap());
    assert_eq!(decode(&newer).unwrap(), message, "{file} with an unknown field");

    for end in 0..stored.len() {
        assert!(decode(&stored[..end]).is_err(), "{file} truncated at {end}");
    }
}

macro_rules! check_by_name {
    ($($name:ident)*) => {
        /// A file is `TYPE.msgpack` or `TYPE-CASE.msgpack`.
        fn check_file(file: &str, stored: &[u8]) {
            match file.split(['-', '.']).next().unwrap() {
                "Problem" => check::<Problem>(file, stored),
                $(stringify!($name) => check::<rpc::$name>(file, stored),)*
                _ => panic!("{file} is named after no listed type"),
            }
        }
    };
}

check_by_name! {
    AbortTransaction AddNode AddToTransaction AlterSettings AlterToken AlterTopic CheckpointState
    ClassicHeartbeat ClassicJoin ClassicSync ClusterStatus ClusterUpgraded CommitExtendedSegments
    CommitOffsets CommitSegments CompactionFinished CompactionPlan ConfigureSubject CreateScramToken
    CreateToken CreateTopic DeadForgotten DeadList DeadObjects DeleteGroup DeleteSchemas DeleteTopic
    DeleteWakeup DeletedGroup DeletedTopic DeletedWakeup DescribeCluster DescribeFencingToken DescribeGroup
    DescribeMaintenance DescribeProducer DescribeSettings DescribeSubject DescribeTopic DescribeTransaction
    DescribeUsage EndTransaction ExchangeNotices FeedNotice FetchOffsets FetchPlan FetchPlans FindDead
    FindOrphans FindSchemas FindScramKeys FindToken FinishCompaction ForgetDead FrontendNotices
    GroupDescription GroupPage Heartbeat HeartbeatClassicGroup JobReported JobTaken JoinClassicGroup JoinGroup
    KafkaMemberDescription KafkaProducerOpened KafkaProducerPage LeaveGroup LeftGroup ListDead ListGroups
    ListKafkaProducers ListManifests ListPages ListSchemaVersions ListTables ListTokens ListTopics
    ListTransactions ListWakeups LiveFrontends MaintenanceDescription ManifestList MemberAssignment
    MembershipChanged MergePlan NodeStatus OffsetPage OffsetsCommitted OpenKafkaProducer OpenSession
    OpenTransactionalProducer Orphans PageList PagePlan PageReplaced PartitionFence PlanFetch
    PlanFetches PlanMerge PlanPage PlanTable ProducerDescription PutWakeup RaiseProducerEpoch RankedFrontends
    RegisterSchema RemoveNode ReplaceByPage ReplaceSlices ReportJob ReportUsage RevokeToken RevokedToken
    SchemaVersionPage SchemasFound ScramKeysFound SegmentsCommitted SessionOpened SetFencingToken
    SettingsDescription SlicesReplaced StageOffsets StateCheckpoint StateChecksum SubjectChanged
    SubjectDescription SyncClassicGroup TableChanged TablePage TablePlan TableTaken TakeJob TakeTable
    TokenFound TokenPage TokenTouched TopicDescription TopicPage TouchToken TransactionAborted
    TransactionDescription TransactionEnded TransactionPage TransactionStatus TransactionalProducerOpened
    TransferLeadership TrimPartition TrimmedPartition UnitCommit UpgradeCluster UsageDescription UsageReported
    WakeupDescription WakeupList WatchPartitions
}

#[test]
fn messages_match_their_golden_files() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/rpc-v1");
    for file in fs::read_dir(folder).unwrap() {
        let file = file.unwrap();
        check_file(file.file_name().to_str().unwrap(), &fs::read(file.path()).unwrap());
    }
}

#[test]
fn the_announcement_of_a_job_matches_its_golden_file() {
    let stored = include_str!("../golden/JobAnnouncement.json");
    let announcement: rpc::JobAnnouncement = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string_pretty(&announcement).unwrap(), stored);
}
