//! The calls between nodes.

use carnax_core::id::LogIndex;
use carnax_platform::rpc::BidirectionalCall;
use carnax_rpc::{Call, Callers};
use serde::{Deserialize, Serialize};

use super::envelope::Envelope;
use super::wire::{
    AppendReply, AppendRequest, HeartbeatReply, LeaderCheck, SnapshotPart, SnapshotReply, TransferReply,
    TransferRequest, VoteReply, VoteRequest,
};
use crate::format::Vote;

macro_rules! calls {
    ($($(#[$meta:meta])* $name:ident($request:ty) => $reply:ty;)*) => {
        $($(#[$meta])*
        #[derive(Debug, Serialize, Deserialize)]
        #[serde(transparent)]
        pub(super) struct $name(pub(super) Envelope<$request>);

        impl Call for $name {
            const NAME: &'static str = concat!("Raft", stringify!($name));
            const CALLERS: Callers = Callers::Nodes;
            type Reply = Envelope<$reply>;
        })*
    };
}

calls! {
    /// A heartbeat.
    Heartbeat(AppendRequest) => HeartbeatReply;
    /// Requests a vote.
    RequestVote(VoteRequest) => VoteReply;
    /// Asks whether the node would vote for the sender.
    RequestPreVote(VoteRequest) => VoteReply;
    /// Asks a node to take over leadership.
    TransferLeader(TransferRequest) => TransferReply;
    /// Requests the index that a read starting now must include.
    ReadIndex(()) => LogIndex;
    /// Asks a voter whether it gets no answer from the leader with this vote.
    CheckLeader(Vote) => LeaderCheck;
}

/// A stream of appends.
#[derive(Debug)]
pub(super) struct Append;

impl BidirectionalCall for Append {
    const NAME: &'static str = "RaftAppend";
    const CALLERS: Callers = Callers::Nodes;
    type Request = Envelope<AppendRequest>;
    type Reply = Envelope<AppendReply>;
}

/// A snapshot: its head, then its chunks in order. There is one reply after the last chunk.
#[derive(Debug)]
pub(super) struct SendSnapshot;

impl BidirectionalCall for SendSnapshot {
    const NAME: &'static str = "RaftSnapshot";
    const CALLERS: Callers = Callers::Nodes;
    type Request = Envelope<SnapshotPart>;
    type Reply = Envelope<SnapshotReply>;
}
