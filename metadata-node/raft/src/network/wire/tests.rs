//! Goal: messages and stored metadata keep the bytes of the releases, with any version of openraft.
//! Method: golden files with the bytes of 0.1.0 and 0.2.0, which serialize the types of openraft 0.10.0-alpha.37.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::de::DeserializeOwned;

use super::*;
use crate::types::{LeaderId, Peer, StoredMembership};

/// Checks that the value is written as the golden file, and that the file converts to openraft's type without a loss.
fn check<Ours, Theirs>(name: &str, value: Theirs)
where
    Ours: From<Theirs> + Into<Theirs> + Serialize + DeserializeOwned,
{
    check_with::<Ours, Theirs>(name, value, Into::into);
}

fn check_with<Ours, Theirs>(name: &str, value: Theirs, convert: impl Fn(Ours) -> Theirs)
where
    Ours: From<Theirs> + Serialize + DeserializeOwned,
{
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("golden/{name}.msgpack"));
    let golden = std::fs::read(path).unwrap();
    let encode = |value: Theirs| rmp_serde::to_vec_named(&Ours::from(value)).unwrap();
    assert_eq!(encode(value), golden, "{name}, written");
    let decoded: Ours = carnax_msgpack::decode(&golden).unwrap();
    assert_eq!(encode(convert(decoded)), golden, "{name}, read");
}

fn vote(term: u64, committed: bool) -> types::Vote {
    types::Vote { leader_id: LeaderId { term, node_id: 2 }, committed }
}

fn log_id(term: u64, index: u64) -> types::LogId {
    types::LogId::new(LeaderId { term, node_id: 2 }, index)
}

/// During a change of the voters, with a learner.
fn membership() -> types::Membership {
    let voters = vec![BTreeSet::from([1, 2]), BTreeSet::from([1, 2, 300])];
    let peers = [1, 2, 300, 301].map(|node| (node, Peer { address: format!("node-{node}:7001") }));
    types::Membership::new(voters, BTreeMap::from(peers)).unwrap()
}

fn heartbeat(term: u64, leader_commit: Option<types::LogId>) -> AppendEntriesRequest<Types> {
    AppendEntriesRequest { vote: vote(term, true), prev_log_id: None, entries: Vec::new(), leader_commit }
}

#[test]
fn appends_and_heartbeats_match_their_golden_files() {
    let entries = vec![
        RaftEntry::new(log_id(5, 70_001), EntryPayload::Blank),
        RaftEntry::new(log_id(5, 70_002), EntryPayload::Normal(EncodedEntry(Bytes::from_static(b"abc")))),
        RaftEntry::new(log_id(5, 70_003), EntryPayload::Membership(membership())),
    ];
    let prev_log_id = Some(log_id(4, 70_000));
    let append = AppendEntriesRequest { prev_log_id, entries, ..heartbeat(5, Some(log_id(3, 69_999))) };
    check::<AppendRequest, AppendEntriesRequest<Types>>("append", append);
    check::<AppendRequest, AppendEntriesRequest<Types>>("heartbeat", heartbeat(5, None));

    let reply = check::<AppendReply, AppendResult<Types>>;
    reply("append-matched", Ok(Some(log_id(5, 9))));
    reply("append-matched-nothing", Ok(None));
    reply("append-conflict", Err(AppendError::Conflict { log_id: log_id(4, 8), hint: None }));
    reply("append-higher-vote", Err(AppendError::HigherVote(vote(6, false))));

    let previous = log_id(5, 9);
    let convert = |reply: HeartbeatReply| reply.into_result(Some(previous)).unwrap();
    check_with("heartbeat-success", Ok(Some(previous)), convert);
    check_with("heartbeat-conflict", Err(AppendError::Conflict { log_id: previous, hint: None }), convert);
    check_with("heartbeat-higher-vote", Err(AppendError::HigherVote(vote(6, true))), convert);
    check::<HeartbeatReply, _>("heartbeat-partial", HeartbeatReply::PartialSuccess(Some(previous.into())));
}

#[test]
fn votes_and_transfers_match_their_golden_files() {
    let last_log_id = Some(log_id(4, 8));
    let request = raft::VoteRequest {
        vote: vote(5, false),
        last_log_id,
        leadership_transfer_from: Some(vote(4, true)),
    };
    let late = VoteRequest::from(request.clone()).for_voter(vote(5, true));
    assert_eq!(
        late.leadership_transfer_from, None,
        "a late transfer does not replace a leader of its own term"
    );
    check_with("vote", request, |request: VoteRequest| request.for_voter(vote(4, true)));
    let granted = VoteResponse { vote: vote(5, false), vote_granted: true, last_log_id };
    check::<VoteReply, VoteResponse<Types>>("vote-granted", granted);

    let request = TransferLeaderRequest::new(vote(5, true), 3, last_log_id);
    check::<TransferRequest, TransferLeaderRequest<Types>>("transfer", request);
    let reply = check::<TransferReply, TransferLeaderResponse<Types>>;
    reply("transfer-accepted", Ok(()));
    let changed = TransferLeaderError::VoteChanged { expected: vote(5, true), actual: vote(6, false) };
    reply("transfer-vote-changed", Err(changed));
    let behind = TransferLeaderError::LogNotFlushed { expected: last_log_id, actual: None };
    reply("transfer-log-not-flushed", Err(behind));
}

/// The metadata is also the head of a snapshot file, and its membership has the bytes of a record in the log.
#[test]
fn snapshots_match_their_golden_files() {
    let last_membership = StoredMembership::new(Some(log_id(4, 8)), membership());
    let meta = types::SnapshotMeta { last_log_id: Some(log_id(5, 9)), last_membership };
    check::<SnapshotMeta, types::SnapshotMeta>("snapshot-meta", meta);
    check::<SnapshotMeta, types::SnapshotMeta>("snapshot-meta-empty", types::SnapshotMeta::default());
    check::<SnapshotReply, SnapshotResponse<Types>>(
        "snapshot-installed",
        SnapshotResponse::new(vote(5, true)),
    );
}

#[test]
fn a_membership_with_a_voter_without_address_is_refused() {
    let encoded = b"\x82\xa7configs\x91\x91\x01\xa5nodes\x80";
    let error = carnax_msgpack::decode::<Membership>(encoded).unwrap_err().to_string();
    assert!(error.contains("invalid membership"), "{error}");
}

#[test]
fn a_commit_of_a_later_term_than_the_request_is_neither_sent_nor_accepted() {
    for (term, is_valid) in [(4, true), (5, true), (6, false)] {
        let commit = log_id(term, 13);
        let sent = AppendRequest::from(heartbeat(5, Some(commit)));
        assert_eq!(sent.leader_commit.is_some(), is_valid, "sent in term 5, committed in term {term}");
        let received = AppendRequest { leader_commit: Some(commit.into()), ..sent };
        let accepted = AppendEntriesRequest::<Types>::from(received).leader_commit;
        assert_eq!(accepted, is_valid.then_some(commit));
    }
}
