//! The brokers and partition leaders that one client is told. Pure.
//!
//! A client with [lanes](crate::lanes) sees each active frontend of its zone as several brokers. Lanes are numbered across
//! these frontends: with `n` of them, lane `l` belongs to rank `l % n`, and the first `n` lanes are the frontends
//! themselves. The node ids of the others depend only on their number, because librdkafka before 2.10 keeps a thread for
//! each id that it has seen.

use std::net::Ipv4Addr;

use carnax_core::id::TopicId;
use carnax_kafka::message::metadata::Broker;

use super::list::{BrokerList, hash};

/// The most lanes that a client can ask for.
pub(crate) const LANES_MAX: u8 = 128;
/// The node id of a lane is this plus its number.
const LANE_IDS: i32 = 1_000_000_000;

/// The lanes that a client may get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lanes {
    /// For all frontends together; at most [`LANES_MAX`].
    pub(crate) count: u8,
    pub(crate) hosts: Hosts,
}

/// How the hosts of the lanes of a frontend are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hosts {
    Equal,
    /// librdkafka before 2.10 takes a new id with a known host and port for the same broker. So the letters of a name
    /// get another case, and an IP address a suffix that its parser ignores, such as `[10.0.0.5]7`. The check of a
    /// certificate does not ignore it.
    Distinct {
        allows_suffix: bool,
    },
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Leaders<'a> {
    pub(crate) list: &'a BrokerList,
    pub(crate) zone: Option<&'a str>,
    hosts: Hosts,
    frontends: u32,
    lanes_per_frontend: u32,
}

impl Lanes {
    /// Each frontend is one broker.
    pub(crate) const NONE: Self = Self { count: 1, hosts: Hosts::Equal };
}

impl<'a> Leaders<'a> {
    pub(crate) fn new(list: &'a BrokerList, zone: Option<&'a str>, Lanes { count, hosts }: Lanes) -> Self {
        let frontends = u32::try_from(list.active(zone).len()).unwrap_or(u32::MAX);
        let count =
            list.active(zone).map(|broker| hosts.spellings(&broker.host)).fold(u32::from(count), u32::min);
        Self { list, zone, hosts, frontends, lanes_per_frontend: (count / frontends).max(1) }
    }

    /// All frontends, followed by the other lanes.
    pub(crate) fn brokers(&self) -> Vec<Broker> {
        let active: Vec<&Broker> = self.list.active(self.zone).collect();
        let lanes = (self.frontends..self.frontends * self.lanes_per_frontend).zip(active.iter().cycle());
        let frontends = self.list.brokers();
        let spares = self.spare_lanes(&frontends, &active);
        let lanes = lanes.map(|(lane, frontend)| (lane, *frontend)).chain(spares);
        let lanes = lanes.map(|(lane, frontend)| Broker {
            node_id: node_id(lane),
            host: self.hosts.spell(&frontend.host, lane),
            port: frontend.port,
            rack: frontend.rack.clone(),
        });
        frontends.iter().cloned().chain(lanes).collect()
    }

    /// Lanes of the other frontends, which lead nothing. When librdkafka has lost all connections, it tries two to four
    /// random brokers per second. If one frontend had all 32 lanes, it would need up to 16 s to find another one.
    fn spare_lanes<'b>(&self, frontends: &'b [Broker], active: &[&Broker]) -> Vec<(u32, &'b Broker)> {
        let [only] = active else { return Vec::new() };
        let lanes = self.lanes_per_frontend..(self.lanes_per_frontend * 3 / 2).min(LANES_MAX.into());
        let others = frontends.iter().filter(|frontend| frontend.node_id != only.node_id);
        lanes.zip(others.cycle()).filter(|(lane, other)| *lane < self.hosts.spellings(&other.host)).collect()
    }

    /// The node id of the leader of a partition.
    pub(crate) fn leader(&self, topic: TopicId, partition: u32) -> i32 {
        match self.lane(topic, partition) {
            Some(lane) if lane >= self.frontends => node_id(lane),
            _ => self.list.leader(topic, partition, self.zone),
        }
    }

    /// The lane of a partition, if the client has lanes. The partitions of a topic take turns, from a start that differs
    /// between topics.
    pub(crate) fn lane(&self, topic: TopicId, partition: u32) -> Option<u32> {
        (self.lanes_per_frontend > 1).then(|| {
            let start = u32::from(hash(0, &topic.to_bytes()).to_le_bytes()[0]);
            let rank = u32::try_from(self.list.rank(topic, partition, self.zone)).unwrap_or(0);
            partition.wrapping_add(start) % self.lanes_per_frontend * self.frontends + rank
        })
    }
}

/// Whether a node id can be that of a lane. A frontend cannot tell through which lane a request has arrived.
pub(crate) fn is_lane(node_id: i32) -> bool {
    (LANE_IDS + 1..LANE_IDS + i32::from(LANES_MAX)).contains(&node_id)
}

fn node_id(lane: u32) -> i32 {
    LANE_IDS.saturating_add_unsigned(lane)
}

impl Hosts {
    /// The number of lanes that a host allows.
    fn spellings(self, host: &str) -> u32 {
        match self {
            Self::Equal => u32::MAX,
            Self::Distinct { allows_suffix: true } if is_ip_address(host) => u32::MAX,
            Self::Distinct { .. } if is_ip_address(host) => 1,
            Self::Distinct { .. } => {
                host.bytes().filter(u8::is_ascii_alphabetic).fold(1, |count: u32, _| count.saturating_mul(2))
            }
        }
    }

    fn spell(self, host: &str, lane: u32) -> String {
        match self {
            Self::Equal => host.to_owned(),
            Self::Distinct { .. } if is_ip_address(host) => format!("[{host}]{lane}"),
            Self::Distinct { .. } => {
                let mut bits = lane;
                let spell = |character: char| {
                    let is_flipped = bits % 2 == 1;
                    bits >>= u32::from(character.is_ascii_alphabetic());
                    match (is_flipped, character.is_ascii_lowercase()) {
                        (true, true) => character.to_ascii_uppercase(),
                        (true, false) => character.to_ascii_lowercase(),
                        (false, _) => character,
                    }
                };
                host.chars().map(spell).collect()
            }
        }
    }
}

fn is_ip_address(host: &str) -> bool {
    host.contains(':') || host.parse::<Ipv4Addr>().is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use carnax_rpc::LiveFrontend;
    use proptest::prelude::*;

    use super::*;

    fn topic(byte: u8) -> TopicId {
        TopicId::from_bytes([byte; 16])
    }

    fn list(hosts: &[&str], ranks: Option<u32>) -> BrokerList {
        let frontend = |host: &&str| LiveFrontend { address: format!("{host}:9092"), zone: None };
        BrokerList::new(&frontend(&hosts[0]), false, hosts.iter().map(frontend).collect(), ranks)
    }

    fn hosts_of(host: &str, hosts: Hosts) -> Vec<String> {
        let list = list(&[host], Some(1));
        let brokers = Leaders::new(&list, None, Lanes { count: 4, hosts }).brokers();
        brokers.into_iter().map(|broker| broker.host).collect()
    }

    #[test]
    fn hosts_differ_for_old_clients_or_there_are_fewer_lanes() {
        let [plaintext, tls] = [true, false].map(|allows_suffix| Hosts::Distinct { allows_suffix });
        assert_eq!(hosts_of("10.0.0.5", Hosts::Equal), ["10.0.0.5"; 4]);
        assert_eq!(
            hosts_of("10.0.0.5", plaintext),
            ["10.0.0.5", "[10.0.0.5]1", "[10.0.0.5]2", "[10.0.0.5]3"]
        );
        assert_eq!(hosts_of("fd00::a", plaintext)[3], "[fd00::a]3");
        assert_eq!(hosts_of("10.0.0.5", tls), ["10.0.0.5"]);
        assert_eq!(hosts_of("fd00::a", tls), ["fd00::a"]);
        for hosts in [plaintext, tls] {
            assert_eq!(hosts_of("1-a.Bc", hosts), ["1-a.Bc", "1-A.Bc", "1-a.bc", "1-A.bc"]);
            assert_eq!(hosts_of("k1", hosts), ["k1", "K1"]);
        }
    }

    #[test]
    fn the_partitions_of_one_topic_and_of_many_use_all_lanes() {
        let list = list(&["a"], Some(1));
        let leaders = Leaders::new(&list, None, Lanes { count: 32, hosts: Hosts::Equal });
        let of_one: BTreeSet<i32> = (0..32).map(|partition| leaders.leader(topic(7), partition)).collect();
        let of_many: BTreeSet<i32> = (0..=255).map(|byte| leaders.leader(topic(byte), 0)).collect();
        assert_eq!(of_one.len(), 32);
        assert!(of_many.len() >= 30, "{of_many:?}");
    }

    #[test]
    fn a_third_of_the_lanes_are_spare_if_one_of_several_frontends_leads() {
        let counts = |ranks| {
            let list = list(&["a", "b", "c"], Some(ranks));
            let brokers = Leaders::new(&list, None, Lanes { count: 32, hosts: Hosts::Equal }).brokers();
            let count = |host| brokers.iter().filter(|broker| broker.host == host).count();
            let mut counts = ["a", "b", "c"].map(count);
            counts.sort_unstable();
            counts
        };
        assert_eq!(counts(1), [9, 9, 32]);
        assert_eq!(counts(2), [1, 16, 16]);
    }

    proptest! {
        #[test]
        fn each_leader_is_listed_and_is_a_lane_of_the_frontend_that_readers_use(
            names in prop::collection::btree_set("[a-z]{1,9}", 1..8),
            ranks in prop::option::of(1..10_u32),
            count in 1..=LANES_MAX,
        ) {
            let list = list(&names.iter().map(String::as_str).collect::<Vec<_>>(), ranks);
            let leaders = Leaders::new(&list, None, Lanes { count, hosts: Hosts::Distinct { allows_suffix: false } });
            let brokers = leaders.brokers();
            let hosts: BTreeMap<i32, &str> = brokers.iter().map(|broker| (broker.node_id, broker.host.as_str())).collect();
            prop_assert_eq!(hosts.values().collect::<BTreeSet<_>>().len(), brokers.len());
            let (frontends, lanes) = brokers.split_at(names.len());
            prop_assert_eq!(frontends.to_vec(), list.brokers());
            prop_assert!(lanes.len() < usize::from(count) * 3 / 2 && lanes.iter().all(|lane| is_lane(lane.node_id)));
            for partition in 0..200 {
                let host = hosts[&leaders.leader(topic(7), partition)].to_ascii_lowercase();
                prop_assert_eq!(host.as_str(), hosts[&list.leader(topic(7), partition, None)]);
            }
        }
    }
}
