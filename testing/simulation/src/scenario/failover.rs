//! Seeds with two sites: a primary and its standby. A seed is a list of incidents, and operators recover from each one.

use std::ops::Range;
use std::time::Duration;

use carnax_core::object_key::{BOOTSTRAP, INCARNATION};
use carnax_metadata_node::LogLength;
use carnax_object_store::FaultRates;
use carnax_rpc::standby::{FENCE, STANDBY};

use crate::world::SplitMix;

/// All these seeds have two sites, and a tenth of the later ones.
const FAILOVER_SEEDS: Range<u64> = 40_000_000..41_000_000;
const INCIDENTS_PER_SEED: usize = 2;
/// A planned promotion makes about this many conditional writes.
const SWAPS_PER_PROMOTION: u64 = 12;

#[derive(Debug, Clone)]
pub(crate) struct Failover {
    pub(crate) seed: u64,
    pub(crate) incidents: Vec<Incident>,
    /// The faults of the requests of servers.
    pub(crate) store_faults: FaultRates,
    pub(crate) has_maintenance: bool,
    pub(crate) log: LogLength,
}

#[derive(Debug, Clone)]
pub(crate) enum Incident {
    /// A planned promotion, which is killed after it has sent this many conditional writes.
    Promotion { killed_after: Option<u64> },
    /// The primary and its bucket are gone during a forced promotion, and return.
    RegionLost { is_fenced_before_return: bool, start: StoreOutage },
    /// After a planned promotion, the former primary starts from folders that lack its fence.
    FencedPrimaryReturns { start: StoreOutage },
    /// After a planned promotion, the new primary and its bucket are gone for good.
    SuccessorLost { former_nodes_run: bool },
    /// Commands run at the same time, possibly after a promotion was killed.
    TwoOperators { killed_after: Option<u64>, sessions: [Session; 2] },
    /// All nodes restart, some of them from older copies of their folders.
    Restart { older_folders: usize, start: StoreOutage },
    /// The operator restores the primary, and may have forgotten to stop its nodes.
    Restore { nodes_run: bool },
    /// The links between the leader and the other nodes drop large packets.
    LargePacketsDropped,
}

/// A failure of all requests, or only of listings.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StoreOutage {
    pub(crate) only_listings: bool,
    pub(crate) duration: Duration,
}

/// What one of two operators does.
#[derive(Debug, Clone)]
pub(crate) struct Session {
    pub(crate) delay: Duration,
    pub(crate) commands: &'static [Command],
    /// The document whose writes take seconds to arrive.
    pub(crate) slow_document: Option<&'static str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Promote,
    PromoteWithForce,
    Cancel,
    Fence,
    RestoreWithForce,
}

impl Failover {
    /// Returns none for the seeds of other kinds.
    pub(crate) fn draw(seed: u64) -> Option<Self> {
        let random = &mut SplitMix(seed ^ 0xfa11_0fe2);
        if seed < FAILOVER_SEEDS.start || (seed >= FAILOVER_SEEDS.end && !random.chance(100)) {
            return None;
        }

        let per_mille = random.pick(&[0, 0, 2, 8]);
        let store_faults = FaultRates {
            before_per_mille: per_mille,
            throttled_per_mille: 0,
            lost_per_mille: per_mille / 2,
            after_per_mille: per_mille / 2,
            delay_max: Duration::from_millis(2 + random.below(20)),
        };
        Some(Self {
            seed,
            store_faults,
            has_maintenance: random.chance(500),
            log: LogLength { snapshot_bytes: 4_000 + random.below(40_000), ..LogLength::default() },
            incidents: (0..INCIDENTS_PER_SEED).map(|_| Incident::draw(random)).collect(),
        })
    }
}

impl Incident {
    fn draw(random: &mut SplitMix) -> Self {
        let start = StoreOutage::draw(random);
        let killed_after = random.chance(600).then(|| 3 + random.below(SWAPS_PER_PROMOTION - 2));
        match random.below(16) {
            0..=1 => Self::Promotion { killed_after },
            2..=3 => Self::RegionLost { is_fenced_before_return: random.chance(700), start },
            4 => Self::FencedPrimaryReturns { start },
            5 => Self::SuccessorLost { former_nodes_run: random.chance(700) },
            6..=10 => {
                Self::TwoOperators { killed_after, sessions: [Session::draw(random), Session::draw(random)] }
            }
            11..=13 => Self::Restart { older_folders: random.pick(&[0, 1, 2, 3, 3, 3]), start },
            14 => Self::Restore { nodes_run: random.chance(500) },
            _ => Self::LargePacketsDropped,
        }
    }
}

impl StoreOutage {
    fn draw(random: &mut SplitMix) -> Self {
        if random.chance(250) {
            return Self::default();
        }

        let duration = random.between(Duration::from_secs(3), Duration::from_secs(8));
        Self { only_listings: random.chance(600), duration }
    }
}

impl Session {
    fn draw(random: &mut SplitMix) -> Self {
        let (commands, documents): (&[Command], &[&str]) = match random.below(7) {
            0..=1 => (&[Command::Promote], &[FENCE, STANDBY, INCARNATION]),
            2..=3 => (&[Command::PromoteWithForce, Command::Fence], &[FENCE, STANDBY, INCARNATION]),
            4 => (&[Command::Cancel], &[FENCE, FENCE, STANDBY]),
            _ => (&[Command::RestoreWithForce], &[INCARNATION, INCARNATION, BOOTSTRAP]),
        };
        Self {
            delay: random.between(Duration::ZERO, Duration::from_millis(1_500)),
            commands,
            slow_document: random.chance(600).then(|| random.pick(documents)),
        }
    }
}
