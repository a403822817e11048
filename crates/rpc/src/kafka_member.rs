//! Members that use Kafka's consumer protocol (KIP-848), in which the server assigns the partitions.
//!
//! They share groups with the members of other clients, and differ in two ways:
//!
//! - They know only one epoch, that of their assignment. It takes the place of the member epoch in all requests.
//! - They name the partitions that they still own, instead of confirming an assignment by its epoch.

use carnax_core::id::TopicPartition;
use carnax_core::name::InstanceId;
use serde::{Deserialize, Serialize};

/// The part of [`JoinGroup`](crate::JoinGroup) for members that use Kafka's consumer protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaJoin {
    /// The assignment epoch of a member that changes its subscription; `unknown_member` if it is not in the group.
    /// `None` for a member that joins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u32>,
    /// The id of a static member. It takes over the partitions of a member that has left for a restart;
    /// `instance_fenced` if the other member is still running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// The address of the client, for operators.
    #[serde(default)]
    pub host: String,
    /// Milliseconds in which the member must release partitions; afterwards it is removed. `None`: unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance_timeout_millis: Option<u64>,
    /// Whether the topics subscribed by name are unchanged; then the request contains none.
    #[serde(default)]
    pub same_topics: bool,
    /// Whether the patterns are unchanged; then the request contains none.
    #[serde(default)]
    pub same_patterns: bool,
}

/// The part of [`Heartbeat`](crate::Heartbeat) for members that use Kafka's consumer protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KafkaHeartbeat {
    /// The partitions that the member owns, ascending. If they are part of its current assignment, it has released all
    /// others. `None`: unchanged since the last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owned: Option<Vec<TopicPartition>>,
}

/// The part of [`MemberDescription`](crate::MemberDescription) for members that use Kafka's consumer protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaMemberDescription {
    /// The id of a static member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    /// The address of the client.
    pub host: String,
    /// Milliseconds in which the member must release partitions.
    pub rebalance_timeout_millis: u64,
    /// Whether the static member has left for a restart.
    pub is_away: bool,
}
