//! The brokers that clients see, and which of them they should use. Pure: all frontends with the same list give the
//! same answer.
//!
//! Clients use as few frontends as the load needs, because each one uploads segments and reads those of the others. These
//! *active* frontends have a *rank* in their zone, and equal ranks lead the same partitions in all zones. So only one
//! frontend per zone reads a segment.

use std::collections::BTreeMap;

use carnax_core::hash::mix;
use carnax_core::id::TopicId;
use carnax_kafka::message::metadata::Broker;
use carnax_rpc::{LiveFrontend, LiveFrontends, RankedFrontends};

use crate::broker::AdvertisedAddress;

/// The brokers in the order of their addresses; never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BrokerList {
    brokers: Vec<ListedBroker>,
    /// The number of ranks. Until the metadata leader reports one, all frontends are active.
    ranks: Option<u32>,
    /// The positions of the active brokers of each zone, by rank.
    zones: BTreeMap<String, Vec<usize>>,
    /// The same for clients without a zone. They fill one zone after the other, which keeps their load visible in one.
    anywhere: Vec<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct ListedBroker {
    broker: Broker,
    hash: u64,
}

/// The frontends that were reported, as far as a frontend needs them.
#[derive(Debug, Clone, Default)]
pub(crate) struct KnownFrontends {
    /// From the last complete list.
    complete: Vec<LiveFrontend>,
    ranks: Option<u32>,
}

impl KnownFrontends {
    /// Adds a report and returns the frontends and ranks in use. While a new metadata leader does not know all frontends,
    /// those of the last complete list are kept.
    pub(crate) fn update(&mut self, report: RankedFrontends) -> (Vec<LiveFrontend>, Option<u32>) {
        let RankedFrontends { live: LiveFrontends { mut frontends, complete }, ranks } = report;
        if complete {
            self.complete.clone_from(&frontends);
        }
        if complete || self.complete.is_empty() {
            self.ranks = ranks;
            return (frontends, ranks);
        }
        let is_missing = |known: &&LiveFrontend| !frontends.iter().any(|f| f.address == known.address);
        let missing: Vec<LiveFrontend> = self.complete.iter().filter(is_missing).cloned().collect();
        frontends.extend(missing);
        (frontends, self.ranks)
    }
}

impl BrokerList {
    /// A list with the frontend itself, unless it is leaving and there are others.
    pub(crate) fn new(
        own: &LiveFrontend,
        is_leaving: bool,
        mut frontends: Vec<LiveFrontend>,
        ranks: Option<u32>,
    ) -> Self {
        frontends.retain(|frontend| frontend.address != own.address);
        if !is_leaving || frontends.is_empty() {
            frontends.push(own.clone());
        }
        frontends.sort();
        let mut brokers: Vec<ListedBroker> = Vec::with_capacity(frontends.len());
        for LiveFrontend { address, zone } in frontends {
            let Ok(parsed) = address.parse::<AdvertisedAddress>() else { continue };
            let broker = parsed.broker(zone);
            // Two addresses with the same number would be one broker to clients.
            if !brokers.iter().any(|listed| listed.broker.node_id == broker.node_id) {
                brokers.push(ListedBroker { broker, hash: hash(0, address.as_bytes()) });
            }
        }
        let count = ranks.map_or(usize::MAX, |ranks| ranks.max(1) as usize);
        let mut zones = BTreeMap::<Option<String>, Vec<usize>>::new();
        for (position, listed) in brokers.iter().enumerate() {
            zones.entry(listed.broker.rack.clone()).or_default().push(position);
        }
        if ranks.is_some() {
            zones.values_mut().for_each(|zone| keep_ranked(zone, count, &brokers));
        }
        let anywhere = zones.values().flatten().copied().take(count).collect();
        let zones = zones.into_iter().filter_map(|(zone, active)| Some((zone?, active))).collect();
        Self { brokers, ranks, zones, anywhere }
    }

    pub(crate) fn ranks(&self) -> Option<u32> {
        self.ranks
    }

    pub(crate) fn brokers(&self) -> Vec<Broker> {
        self.brokers.iter().map(|listed| listed.broker.clone()).collect()
    }

    /// Whether there are several brokers.
    pub(crate) fn has_others(&self) -> bool {
        self.brokers.len() > 1
    }

    pub(crate) fn has_node(&self, node_id: i32) -> bool {
        self.brokers.iter().any(|listed| listed.broker.node_id == node_id)
    }

    pub(crate) fn has_zone(&self, zone: &str) -> bool {
        self.zones.contains_key(zone)
    }

    /// The node id of the leader of a partition for clients in a zone. Readers of a partition use the same frontend,
    /// which has its new segments in memory. If the list changes, most partitions keep their leader.
    pub(crate) fn leader(&self, topic: TopicId, partition: u32, zone: Option<&str>) -> i32 {
        self.brokers[self.positions(zone)[self.rank(topic, partition, zone)]].broker.node_id
    }

    /// The brokers that lead partitions for clients in a zone, by rank; never empty.
    pub(crate) fn active(&self, zone: Option<&str>) -> impl ExactSizeIterator<Item = &Broker> {
        self.positions(zone).iter().map(|position| &self.brokers[*position].broker)
    }

    /// The rank of the leader of a partition.
    pub(crate) fn rank(&self, topic: TopicId, partition: u32, zone: Option<&str>) -> usize {
        let key = hash(hash(0, &topic.to_bytes()), &partition.to_be_bytes());
        let active = self.positions(zone);
        let rank = match self.ranks {
            // A jump hash: each further rank takes an equal share from all ranks before it.
            Some(_) => {
                (0..active.len()).rfind(|rank| mix(key ^ mix(*rank as u64)).is_multiple_of(*rank as u64 + 1))
            }
            None => (0..active.len()).max_by_key(|rank| mix(self.brokers[active[*rank]].hash ^ key)),
        };
        rank.expect("the list has the frontend itself or others")
    }

    fn positions(&self, zone: Option<&str>) -> &[usize] {
        zone.and_then(|zone| self.zones.get(zone)).unwrap_or(&self.anywhere)
    }

    /// The coordinator of a group for clients in a zone, by rendezvous hashing: each group has its own order of the brokers.
    pub(crate) fn coordinator(&self, group: &str, zone: Option<&str>) -> &Broker {
        let key = hash(0, group.as_bytes());
        let highest = self.in_zone(zone).max_by_key(|listed| mix(listed.hash ^ key));
        &highest.expect("the list has the frontend itself or others").broker
    }

    /// The broker for requests that any frontend can serve: the frontend itself, if it is listed and in the client's
    /// zone. It is certainly alive, unlike others in the list.
    pub(crate) fn nearest(&self, own: i32, key: &str, zone: Option<&str>) -> &Broker {
        let own = self.in_zone(zone).find(|listed| listed.broker.node_id == own);
        own.map_or_else(|| self.coordinator(key, zone), |listed| &listed.broker)
    }

    /// The brokers in a zone, or all if there is none.
    fn in_zone(&self, zone: Option<&str>) -> impl Iterator<Item = &ListedBroker> {
        let zone = zone.filter(|zone| self.has_zone(zone));
        self.brokers.iter().filter(move |listed| zone.is_none() || listed.broker.rack.as_deref() == zone)
    }
}

/// Keeps one of the positions for each of `count` ranks. Each rank in turn takes a remaining broker by rendezvous hashing.
fn keep_ranked(positions: &mut Vec<usize>, count: usize, brokers: &[ListedBroker]) {
    for rank in 0..count.min(positions.len()) {
        let weight = |index: &usize| mix(brokers[positions[*index]].hash ^ mix(rank as u64));
        let chosen = (rank..positions.len()).max_by_key(weight).unwrap_or(rank);
        positions.swap(rank, chosen);
    }
    positions.truncate(count);
}

/// Frontends of all versions have to use the same function.
pub(crate) fn hash(start: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(start, |hash, byte| mix(hash ^ u64::from(*byte)))
}

#[cfg(test)]
mod tests;
