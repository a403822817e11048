//! Changes of the membership: one at a time, based on a known membership, and verified afterwards.
//!
//! A change of the voters takes two entries: first the old and the new voters together (a joint membership), then only
//! the new ones. openraft writes the second entry only while the caller waits. If the caller or the leader fails
//! between them, the cluster needs both majorities and accepts no other change until [`finish`] completes the first
//! one.
//!
//! Design: `docs/dev/design/membership.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::NodeId;
use carnax_core::problem::Problem;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{ChangeMembers, Instant as _, Precondition, RaftMetrics};
use tokio::sync::Semaphore;

use crate::problems::{no_leader, not_leader};
use crate::state_machine::Raft;
use crate::status::matched;
use crate::types::{Peer, StoredMembership, Types};

/// The number of entries by which a learner may be behind when it becomes a voter.
const LAG_MAX: u64 = 1_000;

type Change = ChangeMembers<u64, Peer>;

/// Allows one change of the membership at a time on this node.
#[derive(Debug)]
pub(crate) struct ChangeLock(Semaphore);

impl Default for ChangeLock {
    fn default() -> Self {
        Self(Semaphore::new(1))
    }
}

/// Adds a node as a learner, or changes its address. Idempotent.
pub(crate) async fn add_learner(
    raft: &Raft,
    lock: &ChangeLock,
    node: NodeId,
    address: &str,
    deadline: Duration,
) -> Result<(), Problem> {
    let peer = Peer { address: address.to_owned() };
    let is_added = |members: &StoredMembership| members.get_node(&node.0) == Some(&peer);
    let change = if current(raft).get_node(&node.0).is_some() {
        Change::SetNodes(BTreeMap::from([(node.0, peer.clone())]))
    } else {
        Change::AddNodes(BTreeMap::from([(node.0, peer.clone())]))
    };
    apply(raft, lock, change, is_added, deadline).await
}

/// Makes a learner a voter, once it has nearly the whole log. Idempotent.
pub(crate) async fn promote(
    raft: &Raft,
    lock: &ChangeLock,
    node: NodeId,
    deadline: Duration,
) -> Result<(), Problem> {
    catch_up(raft, node, deadline).await?;
    let is_voter = |members: &StoredMembership| members.voter_ids().any(|voter| voter == node.0);
    apply(raft, lock, Change::AddVoterIds(BTreeSet::from([node.0])), is_voter, deadline).await
}

/// Replaces a lost voter by a learner in a single change, so that the size of the majority does not increase
/// temporarily.
pub(crate) async fn replace(
    raft: &Raft,
    lock: &ChangeLock,
    lost: NodeId,
    node: NodeId,
    deadline: Duration,
) -> Result<(), Problem> {
    catch_up(raft, node, deadline).await?;
    let voters = current(raft).voter_ids().filter(|voter| *voter != lost.0).chain([node.0]).collect();
    let is_replaced = |members: &StoredMembership| {
        members.voter_ids().any(|voter| voter == node.0) && members.get_node(&lost.0).is_none()
    };
    apply(raft, lock, Change::ReplaceAllVoters(voters), is_replaced, deadline).await
}

/// Waits until a learner has nearly the whole log.
async fn catch_up(raft: &Raft, node: NodeId, deadline: Duration) -> Result<(), Problem> {
    if current(raft).get_node(&node.0).is_none() {
        return Err(Problem::new(ErrorCode::NodeNotFound, format!("node {node} is not in the cluster")));
    }
    let caught_up = |metrics: &RaftMetrics<Types>| {
        matched(metrics, node.0).is_some_and(|at| at + LAG_MAX >= metrics.last_log_index.unwrap_or(0))
            || metrics.current_leader != Some(metrics.id)
    };
    let waited = raft.wait(Some(deadline)).metrics(caught_up, "learner catch-up").await;
    waited.map(drop).map_err(|_| {
        Problem::new(ErrorCode::Unavailable, format!("node {node} did not catch up within {deadline:?}"))
    })
}

/// Removes a node. Idempotent.
pub(crate) async fn remove(
    raft: &Raft,
    lock: &ChangeLock,
    node: NodeId,
    deadline: Duration,
) -> Result<(), Problem> {
    let is_removed = |members: &StoredMembership| members.get_node(&node.0).is_none();
    let members = current(raft);
    let is_voter = members.voter_ids().any(|voter| voter == node.0);
    if is_voter && members.voter_ids().count() == 1 {
        return Err(Problem::new(ErrorCode::Conflict, format!("node {node} is the last voter")));
    }
    let id = BTreeSet::from([node.0]);
    let change = if is_voter { Change::RemoveVoters(id) } else { Change::RemoveNodes(id) };
    apply(raft, lock, change, is_removed, deadline).await
}

/// Transfers leadership to `to`, or to the answering voter with the longest log.
pub(crate) async fn transfer(raft: &Raft, to: Option<NodeId>, deadline: Duration) -> Result<NodeId, Problem> {
    let (this, term, target) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.current_leader != Some(metrics.id) {
            return Err(raft.as_leader().err().map_or_else(no_leader, |forward| not_leader(&forward)));
        }
        let voters = metrics.membership_config.voter_ids();
        // In an idle cluster, a voter that has failed still has the whole log.
        let timeout = Duration::from_millis(raft.config().election_timeout_min);
        let heard = |id: &u64| Some(metrics.heartbeat.as_ref()?.get(id)?.as_ref()?.elapsed());
        let fitness = |id: &u64| (heard(id).is_some_and(|ago| ago < timeout), matched(&metrics, *id));
        let best = voters.filter(|id| *id != metrics.id).max_by_key(fitness);
        let votes = |id: &u64| metrics.membership_config.voter_ids().any(|voter| voter == *id);
        (metrics.id, metrics.current_term, to.map_or(best, |to| Some(to.0).filter(votes)))
    };
    let Some(target) = target else {
        return Err(Problem::new(ErrorCode::NodeNotFound, "no such voter"));
    };
    if target == this {
        return Ok(NodeId(this));
    }
    raft.trigger()
        .transfer_leader(target)
        .await
        .map_err(|fatal| Problem::new(ErrorCode::Unavailable, fatal))?;
    let is_decided =
        |metrics: &RaftMetrics<Types>| metrics.current_term > term && metrics.current_leader.is_some();
    let waited = raft.wait(Some(deadline)).metrics(is_decided, "leadership transfer").await;
    match waited.ok().and_then(|metrics| metrics.current_leader) {
        Some(leader) if leader == target || (to.is_none() && leader != this) => Ok(NodeId(leader)),
        // Not retryable: a repetition would only stop writes again.
        Some(leader) => {
            let detail =
                format!("node {target} was not elected, and node {leader} leads: see the cluster status");
            Err(Problem::new(ErrorCode::Conflict, detail))
        }
        None => {
            let detail = format!("node {target} did not take over within {deadline:?}, but may still do so");
            Err(Problem::new(ErrorCode::OutcomeUnknown, detail))
        }
    }
}

fn current(raft: &Raft) -> StoredMembership {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    (*metrics.membership_config).clone()
}

/// Completes a change that was interrupted between its two steps, unless it is still running. Leader only.
pub(crate) async fn finish(raft: &Raft, lock: &ChangeLock, deadline: Duration) -> Result<(), Problem> {
    let Ok(_permit) = lock.0.try_acquire() else { return Ok(()) };
    let before = current(raft);
    if !is_joint(&before) {
        return Ok(());
    }
    tracing::warn!(membership = %before, "completing an interrupted change of the membership");
    // Adding no voters changes the membership to the new voters of the joint one.
    let is_complete = |members: &StoredMembership| !is_joint(members);
    commit(raft, &before, Change::AddVoterIds(BTreeSet::new()), is_complete, deadline).await
}

/// Makes a change, unless the membership is already as wanted. Fails if the membership changes meanwhile.
async fn apply(
    raft: &Raft,
    lock: &ChangeLock,
    change: Change,
    is_done: impl Fn(&StoredMembership) -> bool,
    deadline: Duration,
) -> Result<(), Problem> {
    let in_progress = || Problem::new(ErrorCode::Conflict, "another change of the membership is in progress");
    let _permit = lock.0.try_acquire().map_err(|_| in_progress())?;
    let before = current(raft);
    if is_joint(&before) {
        return Err(in_progress());
    }
    if is_done(&before) {
        return raft.as_leader().map(drop).map_err(|forward| not_leader(&forward));
    }
    commit(raft, &before, change, is_done, deadline).await
}

async fn commit(
    raft: &Raft,
    before: &StoredMembership,
    change: Change,
    is_done: impl Fn(&StoredMembership) -> bool,
    deadline: Duration,
) -> Result<(), Problem> {
    let leader = raft.as_leader().map_err(|forward| not_leader(&forward))?;
    let preconditions = [
        Precondition::CommittedLeaderId { committed_leader_id: leader.to_committed_leader_id() },
        Precondition::LastMembershipLogId { last_membership_log_id: *before.log_id() },
    ];
    let changed =
        tokio::time::timeout(deadline, raft.change_membership_if(change, false, preconditions)).await;
    match changed {
        Ok(Ok(response)) => verify(&response, is_done),
        // The first step may have succeeded. Then the change will be completed.
        Ok(Err(error)) if current(raft).log_id() != before.log_id() => {
            Err(Problem::new(ErrorCode::OutcomeUnknown, error))
        }
        Ok(Err(error)) => Err(refused(error)),
        Err(_) => Err(Problem::new(
            ErrorCode::OutcomeUnknown,
            format!("the membership did not change within {deadline:?}, but may still change"),
        )),
    }
}

fn is_joint(members: &StoredMembership) -> bool {
    members.get_joint_config().len() > 1
}

fn verify(
    response: &ClientWriteResponse<Types>,
    is_done: impl Fn(&StoredMembership) -> bool,
) -> Result<(), Problem> {
    let after =
        response.membership.clone().map(|members| StoredMembership::new(Some(response.log_id), members));
    if after.as_ref().is_some_and(is_done) {
        return Ok(());
    }
    Err(Problem::new(ErrorCode::Internal, format!("unexpected membership after the change: {after:?}")))
}

fn refused(error: RaftError<Types, ClientWriteError<Types>>) -> Problem {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => not_leader(&forward),
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            Problem::new(ErrorCode::Conflict, error)
        }
        RaftError::APIError(ClientWriteError::PreconditionFailed(error)) => {
            Problem::new(ErrorCode::Conflict, error)
        }
        RaftError::APIError(error @ ClientWriteError::LogEntryDiscarded(_)) => {
            Problem::new(ErrorCode::OutcomeUnknown, error)
        }
        RaftError::Fatal(fatal) => Problem::new(ErrorCode::OutcomeUnknown, fatal),
    }
}

/// Performs only the first step of removing a voter.
#[cfg(test)]
pub(crate) async fn half_remove(raft: &Raft, node: NodeId) {
    use openraft::entry::RaftPayload as _;

    let before = current(raft);
    let old: BTreeSet<u64> = before.voter_ids().collect();
    let new = old.iter().copied().filter(|voter| *voter != node.0).collect();
    let nodes: BTreeMap<u64, Peer> = before.nodes().map(|(id, peer)| (*id, peer.clone())).collect();
    let joint = openraft::Membership::new(vec![old, new], nodes).unwrap();
    raft.append_membership(joint, crate::types::RaftPayload::blank(), []).await.unwrap();
}
