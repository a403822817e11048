//! Decides which node gets the next query, and which the next command.
//!
//! Commands go to the leader. If it does not answer this frontend, but another node still follows it, that node relays them.
//!
//! Design: `docs/dev/design/elections.md`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_platform::network::Network;
use carnax_platform::rpc::{CallError, Channel, ChannelSettings};
use tokio::sync::watch;
use tokio::time::Instant;

use super::addresses::Addresses;
use super::failure::is_final;

/// Maximum number of channels, unless there are more seeds and members.
const CHANNELS_MAX: usize = 64;
/// For how long a node counts as unreachable after an unanswered command: enough to try all other nodes.
const UNANSWERED_EXPIRY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Nodes {
    network: Arc<dyn Network>,
    pub(super) addresses: Addresses,
    /// By address. It has all `addresses`, and others that nodes have named.
    channels: BTreeMap<String, Channel>,
    /// The node for queries, and for commands if the leader is unknown.
    pub(super) current: watch::Sender<Channel>,
    /// The leader, or the node that relays to it.
    pub(super) leader: Option<Channel>,
    /// The node that has answered the last command.
    pub(super) responsive: Option<Channel>,
    /// When nodes have not answered their last command, by address.
    unanswered: BTreeMap<String, Instant>,
}

impl Nodes {
    /// `seeds` must not be empty.
    pub(super) fn new(network: Arc<dyn Network>, seeds: &[String]) -> io::Result<Self> {
        let mut channels = BTreeMap::new();
        for seed in seeds {
            channels.insert(seed.clone(), channel(&network, seed)?);
        }
        Ok(Self {
            network,
            addresses: Addresses::new(seeds),
            current: watch::Sender::new(channels[&seeds[0]].clone()),
            channels,
            leader: None,
            responsive: None,
            unanswered: BTreeMap::new(),
        })
    }

    pub(super) fn reconnect(&mut self) {
        self.channels.retain(|address, _| self.addresses.contains(address));
        for (address, node) in &mut self.channels {
            *node = channel(&self.network, address).expect("the address was valid before");
        }
        self.current.send_modify(|current| *current = self.channels[current.address()].clone());

        self.addresses.expire(Instant::now());
        self.unanswered.clear();
        self.responsive = None;
        self.leader = self.leader.take().and_then(|leader| self.channel_to(leader.address()));
    }

    /// The seeds and the members.
    pub(super) fn all(&self) -> Vec<Channel> {
        self.addresses.all().map(|address| self.channels[address].clone()).collect()
    }

    /// Follows the membership. A removed node that still runs gets no log, so its queries would only time out.
    pub(super) fn set_members(&mut self, mut members: Vec<String>) {
        members.retain(|address| self.open(address).is_some());
        for address in self.addresses.set_members(&members, Instant::now()) {
            self.switch_from(&address);
            self.leader.take_if(|leader| leader.address() == address);
            if !self.addresses.contains(&address) {
                self.channels.remove(&address);
            }
        }
    }

    /// Learns from the outcome of a command at `node`. `current` was the current node when it was sent.
    pub(super) fn learn(&mut self, current: &Channel, node: &Channel, error: Option<&CallError>) {
        let has_answered = is_answer(error);
        self.addresses.note_call(node.address(), has_answered);
        self.responsive = has_answered.then(|| node.clone());
        self.unanswered.retain(|address, at| address != node.address() && at.elapsed() < UNANSWERED_EXPIRY);
        if !has_answered {
            self.unanswered.insert(node.address().to_owned(), Instant::now());
        }

        match error {
            Some(CallError::Refused(problem)) if problem.code == ErrorCode::NotLeader => {
                self.update_leader(problem.facts.leader_address.as_deref(), node, current);
            }
            Some(CallError::Refused(problem)) if is_final(problem) => {}
            Some(_) => self.update_leader(None, node, current),
            None => {}
        }
    }

    /// Sets the leader after a call to `failed` failed. `address` is the leader that the failed node reported, if any.
    fn update_leader(&mut self, address: Option<&str>, failed: &Channel, current: &Channel) {
        // Another call has already found a new way to the leader.
        if self.leader.as_ref().is_some_and(|leader| route(leader) != route(failed)) {
            return;
        }

        self.leader = match address.filter(|address| *address != failed.address()) {
            // A node that names the leader although it was asked to relay cannot do so.
            Some(address)
                if self.unanswered.contains_key(address) && failed.relay_target() != Some(address) =>
            {
                self.responsive = None;
                Some(failed.relaying_to(address))
            }
            Some(address) => self.channel_to(address),
            None => None,
        };
        if self.leader.is_none() {
            self.switch_from(current.address());
            // The former leader may be the next node.
            self.switch_from(failed.address());
        }
    }

    pub(super) fn relay_to(&self, address: &str) -> Option<Channel> {
        self.leader.clone().filter(|relay| relay.relay_target() == Some(address))
    }

    /// A direct channel to the leader, if commands are relayed.
    pub(super) fn relay_target(&mut self) -> Option<Channel> {
        let address = self.leader.as_ref()?.relay_target()?.to_owned();
        self.channel_to(&address)
    }

    /// Sends commands directly again, unless the leader has changed meanwhile.
    pub(super) fn end_relay(&mut self, leader: Channel) {
        self.unanswered.remove(leader.address());
        if self.relay_to(leader.address()).is_some() {
            self.leader = Some(leader);
        }
    }

    /// Sends queries to the leader, if it is reachable without a relay.
    pub(super) fn switch_to_leader(&self) {
        if let Some(leader) = &self.leader
            && leader.relay_target().is_none()
            && self.addresses.contains(leader.address())
        {
            self.current.send_replace(leader.clone());
        }
    }

    pub(super) fn switch_from(&self, address: &str) {
        if self.current.borrow().address() == address {
            let next = self.addresses.after(address, Instant::now());
            self.current.send_replace(self.channels[next].clone());
        }
    }

    /// `None` if the address is invalid.
    pub(super) fn channel_to(&mut self, address: &str) -> Option<Channel> {
        if self.channels.len() >= CHANNELS_MAX {
            self.channels.retain(|address, _| self.addresses.contains(address));
        }
        self.open(address).cloned()
    }

    fn open(&mut self, address: &str) -> Option<&Channel> {
        if !self.channels.contains_key(address) {
            self.channels.insert(address.to_owned(), channel(&self.network, address).ok()?);
        }
        self.channels.get(address)
    }
}

/// Whether a node has answered a call that has ended with this error, if any.
pub(super) fn is_answer(error: Option<&CallError>) -> bool {
    matches!(error, None | Some(CallError::Refused(_)))
}

fn route(node: &Channel) -> (&str, Option<&str>) {
    (node.address(), node.relay_target())
}

fn channel(network: &Arc<dyn Network>, address: &str) -> io::Result<Channel> {
    Channel::new(Arc::clone(network), address, &ChannelSettings::default())
}

#[cfg(test)]
mod tests {
    use carnax_core::problem::Problem;
    use carnax_platform::network::TcpNetwork;

    use super::*;

    /// Lets the next command fail: the node names a leader, or does not answer.
    fn fail<'a>(nodes: &'a mut Nodes, leader: Option<&str>) -> Option<(&'a str, Option<&'a str>)> {
        let current = nodes.current.borrow().clone();
        let node = nodes.leader.clone().unwrap_or_else(|| current.clone());
        let error = match leader {
            Some(leader) => Problem::new(ErrorCode::NotLeader, "")
                .with(|facts| facts.leader_address = Some(leader.to_owned()))
                .into(),
            None => CallError::NotSent { address: String::new(), reason: String::new() },
        };
        nodes.learn(&current, &node, Some(&error));
        nodes.leader.as_ref().map(route)
    }

    #[tokio::test(start_paused = true)]
    async fn commands_are_relayed_only_while_the_leader_does_not_answer() {
        let nodes = &mut Nodes::new(Arc::new(TcpNetwork), &["a:1", "b:1", "c:1"].map(String::from)).unwrap();
        assert_eq!(fail(nodes, Some("b:1")), Some(("b:1", None)));
        assert_eq!(fail(nodes, None), None);
        assert_eq!(fail(nodes, Some("b:1")), Some(("c:1", Some("b:1"))));
        assert_eq!(fail(nodes, Some("b:1")), Some(("b:1", None)), "the node does not relay");
        assert_eq!(fail(nodes, None), None);
        assert_eq!(fail(nodes, Some("b:1")), Some(("a:1", Some("b:1"))));

        let leader = nodes.relay_target().unwrap();
        nodes.end_relay(leader);
        assert_eq!(nodes.leader.as_ref().map(route), Some(("b:1", None)));
    }
}
