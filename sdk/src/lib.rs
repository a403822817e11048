//! The Rust SDK of Carnax, a distributed commit log that stores its records in object storage.
//!
//! | entry point | purpose |
//! |---|---|
//! | [`Client::builder`], [`Client::from_env`] | endpoints, failover, timeouts, retries |
//! | [`Client::admin`] | topics, offsets, groups, queues, access tokens, the metadata cluster |
//! | [`Client::producer`] | appends in batches, with compression and bounded memory |
//! | [`Client::append`] | atomic appends to many topics and partitions, with conditions |
//! | [`Client::consumer`] | reading records as a stream, from any offset or time |
//! | [`Client::group`] | consumer groups, offset commits, exactly-once processing |
//! | [`Client::queue`] | workers that lease single messages, with retries and dead letters |
//! | [`Client::raw`] | encoded record batches |
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use carnax::{Client, Record, Start};
//!
//! let client = Client::builder().endpoints(["http://127.0.0.1:8080"]).build()?;
//! client.admin().create_topic("flights", 12, &[]).await?;
//!
//! let producer = client.producer("flights").build().await?;
//! let delivery = producer.send(Record::new("on time").with_key("UA")).await?;
//! println!("stored at offset {}", delivery.await?.offset);
//! producer.close().await;
//!
//! let mut consumer = client.consumer("flights").start(Start::Earliest).build().await?;
//! for record in consumer.poll(100, std::time::Duration::from_secs(5)).await? {
//!     println!("{} {:?}", record.offset, record.value);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The feature `aws` adds the libraries of AWS, with which the client [signs](Sign) its requests.
//!
//! Invariants: a request is repeated only if the error shows that this is safe; every queue is bounded; time comes from
//! tokio, and random numbers, the wall clock and connections come from replaceable components, so that a simulation can
//! control all of them.
#![warn(missing_docs)]

mod admin;
mod append;
mod batches;
mod client;
mod consumer;
mod environment;
mod error;
mod group;
mod producer;
mod queue;
mod raw;
mod record;
mod registry;
mod retry;
mod route;
mod transport;

pub use carnax_core::access::{Grant, InvalidGrant, InvalidToken, Names, Operation, TokenId};
pub use carnax_core::error_code::{ErrorCode, SideEffects};
pub use carnax_core::http::{
    AlterSettingsRequest, AppendCondition, AppendGroupOffsets, AppendHead, AppendPart, AppendResponse,
    AppendResult, AtomicAppendResponse, AtomicAppendResult, ClusterResponse, CommitOffsetsRequest,
    CommitOffsetsResponse, ConfigValue, CreatedTokenResponse, DeletedGroupResponse, FencedEpochResponse,
    FencingTokenResponse, GroupDetailsResponse, GroupOffsetResponse, GroupOffsetsResponse, GroupResponse,
    KeptReplyResponse, LeftGroupResponse, MemberResponse, OffsetEntry, OffsetMove, OffsetResponse,
    PartitionDetailsResponse, PartitionFrame, PartitionResponse, ProducerResponse, QueuePartitionResponse,
    QueueResponse, QueueWakeupResponse, ReceiptResult, ReceiveResponse, ReceivedMessage, ResetOffset,
    ResetOffsetsRequest, ResetOffsetsResponse, ResetTo, SettingsResponse, SettleResponse, SettleResult,
    TableColumn, TableDetailsResponse, TableResponse, TokenUsageResponse, TopicDetailsResponse,
    TopicResponse, TopicUsageResponse, TransactionDetailsResponse, TransactionPartitionResponse,
    TransactionResponse, UsageCost, UsageResponse, dead_letter_header,
};
pub use carnax_core::id::{NodeId, PartitionIndex, TopicId};
pub use carnax_core::metadata::{
    AssignedTopic, Assignor, ClusterUpgraded, CommitEvent, CommittedRange, GroupPhase, GroupSummary,
    JobDescription, JobKind, MaintenanceDescription, QueueTotals, TokenDescription, TransactionState,
    UsageMonth, WakeupDescription,
};
pub use carnax_core::name::{FencingToken, GroupName, MemberId, ProducerId, TopicPattern, TransactionalId};
pub use carnax_core::offset::Offset;
pub use carnax_core::problem::{ProblemDocument, Reason};
pub use carnax_core::quota::Quotas;
pub use carnax_core::record::{Compression, Header, NewRecord, RecordRefused};
pub use carnax_core::time::Timestamp;
pub use carnax_core::topic::TopicName;
pub use carnax_core::usage::{Prices, StoreRequests, Traffic};

pub use admin::Admin;
pub use admin::acl::{AccessExplanation, Acl, User};
pub use admin::deleted_topic::DeletedTopic;
pub use admin::erasure::{EraseKeys, Erasure, ErasureState};
pub use admin::login::{Identity, Login, SignIn};
pub use admin::mirror::inspect::{MirrorFinding, MirrorSeverity};
pub use admin::mirror::{Mirror, MirrorOptions, MirrorState, MirroredPartition, MirroredTopic, Promotion};
pub use admin::queue::{PutQueue, QueueDetails};
pub use admin::queue_messages::{
    ListedMessage, MessagePage, MessagePosition, MessageState, Redriven, SkippedMessage,
};
pub use admin::table::{RebuildPreview, TableRewrite};
pub use admin::token::{AlterToken, NewToken};
pub use admin::topic::AlterTopic;
pub use append::AtomicAppend;
pub use batches::Batches;
pub use client::{Client, ClientBuilder};
pub use consumer::builder::ConsumerBuilder;
pub use consumer::{ConsumeError, ConsumedRecord, Consumer, OffsetReset, Start};
pub use error::{BuildError, EnvironmentError, RequestError, SharedError};
pub use group::{
    GroupBuilder, GroupConsumer, GroupError, GroupPartition, PendingCommit, ProcessError, RebalanceListener,
};
pub use producer::builder::ProducerBuilder;
pub use producer::{Delivery, ProduceError, Producer, RecordMetadata};
pub use queue::{LambdaHandler, Outcome, Queue, Receive, Reject, Settle, WorkOptions};
pub use raw::{FetchRequest, FetchResponse, Raw};
pub use record::Record;
pub use registry::{Deleted, Registry, SchemaReference, SchemaSource, SchemaType, SubjectVersion};
pub use retry::RetrySettings;
pub use transport::{Connection, Connector, Sign, TcpConnector};
