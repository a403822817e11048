//! The bodies of the messages between nodes, and their conversions from and to the types of openraft.
//!
//! Nodes of different releases exchange them during an upgrade, so the names here must not change.
//!
//! Design: `docs/dev/design/raft.md`.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::entry::RaftEntry as _;
use openraft::raft::{
    self, AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::format::{LogId, Membership, SnapshotMeta, Vote};
use crate::types::{self, EncodedEntry, RaftEntry, Types};

/// Entries for a follower; none in a heartbeat.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AppendRequest {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    log_id: LogId,
    payload: Payload,
}

#[derive(Debug, Serialize, Deserialize)]
enum Payload {
    Blank,
    Normal(EncodedEntry),
    Membership(Membership),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum HeartbeatReply {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum AppendReply {
    /// The last entry that matches the log of the leader.
    Ok(Option<LogId>),
    Err(AppendRefusal),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum AppendRefusal {
    /// The follower lacks this entry, which precedes those of the request.
    Conflict(LogId),
    HigherVote(Vote),
}

/// Whether a voter agrees to a takeover.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LeaderCheck {
    /// With the end of the voter's log.
    #[serde(rename = "Refused")]
    NoAnswer(Option<LogId>),
    #[serde(rename = "NotRefused")]
    Declined,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    #[serde(default)]
    leadership_transfer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct VoteReply {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TransferRequest {
    from_leader: Vote,
    to_node_id: u64,
    last_log_id: Option<LogId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TransferReply {
    Ok(()),
    Err(TransferRefusal),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TransferRefusal {
    VoteChanged { expected: Vote, actual: Vote },
    LogNotFlushed { expected: Option<LogId>, actual: Option<LogId> },
}

/// A piece of a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SnapshotPart {
    /// The first part.
    Head { vote: Vote, meta: SnapshotMeta, bytes: u64 },
    /// The next bytes of the snapshot.
    Chunk(Bytes),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotReply {
    vote: Vote,
}

/// The committed entry that a request reports, unless a later leader than its sender wrote that entry.
///
/// If a node is elected again while a stream of its former term builds a request, the request can combine the old vote with the
/// new commit. The follower would then apply entries of the former term that were never committed.
fn valid_commit(vote: types::Vote, commit: Option<types::LogId>) -> Option<types::LogId> {
    commit.filter(|commit| commit.leader_id <= vote.leader_id)
}

impl From<AppendEntriesRequest<Types>> for AppendRequest {
    fn from(request: AppendEntriesRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            prev_log_id: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            leader_commit: valid_commit(request.vote, request.leader_commit).map(Into::into),
        }
    }
}

impl From<AppendRequest> for AppendEntriesRequest<Types> {
    fn from(request: AppendRequest) -> Self {
        let vote = types::Vote::from(request.vote);
        Self {
            vote,
            prev_log_id: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            leader_commit: valid_commit(vote, request.leader_commit.map(Into::into)),
        }
    }
}

impl From<RaftEntry> for Entry {
    fn from(entry: RaftEntry) -> Self {
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(encoded) => Payload::Normal(encoded),
            EntryPayload::Membership(membership) => Payload::Membership(Membership(membership)),
        };
        Self { log_id: entry.log_id.into(), payload }
    }
}

impl From<Entry> for RaftEntry {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Normal(encoded) => EntryPayload::Normal(encoded),
            Payload::Membership(membership) => EntryPayload::Membership(membership.0),
        };
        Self::new(entry.log_id.into(), payload)
    }
}

impl From<AppendResult<Types>> for HeartbeatReply {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl HeartbeatReply {
    /// The result of a heartbeat that has named the entry `previous`. None for a conflict with no entry, which is invalid.
    pub(super) fn into_result(self, previous: Option<types::LogId>) -> Option<AppendResult<Types>> {
        Some(match self {
            // A heartbeat has no entries, so it cannot succeed in part.
            Self::Success | Self::PartialSuccess(_) => Ok(previous),
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        })
    }
}

impl From<AppendResult<Types>> for AppendReply {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(matched) => Self::Ok(matched.map(Into::into)),
            Err(AppendError::Conflict { log_id, hint: _ }) => {
                Self::Err(AppendRefusal::Conflict(log_id.into()))
            }
            Err(AppendError::HigherVote(vote)) => Self::Err(AppendRefusal::HigherVote(vote.into())),
        }
    }
}

impl From<AppendReply> for AppendResult<Types> {
    fn from(reply: AppendReply) -> Self {
        match reply {
            AppendReply::Ok(matched) => Ok(matched.map(Into::into)),
            AppendReply::Err(AppendRefusal::Conflict(id)) => {
                Err(AppendError::Conflict { log_id: id.into(), hint: None })
            }
            AppendReply::Err(AppendRefusal::HigherVote(vote)) => Err(AppendError::HigherVote(vote.into())),
        }
    }
}

impl From<raft::VoteRequest<Types>> for VoteRequest {
    fn from(request: raft::VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote.into(),
            last_log_id: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequest {
    /// The request for a voter with the vote `own`. The message does not name the leader that a transfer replaces, so it
    /// overrides the lease of any leader of an earlier term.
    pub(super) fn for_voter(self, own: types::Vote) -> raft::VoteRequest<Types> {
        let vote = types::Vote::from(self.vote);
        let overrides_lease = self.leadership_transfer && own.leader_id.term < vote.leader_id.term;
        raft::VoteRequest {
            vote,
            last_log_id: self.last_log_id.map(Into::into),
            leadership_transfer_from: overrides_lease.then_some(own),
        }
    }
}

impl From<VoteResponse<Types>> for VoteReply {
    fn from(response: VoteResponse<Types>) -> Self {
        Self {
            vote: response.vote.into(),
            vote_granted: response.vote_granted,
            last_log_id: response.last_log_id.map(Into::into),
        }
    }
}

impl From<VoteReply> for VoteResponse<Types> {
    fn from(reply: VoteReply) -> Self {
        Self {
            vote: reply.vote.into(),
            vote_granted: reply.vote_granted,
            last_log_id: reply.last_log_id.map(Into::into),
        }
    }
}

impl From<TransferLeaderRequest<Types>> for TransferRequest {
    fn from(request: TransferLeaderRequest<Types>) -> Self {
        Self {
            from_leader: (*request.from_leader()).into(),
            to_node_id: *request.to_node_id(),
            last_log_id: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<TransferRequest> for TransferLeaderRequest<Types> {
    fn from(request: TransferRequest) -> Self {
        Self::new(request.from_leader.into(), request.to_node_id, request.last_log_id.map(Into::into))
    }
}

impl From<TransferLeaderResponse<Types>> for TransferReply {
    fn from(response: TransferLeaderResponse<Types>) -> Self {
        let Err(error) = response else { return Self::Ok(()) };
        Self::Err(match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                TransferRefusal::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => TransferRefusal::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        })
    }
}

impl From<TransferReply> for TransferLeaderResponse<Types> {
    fn from(reply: TransferReply) -> Self {
        let TransferReply::Err(refusal) = reply else { return Ok(()) };
        Err(match refusal {
            TransferRefusal::VoteChanged { expected, actual } => {
                TransferLeaderError::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            TransferRefusal::LogNotFlushed { expected, actual } => TransferLeaderError::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        })
    }
}

impl From<SnapshotResponse<Types>> for SnapshotReply {
    fn from(response: SnapshotResponse<Types>) -> Self {
        Self { vote: response.vote.into() }
    }
}

impl From<SnapshotReply> for SnapshotResponse<Types> {
    fn from(reply: SnapshotReply) -> Self {
        Self::new(reply.vote.into())
    }
}
