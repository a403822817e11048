//! Types of the HTTP API that clients and frontends share. The JSON record types are defined in the frontend, because
//! the SDK sends record batches.

mod atomic;
mod checksum;
mod cluster;
mod fetch;
mod frame;
mod group;
mod maintenance;
mod queue;
mod table;
mod token;
mod transaction;
mod usage;
mod wakeup;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize};

use crate::id::{NodeId, PartitionIndex, TopicId};
use crate::offset::Offset;
use crate::time::Timestamp;
use crate::topic::{ConfigEntries, TopicName};

pub use atomic::{
    AppendCondition, AppendGroupOffsets, AppendHead, AppendPart, AtomicAppendResponse, AtomicAppendResult,
    EnvelopeError, FencedEpochResponse, FencingTokenResponse, KeptReplyResponse, OffsetMove,
    ProducerResponse, RaiseEpochRequest, SetFencingTokenRequest, read_envelope, read_envelope_with_ack,
    write_envelope, write_envelope_with_ack,
};
pub use checksum::{NodeChecksum, StateChecksum, StateComparison};
pub use cluster::{
    ClusterStatus, ClusterUpgraded, DiskUsage, FrontendList, ListedFrontend, MembershipChanged, NodeRole,
    NodeStatus,
};
pub use fetch::{FetchPartition, FetchPartitionsRequest};
pub use frame::{FrameError, PartitionFrame, read_frames, write_frame};
pub use group::{
    AlterSettingsRequest, AssignedTopic, AssignmentResponse, Assignor, CommitOffsetsRequest,
    CommitOffsetsResponse, DeletedGroupResponse, GroupDetailsResponse, GroupOffsetResponse,
    GroupOffsetsResponse, GroupPhase, GroupResponse, GroupSummary, GroupsResponse, HeartbeatRequest,
    JoinGroupRequest, LeftGroupResponse, MemberResponse, OffsetEntry, ResetOffset, ResetOffsetsRequest,
    ResetOffsetsResponse, ResetTo, SettingsResponse,
};
pub use maintenance::{JobDescription, JobKind, MaintenanceDescription};
pub use queue::{
    PutQueueRequest, QueuePartitionResponse, QueueResponse, QueueStart, QueueTotals, QueuesResponse,
    ReceiptResult, ReceiveRequest, ReceiveResponse, ReceivedMessage, ReleasedReceipt, SettleRequest,
    SettleResponse, SettleResult, dead_letter_header,
};
pub use table::{DroppedTableResponse, TableColumn, TableDetailsResponse, TableResponse, TablesResponse};
pub use token::{
    AlterTokenRequest, CreateTokenRequest, CreatedTokenResponse, RevokedTokenResponse, TokenDescription,
    TokensResponse,
};
pub use transaction::{
    AbortTransactionRequest, AbortedTransactionResponse, PartitionDetailsResponse, TopicDetailsResponse,
    TransactionDetailsResponse, TransactionPartitionResponse, TransactionResponse, TransactionState,
    TransactionsResponse,
};
pub use usage::{TokenUsageResponse, TopicUsageResponse, UsageCost, UsageMonth, UsageResponse};
pub use wakeup::{
    CommitEvent, CommittedRange, PutQueueWakeupRequest, PutWakeupRequest, QueueWakeupResponse,
    QueueWakeupsResponse, WakeupDescription, WakeupsResponse,
};

/// Content types of requests and responses.
pub mod content_type {
    /// JSON documents.
    pub const JSON: &str = "application/json";
    /// Newline-delimited JSON.
    pub const NDJSON: &str = "application/x-ndjson";
    /// Server-sent events.
    pub const EVENT_STREAM: &str = "text/event-stream";
    /// Problem documents (RFC 9457).
    pub const PROBLEM: &str = "application/problem+json";
    /// Unmodified record batches: concatenated for one partition, as
    /// [frames](super::PartitionFrame) for a whole topic.
    pub const BATCHES: &str = "application/vnd.carnax.batches";
    /// Record batches of several topics with conditions and group offsets, as written by
    /// [`write_envelope`](super::write_envelope).
    pub const APPEND: &str = "application/vnd.carnax.append";
}

/// Names of HTTP headers, in lower case.
pub mod header {
    /// Identifies a request in logs; chosen by the client or the frontend, always present in the response.
    pub const REQUEST_ID: &str = "carnax-request-id";
    /// `pending` in the response to a change of access that has taken effect, but that a restore would still undo.
    pub const BACKUP: &str = "carnax-backup";
    /// The producer id, for deduplication. The next three headers are used only with it.
    pub const PRODUCER_ID: &str = "carnax-producer-id";
    /// The producer's epoch, from 0; default 0.
    pub const PRODUCER_EPOCH: &str = "carnax-producer-epoch";
    /// The sequence of the request, from 0, up to 128 bits; required with a producer id.
    pub const SEQUENCE: &str = "carnax-sequence";
    /// `contiguous` (default) or `increasing`.
    pub const SEQUENCE_MODE: &str = "carnax-sequence-mode";
    /// Identifies a request, so that a retry is recognized; not allowed with a producer id.
    pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
    /// Request: the topic id that the client expects. Response: the current topic id.
    pub const TOPIC_ID: &str = "carnax-topic-id";
    /// The partition count that the client used to route keyed records.
    pub const PARTITION_COUNT: &str = "carnax-partition-count";
    /// With [`BATCHES`](super::content_type::BATCHES): the next offset to fetch.
    pub const NEXT_OFFSET: &str = "carnax-next-offset";
    /// With [`BATCHES`](super::content_type::BATCHES): one past the last committed offset.
    pub const HIGH_WATERMARK: &str = "carnax-high-watermark";
    /// With [`BATCHES`](super::content_type::BATCHES): the first readable offset.
    pub const LOG_START_OFFSET: &str = "carnax-log-start-offset";
    /// With [`BATCHES`](super::content_type::BATCHES): whether the response reaches the high watermark.
    pub const CAUGHT_UP: &str = "carnax-caught-up";
    /// The partition of a requested key.
    pub const PARTITION: &str = "carnax-partition";
}

/// `PUT /v1/topics/{topic}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CreateTopicRequest {
    /// Number of partitions, at least 1.
    #[serde(default = "one")]
    pub partitions: u32,
    /// Configuration entries by Kafka's names; values can be strings or numbers.
    #[serde(default)]
    pub config: BTreeMap<String, ConfigValue>,
}

/// `PATCH /v1/topics/{topic}`. Absent fields remain unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AlterTopicRequest {
    /// The new number of partitions; it cannot decrease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// Configuration entries to set, or to reset to their default (`null`).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, config_schema::ConfigChange>))]
    pub config: BTreeMap<String, Option<ConfigValue>>,
}

/// A configuration value: a string, number or boolean in JSON, stored as text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct ConfigValue(pub String);

#[cfg(feature = "openapi")]
#[doc(hidden)]
pub mod config_schema {
    use utoipa::openapi::RefOr;
    use utoipa::openapi::schema::{ObjectBuilder, Schema, SchemaType, Type};
    use utoipa::{PartialSchema, ToSchema};

    const TYPES: [Type; 3] = [Type::String, Type::Integer, Type::Boolean];

    impl PartialSchema for super::ConfigValue {
        fn schema() -> RefOr<Schema> {
            let types = SchemaType::from_iter(TYPES);
            ObjectBuilder::new().schema_type(types).description(Some("A configuration value.")).into()
        }
    }

    impl ToSchema for super::ConfigValue {}

    /// The schema of `Option<ConfigValue>`, which `utoipa` does not support in maps.
    #[derive(Debug)]
    pub struct ConfigChange;

    impl PartialSchema for ConfigChange {
        fn schema() -> RefOr<Schema> {
            let types = SchemaType::from_iter(TYPES.into_iter().chain([Type::Null]));
            let description = "A configuration value; `null` restores the default.";
            ObjectBuilder::new().schema_type(types).description(Some(description)).into()
        }
    }

    impl ToSchema for ConfigChange {}
}

impl<'de> Deserialize<'de> for ConfigValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl serde::de::Visitor<'_> for Visitor {
            type Value = ConfigValue;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string, a whole number or a boolean")
            }

            fn visit_str<E: serde::de::Error>(self, value: &str) -> Result<ConfigValue, E> {
                Ok(ConfigValue(value.to_owned()))
            }

            fn visit_u64<E: serde::de::Error>(self, value: u64) -> Result<ConfigValue, E> {
                Ok(ConfigValue(value.to_string()))
            }

            fn visit_i64<E: serde::de::Error>(self, value: i64) -> Result<ConfigValue, E> {
                Ok(ConfigValue(value.to_string()))
            }

            fn visit_bool<E: serde::de::Error>(self, value: bool) -> Result<ConfigValue, E> {
                Ok(ConfigValue(value.to_string()))
            }
        }

        deserializer.deserialize_any(Visitor)
    }
}

/// A topic, returned by `PUT` and `PATCH /v1/topics/{topic}`. The response of `GET` has these fields, too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicResponse {
    /// The topic name.
    pub name: TopicName,
    /// The topic id; never reused.
    pub topic_id: TopicId,
    /// Number of partitions.
    pub partitions: u32,
    /// All configuration entries with their effective values, including defaults.
    #[cfg_attr(feature = "openapi", schema(value_type = BTreeMap<String, String>))]
    pub config: ConfigEntries,
    /// Time of creation.
    pub created: Timestamp,
    /// Offsets of each partition, in order; only for a single topic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partition_offsets: Vec<PartitionResponse>,
}

/// The offsets and size of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PartitionResponse {
    /// The partition index.
    pub partition: PartitionIndex,
    /// The first readable offset.
    pub log_start_offset: Offset,
    /// One past the last readable offset.
    pub high_watermark: Offset,
    /// Stored bytes.
    pub bytes: u64,
    /// The first offset whose record is only on the disks of the metadata nodes, for a few seconds after a small append to a
    /// topic with `append.durability=quorum`. Absent if the object store has all records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_until: Option<Offset>,
}

/// `GET /v1/topics`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicsResponse {
    /// Topics in order of their names.
    pub topics: Vec<TopicResponse>,
    /// Value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_after: Option<TopicName>,
}

/// The result of an append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AppendResponse {
    /// One result per partition, in partition order.
    pub results: Vec<AppendResult>,
    /// Whether the request is a retry that was already applied; the response is then that of the first attempt.
    pub duplicate: bool,
    /// The topic id.
    pub topic_id: TopicId,
}

/// The appended offsets `base_offset .. base_offset + count` of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AppendResult {
    /// The partition index.
    pub partition: PartitionIndex,
    /// Offset of the first appended record.
    pub base_offset: Offset,
    /// Number of appended records.
    pub count: u32,
    /// Time of the append.
    pub append_time: Timestamp,
}

/// `GET …/partitions/{p}/offsets?at=…`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OffsetResponse {
    /// The first offset with this or a later timestamp; the high watermark if there is none.
    pub offset: Offset,
    /// Timestamp of the record at the offset; absent if there is no record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<Timestamp>,
}

/// `GET /v1/topics/{topic}/offsets?at=…`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TopicOffsetsResponse {
    /// The topic id.
    pub topic_id: TopicId,
    /// One offset per partition, in order.
    pub offsets: Vec<PartitionOffsetResponse>,
}

/// An offset of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PartitionOffsetResponse {
    /// The partition index.
    pub partition: PartitionIndex,
    /// The first offset with this or a later timestamp; the high watermark if there is none.
    pub offset: Offset,
    /// Timestamp of the record at the offset; absent if there is no record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<Timestamp>,
}

/// `DELETE …/partitions/{p}/records?before=…`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TrimResponse {
    /// The new first readable offset.
    pub log_start_offset: Offset,
}

/// `DELETE /v1/topics/{topic}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeletedTopicResponse {
    /// The id of the deleted topic.
    pub topic_id: TopicId,
}

/// `GET /v1/cluster`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterResponse {
    /// Whether the cluster is healthy; otherwise `reasons` lists the problems.
    #[serde(default)]
    pub healthy: bool,
    /// The problems found.
    #[serde(default)]
    pub reasons: Vec<String>,
    /// Recommended actions that are not related to a problem.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
    /// Comparison of the states of the metadata nodes, if requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub states: Option<StateComparison>,
    /// The status of the metadata cluster, as reported by one node.
    pub metadata: ClusterStatus,
    /// The version of the responding frontend.
    pub frontend_version: String,
    /// The location of the segments, without credentials.
    pub object_store: String,
}

/// `POST /v1/cluster/nodes`: adds the running, empty node at `address` to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AddNodeRequest {
    /// The RPC address of the node.
    pub address: String,
    /// Whether the node becomes a voter once its log is up to date.
    #[serde(default = "yes")]
    pub promote: bool,
}

/// `POST /v1/cluster/leader`: transfers leadership.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TransferLeadershipRequest {
    /// The new leader; absent: any voter whose log is up to date.
    pub to: Option<NodeId>,
}

/// `POST /v1/cluster/upgrade`: raises the feature level.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct UpgradeClusterRequest {
    /// The new level; absent: the highest level that the leader supports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<u32>,
    /// Whether to report the result without changing the level.
    pub dry_run: bool,
}

fn one() -> u32 {
    1
}

fn yes() -> bool {
    true
}
