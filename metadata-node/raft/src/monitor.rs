//! Logs what an operator needs to know about Raft: one line for each change of the leader, of the quorum, and of the nodes
//! that the leader reaches. The lines of openraft are off by default, because it logs every failed message.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::id::NodeId;
use carnax_rpc::ClusterStatus;
use tokio::time::Instant;

use crate::network::Connections;
use crate::status::{NoLeader, Observer, RaftStatus};

const PERIOD: Duration = Duration::from_millis(500);
/// Shorter interruptions, such as an election or the restart of a node, are not logged.
const GRACE: Duration = ClusterStatus::SILENCE_MAX;

/// Logs changes, and tells the followers of a leader whether it has a quorum and commits its entries. Never returns.
pub(crate) async fn run(observer: Observer, connections: Connections) {
    let mut reported = Reported::default();
    loop {
        let status = observer.status();
        observer.envelopes.set_lacks_quorum(status.live_leader == Err(NoLeader::NoMajority));
        connections.stall.check(&observer.raft);
        observer.envelopes.set_stalled(!connections.stall.duration().is_zero());

        for change in reported.changes(&status, Instant::now()) {
            log(change, &connections);
        }
        tokio::time::sleep(PERIOD).await;
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Change {
    BecameLeader { term: u64 },
    StoppedLeading { term: u64 },
    Following { leader: NodeId, term: u64 },
    QuorumLost(NoLeader),
    QuorumRestored,
    Unreachable { node: NodeId, address: String },
    Reachable { node: NodeId },
}

fn log(change: Change, connections: &Connections) {
    match change {
        Change::BecameLeader { term } => tracing::info!(term, "became leader"),
        Change::StoppedLeading { term } => tracing::info!(term, "stopped leading"),
        Change::Following { leader, term } => tracing::info!(%leader, term, "following leader"),
        Change::QuorumLost(reason) => tracing::error!(%reason, "quorum lost"),
        Change::QuorumRestored => tracing::info!("quorum restored"),
        Change::Unreachable { node, address } => {
            let reason = connections.failure(node).unwrap_or_else(|| "no reply".to_owned());
            tracing::warn!(%node, address, reason, "node unreachable");
        }
        Change::Reachable { node } => tracing::info!(%node, "node reachable again"),
    }
}

/// What the log says so far.
#[derive(Debug, Default)]
struct Reported {
    /// The term in which this node leads.
    leading: Option<u64>,
    /// The last other leader, with its term.
    following: Option<(NodeId, u64)>,
    /// Since when there is no working leader.
    leaderless_since: Option<Instant>,
    is_quorum_lost: bool,
    /// The members of the cluster, while this node leads.
    members: BTreeMap<NodeId, WatchedMember>,
}

#[derive(Debug)]
struct WatchedMember {
    since: Instant,
    is_unreachable: bool,
}

impl Reported {
    fn changes(&mut self, status: &RaftStatus, now: Instant) -> Vec<Change> {
        let mut changes = self.leader_changes(status);
        if status.leadership.leads {
            changes.extend(self.member_changes(status, now));
        }
        changes.extend(self.quorum_change(status, now));
        changes
    }

    fn leader_changes(&mut self, status: &RaftStatus) -> Vec<Change> {
        let mut changes = Vec::new();
        let term = status.leadership.term;
        let leading = status.leadership.leads.then_some(term);
        if self.leading != leading {
            changes.extend(self.leading.map(|term| Change::StoppedLeading { term }));
            changes.extend(leading.map(|term| Change::BecameLeader { term }));
            self.leading = leading;
            self.members.clear();
        }
        if let Ok(leader) = status.live_leader
            && leader != status.node
            && self.following.replace((leader, term)) != Some((leader, term))
        {
            changes.push(Change::Following { leader, term });
        }
        changes
    }

    fn member_changes(&mut self, status: &RaftStatus, now: Instant) -> Vec<Change> {
        let mut changes = Vec::new();
        self.members.retain(|node, _| status.members.iter().any(|member| member.node == *node));
        for member in &status.members {
            let node = member.node;
            let new = WatchedMember { since: now, is_unreachable: false };
            let watched = self.members.entry(node).or_insert(new);
            let is_unreachable = member.last_heard.unwrap_or(now - watched.since) > GRACE;
            match (watched.is_unreachable, is_unreachable) {
                (false, true) => changes.push(Change::Unreachable { node, address: member.address.clone() }),
                (true, false) => changes.push(Change::Reachable { node }),
                (false, false) | (true, true) => {}
            }
            watched.is_unreachable = is_unreachable;
        }
        changes
    }

    fn quorum_change(&mut self, status: &RaftStatus, now: Instant) -> Option<Change> {
        let Err(reason) = status.live_leader else {
            self.leaderless_since = None;
            return std::mem::take(&mut self.is_quorum_lost).then_some(Change::QuorumRestored);
        };
        let since = *self.leaderless_since.get_or_insert(now);
        // The followers of a leader were already silent for that long.
        let is_due = reason == NoLeader::NoMajority || now - since > GRACE;
        (is_due && !std::mem::replace(&mut self.is_quorum_lost, true)).then_some(Change::QuorumLost(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{Leadership, Member, Role};

    const THIS: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    fn status(leads: bool, live_leader: Result<NodeId, NoLeader>, silence: Option<u64>) -> RaftStatus {
        let last_heard = silence.map(Duration::from_secs);
        let other = Member { node: OTHER, address: "b:1".to_owned(), voter: true, matched: None, last_heard };
        RaftStatus {
            node: THIS,
            role: if leads { Role::Leader } else { Role::Follower },
            leadership: Leadership { term: 7, leads, ..Leadership::default() },
            live_leader,
            leads_for: None,
            last_log: None,
            applied: None,
            snapshot: None,
            purged: None,
            last_quorum_ack: None,
            oldest_fsync: None,
            membership_changes: false,
            members: vec![other],
        }
    }

    /// The changes while each status lasts for its number of seconds.
    fn changes(history: &[(RaftStatus, usize)]) -> Vec<Change> {
        let mut reported = Reported::default();
        let start = Instant::now();
        let seconds = history.iter().flat_map(|(status, seconds)| std::iter::repeat_n(status, *seconds));
        let at = |second| start + Duration::from_secs(second);
        (0..).zip(seconds).flat_map(|(second, status)| reported.changes(status, at(second))).collect()
    }

    #[test]
    fn a_leader_reports_the_beginning_and_the_end_of_an_outage_once() {
        let history = [
            (status(true, Ok(THIS), None), 3),
            (status(true, Ok(THIS), Some(0)), 60),
            (status(true, Err(NoLeader::NoMajority), Some(6)), 3_600),
            (status(true, Ok(THIS), Some(0)), 60),
            (status(false, Ok(OTHER), None), 60),
        ];
        let expected = [
            Change::BecameLeader { term: 7 },
            Change::Unreachable { node: OTHER, address: "b:1".to_owned() },
            Change::QuorumLost(NoLeader::NoMajority),
            Change::Reachable { node: OTHER },
            Change::QuorumRestored,
            Change::StoppedLeading { term: 7 },
            Change::Following { leader: OTHER, term: 7 },
        ];
        assert_eq!(changes(&history), expected);
    }

    #[test]
    fn a_node_that_never_replies_is_unreachable() {
        let unreachable = Change::Unreachable { node: OTHER, address: "b:1".to_owned() };
        let found = changes(&[(status(true, Ok(THIS), None), 60)]);
        assert_eq!(found, [Change::BecameLeader { term: 7 }, unreachable]);
    }

    #[test]
    fn a_follower_reports_a_lost_quorum_but_no_election() {
        let leaderless = |seconds| (status(false, Err(NoLeader::Unknown), None), seconds);
        let following = || (status(false, Ok(OTHER), None), 60);
        let history =
            [leaderless(4), following(), leaderless(4), following(), leaderless(3_600), following()];
        let expected = [
            Change::Following { leader: OTHER, term: 7 },
            Change::QuorumLost(NoLeader::Unknown),
            Change::QuorumRestored,
        ];
        assert_eq!(changes(&history), expected);
    }
}
