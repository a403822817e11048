//! Replaces a leader whose process has ended, without waiting for the election timeout.
//!
//! ```text
//! the stream of appends ends ─▶ the leader's port refuses ─▶ it refuses most voters ─▶ the longest log stands for election
//! ```
//!
//! A slow, paused or unreachable leader is replaced only after the timeouts. A false detection costs one
//! election and nothing else, because no read or write relies on a lease.
//!
//! Design: `docs/dev/design/raft.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use carnax_core::id::NodeId;
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use super::client::Connections;
use super::messages::CheckLeader;
use super::wire::LeaderCheck;
use crate::state_machine::Raft;
use crate::types::{LogId, Vote};

/// A process that is ending can close its connections before its port, and so accept and reset a few more.
const CONNECTS_MAX: usize = 3;
/// The time for these connections.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for the answer of another voter, which includes its probe.
const CHECK_TIMEOUT: Duration = Duration::from_millis(750);

/// The voters that the leader refuses, with the ends of their logs.
type RefusedVoters = BTreeMap<u64, Option<LogId>>;

/// Checks the leader when a stream of appends ends, and while it misses heartbeats. Never returns.
pub(crate) async fn run(raft: Raft, connections: Connections, heartbeat: Duration) {
    loop {
        let has_ended = timeout(heartbeat, connections.appends_ended.notified()).await.is_ok();
        let vote = raft.metrics().borrow_watched().vote;
        let silence = connections.envelopes.leaders_heard().get(&NodeId(vote.leader_id.node_id)).copied();
        if has_ended || silence.is_none_or(|silence| silence > heartbeat * 2) {
            replace_if_gone(&raft, &connections, vote).await;
        }
    }
}

async fn replace_if_gone(raft: &Raft, connections: &Connections, vote: Vote) {
    let LeaderCheck::Refused(own_log) = check(raft, connections, vote).await else { return };
    let (this, members) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.id, metrics.membership_config.clone())
    };
    let leader = vote.leader_id.node_id;
    let ask = async |voter: u64| {
        let address = &members.get_node(&voter)?.address;
        match connections.ask(NodeId(voter), address, CheckLeader, vote.into(), CHECK_TIMEOUT).await {
            Ok(LeaderCheck::Refused(log)) => Some((voter, log.map(Into::into))),
            Ok(LeaderCheck::NotRefused) | Err(_) => None,
        }
    };
    let others = members.voter_ids().filter(|voter| ![this, leader].contains(voter));
    let mut refused: RefusedVoters = join_all(others.map(ask)).await.into_iter().flatten().collect();
    refused.insert(this, own_log.map(Into::into));
    if successor(members.get_joint_config(), &refused) == Some(this) {
        tracing::info!(leader, "leader refuses connections, starting an election");
        // As in a transfer, the voters do not wait for their timeouts. It has no effect if the vote has changed.
        let _ = raft.handle_transfer_leader(TransferLeaderRequest::new(vote, this, None)).await;
    }
}

/// Whether this node is a voter that follows the leader with this vote, and is refused by it.
pub(super) async fn check(raft: &Raft, connections: &Connections, vote: Vote) -> LeaderCheck {
    let address = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = &metrics.membership_config;
        let follows = metrics.vote == vote && members.voter_ids().any(|voter| voter == metrics.id);
        let leader = metrics.current_leader.filter(|leader| follows && *leader != metrics.id);
        leader.and_then(|leader| Some(members.get_node(&leader)?.address.clone()))
    };
    match address {
        Some(address) if timeout(PROBE_TIMEOUT, refuses(connections, &address)).await == Ok(true) => {
            LeaderCheck::Refused(raft.data_metrics().borrow_watched().last_log.map(Into::into))
        }
        _ => LeaderCheck::NotRefused,
    }
}

async fn refuses(connections: &Connections, address: &str) -> bool {
    for _ in 0..CONNECTS_MAX {
        // A server of HTTP/2 speaks first.
        match async { connections.network.connect(address).await?.read_u8().await }.await {
            Ok(_) => return false,
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return true,
            Err(_) => {}
        }
    }
    false
}

/// The refused voter that all others can vote for, if they are a majority of each set of voters.
fn successor(voters: &[BTreeSet<u64>], refused: &RefusedVoters) -> Option<u64> {
    let is_majority =
        |set: &BTreeSet<u64>| set.iter().filter(|voter| refused.contains_key(voter)).count() > set.len() / 2;
    let longest = refused.iter().max_by_key(|(voter, log)| (**log, **voter))?;
    voters.iter().all(is_majority).then_some(*longest.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LeaderId;

    #[test]
    fn the_longest_log_succeeds_if_most_voters_are_refused() {
        let chosen = |voters: &[&[u64]], refused: &[(u64, u64, u64)]| {
            let voters: Vec<_> = voters.iter().map(|set| set.iter().copied().collect()).collect();
            let log = |term, index| Some(LogId::new(LeaderId { term, node_id: 1 }, index));
            successor(&voters, &refused.iter().map(|&(id, term, index)| (id, log(term, index))).collect())
        };
        assert_eq!(chosen(&[&[1, 2, 3]], &[(2, 1, 9)]), None, "one voter may be behind a firewall");
        assert_eq!(chosen(&[&[1, 2, 3]], &[(2, 1, 9), (3, 1, 8)]), Some(2));
        assert_eq!(chosen(&[&[1, 2, 3]], &[(2, 1, 9), (3, 1, 9)]), Some(3));
        assert_eq!(chosen(&[&[1, 2, 3]], &[(2, 2, 5), (3, 1, 9)]), Some(2), "the term counts first");
        assert_eq!(chosen(&[&[1, 2, 3, 4]], &[(2, 1, 9), (3, 1, 9)]), None);
        assert_eq!(chosen(&[&[1, 2, 3], &[1, 2, 4]], &[(2, 1, 9), (3, 1, 9)]), None, "during a change");
    }
}
