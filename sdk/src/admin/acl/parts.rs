//! The parts of an ACL, and their text in the API.

use std::fmt;

use serde::de::IntoDeserializer;
use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

const CLUSTER_NAME: &str = "kafka-cluster";

/// Who an ACL applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Principal<'a> {
    /// A user, or the access token with this id.
    User(&'a str),
    /// All users whose login has this group.
    Group(&'a str),
    /// Every authenticated caller, also with a token.
    Everyone,
}

/// What an ACL applies to. The name `*` stands for all names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resource<'a> {
    /// A topic.
    Topic(&'a str),
    /// A consumer group or a queue.
    Group(&'a str),
    /// The transactional id of a Kafka producer.
    TransactionalId(&'a str),
    /// The cluster.
    Cluster,
}

/// What an ACL allows or denies: one of Kafka's operations, or `Admin`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[expect(missing_docs, reason = "Kafka defines the other operations")]
pub enum Operation {
    /// Everything, also tokens, ACLs and nodes. It applies to the cluster, and cannot be denied.
    Admin,
    /// All operations except `Admin`.
    All,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    CreateTokens,
    DescribeTokens,
    TwoPhaseCommit,
}

impl<'a> Principal<'a> {
    pub(super) fn from_text(text: &'a str) -> Option<Self> {
        match text.split_once(':')? {
            ("User", "*") => Some(Self::Everyone),
            ("User", name) => Some(Self::User(name)),
            ("Group", name) => Some(Self::Group(name)),
            _ => None,
        }
    }
}

impl fmt::Display for Principal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "User:{name}"),
            Self::Group(name) => write!(f, "Group:{name}"),
            Self::Everyone => f.write_str("User:*"),
        }
    }
}

impl<'a> Resource<'a> {
    pub(super) fn from_text(resource_type: &str, name: &'a str) -> Option<Self> {
        let all = [Self::Topic(name), Self::Group(name), Self::TransactionalId(name), Self::Cluster];
        all.into_iter().find(|resource| resource.resource_type() == resource_type)
    }

    pub(super) fn resource_type(self) -> &'static str {
        match self {
            Self::Topic(_) => "topic",
            Self::Group(_) => "group",
            Self::TransactionalId(_) => "transactional_id",
            Self::Cluster => "cluster",
        }
    }

    pub(super) fn name(self) -> &'a str {
        match self {
            Self::Topic(name) | Self::Group(name) | Self::TransactionalId(name) => name,
            Self::Cluster => CLUSTER_NAME,
        }
    }
}

impl Operation {
    pub(super) fn from_text(text: &str) -> Option<Self> {
        let deserializer: StrDeserializer<'_, Error> = text.into_deserializer();
        Self::deserialize(deserializer).ok()
    }
}

/// The name in the API, such as `alter_configs`.
impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
