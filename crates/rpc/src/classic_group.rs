//! Classic consumer groups: the members of a Kafka group that use JoinGroup and SyncGroup.
//!
//! The client that leads the group computes the assignment; the metadata nodes store it as bytes. Each rebalance
//! increments the *generation*:
//!
//! ```text
//!  joining ──all members have joined, or time is up──▶ assigning ──the leader of the group has assigned──▶ stable
//!     ▲                                                    │                                                  │
//!     └────────── a member joins, changes, leaves or expires; the leader of the group joins again ────────────┘
//! ```
//!
//! The metadata leader serves all these calls, and waits at most [`CLASSIC_WAIT_MAX`] for the other members. A
//! caller repeats the same call until the reply has a result. Each call extends the session of the member.
//!
//! Classic groups share names and committed offsets with the other consumer groups. A group has members of one kind at
//! a time. Offsets are committed with [`CommitOffsets`](crate::CommitOffsets), where the generation takes the place of
//! the member epoch; members leave with [`LeaveGroup`](crate::LeaveGroup).
//!
//! [`CLASSIC_WAIT_MAX`]: carnax_core::limits::CLASSIC_WAIT_MAX

use bytes::Bytes;
use carnax_core::name::{GroupName, InstanceId, MemberId, TokenId};
use serde::{Deserialize, Serialize};

/// Joins a classic group; the first member creates it. Feature level 8.
///
/// # Errors
/// `conflict` if the members have another protocol type, no common protocol, or are no classic members;
/// `unknown_member` if the member left or expired: join with a new id; `instance_fenced` if another member has the
/// instance id; `invalid_value` for a session timeout out of range; `too_large` for metadata above the limits;
/// `too_many_requests` for too many members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinClassicGroup {
    pub group: GroupName,
    /// The member id. The frontend creates it for a client without one, from random bits, and never uses it again.
    pub member: MemberId,
    /// Whether the frontend has created the member id for this request of the client. Other ids must be members.
    pub is_new: bool,
    /// The id of a static member (KIP-345), which keeps its assignment when the client restarts with a new member id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// A random number for each request of the client, the same in all repetitions of the call.
    pub attempt: u64,
    /// The client id, for operators.
    #[serde(default)]
    pub client: String,
    /// The address of the client, for operators.
    #[serde(default)]
    pub host: String,
    /// Milliseconds without a call after which the member is removed.
    pub session_timeout_millis: u64,
    /// Milliseconds that the other members wait for this one in a rebalance.
    pub rebalance_timeout_millis: u64,
    /// The protocol type, such as `consumer` or `connect`.
    pub protocol_type: String,
    /// The protocols that the client supports, in order of preference; at least one.
    pub protocols: Vec<ClassicProtocol>,
    /// The token of the caller, for its share of the cluster's limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// A protocol that a classic member supports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicProtocol {
    /// The name, such as `range`.
    pub name: String,
    /// Data for the leader of the group, such as the subscription.
    pub metadata: Bytes,
}

/// The reply to [`JoinClassicGroup`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicJoin {
    /// The generation that the member has joined. `None`: other members have not joined yet, repeat the call.
    pub joined: Option<ClassicGeneration>,
}

/// A generation of a classic group, as sent to one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicGeneration {
    /// The number of the generation, which increases with each rebalance; at most 2³¹ − 1.
    pub generation: u32,
    /// The protocol that all members support.
    pub protocol: String,
    /// The member that computes the assignment.
    pub leader: MemberId,
    /// All members in order of their ids, if the member leads the group; otherwise empty.
    pub members: Vec<ClassicMetadata>,
    /// Whether the assignment exists already, so that the leader of the group must not compute it: a static leader has
    /// restarted (KIP-814). To clients before JoinGroup version 9, which do not know this flag, send an empty leader id
    /// and no members.
    pub skip_assignment: bool,
}

/// The metadata of a member for the leader of its group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicMetadata {
    pub member: MemberId,
    /// The id of a static member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// The metadata of the member for the protocol of the generation.
    pub metadata: Bytes,
}

/// Returns the assignment of a member; the leader of the group provides all assignments. Feature level 8.
///
/// # Errors
/// `unknown_member`, `instance_fenced`; `fenced` for another generation; `rebalancing` if the member must join again;
/// `too_large` for assignments above the limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncClassicGroup {
    pub group: GroupName,
    pub member: MemberId,
    /// The id of a static member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// The generation that the member has joined.
    pub generation: u32,
    /// The assignments of all members; ignored unless the member leads the group. Members that are not listed get an
    /// empty assignment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// The reply to [`SyncClassicGroup`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicSync {
    /// The assignment. `None`: the leader of the group has not provided it yet, repeat the call.
    pub assigned: Option<ClassicAssignment>,
}

/// The assignment of a classic member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicAssignment {
    pub protocol_type: String,
    /// The protocol of the generation.
    pub protocol: String,
    /// The assignment; empty if the leader of the group provided none.
    pub assignment: Bytes,
}

/// Extends the session of a classic member. Feature level 8.
///
/// # Errors
/// `unknown_member`, `instance_fenced`; `fenced` for another generation; `rebalancing` if the member must join again.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HeartbeatClassicGroup {
    pub group: GroupName,
    pub member: MemberId,
    /// The id of a static member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// The generation that the member has joined.
    pub generation: u32,
}

/// The reply to [`HeartbeatClassicGroup`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicHeartbeat {
    /// The session timeout of the member in milliseconds; 0 from a node of release 0.7.
    #[serde(default)]
    pub session_timeout_millis: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClassicPhase {
    /// The members join the next generation (Kafka's `PreparingRebalance`).
    Joining,
    /// The leader of the group computes the assignment (Kafka's `CompletingRebalance`).
    Assigning,
    /// All members have their assignment.
    Stable,
}

/// The state of a classic group with members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicDescription {
    pub phase: ClassicPhase,
    /// The protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The protocol of the last generation; `None` before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// The member that computes the assignment; `None` before the first generation, or if it left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<MemberId>,
    /// The members in order of their ids.
    pub members: Vec<ClassicMemberDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicMemberDescription {
    pub member: MemberId,
    /// The id of a static member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// The client id.
    pub client: String,
    /// The address of the client.
    pub host: String,
    /// Milliseconds without a call after which the member is removed.
    pub session_timeout_millis: u64,
    /// Its metadata for the protocol of the last generation; empty before the first.
    pub metadata: Bytes,
    /// Its assignment; empty unless the group is stable.
    pub assignment: Bytes,
}

calls! {
    made by Frontends:
    JoinClassicGroup => ClassicJoin;
    SyncClassicGroup => ClassicSync;
    HeartbeatClassicGroup => ClassicHeartbeat;
}
