//! Topics.

use carnax_core::id::TopicId;
use carnax_core::name::TokenId;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TopicName};
use serde::{Deserialize, Serialize};

use crate::{PartitionOffsets, TopicRef};

/// Creates a topic. Idempotent: returns an existing topic with the same configuration; a different one is
/// `topic_exists`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateTopic {
    pub name: TopicName,
    pub partitions: u32,
    #[serde(default)]
    pub config: ConfigEntries,
    /// The token of the caller, for its share of the cluster's limits. Removed below feature level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
}

/// Changes a topic. Absent fields remain unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterTopic {
    pub topic: TopicRef,
    #[serde(default)]
    pub partitions: Option<u32>,
    #[serde(default)]
    pub config: std::collections::BTreeMap<String, Option<String>>,
}

/// Returns a topic (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeTopic {
    pub topic: TopicRef,
    #[serde(default)]
    pub with_offsets: bool,
}

/// Lists topics in order of their names (linearizable read).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTopics {
    #[serde(default)]
    pub prefix: String,
    #[serde(default)]
    pub after: Option<TopicName>,
    pub limit: u32,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<TopicId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPage {
    pub topics: Vec<TopicDescription>,
    pub more: bool,
}

/// The current state of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDescription {
    pub topic_id: TopicId,
    pub name: TopicName,
    pub partition_count: u32,
    pub config: ConfigEntries,
    pub created: Timestamp,
    #[serde(default)]
    pub offsets: Vec<PartitionOffsets>,
    #[serde(default)]
    pub newly_created: bool,
    /// The next offset to be assigned in each partition of `offsets`; empty from nodes before version 0.4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ends: Vec<Offset>,
}

calls! {
    made by Frontends:
    CreateTopic => TopicDescription;
    AlterTopic => TopicDescription;
    DescribeTopic => TopicDescription;
    ListTopics => TopicPage;
}
