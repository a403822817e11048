//! A restart of some or all servers during one lasting fault.

mod expectation;
mod faults;

use std::time::Duration;

pub(crate) use self::expectation::{Cause, Expectation};
pub(super) use self::faults::select_fault;
use super::lasting_fault::{Host, LastingFault, LinkFault};
use super::{FRONTENDS, NODES};
use crate::world::SplitMix;

/// The successors of [`NODES`].
pub(crate) const NEW_NODES: [Host; 3] = ["node-4", "node-5", "node-6"];
/// The slowest link with which a restart that waits for readiness must not pause appends.
const LATENCY_WITHOUT_PAUSE: Duration = Duration::from_millis(100);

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

impl Restart {
    /// Whether appends must continue during the restart.
    pub(crate) fn must_not_pause(&self, fault: Option<&LastingFault>) -> bool {
        self.is_busy && self.procedure == Procedure::RollingWhenReady && is_harmless(fault)
    }

    pub(super) fn draw(seed: u64, random: &mut SplitMix, fault: Option<&LastingFault>) -> Self {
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
