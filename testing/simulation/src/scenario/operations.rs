//! Planned operations, and faults of single disks. They have their own random numbers, so that older seeds are
//! unchanged.

use std::time::Duration;

use carnax_metadata_state::FeatureLevel;

use super::{FAILING_FSYNC_SEEDS, FRONTENDS, Fault, NODES, UPGRADE_SEEDS};
use crate::world::SplitMix;

#[derive(Debug, Clone, Default)]
pub(crate) struct Operations {
    /// Whether leadership is transferred from time to time.
    pub(crate) has_transfers: bool,
    /// Whether the nodes start with an older version and are replaced one by one.
    pub(crate) has_upgrade: bool,
    /// Whether the leader ends that upgrade by itself, instead of an operator.
    pub(crate) is_upgrade_automatic: bool,
    /// The level of that version, if it is older than the previous release.
    pub(crate) level_below_floor: Option<FeatureLevel>,
    /// Whether there are queues for messages that become records, and for events.
    pub(crate) has_queues: bool,
    /// In the order of their times.
    pub(crate) planned: Vec<PlannedFault>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct PlannedFault {
    pub(crate) at: Duration,
    pub(crate) fault: Fault,
}

impl Operations {
    /// Cuts the metadata nodes off from the bucket.
    pub(super) fn delay_archive(&mut self, at: Duration, duration: Duration) {
        let cut_off = |from| Fault::Partition { from, to: "bucket", one_way: false, duration };
        self.planned.extend(NODES.map(|node| PlannedFault { at, fault: cut_off(node) }));
        self.planned.sort_by_key(|planned| planned.at);
    }

    /// Seeds with a restore have no upgrade, no queues and no lost single disk.
    pub(super) fn draw(seed: u64, has_restore: bool) -> Self {
        let mut random = SplitMix(seed ^ 0x0be7_a70e);
        let has_transfers = random.chance(400);
        let has_upgrade = random.chance(250) && !has_restore;
        let has_queues = random.chance(400) && !has_restore;
        let loses_disk = random.chance(250) && !has_restore;
        let mut planned = Vec::new();
        if has_upgrade {
            for (node, from) in (0..NODES.len()).zip([10, 16, 22]) {
                let downtime = seconds(&mut random, 0, 2);
                let at = seconds(&mut random, from, from + 5);
                planned.push(PlannedFault { at, fault: Fault::ReplaceNode { node, downtime } });
            }
        }
        if loses_disk {
            let node = random.index(NODES.len());
            let downtime = seconds(&mut random, 0, 4);
            let at = seconds(&mut random, 8, 26);
            planned.push(PlannedFault { at, fault: Fault::LoseDisk { node, downtime } });
        }
        if random.chance(400) {
            for _ in 0..=random.below(3) {
                let node = random.index(NODES.len());
                let duration = seconds(&mut random, 1, 7);
                let unreported_after = random.chance(400).then(|| random.index(20_000));
                let fault = Fault::FillDisk { node, duration, unreported_after };
                planned.push(PlannedFault { at: seconds(&mut random, 6, 36), fault });
            }
        }
        if has_queues {
            for _ in 0..random.below(4) {
                let others: Vec<&str> = NODES.into_iter().chain(FRONTENDS).collect();
                let to = others[random.index(others.len())];
                let one_way = random.chance(400);
                let duration = seconds(&mut random, 0, 5);
                let fault = Fault::Partition { from: "queues", to, one_way, duration };
                planned.push(PlannedFault { at: seconds(&mut random, 6, 36), fault });
            }
        }
        if seed >= FAILING_FSYNC_SEEDS {
            let mut random = SplitMix(seed ^ 0xf5_e10);
            for _ in 0..random.below(4) {
                let node = random.index(NODES.len());
                let fault = Fault::FailFsync { node, downtime: seconds(&mut random, 0, 3) };
                planned.push(PlannedFault { at: seconds(&mut random, 6, 36), fault });
            }
        }
        planned.sort_by_key(|planned| planned.at);
        let mut operations = Self { has_transfers, has_upgrade, has_queues, planned, ..Self::default() };
        if has_upgrade && seed >= UPGRADE_SEEDS {
            operations.vary_upgrade(SplitMix(seed ^ 0xf_1002));
        }
        operations
    }

    fn vary_upgrade(&mut self, mut random: SplitMix) {
        let old_levels: Vec<_> = (FeatureLevel::V0_3.0..FeatureLevel::FLOOR.0).map(FeatureLevel).collect();
        self.is_upgrade_automatic = random.chance(500);
        self.level_below_floor = random.chance(400).then(|| old_levels[random.index(old_levels.len())]);
    }
}

/// A duration between two numbers of seconds.
pub(super) fn seconds(random: &mut SplitMix, from: u64, to: u64) -> Duration {
    random.between(Duration::from_secs(from), Duration::from_secs(to))
}
