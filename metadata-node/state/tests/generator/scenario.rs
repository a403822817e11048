//! What a seed fixes for all its entries.

use std::str::FromStr;

use carnax_metadata_state::FeatureLevel;
use carnax_metadata_state::deliberate_bugs::Threshold;

use crate::random::Random;

/// A family of commands. A seed uses only some, because one feature can hide the faults of a cluster without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Feature {
    /// In every seed.
    Log,
    Nodes,
    Deletion,
    Maintenance,
    Producers,
    Transactions,
    Groups,
    Queues,
    Schedules,
    Wakeups,
    Erasure,
    Tables,
    Registry,
    Access,
    Mirrors,
}

/// The percentage of seeds that have each feature.
const FEATURES: [(Feature, u64); 15] = [
    (Feature::Log, 100),
    (Feature::Nodes, 30),
    (Feature::Deletion, 65),
    (Feature::Maintenance, 55),
    (Feature::Producers, 35),
    (Feature::Transactions, 35),
    (Feature::Groups, 35),
    (Feature::Queues, 75),
    (Feature::Schedules, 45),
    (Feature::Wakeups, 25),
    (Feature::Erasure, 25),
    (Feature::Tables, 25),
    (Feature::Registry, 20),
    (Feature::Access, 25),
    (Feature::Mirrors, 25),
];

/// A fault of released levels, whose decisions never change. The generator tolerates it only up to its last level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrozenFault {
    /// A checkpoint of level 1 continues work under the rules of that level, and loses dead jobs.
    CheckpointOfLowerLevel,
    /// The deletion of a topic copies only some rows of its queues.
    DeletionCopiesSomeJobs,
    /// Retention counts from the last rewrite of a record.
    RewriteRestartsRetention,
    /// A once key lasts for a fixed time, whatever becomes of its job.
    OnceKeyIgnoresItsJob,
}

impl FrozenFault {
    fn last_level(self) -> FeatureLevel {
        if self == Self::OnceKeyIgnoresItsJob { FeatureLevel::V0_5 } else { FeatureLevel::V0_4 }
    }
}

impl FromStr for FrozenFault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let all = [
            Self::CheckpointOfLowerLevel,
            Self::DeletionCopiesSomeJobs,
            Self::RewriteRestartsRetention,
            Self::OnceKeyIgnoresItsJob,
        ];
        all.into_iter().find(|fault| format!("{fault:?}") == name).ok_or(format!("expected one of {all:?}"))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    pub(crate) first_level: FeatureLevel,
    pub(crate) last_level: FeatureLevel,
    features: Vec<Feature>,
    thresholds: Vec<(Threshold, u64)>,
    /// The fault that is not tolerated.
    hunted: Option<FrozenFault>,
}

impl Scenario {
    /// The hunt for a frozen fault stays at its last level.
    pub(crate) fn new(seed: u64, hunted: Option<FrozenFault>) -> Self {
        let random = Random::new(seed, u64::MAX);
        let current = FeatureLevel::CURRENT.0;
        let levels =
            [(12, 12), (12, current), (13, 13), (13, current), (14, current), (15, current), (16, current)];
        let levels = random.maybe(45, || random.one_of(&levels)).unwrap_or((current, current));
        let (first, last) = hunted.map_or(levels, |fault| (fault.last_level().0, fault.last_level().0));
        let features = FEATURES.iter().filter(|(_, percent)| random.chance(*percent));
        let features = features.map(|(feature, _)| *feature).collect();
        let value = |threshold: Threshold| {
            let percent = if threshold == Threshold::StepRows { 90 } else { 50 };
            let tiny = || random.within(threshold.tiny()).min(random.within(threshold.tiny()));
            (threshold, random.maybe(percent, tiny).unwrap_or(u64::MAX))
        };
        let thresholds = Threshold::ALL.iter().copied().map(value).collect();
        Self {
            seed,
            first_level: FeatureLevel(first),
            last_level: FeatureLevel(last),
            features,
            thresholds,
            hunted,
        }
    }

    /// Affects the whole process, so a process runs one seed at a time.
    pub(crate) fn lower_thresholds(&self) {
        self.thresholds.iter().for_each(|(threshold, value)| threshold.lower(*value));
    }

    pub(crate) fn lowers(&self, wanted: Threshold) -> bool {
        self.thresholds.iter().any(|(threshold, value)| *threshold == wanted && *value < u64::MAX)
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Whether a cluster of this level may have the fault.
    pub(crate) fn tolerates(&self, fault: FrozenFault, level: FeatureLevel) -> bool {
        level <= fault.last_level() && self.hunted != Some(fault)
    }
}
