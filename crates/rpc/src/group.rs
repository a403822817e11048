//! Consumer groups: membership, assignment and committed offsets.
//!
//! A partition is assigned to a new member only after the previous one has released it, left or expired. Each change of
//! a member's assignment increments its *assignment epoch*. A heartbeat contains the latest assignment epoch that the
//! member has applied: it has released all partitions that are not in that assignment.
//!
//! From feature level 9 on, member epochs and assignment epochs come from one counter of the group.

use carnax_core::name::{GroupName, InstanceId, MemberId, TokenId, TopicPattern};
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::acl::TopicFilter;
use crate::{
    AssignedTopic, Assignor, ClassicDescription, GroupPhase, GroupSummary, KafkaHeartbeat, KafkaJoin,
    KafkaMemberDescription, TopicRef,
};

/// Joins a group; the first member creates it. Idempotent: an existing member gets its assignment, and its subscription
/// is updated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinGroup {
    /// The group.
    pub group: GroupName,
    /// The member id, chosen by the client. A member that left or expired can join again and gets a higher epoch.
    pub member: MemberId,
    /// A description of the client, for operators.
    #[serde(default)]
    pub client: String,
    /// Topics subscribed by name; they need not exist yet.
    #[serde(default)]
    pub topics: Vec<TopicName>,
    /// Topics subscribed by pattern.
    #[serde(default)]
    pub patterns: Vec<TopicPattern>,
    /// The assignment strategy; `conflict` if it differs from that of the existing members. `None`: the strategy of the
    /// group, or sticky.
    #[serde(default)]
    pub assignor: Option<Assignor>,
    /// Milliseconds without a heartbeat after which the member is removed.
    pub session_timeout_millis: u64,
    /// Set if the member uses Kafka's consumer protocol. Feature level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<KafkaJoin>,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
    /// Restricts the matches of the patterns, also of those that the member keeps. Feature level 14.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<TopicFilter>,
}

/// Extends the session of a member and reports its applied assignment. Served by the leader. After `unavailable` or
/// `no_quorum`, the member is still in the group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The group.
    pub group: GroupName,
    /// The member id; `unknown_member` if it is not in the group.
    pub member: MemberId,
    /// The member epoch; a lower one than the current epoch is `fenced`.
    pub epoch: u32,
    /// The latest assignment epoch that the member applied; it has released all other partitions. Ignored if it is not
    /// the current one.
    pub assignment_epoch: u64,
    /// Set if the member uses Kafka's consumer protocol; then both epochs are the assignment epoch. Feature level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<KafkaHeartbeat>,
}

/// Leaves a group, which releases all partitions of the member. Succeeds if the member is not in the group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaveGroup {
    /// The group.
    pub group: GroupName,
    /// The member id.
    pub member: MemberId,
    /// The member epoch; a lower one than the current epoch is `fenced`. `None` (used by operators, and for classic
    /// members) matches any epoch.
    #[serde(default)]
    pub epoch: Option<u32>,
    /// The instance id of a static classic member; `instance_fenced` if another member has it. Feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// Whether a static member that uses Kafka's consumer protocol leaves for a restart: until its session expires, its
    /// partitions wait for a member with the same instance id. Feature level 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returns: bool,
}

/// The reply to [`LeaveGroup`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftGroup {
    /// Whether the member was in the group.
    pub was_member: bool,
}

/// The assignment of a member. The reply to [`JoinGroup`] and [`Heartbeat`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberAssignment {
    /// The member epoch, required in all requests of the member; increases with each join.
    pub epoch: u32,
    /// The epoch of this assignment; increases with each change.
    pub assignment_epoch: u64,
    /// The partitions that the member can read, in order of topic names. It must release all others and then report
    /// this assignment epoch.
    pub partitions: Vec<AssignedTopic>,
    /// Maximum milliseconds until the next heartbeat.
    pub heartbeat_interval_millis: u64,
    /// Milliseconds after which the member must stop reading, by its own clock, counted from the time at which it
    /// *sent* the last successful heartbeat or join.
    pub session_timeout_millis: u64,
}

/// Returns the state of a group (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeGroup {
    /// The group; `group_not_found` if it does not exist.
    pub group: GroupName,
}

/// The state of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupDescription {
    /// The group name.
    pub group: GroupName,
    /// The assignment strategy.
    pub assignor: Assignor,
    /// The group epoch; increases with each joining member and, from feature level 9 on, with each change of assignments.
    pub epoch: u32,
    /// The phase of the group.
    pub phase: GroupPhase,
    /// Members in order of their ids.
    pub members: Vec<MemberDescription>,
    /// Number of committed offsets.
    pub offsets: u64,
    /// Log time of the last change or offset commit; the retention of an empty group starts here.
    pub last_active: Timestamp,
    /// The state of a group with classic members, which are not in `members`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classic: Option<ClassicDescription>,
}

/// The state of a group member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDescription {
    /// The member id.
    pub member: MemberId,
    /// The member epoch.
    pub epoch: u32,
    /// The assignment epoch.
    pub assignment_epoch: u64,
    /// A description of the client, for operators.
    pub client: String,
    /// Topics subscribed by name.
    pub topics: Vec<TopicName>,
    /// Topics subscribed by pattern.
    pub patterns: Vec<TopicPattern>,
    /// Milliseconds without a heartbeat after which the member is removed.
    pub session_timeout_millis: u64,
    /// Partitions that the member can read.
    pub assigned: Vec<AssignedTopic>,
    /// Partitions that the member must release.
    pub releasing: Vec<AssignedTopic>,
    /// Partitions that the member will get when other members have released them.
    pub awaiting: Vec<AssignedTopic>,
    /// Set if the member uses Kafka's consumer protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<KafkaMemberDescription>,
}

/// Lists groups in order of their names (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListGroups {
    /// Returns only names with this prefix.
    #[serde(default)]
    pub prefix: String,
    /// Returns only names after this one.
    #[serde(default)]
    pub after: Option<GroupName>,
    /// Page size, 1 to 1,000.
    pub limit: u32,
    /// Returns only groups that subscribe to this topic or have committed offsets for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<TopicRef>,
}

/// A page of groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPage {
    /// Groups in order of their names.
    pub groups: Vec<GroupSummary>,
    /// Whether there are more groups.
    pub more: bool,
}

/// Deletes a group and its offsets; `group_not_empty` if it has members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteGroup {
    /// The group; `group_not_found` if it does not exist.
    pub group: GroupName,
}

/// The reply to [`DeleteGroup`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedGroup {
    /// Number of committed offsets that were deleted.
    pub offsets: u64,
}

/// Returns the patterns of a member (linearizable read); none if it does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribePatterns {
    pub group: GroupName,
    pub member: MemberId,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberPatterns {
    pub patterns: Vec<TopicPattern>,
    pub filter: Option<TopicFilter>,
}

calls! {
    made by Frontends:
    JoinGroup => MemberAssignment;
    Heartbeat => MemberAssignment;
    LeaveGroup => LeftGroup;
    DescribeGroup => GroupDescription;
    ListGroups => GroupPage;
    DeleteGroup => DeletedGroup;
    DescribePatterns => MemberPatterns;
}
