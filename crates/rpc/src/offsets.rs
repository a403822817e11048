//! The committed offsets of groups.

use std::ops::Range;

use carnax_core::id::TopicPartition;
use carnax_core::name::{GroupName, InstanceId, MemberId, TokenId};
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::TopicRef;

/// Commits all offsets or none. Creates the group if it does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CommitOffsets {
    /// The group.
    pub group: GroupName,
    /// The member that must own the partitions, with its epoch. `None`: the caller is not a member, and the partitions
    /// must have no owner.
    ///
    /// In a classic group, the number is the generation of the member, and any partition is accepted; `rebalancing`
    /// while the assignment is being computed. Without a member, `group_not_empty` if the group has members.
    ///
    /// For a member that uses Kafka's consumer protocol, the number is its assignment epoch; `not_owner` if it did not
    /// own a partition since then. It may also commit partitions without an owner and, from feature level 12 on and
    /// with its current epoch, those of other such members.
    #[serde(default)]
    pub member: Option<(MemberId, u32)>,
    /// The instance id of a static classic member; `instance_fenced` if another member has it. Feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// Sequence number of the offset commit within the member epoch. If it is not larger than the last one, the commit
    /// is `ignored`.
    #[serde(default)]
    pub number: Option<u64>,
    /// Whether to fail with `group_not_empty` if the group has members; used for resets.
    #[serde(default)]
    pub only_if_empty: bool,
    /// Whether offsets above the high watermark are accepted, as in Kafka. Feature level 8.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub past_end: bool,
    /// The offsets; each partition at most once.
    pub offsets: Vec<OffsetCommit>,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// An offset to commit.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OffsetCommit {
    /// The partition.
    pub on: TopicPartition,
    /// The next offset to read; `None` removes the committed offset.
    pub offset: Option<Offset>,
    /// The expected committed offset.
    #[serde(default)]
    pub from: CommittedNow,
    /// Metadata to store with the offset.
    #[serde(default)]
    pub metadata: String,
}

/// The expected committed offset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommittedNow {
    /// Any offset, or none.
    #[default]
    Any,
    /// No committed offset.
    Nothing,
    /// This offset.
    Offset(Offset),
}

/// The reply to [`CommitOffsets`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetsCommitted {
    /// Whether the commit was ignored because a later one of the member was applied before.
    pub ignored: bool,
}

/// Returns the committed offsets of a group (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchOffsets {
    /// The group; if it does not exist, the reply is empty.
    pub group: GroupName,
    /// Returns only these topics; empty: all.
    #[serde(default)]
    pub topics: Vec<TopicRef>,
    /// Returns only partitions after this one, in order of topic id and partition.
    #[serde(default)]
    pub after: Option<TopicPartition>,
    pub limit: u32,
    /// Whether the page reports the offsets that open transactions will move, with a row for each.
    #[serde(default)]
    pub require_stable: bool,
}

/// A page of committed offsets. If the request names topics, the reply includes all their partitions, even without a
/// committed offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetPage {
    /// Offsets in order of topic id and partition.
    pub offsets: Vec<CommittedOffset>,
    pub more: bool,
    /// The partitions of this page with a pending offset, in order; `None` unless the node has applied `require_stable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<Vec<TopicPartition>>,
    /// The lag in records for each of `offsets`. Empty if no lag has a hole.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lags: Vec<u64>,
}

/// The committed offset of a group in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedOffset {
    /// The topic name.
    pub topic: TopicName,
    /// The partition.
    pub on: TopicPartition,
    /// The next offset to read; `None` if none is committed.
    pub offset: Option<Offset>,
    /// Metadata stored with the offset.
    pub metadata: String,
    /// Log time of the offset commit; `None` if none is committed.
    pub committed: Option<Timestamp>,
    /// The first readable offset of the partition.
    pub log_start: Offset,
    /// One past the last committed offset of the partition.
    pub high_watermark: Offset,
    /// The member that owns the partition.
    pub owner: Option<MemberId>,
}

/// The offsets whose records are the lag of a group. Without a committed offset, they begin at the log start.
pub fn unread_offsets(row: &CommittedOffset) -> Range<Offset> {
    row.offset.map_or(row.log_start, |offset| offset.max(row.log_start))..row.high_watermark
}

calls! {
    made by Frontends:
    CommitOffsets => OffsetsCommitted;
    FetchOffsets => OffsetPage;
}
