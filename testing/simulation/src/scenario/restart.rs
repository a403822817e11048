//! Progress seeds with one lasting fault, followed by a restart of some or all servers.

mod expectation;
mod faults;

use std::ops::Range;
use std::time::Duration;

pub(crate) use self::expectation::{Cause, Expectation};
use super::progress::{Host, LastingFault, LinkFault, Progress};
use super::{FRONTENDS, NODES, Scenario};
use crate::world::SplitMix;

/// All these seeds have a restart, and a tenth of the later ones that no other kind takes.
const RESTART_SEEDS: Range<u64> = 39_000_000..40_000_000;
/// The successors of [`NODES`].
pub(crate) const NEW_NODES: [Host; 3] = ["node-4", "node-5", "node-6"];
/// The slowest link with which a restart that waits for readiness must not pause appends.
const LATENCY_WITHOUT_PAUSE: Duration = Duration::from_millis(100);
/// No message is lost by chance, so a coarse resolution hides little.
const TICK: Duration = Duration::from_millis(20);
/// The few entries of a seed then lead to snapshots, on the disks and in the backup.
const SHORT_LOG_BYTES: u64 = 800;

#[derive(Debug, Clone)]
pub(crate) struct Restart {
    /// Whether a client appends all the time. Otherwise, there is no request between the setup and the end of the restart.
    pub(crate) is_busy: bool,
    /// The time between the start of the fault and the restart.
    pub(crate) delay: Duration,
    /// In the order of their restarts.
    pub(crate) servers: Vec<Host>,
    pub(crate) procedure: Procedure,
    /// Whether the servers are asked to stop before they are killed.
    pub(crate) is_graceful: bool,
    /// Whether the operator tries `--override-bucket` before the repair, where the option applies.
    pub(crate) tries_override: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Procedure {
    AtOnce,
    /// All servers are down for an hour.
    AfterDowntime,
    /// One after the other, with a fixed pause.
    Rolling,
    /// One after the other, as soon as `/readyz` of the previous one succeeds.
    RollingWhenReady,
}

impl Scenario {
    pub(super) fn draw_restart(seed: u64) -> Option<Self> {
        let random = &mut SplitMix(seed ^ 0x2e_57a27);
        if seed < RESTART_SEEDS.start || (seed >= RESTART_SEEDS.end && !random.chance(100)) {
            return None;
        }

        let fault = faults::select(seed);
        let faulty_node = fault.as_ref().and_then(LastingFault::host).filter(|host| NODES.contains(host));
        let plan = Progress {
            voters: &NODES,
            leader: faulty_node.filter(|_| random.chance(700)).unwrap_or_else(|| random.pick(&NODES)),
            faulty: faulty_node.into_iter().collect(),
            restart: Some(Restart::draw(seed, random, fault.as_ref())),
            faults: fault.into_iter().collect(),
            sync: Duration::ZERO,
            commands: Vec::new(),
            has_early_commands: false,
        };

        let mut scenario = Self { tick: TICK, ..Self::with_progress(seed, plan, random) };
        if random.chance(600) {
            scenario.log.snapshot_bytes = SHORT_LOG_BYTES;
        }
        Some(scenario)
    }

    pub(crate) fn restart(&self) -> Option<&Restart> {
        self.progress.as_ref()?.restart.as_ref()
    }
}

impl Restart {
    /// Whether appends must continue during the restart.
    pub(crate) fn must_not_pause(&self, fault: Option<&LastingFault>) -> bool {
        self.is_busy && self.procedure == Procedure::RollingWhenReady && is_harmless(fault)
    }

    fn draw(seed: u64, random: &mut SplitMix, fault: Option<&LastingFault>) -> Self {
        let nodes = if fault == Some(&LastingFault::NodesReplaced) { NEW_NODES } else { NODES };
        let all = [nodes.as_slice(), &FRONTENDS].concat();
        let tests_pause = is_harmless(fault) && random.chance(500);
        let procedure = if tests_pause {
            Procedure::RollingWhenReady
        } else {
            random.pick(&[
                Procedure::AtOnce,
                Procedure::AtOnce,
                Procedure::AfterDowntime,
                Procedure::Rolling,
                Procedure::RollingWhenReady,
            ])
        };

        let mut servers = match random.below(6) {
            _ if tests_pause || procedure == Procedure::AfterDowntime => all,
            0 => vec![random.pick(&all)],
            1 => FRONTENDS.to_vec(),
            2 => nodes.to_vec(),
            _ => all,
        };
        // A restart would end these faults.
        servers.retain(|server| !fault.is_some_and(|fault| fault.stops(server)));

        Self {
            is_busy: tests_pause || random.chance(500),
            delay: Duration::from_millis(random.pick(&[100, 1_000, 6_000])),
            servers: random.shuffled(servers),
            procedure,
            is_graceful: procedure == Procedure::RollingWhenReady || random.chance(500),
            tries_override: SplitMix(seed ^ 0x0e_221de).chance(500),
        }
    }
}

fn is_harmless(fault: Option<&LastingFault>) -> bool {
    match fault {
        None => true,
        Some(LastingFault::Links(_, LinkFault::Latency(latency), _)) => *latency <= LATENCY_WITHOUT_PAUSE,
        Some(_) => false,
    }
}
