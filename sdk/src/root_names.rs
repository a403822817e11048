//! The names that released programs import from the root of the crate. The documentation shows them only in their modules.
//! New names do not belong here. Each line has the attribute, because rustdoc ignores it on the re-export of this module.
//!
//! Design: `docs/dev/design/sdks.md`.

#[doc(hidden)]
pub use carnax_core::access::{Grant, InvalidGrant, InvalidToken, Names, Operation, TokenId};
#[doc(hidden)]
pub use carnax_core::error_code::{ErrorCode, SideEffects};
#[doc(hidden)]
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
#[doc(hidden)]
pub use carnax_core::id::{NodeId, PartitionIndex, TopicId};
#[doc(hidden)]
pub use carnax_core::metadata::{
    AssignedTopic, Assignor, ClusterUpgraded, CommitEvent, CommittedRange, GroupPhase, GroupSummary,
    JobDescription, JobKind, MaintenanceDescription, QueueTotals, TokenDescription, TransactionState,
    UsageMonth, WakeupDescription,
};
#[doc(hidden)]
pub use carnax_core::name::{FencingToken, GroupName, MemberId, ProducerId, TopicPattern, TransactionalId};
#[doc(hidden)]
pub use carnax_core::offset::Offset;
#[doc(hidden)]
pub use carnax_core::problem::{ProblemDocument, Reason};
#[doc(hidden)]
pub use carnax_core::quota::Quotas;
#[doc(hidden)]
pub use carnax_core::record::{Compression, Header, NewRecord, RecordRefused};
#[doc(hidden)]
pub use carnax_core::time::Timestamp;
#[doc(hidden)]
pub use carnax_core::topic::TopicName;
#[doc(hidden)]
pub use carnax_core::usage::{Prices, StoreRequests, Traffic};

#[doc(hidden)]
pub use crate::admin::acl::{AccessExplanation, Acl, User};
#[doc(hidden)]
pub use crate::admin::deleted_topic::DeletedTopic;
#[doc(hidden)]
pub use crate::admin::erasure::{EraseKeys, Erasure, ErasureState};
#[doc(hidden)]
pub use crate::admin::login::{Identity, Login, SignIn};
#[doc(hidden)]
pub use crate::admin::mirror::inspect::{MirrorFinding, MirrorSeverity};
#[doc(hidden)]
pub use crate::admin::mirror::{
    Mirror, MirrorOptions, MirrorState, MirroredPartition, MirroredTopic, Promotion,
};
#[doc(hidden)]
pub use crate::admin::queue::{PutQueue, QueueDetails};
#[doc(hidden)]
pub use crate::admin::queue_messages::{
    ListedMessage, MessagePage, MessagePosition, MessageState, Redriven, SkippedMessage,
};
#[doc(hidden)]
pub use crate::admin::table::{RebuildPreview, TableRewrite};
#[doc(hidden)]
pub use crate::admin::token::{AlterToken, NewToken};
#[doc(hidden)]
pub use crate::admin::topic::AlterTopic;
#[doc(hidden)]
pub use crate::append::AtomicAppend;
#[doc(hidden)]
pub use crate::batches::Batches;
#[doc(hidden)]
pub use crate::client::ClientBuilder;
#[doc(hidden)]
pub use crate::consumer::builder::ConsumerBuilder;
#[doc(hidden)]
pub use crate::consumer::{ConsumeError, ConsumedRecord, OffsetReset, Start};
#[doc(hidden)]
pub use crate::error::{BuildError, EnvironmentError, SharedError};
#[doc(hidden)]
pub use crate::group::{
    GroupBuilder, GroupError, GroupPartition, PendingCommit, ProcessError, RebalanceListener,
};
#[doc(hidden)]
pub use crate::producer::builder::ProducerBuilder;
#[doc(hidden)]
pub use crate::producer::{Delivery, ProduceError, RecordMetadata};
#[doc(hidden)]
pub use crate::queue::{LambdaHandler, Outcome, Receive, Reject, Settle, WorkOptions};
#[doc(hidden)]
pub use crate::raw::{FetchRequest, FetchResponse, Raw};
#[doc(hidden)]
pub use crate::registry::{Deleted, Registry, SchemaReference, SchemaSource, SchemaType, SubjectVersion};
#[doc(hidden)]
pub use crate::retry::RetrySettings;
#[doc(hidden)]
pub use crate::transport::{Connection, Connector, Sign, TcpConnector};
