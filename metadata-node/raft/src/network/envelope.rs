//! The envelope of every message: its sender, its target, and the sender's wall clock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{ClusterId, LogIndex, NodeId};
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::clock::Clock;
use carnax_rpc::{ClusterStatus, DiskUsage};
use serde::{Deserialize, Serialize};

use crate::panics::Skips;
use crate::settings::RaftSettings;

/// The protocol version. Only incompatible changes increase it, not additions.
const PROTOCOL: u32 = 1;

/// A message with its sender and target.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Envelope<T> {
    protocol: u32,
    cluster: ClusterId,
    from: NodeId,
    to: NodeId,
    /// The sender's wall clock.
    wall: Timestamp,
    /// The highest feature level that the sender supports. Without one, the sender is refused as too old.
    #[serde(default)]
    level_max: Option<FeatureLevel>,
    /// The disk of the sender; none before its first measurement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    disk: Option<DiskUsage>,
    /// Whether the sender leads, but most voters do not answer it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lacks_quorum: bool,
    /// Whether the sender leads, but its entries get no Raft commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_stalled: bool,
    /// Whether the sender has passed the check of its start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_checked: bool,
    /// The last entry that the process of the sender has skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    skipped: Option<LogIndex>,
    /// In a reply to an append: whether the sender can do without [commit notices](super::commit_notices).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) declines_notices: bool,
    body: T,
}

/// The clock, the feature level and the disk of a peer, according to its last message. The accuracy of the clock depends on the
/// latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerClock {
    /// The peer's wall clock when it sent the message.
    pub wall: Timestamp,
    /// Our monotonic clock when the message arrived.
    pub heard_at: Duration,
    /// The highest feature level that the peer supports.
    pub level_max: FeatureLevel,
    /// The disk of the peer, if it has reported it.
    pub disk: Option<DiskUsage>,
}

/// The last messages of a peer, with times of this node's monotonic clock.
#[derive(Debug, Clone, Copy)]
struct Heard {
    clock: PeerClock,
    lacks_quorum: bool,
    is_stalled: bool,
    is_checked: bool,
    led_at: Option<Duration>,
}

/// Creates and validates the envelopes of one node, and records when peers were heard. Clones share these records.
#[derive(Debug, Clone)]
pub(crate) struct Envelopes {
    cluster: ClusterId,
    node: NodeId,
    level_max: FeatureLevel,
    floor: FeatureLevel,
    clock: Arc<dyn Clock>,
    peers: Arc<Mutex<BTreeMap<NodeId, Heard>>>,
    /// The peers below the floor: their highest level, and the time of their last message.
    outdated: Arc<Mutex<BTreeMap<NodeId, (FeatureLevel, Duration)>>>,
    disk: Arc<Mutex<Option<DiskUsage>>>,
    lacks_quorum: Arc<AtomicBool>,
    is_stalled: Arc<AtomicBool>,
    is_checked: Arc<AtomicBool>,
    skips: Skips,
}

impl Envelopes {
    pub(crate) fn new(settings: &RaftSettings, clock: Arc<dyn Clock>) -> Self {
        let RaftSettings { cluster, node, level_max, .. } = *settings;
        Self {
            cluster,
            node,
            level_max,
            floor: settings.floor(),
            clock,
            peers: Arc::default(),
            outdated: Arc::default(),
            disk: Arc::default(),
            lacks_quorum: Arc::default(),
            is_stalled: Arc::default(),
            is_checked: Arc::default(),
            skips: Skips::default(),
        }
    }

    /// Adds the entries that the state machine skips, which peers must agree on.
    pub(crate) fn with_skips(self, skips: Skips) -> Self {
        Self { skips, ..self }
    }

    pub(super) fn seal<T>(&self, to: NodeId, body: T) -> Envelope<T> {
        let wall = self.clock.wall();
        let level_max = Some(self.level_max);
        let Self { cluster, node: from, .. } = *self;
        let lacks_quorum = self.lacks_quorum.load(Ordering::Relaxed);
        Envelope {
            protocol: PROTOCOL,
            cluster,
            from,
            to,
            wall,
            level_max,
            disk: self.disk(),
            lacks_quorum,
            is_stalled: self.is_stalled.load(Ordering::Relaxed),
            is_checked: self.is_checked.load(Ordering::Relaxed),
            skipped: self.skips.last_skipped(),
            declines_notices: false,
            body,
        }
    }

    /// Sets whether this node leads without a quorum. Its remaining followers cannot tell by themselves.
    pub(crate) fn set_lacks_quorum(&self, lacks_quorum: bool) {
        self.lacks_quorum.store(lacks_quorum, Ordering::Relaxed);
    }

    /// Sets whether this node leads, but its entries get no Raft commit.
    pub(crate) fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
    }

    /// Whether the last message of a peer says that it is [stalled](Self::set_stalled).
    pub(super) fn is_stalled(&self, peer: NodeId) -> bool {
        self.peers().get(&peer).is_some_and(|heard| heard.is_stalled)
    }

    pub(crate) fn set_checked(&self) {
        self.is_checked.store(true, Ordering::Relaxed);
    }

    /// Whether the last message of a peer says that it has passed the check of its start.
    pub(crate) fn is_checked(&self, peer: NodeId) -> bool {
        self.peers().get(&peer).is_some_and(|heard| heard.is_checked)
    }

    /// Sets the disk usage that this node reports to its peers.
    pub(crate) fn set_disk(&self, usage: DiskUsage) {
        *self.disk.lock().unwrap_or_else(PoisonError::into_inner) = Some(usage);
    }

    /// The last disk usage of this node.
    pub(crate) fn disk(&self) -> Option<DiskUsage> {
        *self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the sender and the body of a message, if it is for this node.
    pub(super) fn open<T>(&self, envelope: Envelope<T>) -> Result<(NodeId, T), Problem> {
        let refuse = |detail: String| Err(Problem::new(ErrorCode::Conflict, detail));
        if envelope.protocol != PROTOCOL {
            return refuse(format!(
                "unsupported protocol version {}, expected {PROTOCOL}",
                envelope.protocol
            ));
        }
        if envelope.cluster != self.cluster {
            return refuse(format!(
                "message for cluster {}, this node belongs to {}",
                envelope.cluster, self.cluster
            ));
        }
        if envelope.to != self.node {
            return refuse(format!("message for node {}, this is node {}", envelope.to, self.node));
        }
        if let Some(entry) = envelope.skipped.filter(|entry| self.skips.has_applied(*entry)) {
            return refuse(format!(
                "node {} has skipped log entry {entry}, which node {} has applied: see \
                 docs/operate/recovery.md#a-command-panics",
                envelope.from, self.node
            ));
        }
        let heard_at = self.clock.monotonic();
        let level_max = envelope.level_max.unwrap_or(FeatureLevel::UNRECORDED);
        // Replies pass here too, so each quorum of this node consists of nodes that support the floor.
        if level_max < self.floor {
            self.outdated().insert(envelope.from, (level_max, heard_at));
            let detail = format!(
                "node {} supports feature levels up to {level_max}, but node {} needs level {}: start the new version on all \
                 nodes",
                envelope.from, self.node, self.floor
            );
            // The old node passes this on to its clients, which should retry.
            return Err(Problem::new(ErrorCode::Unavailable, detail));
        }
        self.outdated().remove(&envelope.from);

        let clock = PeerClock { wall: envelope.wall, heard_at, level_max, disk: envelope.disk };
        let mut peers = self.peers();
        let led_at = peers.get(&envelope.from).and_then(|before| before.led_at);
        let Envelope { lacks_quorum, is_stalled, is_checked, .. } = envelope;
        peers.insert(envelope.from, Heard { clock, lacks_quorum, is_stalled, is_checked, led_at });
        drop(peers);
        Ok((envelope.from, envelope.body))
    }

    /// Records that the last opened message of this node is one that only a leader sends.
    pub(super) fn record_leader(&self, leader: NodeId) {
        if let Some(heard) = self.peers().get_mut(&leader).filter(|heard| !heard.lacks_quorum) {
            heard.led_at = Some(heard.clock.heard_at);
        }
    }

    /// The clocks of all peers that have sent a message.
    pub(crate) fn clocks(&self) -> BTreeMap<NodeId, PeerClock> {
        self.peers().iter().map(|(node, heard)| (*node, heard.clock)).collect()
    }

    /// The running peers that are refused because they do not support the floor, with their highest levels.
    pub(crate) fn outdated_peers(&self) -> BTreeMap<NodeId, FeatureLevel> {
        let now = self.clock.monotonic();
        let mut outdated = self.outdated();
        outdated.retain(|_, (_, heard_at)| now.saturating_sub(*heard_at) <= ClusterStatus::SILENCE_MAX);
        outdated.iter().map(|(node, (level, _))| (*node, *level)).collect()
    }

    /// The time since the last message of each peer as the leader of this node, with a quorum. A removed node still
    /// receives replies, but no messages of a leader.
    pub(crate) fn leaders_heard(&self) -> BTreeMap<NodeId, Duration> {
        let now = self.clock.monotonic();
        let peers = self.peers();
        peers.iter().filter_map(|(node, heard)| Some((*node, now.saturating_sub(heard.led_at?)))).collect()
    }

    fn outdated(&self) -> MutexGuard<'_, BTreeMap<NodeId, (FeatureLevel, Duration)>> {
        self.outdated.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<NodeId, Heard>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use carnax_metadata_state::Entry;
    use carnax_platform::clock::SystemClock;

    use super::*;

    /// A node that began with a snapshot of entry 5.
    fn node(id: u64, applied: u64) -> Envelopes {
        let settings = RaftSettings::new(ClusterId::from_parts(Timestamp::EPOCH, 1), NodeId(id));
        let node = Envelopes::new(&settings, Arc::new(SystemClock::new()));
        node.skips.begin_at(LogIndex(5));
        node.skips.set_applied(LogIndex(applied));
        node
    }

    #[test]
    fn a_node_refuses_a_peer_below_the_floor_until_it_is_upgraded() {
        let receiver = node(2, 7);
        let receive = |level_max| receiver.open(Envelope { level_max, ..node(1, 7).seal(NodeId(2), ()) });
        let below = FeatureLevel(FeatureLevel::FLOOR.0 - 1);

        assert!(receive(None).is_err());
        assert!(receive(Some(below)).unwrap_err().detail.contains("start the new version"));
        assert_eq!(receiver.outdated_peers(), [(NodeId(1), below)].into());
        assert!(receiver.clocks().is_empty(), "its clock has no vote");

        receive(Some(FeatureLevel::FLOOR)).unwrap();
        assert!(receiver.outdated_peers().is_empty());
    }

    #[test]
    fn a_node_refuses_a_peer_that_has_skipped_an_entry_that_it_has_applied() {
        let entry = Entry { level: FeatureLevel::CURRENT, log_time: Timestamp::EPOCH, commands: Vec::new() };
        let accepts = |receiver: &Envelopes, skipped| {
            let sender = node(1, 9);
            sender.skips.skip(LogIndex(skipped), &entry);
            receiver.open(sender.seal(NodeId(2), ())).is_ok()
        };
        let receiver = node(2, 7);
        assert_eq!([5, 6, 7, 8].map(|skipped| accepts(&receiver, skipped)), [true, false, false, true]);
        receiver.skips.skip(LogIndex(7), &entry);
        assert!(accepts(&receiver, 7));
    }
}
