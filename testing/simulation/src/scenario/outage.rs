//! Pauses and cut-off servers: short ones among the other faults, and seeds with long outages.
//!
//! In a seed with an outage, at most one node and one frontend fail, and nothing else. So its clients must be served all
//! the time. They send little, because such a seed is long.

use std::time::Duration;

use carnax_object_store::FaultRates;

use super::lasting_fault::LastingFault;
use super::operations::{Operations, PlannedFault, seconds};
use super::{FRONTENDS, Fault, KAFKA_CONSUMERS, NODES, OUTAGE_SEEDS, Pacing, STARTUP, Scenario};
use crate::world::SplitMix;

/// `request.timeout.ms` of Kafka's clients.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of clients, which is the only thing that makes them leave a paused frontend.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Outage {
    /// Whether small and large appends alternate in a topic with `append.durability=quorum`, the only such topic.
    pub(crate) has_backlog: bool,
    /// Whether groups have members.
    pub(crate) has_members: bool,
}

impl Scenario {
    /// Adds a few short pauses and cut-offs.
    pub(super) fn add_disruptions(&mut self, random: &mut SplitMix) {
        let mut faults = Vec::new();
        if random.chance(400) {
            // A request that waits for a paused frontend could outlast its idempotency key.
            let frontends = FRONTENDS.into_iter().filter(|_| self.key_window.is_none());
            let servers: Vec<&'static str> = NODES.into_iter().chain(frontends).collect();
            for _ in 0..=random.below(4) {
                let host = servers[random.index(servers.len())];
                faults.push(Fault::Pause { host, duration: seconds(random, 0, 7) });
            }
        }
        if random.chance(300) {
            for _ in 0..=random.below(2) {
                let (node, frontend) = (random.index(NODES.len()), random.index(FRONTENDS.len()));
                let duration = seconds(random, 1, 9);
                faults.push(match random.below(3) {
                    0 => Fault::IsolateNode { node, from_all: random.chance(500), duration },
                    1 => Fault::CutOffFromStore { frontend, duration },
                    _ => Fault::CutOffFromNodes { frontend, duration },
                });
            }
        }
        for fault in faults {
            let at = random.between(STARTUP / 2, self.faults_end);
            self.operations.planned.push(PlannedFault { at, fault });
        }
        // A frontend retries its commits for longer than the keys of their requests are remembered.
        if self.has_late_requests() {
            let (frontend, duration) = (random.index(FRONTENDS.len()), seconds(random, 5, 7));
            let at = random.between(STARTUP / 2, self.faults_end - duration);
            self.operations
                .planned
                .push(PlannedFault { at, fault: Fault::CutOffFromNodes { frontend, duration } });
        }
        self.operations.planned.sort_by_key(|planned| planned.at);
    }

    pub(super) fn has_late_requests(&self) -> bool {
        self.seed >= OUTAGE_SEEDS && self.key_window.is_some() && self.producers > 0
    }

    /// Replaces all faults by the long outage of a node, of a frontend, or of both.
    pub(super) fn into_outage(self, random: &mut SplitMix) -> Self {
        let outages = match random.below(5) {
            0 | 1 => vec![node_outage(random)],
            2 | 3 => vec![frontend_outage(random)],
            _ => vec![node_outage(random), frontend_outage(random)],
        };
        let mut planned = Vec::new();
        let mut faults_end = STARTUP;
        for (fault, duration) in outages {
            let at = STARTUP + seconds(random, 0, 6);
            faults_end = faults_end.max(at + duration + Duration::from_secs(2));
            planned.push(PlannedFault { at, fault });
        }
        planned.sort_by_key(|planned| planned.at);
        let outage = Outage { has_backlog: random.chance(200), has_members: random.chance(200) };
        let mut scenario = Self {
            faults_end,
            tick: Duration::from_millis(10),
            latency_max_ms: self.latency_max_ms.min(20),
            has_partitions: false,
            has_node_crashes: false,
            has_frontend_crashes: false,
            has_clock_steps: false,
            has_clock_leaps: false,
            fsync_max_ms: 0,
            store_faults: FaultRates::default(),
            producers: 0,
            members: 0,
            standalone_consumers: 0,
            disks_lost_at: None,
            operations: Operations { planned, ..Operations::default() },
            changes_timestamp_type: false,
            key_window: None,
            has_kafka: true,
            consumers: if outage.has_members { KAFKA_CONSUMERS.len() } else { 0 },
            kafka_connections: 0,
            inline: self.inline.filter(|_| !outage.has_backlog),
            has_streams: true,
            outage: Some(outage),
            ..self
        };
        let timeout = if scenario.pauses_any(&FRONTENDS) { SHORT_TIMEOUT } else { DEFAULT_TIMEOUT };
        scenario.pacing = Pacing { timeout, slowdown: 4 };
        scenario
    }

    /// The time that a Kafka client loses at a paused frontend: a timeout before it asks for the brokers, and another
    /// one if a new metadata leader still lists that frontend.
    pub(crate) fn kafka_held(&self) -> Duration {
        if self.pauses_any(&FRONTENDS) { 2 * SHORT_TIMEOUT } else { Duration::ZERO }
    }

    /// Whether one of these servers is paused at some time.
    pub(crate) fn pauses_any(&self, servers: &[&str]) -> bool {
        let mut lasting = self.progress.iter().flat_map(|plan| &plan.faults);
        lasting.any(|fault| matches!(fault, LastingFault::Paused(host) if servers.contains(host)))
            || self.plans(|fault| matches!(fault, Fault::Pause { host, .. } if servers.contains(&host)))
    }

    pub(super) fn plans(&self, is_wanted: impl Fn(Fault) -> bool) -> bool {
        self.operations.planned.iter().any(|planned| is_wanted(planned.fault))
    }
}

/// A fault and its duration.
fn node_outage(random: &mut SplitMix) -> (Fault, Duration) {
    let node = random.index(NODES.len());
    let (long, duration) = (seconds(random, 61, 70), seconds(random, 17, 25));
    match random.below(6) {
        0..3 => (Fault::IsolateNode { node, from_all: random.chance(300), duration: long }, long),
        3..5 => (Fault::Pause { host: NODES[node], duration }, duration),
        _ => (Fault::CrashNode { node, downtime: duration, writes_kept: 0 }, duration),
    }
}

/// A fault and its duration.
fn frontend_outage(random: &mut SplitMix) -> (Fault, Duration) {
    let frontend = random.index(FRONTENDS.len());
    let duration = seconds(random, 22, 32);
    let fault = match random.below(7) {
        0..2 => Fault::CutOffFromStore { frontend, duration },
        2..4 => Fault::CutOffFromNodes { frontend, duration },
        4..6 => Fault::Pause { host: FRONTENDS[frontend], duration },
        _ => Fault::CrashFrontend { frontend, downtime: duration },
    };
    (fault, duration)
}
