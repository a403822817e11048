//! The frontends that are older than this node, by the feature level in the header of their calls. Pure: time is passed as an
//! argument.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use carnax_metadata_state::FeatureLevel;
use carnax_platform::rpc::Incoming;
use carnax_rpc::{Call, Callers, DescribeCluster};

use super::upgrade::OldCall;

#[derive(Debug, Default)]
pub(crate) struct OldFrontends {
    connections: BTreeMap<SocketAddr, Connection>,
    /// The time of the last call of each level, with its machine unless a node has relayed it.
    last_calls: BTreeMap<FeatureLevel, (Duration, Option<IpAddr>)>,
    /// When a node has last relayed a call of each level. Its connection stays open when the frontend has gone.
    relayed: BTreeMap<FeatureLevel, Duration>,
}

#[derive(Debug)]
struct Connection {
    open: Weak<SocketAddr>,
    /// The frontend supports at most this level.
    level: FeatureLevel,
}

impl Connection {
    fn is_open(&self) -> bool {
        self.open.strong_count() > 0
    }
}

impl OldFrontends {
    /// Records a call of an older program, and returns the highest level that it supports; none if it may be a metadata node.
    pub(crate) fn note(&mut self, call: Incoming<'_>, now: Duration) -> Option<FeatureLevel> {
        // A caller without the header is too old for every level.
        let level = FeatureLevel(call.level.unwrap_or(0));
        let Some(address) = call.address else {
            self.relayed.insert(level, now);
            self.last_calls.insert(level, (now, None));
            return Some(level);
        };

        let is_known = self.connections.get(&**address).is_some_and(Connection::is_open);
        if call.callers != Callers::Frontends {
            // A frontend that is refused shows this answer as the reason why it is not ready.
            return (is_known && call.name == DescribeCluster::NAME).then_some(level);
        }

        if !is_known {
            self.connections.retain(|_, other| other.is_open());
            self.connections.insert(**address, Connection { open: Arc::downgrade(address), level });
        }
        self.last_calls.insert(level, (now, Some(address.ip())));
        Some(level)
    }

    /// The machines of the connected frontends whose highest level is one of these.
    pub(crate) fn connected(&self, levels: Range<FeatureLevel>) -> BTreeSet<IpAddr> {
        let matching =
            self.connections.iter().filter(|(_, known)| levels.contains(&known.level) && known.is_open());
        matching.map(|(address, _)| address.ip()).collect()
    }

    /// The last call of a frontend whose highest level is one of these.
    pub(crate) fn last_call(&self, levels: Range<FeatureLevel>, now: Duration) -> Option<OldCall> {
        let matching = self.last_calls.iter().filter(|(level, _)| levels.contains(level));
        let (at, machine) = matching.map(|(_, call)| *call).max()?;
        Some(OldCall { age: now.saturating_sub(at), machine })
    }

    /// The time since a node has relayed a call of a frontend whose highest level is one of these.
    pub(crate) fn since_relayed(&self, levels: Range<FeatureLevel>, now: Duration) -> Option<Duration> {
        let matching = self.relayed.iter().filter(|(level, _)| levels.contains(level));
        matching.map(|(_, at)| now.saturating_sub(*at)).min()
    }
}

#[cfg(test)]
mod tests {
    use carnax_platform::network::Peer;

    use super::*;

    const PREVIOUS: Range<FeatureLevel> = FeatureLevel(16)..FeatureLevel(17);
    const REFUSED: Range<FeatureLevel> = FeatureLevel(0)..FeatureLevel(16);

    fn call<'a>(name: &'a str, level: Option<u32>, address: Option<&'a Arc<SocketAddr>>) -> Incoming<'a> {
        let callers = if name == "DescribeCluster" { Callers::All } else { Callers::Frontends };
        Incoming { name, callers, peer: Peer::Anyone, level, address }
    }

    #[test]
    fn a_frontend_is_connected_until_it_closes_and_its_last_call_stays() {
        let mut frontends = OldFrontends::default();
        let address = Arc::new(SocketAddr::from(([127, 0, 0, 1], 1)));
        let mut note = |name| frontends.note(call(name, Some(16), Some(&address)), Duration::from_secs(2));
        assert_eq!(note("DescribeCluster"), None, "it may be a node");
        assert_eq!(note("CommitSegments"), Some(FeatureLevel(16)));
        assert_eq!(note("DescribeCluster"), Some(FeatureLevel(16)));
        assert_eq!([PREVIOUS, REFUSED].map(|levels| frontends.connected(levels).len()), [1, 0]);

        let reused = Arc::new(*address);
        drop(address);
        assert!(frontends.connected(PREVIOUS).is_empty());
        assert_eq!(frontends.note(call("DescribeCluster", Some(16), Some(&reused)), Duration::ZERO), None);
        let last = OldCall { age: Duration::from_secs(5), machine: Some(reused.ip()) };
        assert_eq!(frontends.last_call(PREVIOUS, Duration::from_secs(7)), Some(last));
    }

    #[test]
    fn a_frontend_without_the_header_is_too_old() {
        let mut frontends = OldFrontends::default();
        let address = Arc::new(SocketAddr::from(([127, 0, 0, 1], 1)));

        let level = frontends.note(call("CommitSegments", None, Some(&address)), Duration::ZERO);
        assert!(REFUSED.contains(&level.unwrap()));
        assert_eq!(frontends.last_call(PREVIOUS, Duration::ZERO), None);
    }

    #[test]
    fn a_relayed_call_is_remembered_by_its_time_instead_of_its_connection() {
        let mut frontends = OldFrontends::default();
        let relayed = call("CommitSegments", Some(16), None);
        let now = Duration::from_secs(7);

        assert_eq!(frontends.note(relayed, Duration::from_secs(4)), Some(FeatureLevel(16)));
        assert!(frontends.connected(PREVIOUS).is_empty());
        assert_eq!(frontends.since_relayed(REFUSED, now), None);
        assert_eq!(frontends.since_relayed(PREVIOUS, now), Some(Duration::from_secs(3)));
    }
}
