//! The type configuration of openraft.
//!
//! The payload of a log entry is an [`EncodedEntry`]. The leader encodes it once. The log, the network and the
//! followers pass these bytes on, and only `apply` decodes them.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use carnax_core::time::Timestamp;
use carnax_metadata_state::Outcome;
use openraft::impls::leader_id_adv;
use openraft::type_config::alias;
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    /// Two leaders with different node ids can exist in one term, so the term alone must not be used as a fencing
    /// token.
    pub(crate) Types:
        D = EncodedEntry,
        R = Outcomes,
        NodeId = u64,
        Node = Peer,
        Term = u64,
        LeaderId = leader_id_adv::LeaderId<u64, u64>,
        AsyncRuntime = crate::runtime::Runtime,
);

pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type LeaderId = alias::LeaderIdOf<Types>;
pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type RaftEntry = alias::EntryOf<Types>;
pub(crate) type RaftPayload = alias::PayloadOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, Peer>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;

/// An encoded [`Entry`](carnax_metadata_state::Entry).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct EncodedEntry(pub(crate) Bytes);

impl fmt::Debug for EncodedEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for EncodedEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The log time of an entry and the outcomes of its commands; none for an entry without commands. Stays within the
/// process that proposed the entry.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outcomes(#[serde(skip)] pub(crate) Option<(Timestamp, Arc<Vec<Outcome>>)>);

/// A node of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    /// The `host:port` of its RPC.
    pub(crate) address: String,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

/// The next step for the operator of a node whose disk is damaged.
pub const REPLACE_DISK: &str = "do not delete any files; move the whole --dir of this node away and start the node \
    with an empty one, so that it joins again; if the other nodes are not a majority, restore the cluster, \
    or see docs/operate/rules.md#damaged-files-of-a-node";

/// A failure to decode stored data.
pub(crate) fn invalid_data(error: impl fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}
