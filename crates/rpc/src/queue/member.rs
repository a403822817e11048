//! Members of a queue: the consumers of a Kafka share group (KIP-932).
//!
//! Each member is assigned all partitions of its topics. In its [`MemberAssignment`](crate::MemberAssignment),
//! the member epoch stays the same until it joins again, and the assignment epoch is the version of the queue. Leases do
//! not depend on membership.

use carnax_core::name::{GroupName, MemberId, TokenId};
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

use crate::{LeftGroup, MemberAssignment};

/// Joins a queue, or changes the subscription of a member. Creates the queue if it does not exist, and adds the topics
/// to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinQueue {
    pub queue: GroupName,
    /// The member id, chosen by the client.
    pub member: MemberId,
    /// The epoch of a member that changes its subscription, checked as in `HeartbeatQueue`. `None` for one that joins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u32>,
    /// A description of the client, for operators. Like `host` and `rack`, at most
    /// `ADDRESS_BYTES_MAX` bytes.
    pub client: String,
    /// The address of the client.
    pub host: String,
    /// The rack of the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// The subscribed topics; they need not exist yet.
    pub topics: Vec<TopicName>,
    /// Milliseconds without a heartbeat after which the member is removed.
    pub session_timeout_millis: u64,
    /// The access token of the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// Extends the session of a member and returns its assignment. Served by the leader, and writes nothing to the log.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HeartbeatQueue {
    pub queue: GroupName,
    /// The member id; `unknown_member` if it is not in the queue, or the queue does not exist.
    pub member: MemberId,
    /// The member epoch; another one than the current epoch is `fenced`.
    pub epoch: u32,
}

/// Removes a member. Succeeds if it is not in the queue. Its leases remain, so that its last settlements succeed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaveQueue {
    pub queue: GroupName,
    pub member: MemberId,
}

/// The state of a member of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueMemberDescription {
    pub member: MemberId,
    /// The member epoch; at least 1, and at most `i32::MAX`.
    pub epoch: u32,
    /// A description of the client, for operators.
    pub client: String,
    /// The address of the client.
    pub host: String,
    /// The rack of the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// The subscribed topics, ascending.
    pub topics: Vec<TopicName>,
    /// Milliseconds without a heartbeat after which the member is removed.
    pub session_timeout_millis: u64,
}

calls! {
    made by Frontends:
    JoinQueue => MemberAssignment;
    HeartbeatQueue => MemberAssignment;
    LeaveQueue => LeftGroup;
}
