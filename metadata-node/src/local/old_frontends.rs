//! The open connections of frontends that are older than this node, and what their calls reveal about their versions. Pure: time
//! is passed as an argument.
//!
//! Frontends up to version 0.4 send no feature level. The earlier ones are told apart by the calls with which they report to
//! the leader every second. Their other calls share the connection.
//!
//! Design: `docs/dev/design/feature-levels.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use carnax_metadata_state::FeatureLevel;
use carnax_platform::rpc::Incoming;
use carnax_rpc::{Call, Callers, DescribeCluster, ReportFrontend, released};

/// The level of version 0.2.
const V0_2: FeatureLevel = FeatureLevel(11);

#[derive(Debug, Default)]
pub(crate) struct OldFrontends {
    connections: BTreeMap<SocketAddr, Connection>,
    /// When a node has last relayed a call of each level. Its connection stays open when the frontend has gone.
    relayed: BTreeMap<FeatureLevel, Duration>,
}

#[derive(Debug)]
struct Connection {
    open: Weak<SocketAddr>,
    /// The frontend supports at most this level.
    level: FeatureLevel,
}

impl OldFrontends {
    /// The highest level that the caller may support; none if it may be a metadata node.
    pub(crate) fn level_of(
        &mut self,
        call: Incoming<'_>,
        cluster: FeatureLevel,
        now: Duration,
    ) -> Option<FeatureLevel> {
        let Some(address) = call.address else {
            let level = FeatureLevel(call.level?);
            self.relayed.insert(level, now);
            return Some(level);
        };

        let known = self.connections.get(&**address).filter(|known| known.open.strong_count() > 0);
        let known = known.map(|known| known.level);
        if call.callers != Callers::Frontends {
            // A frontend that is refused shows this answer as the reason why it is not ready.
            return known.filter(|_| call.name == DescribeCluster::NAME);
        }

        let level = call.level.map(FeatureLevel).or_else(|| revealed_by(call.name, cluster));
        let level = level.or(known).unwrap_or(FeatureLevel::V0_4);
        if known.is_none() {
            self.connections.retain(|_, other| other.open.strong_count() > 0);
        }
        self.connections.insert(**address, Connection { open: Arc::downgrade(address), level });
        Some(level)
    }

    /// The machines of the connected frontends that do not support a level.
    pub(crate) fn below(&self, level: FeatureLevel) -> BTreeSet<IpAddr> {
        let below =
            self.connections.iter().filter(|(_, known)| known.level < level && known.open.strong_count() > 0);
        below.map(|(address, _)| address.ip()).collect()
    }

    /// When a node has last relayed a call of a frontend that does not support a level.
    pub(crate) fn last_relayed_below(&self, level: FeatureLevel) -> Option<Duration> {
        self.relayed.range(..level).map(|(_, at)| *at).max()
    }
}

fn revealed_by(call: &str, cluster: FeatureLevel) -> Option<FeatureLevel> {
    let level = match call {
        ReportFrontend::NAME => return Some(FeatureLevel::V0_4),
        released::ReportHealth::NAME | released::ReportLoad::NAME => FeatureLevel::V0_3,
        released::AnnounceFrontend::NAME | released::PlanFetches::NAME => V0_2,
        _ => return None,
    };
    // A later frontend makes these calls too, while the cluster may have a node that lacks the later ones.
    (level < cluster).then_some(level)
}

#[cfg(test)]
mod tests {
    use carnax_platform::network::Peer;

    use super::*;

    fn call<'a>(name: &'a str, level: Option<u32>, address: &'a Arc<SocketAddr>) -> Incoming<'a> {
        let callers = if name == "DescribeCluster" { Callers::All } else { Callers::Frontends };
        Incoming { name, callers, peer: Peer::Anyone, level, address: Some(address) }
    }

    #[test]
    fn a_connection_has_the_level_that_its_calls_reveal_until_it_is_closed() {
        let mut frontends = OldFrontends::default();
        let address = Arc::new(SocketAddr::from(([127, 0, 0, 1], 1)));
        for (name, sent, cluster, expected) in [
            ("DescribeCluster", None, 14, None),
            ("CommitSegments", None, 13, Some(13)),
            ("ReportHealth", None, 12, Some(13)),
            ("ReportHealth", None, 13, Some(12)),
            ("CommitSegments", None, 13, Some(12)),
            ("DescribeCluster", None, 13, Some(12)),
            ("AnnounceFrontend", None, 12, Some(11)),
            ("ReportFrontend", None, 13, Some(13)),
            ("ReportHealth", Some(14), 15, Some(14)),
        ] {
            let level = frontends.level_of(call(name, sent, &address), FeatureLevel(cluster), Duration::ZERO);
            assert_eq!(level, expected.map(FeatureLevel), "{name} at level {cluster}");
        }
        assert_eq!([14, 15].map(|level| frontends.below(FeatureLevel(level)).len()), [0, 1]);
        let reused = Arc::new(*address);
        drop(address);
        assert!(frontends.below(FeatureLevel(15)).is_empty());
        let described = call("DescribeCluster", None, &reused);
        assert_eq!(frontends.level_of(described, FeatureLevel(15), Duration::ZERO), None);
    }

    #[test]
    fn a_relayed_call_is_remembered_by_its_time_instead_of_its_connection() {
        let mut frontends = OldFrontends::default();
        let relayed = Incoming {
            name: "CommitSegments",
            callers: Callers::Frontends,
            peer: Peer::Anyone,
            level: Some(15),
            address: None,
        };
        let now = Duration::from_secs(7);

        assert_eq!(frontends.level_of(relayed, FeatureLevel(15), now), Some(FeatureLevel(15)));
        assert!(frontends.below(FeatureLevel(16)).is_empty());
        assert_eq!(frontends.last_relayed_below(FeatureLevel(15)), None);
        assert_eq!(frontends.last_relayed_below(FeatureLevel(16)), Some(now));
    }
}
