//! Log ids, votes and memberships as MessagePack: in messages, in the log and in snapshots.
//!
//! The types of openraft are never serialized, because they change between its versions. The names here are a stored
//! format.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::types::{self, Peer};

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct LeaderId {
    term: u64,
    node_id: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LogId {
    leader_id: LeaderId,
    index: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Vote {
    leader_id: LeaderId,
    committed: bool,
}

/// A membership in which every voter has an address. Decoding refuses others.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "MembershipFields", into = "MembershipFields")]
pub(crate) struct Membership(pub(crate) types::Membership);

#[derive(Serialize, Deserialize)]
struct MembershipFields {
    /// The voters; two sets during a change.
    configs: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    nodes: BTreeMap<u64, Peer>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    /// Always empty.
    #[serde(default)]
    snapshot_id: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredMembership {
    log_id: Option<LogId>,
    membership: Membership,
}

impl From<types::LeaderId> for LeaderId {
    fn from(id: types::LeaderId) -> Self {
        Self { term: id.term, node_id: id.node_id }
    }
}

impl From<LeaderId> for types::LeaderId {
    fn from(id: LeaderId) -> Self {
        Self { term: id.term, node_id: id.node_id }
    }
}

impl From<types::LogId> for LogId {
    fn from(id: types::LogId) -> Self {
        Self { leader_id: id.leader_id.into(), index: id.index }
    }
}

impl From<LogId> for types::LogId {
    fn from(id: LogId) -> Self {
        Self::new(id.leader_id.into(), id.index)
    }
}

impl From<types::Vote> for Vote {
    fn from(vote: types::Vote) -> Self {
        Self { leader_id: vote.leader_id.into(), committed: vote.committed }
    }
}

impl From<Vote> for types::Vote {
    fn from(vote: Vote) -> Self {
        Self { leader_id: vote.leader_id.into(), committed: vote.committed }
    }
}

impl From<Membership> for MembershipFields {
    fn from(Membership(membership): Membership) -> Self {
        let nodes = membership.nodes().map(|(node, peer)| (*node, peer.clone())).collect();
        Self { configs: membership.get_joint_config().clone(), nodes }
    }
}

impl TryFrom<MembershipFields> for Membership {
    type Error = String;

    fn try_from(fields: MembershipFields) -> Result<Self, String> {
        let membership = types::Membership::new(fields.configs, fields.nodes);
        membership.map(Self).map_err(|error| format!("invalid membership: {error}"))
    }
}

impl From<types::SnapshotMeta> for SnapshotMeta {
    fn from(meta: types::SnapshotMeta) -> Self {
        let last_membership = StoredMembership {
            log_id: meta.last_membership.log_id().map(Into::into),
            membership: Membership(meta.last_membership.membership().clone()),
        };
        Self { last_log_id: meta.last_log_id.map(Into::into), last_membership, snapshot_id: String::new() }
    }
}

impl From<SnapshotMeta> for types::SnapshotMeta {
    fn from(meta: SnapshotMeta) -> Self {
        let StoredMembership { log_id, membership } = meta.last_membership;
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: types::StoredMembership::new(log_id.map(Into::into), membership.0),
        }
    }
}
