//! The groups, queues and ACLs of a mirror. A group is active in one cluster.

use std::time::Duration;

use carnax_core::id::TopicPartition;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::MirrorId;
use crate::acl::{Acl, AclPage};

/// The fact `actual` of the refusal of a group that is not active here. The fact `expected` names the mirror.
pub const AT_SOURCE: &str = "at_source";
/// A refused client counts as waiting for this time.
pub const WAIT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredGroup {
    pub place: Place,
    /// The number of applied [`GroupChange`]s.
    pub revision: u64,
    /// The last refusal of a join.
    pub member_waited: Option<Timestamp>,
    /// The last refusal of any request.
    pub client_waited: Option<Timestamp>,
    /// As in [`GroupChange::Take`], while the group is here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_total: Option<u64>,
}

/// Where a group is active.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    #[default]
    Source,
    Here,
    /// Nowhere: its positions are being written to the source.
    Returning,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub on: TopicPartition,
    pub offset: Offset,
    pub metadata: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupChange {
    /// Copies positions. The group must be at the source, and the positions within the ends of following topics.
    Copy { is_queue: bool, positions: Vec<Position> },
    /// A group with members can only be here.
    Move(Place),
    /// Moves the group here. If the sum of its positions at the source grows later, it is active on both sides. Level 14.
    Take { source_total: u64 },
}

/// Lists the groups for which a client is waiting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListAwaitedGroups {
    pub mirror: MirrorId,
    pub now: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribeMirroredGroup {
    pub mirror: MirrorId,
    pub group: GroupName,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    pub stored: MirroredGroup,
    pub is_queue: bool,
    #[serde(default)]
    pub has_members: bool,
    /// In the following topics of the mirror.
    pub positions: Vec<Position>,
}

/// Lists the ACLs that a mirror has added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListCopiedAcls {
    pub mirror: MirrorId,
    pub after: Option<Acl>,
}

calls! {
    made by Frontends:
    ListAwaitedGroups => Vec<GroupName>;
    DescribeMirroredGroup => GroupStatus;
    ListCopiedAcls => AclPage;
}
