//! The status of a node and its cluster, from local data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::id::{LogIndex, NodeId};
use carnax_rpc::ClusterStatus;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, RaftMetrics, ServerState};
use tokio::sync::watch;

use crate::log_store::Flushes;
use crate::network::{Detector, Envelopes};
use crate::state_machine::Raft;
use crate::types::{LogId, Types};

/// After this time without a message, another node counts as unreachable.
const SILENCE_MAX: Duration = ClusterStatus::SILENCE_MAX;

/// The role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Leader,
    /// A voter that follows the leader.
    Follower,
    /// A voter that stands for election.
    Candidate,
    /// A follower without a vote.
    Learner,
    /// The node has stopped.
    Stopped,
}

/// A node of the cluster, as seen by the local node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    /// The address of its RPC.
    pub address: String,
    /// Whether it is a voter; during a change of the membership, both before and after the change.
    pub voter: bool,
    /// The last entry that is known to be on its disk. It is set only on the leader.
    pub matched: Option<LogIndex>,
    /// The age of the last request that it has acknowledged in this term, if any. It is set only on the leader, and is zero for
    /// the leader itself.
    pub last_heard: Option<Duration>,
}

/// The reason why a node cannot name a working leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoLeader {
    /// Raft has no leader.
    #[error("no node leads: most voters are down, unreachable or not voting yet")]
    Unknown,
    /// The leader is down or has no quorum, or this node is not in its membership.
    #[error(
        "no message from a leader for {} s: most voters are down, or this node is partitioned or was \
         removed from the cluster",
        .0.as_secs()
    )]
    Silent(Duration),
    /// The messages of the leader arrive, but it answers no request of this node.
    #[error("no answer from the leader for {} s: this node cannot connect to it, or it has no quorum", .0.as_secs())]
    Unanswered(Duration),
    /// This node leads, but cannot commit entries.
    #[error("this node leads, but most voters have not answered for {} s", SILENCE_MAX.as_secs())]
    NoMajority,
}

/// The leader of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The Raft term. Not a fencing token, because two leaders can exist in one term.
    pub term: u64,
    /// The id and the address of the leader, if known.
    pub leader: Option<(NodeId, String)>,
    /// Whether this node leads.
    pub leads: bool,
    /// Since when this node has led.
    pub(crate) led_since: Option<tokio::time::Instant>,
}

/// The status of a node.
#[derive(Debug, Clone)]
pub struct RaftStatus {
    pub node: NodeId,
    /// The role of the node.
    pub role: Role,
    /// The leader according to Raft, for forwarding requests. Names a failed leader until the next election.
    pub leadership: Leadership,
    /// The leader, if it was heard within the last few seconds; this node, if it leads and a majority of voters was
    /// heard.
    pub live_leader: Result<NodeId, NoLeader>,
    /// How long this node has led.
    pub leads_for: Option<Duration>,
    /// The last entry of its log.
    pub last_log: Option<LogIndex>,
    /// The last applied entry.
    pub applied: Option<LogIndex>,
    /// The last entry in its newest snapshot.
    pub snapshot: Option<LogIndex>,
    /// The last purged entry. The log contains the entries between `purged` and `last_log`.
    pub purged: Option<LogIndex>,
    /// The time since a quorum last confirmed this node. It is set only on the leader.
    pub last_quorum_ack: Option<Duration>,
    /// For how long writes have waited without the end of an fsync.
    pub oldest_fsync: Option<Duration>,
    /// Whether a change of the membership is in progress.
    pub membership_changes: bool,
    /// All nodes, by id.
    pub members: Vec<Member>,
}

impl RaftStatus {
    /// Whether this node leads, and a majority of the voters answers it.
    pub fn leads_with_quorum(&self) -> bool {
        self.leadership.leads && self.live_leader.is_ok()
    }
}

pub(crate) fn leadership(metrics: &RaftMetrics<Types>) -> Leadership {
    let address = |node| metrics.membership_config.get_node(&node).map(|peer| peer.address.clone());
    Leadership {
        term: metrics.current_term,
        leader: metrics.current_leader.and_then(|node| Some((NodeId(node), address(node)?))),
        leads: metrics.state == ServerState::Leader && metrics.current_leader == Some(metrics.id),
        led_since: None,
    }
}

/// Whether this node leads, and a majority has answered it within an election timeout and `extra_time`.
pub(crate) fn has_fresh_quorum(raft: &Raft, extra_time: Duration) -> bool {
    let timeout = Duration::from_millis(raft.config().election_timeout_max) + extra_time;
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let is_alone = || metrics.membership_config.voter_ids().eq([metrics.id]);
    metrics.state == ServerState::Leader
        && (metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < timeout) || is_alone())
}

pub(crate) fn recently_confirmed_term(metrics: &RaftMetrics<Types>, age_max: Duration) -> Option<u64> {
    let is_recent = metrics.last_quorum_acked.is_some_and(|sent| sent.elapsed() < age_max);
    (is_recent && metrics.state == ServerState::Leader).then_some(metrics.current_term)
}

/// The current leadership, with the time since when this node has led.
pub(crate) fn leadership_after(before: &Leadership, metrics: &RaftMetrics<Types>) -> Leadership {
    let mut now = leadership(metrics);
    if now.leads {
        let is_same = before.leads && before.term == now.term;
        now.led_since = before.led_since.filter(|_| is_same).or_else(|| Some(tokio::time::Instant::now()));
    }
    now
}

/// The sources of the status of a node. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Observer {
    pub(crate) raft: Raft,
    pub(crate) envelopes: Envelopes,
    pub(crate) detector: Detector,
    pub(crate) flushes: Flushes,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) started: tokio::time::Instant,
}

impl Observer {
    pub(crate) fn status(&self) -> RaftStatus {
        let leads_for = self.leadership.borrow().led_since.map(|since| since.elapsed());
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let acknowledged = metrics.heartbeat.iter().flatten();
        let observed = Observed {
            oldest_fsync: self.flushes.stalled_for(),
            unanswered_for: self.detector.unanswered_for(),
            leaders_heard: self.envelopes.leaders_heard(),
            followers_heard: acknowledged
                .filter_map(|(node, sent)| Some((NodeId(*node), sent.as_ref()?.elapsed())))
                .collect(),
            leads_for,
            uptime: self.started.elapsed(),
        };
        status(&metrics, &observed)
    }
}

/// The observations of a node, as times before now.
#[derive(Debug, Clone)]
struct Observed {
    /// For how long writes have waited without the end of an fsync.
    oldest_fsync: Option<Duration>,
    /// For how long the requests of this node to the leader have failed.
    unanswered_for: Option<Duration>,
    /// The time since the last messages of leaders.
    leaders_heard: BTreeMap<NodeId, Duration>,
    /// On a leader, the age of the last request that each node has acknowledged. Other messages do not count: a node
    /// that receives nothing still asks for votes.
    followers_heard: BTreeMap<NodeId, Duration>,
    /// How long this node has led.
    leads_for: Option<Duration>,
    /// How long this process has run.
    uptime: Duration,
}

fn status(metrics: &RaftMetrics<Types>, observed: &Observed) -> RaftStatus {
    let index = |id: &Option<LogId>| id.map(|id| LogIndex(id.index));
    let leadership = leadership(metrics);
    let voters = metrics.membership_config.get_joint_config();
    RaftStatus {
        live_leader: live_leader(&leadership, NodeId(metrics.id), voters, observed),
        leads_for: observed.leads_for.filter(|_| leadership.leads),
        node: NodeId(metrics.id),
        role: match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        },
        leadership,
        last_log: metrics.last_log_index.map(LogIndex),
        applied: index(&metrics.last_applied),
        snapshot: index(&metrics.snapshot),
        purged: index(&metrics.purged),
        last_quorum_ack: metrics.last_quorum_acked.map(|at| at.elapsed()),
        oldest_fsync: observed.oldest_fsync,
        membership_changes: metrics.membership_config.get_joint_config().len() > 1,
        members: members(metrics, &observed.followers_heard),
    }
}

/// The leader, if it is known to work. During a change of the membership, a majority of both sets of `voters` must be
/// reachable.
fn live_leader(
    leadership: &Leadership,
    this: NodeId,
    voters: &[BTreeSet<u64>],
    observed: &Observed,
) -> Result<NodeId, NoLeader> {
    let Some((leader, _)) = leadership.leader else { return Err(NoLeader::Unknown) };
    if !leadership.leads {
        let last = observed.leaders_heard.get(&leader).copied();
        return match last {
            Some(ago) if ago <= SILENCE_MAX => match observed.unanswered_for {
                Some(time) if time > SILENCE_MAX => Err(NoLeader::Unanswered(time)),
                _ => Ok(leader),
            },
            _ => Err(NoLeader::Silent(last.unwrap_or(observed.uptime))),
        };
    }
    // A majority has just elected it, and may not have answered a request yet.
    let is_new = observed.leads_for.is_none_or(|leads_for| leads_for <= SILENCE_MAX);
    let is_reachable = |node: &&u64| {
        let last = observed.followers_heard.get(&NodeId(**node));
        **node == this.0 || last.is_some_and(|ago| *ago <= SILENCE_MAX)
    };
    let has_majority = |set: &BTreeSet<u64>| set.iter().filter(is_reachable).count() > set.len() / 2;
    if is_new || voters.iter().all(has_majority) { Ok(leader) } else { Err(NoLeader::NoMajority) }
}

fn members(metrics: &RaftMetrics<Types>, heard: &BTreeMap<NodeId, Duration>) -> Vec<Member> {
    // During a change, both sets of voters decide, so only nodes in both sets count as voters. If a cluster reports
    // three voters, it must survive the loss of any one of them.
    let configs = metrics.membership_config.get_joint_config();
    let is_voter = |node: &u64| configs.iter().all(|voters| voters.contains(node));
    let leads = leadership(metrics).leads;
    let last_heard = |node: &u64| match *node == metrics.id {
        true => leads.then_some(Duration::ZERO),
        false => heard.get(&NodeId(*node)).filter(|_| leads).copied(),
    };
    let member = |(node, peer): (&u64, &crate::types::Peer)| Member {
        node: NodeId(*node),
        address: peer.address.clone(),
        voter: is_voter(node),
        matched: matched(metrics, *node).map(LogIndex),
        last_heard: last_heard(node),
    };
    metrics.membership_config.nodes().map(member).collect()
}

/// The last entry that is known to be on a node's disk. It is set only on the leader.
pub(crate) fn matched(metrics: &RaftMetrics<Types>, node: u64) -> Option<u64> {
    let log_id = (*metrics.replication.as_ref()?.get(&node)?)?;
    Some(log_id.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECENT: Duration = Duration::from_millis(100);
    const LONG_AGO: Duration = Duration::from_secs(6);

    /// The local node is node 1.
    fn observed(
        leaders: &[(u64, Duration)],
        followers: &[(u64, Duration)],
        leads_for: Option<Duration>,
    ) -> Observed {
        let by_node =
            |heard: &[(u64, Duration)]| heard.iter().map(|(node, ago)| (NodeId(*node), *ago)).collect();
        Observed {
            oldest_fsync: None,
            unanswered_for: None,
            leaders_heard: by_node(leaders),
            followers_heard: by_node(followers),
            leads_for,
            uptime: LONG_AGO * 2,
        }
    }

    fn live_leader_of(
        leader: Option<u64>,
        voters: &[&[u64]],
        observed: &Observed,
    ) -> Result<NodeId, NoLeader> {
        let leader = leader.map(|leader| (NodeId(leader), "a:1".to_owned()));
        let leads = leader.as_ref().is_some_and(|(leader, _)| leader.0 == 1);
        let voters: Vec<BTreeSet<u64>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        live_leader(&Leadership { leader, leads, ..Leadership::default() }, NodeId(1), &voters, observed)
    }

    #[test]
    fn a_follower_names_a_leader_only_while_it_receives_its_messages() {
        let follow =
            |heard: &[(u64, Duration)]| live_leader_of(Some(2), &[&[1, 2, 3]], &observed(heard, &[], None));
        assert_eq!(follow(&[(2, RECENT)]), Ok(NodeId(2)));
        assert_eq!(follow(&[(2, LONG_AGO)]), Err(NoLeader::Silent(LONG_AGO)));
        assert_eq!(follow(&[(3, RECENT)]), Err(NoLeader::Silent(LONG_AGO * 2)), "a former leader");
        assert_eq!(
            follow(&[]),
            Err(NoLeader::Silent(LONG_AGO * 2)),
            "Raft knows the leader from the stored vote"
        );
        let unanswered = Observed { unanswered_for: Some(LONG_AGO), ..observed(&[(2, RECENT)], &[], None) };
        assert_eq!(live_leader_of(Some(2), &[&[1, 2, 3]], &unanswered), Err(NoLeader::Unanswered(LONG_AGO)));
        assert_eq!(live_leader_of(None, &[&[1, 2, 3]], &observed(&[], &[], None)), Err(NoLeader::Unknown));
    }

    #[test]
    fn a_leader_names_itself_only_while_most_voters_are_reachable() {
        let lead = |voters: &[&[u64]], heard: &[(u64, Duration)], leads_for| {
            live_leader_of(Some(1), voters, &observed(&[], heard, Some(leads_for))).is_ok()
        };
        assert!(lead(&[&[1]], &[], LONG_AGO), "a single voter");
        assert!(lead(&[&[1, 2, 3]], &[], RECENT), "just elected");
        assert!(!lead(&[&[1, 2, 3]], &[(2, LONG_AGO)], LONG_AGO));
        assert!(lead(&[&[1, 2, 3]], &[(2, RECENT)], LONG_AGO));
        assert!(!lead(&[&[1, 2]], &[(3, RECENT)], LONG_AGO), "a learner does not count");
        assert!(!lead(&[&[1, 2, 3], &[1, 4, 5]], &[(2, RECENT)], LONG_AGO), "both sets need a majority");
        assert!(lead(&[&[1, 2, 3], &[1, 4, 5]], &[(2, RECENT), (4, RECENT)], LONG_AGO));
    }
}
