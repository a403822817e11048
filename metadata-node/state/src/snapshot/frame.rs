//! The frames of a snapshot.

use std::sync::Arc;

use carnax_core::access::TokenHash;
use carnax_core::id::{
    ClusterId, CommitNumber, Incarnation, KafkaProducerId, LogIndex, NodeId, SegmentId, SessionId, TopicId,
    TopicPartition,
};
use carnax_core::name::FencingToken;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TimestampType, TopicName};
use carnax_rpc::{JobKind, QueueMemberDescription, SegmentsCommitted};
use serde::{Deserialize, Serialize};

use super::classic_group::{ClassicGroupRow, ClassicMemberRow};
use super::compact::CompactionRow;
use super::erasure::{ErasureRow, ReleaseRow};
use super::group::{GroupHead, GroupsHead, MemberRow, OffsetRow};
use super::inline::{InlineRow, InlineWindowRow};
use super::job::{JobsRow, LeaseRow, SeatRow};
use super::kafka::{KafkaBatchesRow, KafkaProducerRow};
use super::mirror::MirrorRow;
use super::page::{DeadPageRow, PageRow};
use super::queue::{
    BitmapRow, BlockRow, CopyRow, EndingsRow, ErrorRow, GrowthRow, HolesRow, MovedRow, PastRow, PositionRow,
    QueueHead, RunRow, StaleRow,
};
use super::registry::{SchemaRow, SubjectRow, VersionRow};
use super::remembered::{KeyRow, OnceRow, ProducerRow};
use super::strays::{LostStraysRow, StraysRow};
use super::table::TableRow;
use super::token::{ConfiguredRow, OwnerRow, PrincipalRow, TokenRow};
use super::transaction::{OpenRangeRow, PartRow, PendingOffsetRow, TransactionRow, WaitsRow};
use super::usage::{self, UsageRow};
use super::wakeup::WakeupRow;
use crate::cluster::fence::Fence;
use crate::cluster::node::Node;
use crate::feature_level::FeatureLevel;
use crate::group::TopicChange;
use crate::log::append_time::KeptAppendTime;
use crate::log::inline::InlineRate;
use crate::log::partition::Slice;
use crate::log::segment::SegmentNumber;
use crate::log::topic::{Deletion, Interruption};
use crate::queue::Bookmark;
use crate::registry::RegistryHead;

pub(super) const MAGIC: [u8; 8] = *b"CARNAXST";
pub(super) const VERSION: u32 = 1;
/// Maximum number of rows in one frame.
pub(super) const ROWS_MAX: usize = 1_024;
/// Maximum length of one frame: far above the reply to the largest commit, which is the largest row.
pub(super) const FRAME_BYTES_MAX: u32 = 256 * 1024 * 1024;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Frame {
    Head(Head),
    Nodes(Vec<(NodeId, Node)>),
    Settings(ConfigEntries),
    Sessions(Vec<SessionRow>),
    Producers(Vec<ProducerRow>),
    Keys(Vec<KeyRow>),
    OnceKeys(Vec<OnceRow>),
    Segments(Vec<SegmentRow>),
    Dead(Vec<DeadRow>),
    /// Number, and the partition if the object contains only one.
    Rewritten(Vec<(u64, Option<TopicPartition>)>),
    Recent(Vec<SegmentId>),
    Former(Vec<(TopicId, TopicName)>),
    Topic(TopicHead),
    Partitions(Vec<PartitionRow>),
    Slices(Vec<SliceRow>),
    /// Partition, page.
    Pages(Vec<(u32, PageRow)>),
    Tokens(Vec<(u32, FencingToken)>),
    Groups(GroupsHead),
    Group(GroupHead),
    Member(Box<MemberRow>),
    ClassicGroup(ClassicGroupRow),
    ClassicMember(Box<ClassicMemberRow>),
    Offsets(Vec<OffsetRow>),
    Wakeups(Vec<WakeupRow>),
    Jobs(JobsRow),
    Seats(Vec<SeatRow>),
    /// All leases of a job but the first, which is in `Seats`.
    Leases(Vec<(JobKind, LeaseRow)>),
    Compactions(Vec<CompactionRow>),
    DeadPages(Vec<DeadPageRow>),
    /// Segments with older ids are never committed.
    ClosedBefore(Timestamp),
    AccessTokens(Vec<TokenRow>),
    /// The number of slices above which appends are refused, if it is above `slices.max`.
    SliceCeiling(u64),
    Usage(UsageRow),
    TopicUsage(Vec<usage::TopicRow>),
    TokenUsage(Vec<usage::TokenRow>),
    InlineUsage(Vec<usage::InlineRow>),
    UsageReporters(Vec<usage::ReporterRow>),
    /// The highest id of a Kafka producer that was assigned.
    LastKafkaProducer(KafkaProducerId),
    /// The highest id that was assigned before a topic was last deleted.
    LastKafkaProducerAtDeletion(KafkaProducerId),
    /// The highest id that was assigned before a topic was last undeleted under another name.
    LastKafkaProducerAtRename(KafkaProducerId),
    KafkaProducers(Vec<KafkaProducerRow>),
    KafkaBatches(Vec<KafkaBatchesRow>),
    Inline(Vec<InlineRow>),
    InlineWindow(InlineWindowRow),
    InlineRate(InlineRate),
    Transactions(Vec<TransactionRow>),
    TransactionParts(Vec<PartRow>),
    OpenRanges(Vec<OpenRangeRow>),
    PendingOffsets(Vec<PendingOffsetRow>),
    /// The number of offsets that aborts have ever turned into holes.
    AbortedOffsets(u64),
    /// The highest version that a queue has had.
    Queues(u64),
    Queue(Box<QueueHead>),
    QueueMembers(Vec<QueueMemberDescription>),
    QueuePositions(Vec<PositionRow>),
    QueueRuns(Vec<RunRow>),
    QueueStaleRuns(Vec<StaleRow>),
    QueueKeptRuns(Vec<RunRow>),
    QueueErrors(Vec<ErrorRow>),
    QueueBookmark(TopicId, Arc<Bookmark>),
    Holes(HolesRow),
    AbandonedLetters(HolesRow),
    Growth(GrowthRow),
    Marks(Vec<BlockRow>),
    PastMarks(PastRow),
    QueueSchedule(Vec<BlockRow>),
    QueueEndings(Vec<EndingsRow>),
    QueueBitmaps(Vec<BitmapRow>),
    QueueMoved(Vec<MovedRow>),
    QueueLetters(HolesRow),
    QueueCopies(Vec<CopyRow>),
    Tables(Vec<TableRow>),
    Registry(RegistryHead),
    Schemas(Vec<SchemaRow>),
    Subjects(Vec<SubjectRow>),
    SchemaVersions(Vec<VersionRow>),
    Erasure(Vec<ErasureRow>),
    Releases(Vec<ReleaseRow>),
    Principals(Vec<PrincipalRow>),
    ConfiguredTokens(Vec<ConfiguredRow>),
    InheritedToken(TokenHash),
    DiscardedSlices(Vec<SliceRow>),
    TopicChanges(Vec<TopicChange>),
    /// How many of the oldest transactional ids have no sequence numbers any more.
    IdleTransactionalIds(usize),
    Owners(Vec<OwnerRow>),
    Mirrors(Vec<MirrorRow>),
    TransactionWaits(Vec<WaitsRow>),
    OnceScans(Vec<(TopicId, u128)>),
    Strays(Vec<StraysRow>),
    LostStrays(Vec<LostStraysRow>),
    End(End),
}

impl Frame {
    /// Whether it belongs to the topic of the frames before it.
    pub(super) fn continues_topic(&self) -> bool {
        matches!(
            self,
            Self::Partitions(_)
                | Self::Slices(_)
                | Self::Tokens(_)
                | Self::Strays(_)
                | Self::LostStrays(_)
                | Self::Pages(_)
        )
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) applied: LogIndex,
    pub(super) log_time: Timestamp,
    pub(super) cluster: Option<ClusterHead>,
    pub(super) last_session: SessionId,
    pub(super) next_segment: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ClusterHead {
    pub(super) id: ClusterId,
    pub(super) incarnation: Incarnation,
    pub(super) voters_wanted: u32,
    pub(super) appends_open: bool,
    pub(super) last_node: NodeId,
    /// Absent up to [`FeatureLevel::UNRECORDED`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) level: Option<FeatureLevel>,
    /// Introduced with level 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) fence: Option<Fence>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct SessionRow {
    pub(super) id: SessionId,
    pub(super) frontend: String,
    pub(super) last_seen: Timestamp,
    pub(super) last: Option<(CommitNumber, Arc<SegmentsCommitted>)>,
}

/// Number, id, incarnation, append time, size, live slices.
pub(super) type SegmentRow = (u64, SegmentId, Incarnation, Timestamp, u32, u32);

/// Log index at which it died, number, id, incarnation, size, log time at which it died.
pub(super) type DeadRow = (LogIndex, u64, SegmentId, Incarnation, u32, Timestamp);

#[derive(Serialize, Deserialize)]
pub(super) struct TopicHead {
    pub(super) id: TopicId,
    pub(super) name: TopicName,
    pub(super) created: Timestamp,
    pub(super) config: ConfigEntries,
    pub(super) partitions: u32,
    /// Segment number, type of earlier segments. Introduced with level 7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) former_types: Vec<(u64, TimestampType)>,
    /// Absent while there were none. Introduced with level 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) stray_appends: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) deletion: Option<Deletion>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) closed_before: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) namesakes: Vec<TopicId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) interruption: Option<Interruption>,
}

/// Log start, end, the first slices.
pub(super) type PartitionRow = (u64, u64, Vec<SliceRow>);

/// Base offset, segment number, largest timestamp, first byte, bytes, records, append time.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct SliceRow(
    u64,
    u64,
    i64,
    u32,
    u32,
    u32,
    #[serde(default, skip_serializing_if = "KeptAppendTime::is_none")] KeptAppendTime,
);

#[derive(Serialize, Deserialize)]
pub(super) struct End {
    /// Number of frames before this one.
    pub(super) frames: u64,
    /// CRC32C of their concatenated contents.
    pub(super) checksum: u32,
}

pub(super) fn slice_to_row(slice: &Slice) -> SliceRow {
    let Slice { base, segment, max_timestamp, start, length, records, appended } = *slice;
    SliceRow(base.0, segment.0, max_timestamp.millis(), start, length, records, appended)
}

pub(super) fn slice_from_row(row: SliceRow) -> Slice {
    let SliceRow(base, segment, max_timestamp, start, length, records, appended) = row;
    Slice {
        base: Offset(base),
        segment: SegmentNumber(segment),
        max_timestamp: Timestamp::from_millis(max_timestamp),
        start,
        length,
        records,
        appended,
    }
}
