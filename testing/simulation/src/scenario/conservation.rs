//! Seeds in which weeks pass with default settings. Each one has only some of the topics and of the unusual inputs, so that
//! these meet often.

use std::ops::Range;

use carnax_rpc::QueueOrder;

use crate::random::SplitMix;

/// All these seeds check conservation, and a tenth of the later ones.
const CONSERVATION_SEEDS: Range<u64> = 41_000_000..42_000_000;

#[derive(Debug, Clone)]
pub(crate) struct Conservation {
    pub(crate) seed: u64,
    pub(crate) nodes: usize,
    /// The smallest number of rounds. Each one has a few operations, an idle period and a check.
    pub(crate) rounds: u64,
    /// A topic with the default retention.
    pub(crate) events: Option<TopicPlan>,
    /// A compacted topic with tombstones.
    pub(crate) profiles: Option<TopicPlan>,
    pub(crate) queue: Option<QueuePlan>,
    /// Whether records have timestamps that are weeks old, or in the future.
    pub(crate) has_own_timestamps: bool,
    /// Whether some writers place keys as librdkafka does.
    pub(crate) has_two_partitioners: bool,
    pub(crate) adds_partitions: bool,
    pub(crate) has_erasures: bool,
    pub(crate) has_trims: bool,
    pub(crate) has_restores: bool,
    /// Whether months pass at the end, after which retention must have removed everything.
    pub(crate) awaits_expiry: bool,
    /// Whether groups commit offsets in any of the topics.
    pub(crate) has_groups: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct TopicPlan {
    pub(crate) partitions: u32,
    pub(crate) policy: Policy,
    /// `table.mode`, if the topic has a table.
    pub(crate) table: Option<&'static str>,
    /// Whether `append.durability` is `quorum`.
    pub(crate) has_quorum: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct QueuePlan {
    pub(crate) jobs: TopicPlan,
    pub(crate) order: QueueOrder,
    /// The dead-letter topic. Without one, the queue keeps its dead jobs.
    pub(crate) letters: Option<TopicPlan>,
}

/// `cleanup.policy`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Policy {
    Delete,
    Compact,
    CompactAndDelete,
}

impl Conservation {
    /// Returns none for the seeds of other kinds.
    pub(crate) fn draw(seed: u64) -> Option<Self> {
        let random = &mut SplitMix(seed ^ 0xc0_25e2);
        if seed < CONSERVATION_SEEDS.start || (seed >= CONSERVATION_SEEDS.end && !random.chance(100)) {
            return None;
        }

        let subject = random.below(4);
        let [has_events, has_profiles, has_queue] =
            [subject == 0, subject == 1, subject >= 2].map(|is_subject| is_subject || random.chance(150));
        let compacted = [Policy::Compact, Policy::Compact, Policy::CompactAndDelete];
        Some(Self {
            seed,
            nodes: if random.chance(50) { 3 } else { 1 },
            rounds: 5 + random.below(4),
            events: has_events.then(|| TopicPlan::draw(random, &[Policy::Delete])),
            profiles: has_profiles.then(|| TopicPlan::draw(random, &compacted)),
            queue: has_queue.then(|| QueuePlan::draw(random)),
            has_own_timestamps: random.chance(500),
            has_two_partitioners: random.chance(500),
            adds_partitions: random.chance(500),
            has_erasures: random.chance(500),
            has_trims: random.chance(300),
            has_restores: random.chance(300),
            awaits_expiry: random.chance(200),
            has_groups: random.chance(500),
        })
    }
}

impl TopicPlan {
    fn draw(random: &mut SplitMix, policies: &[Policy]) -> Self {
        Self {
            partitions: random.pick(&[1, 2, 2, 3]),
            policy: random.pick(policies),
            table: random.pick(&[None, None, None, Some("columns"), Some("columns"), Some("raw")]),
            has_quorum: random.chance(150),
        }
    }
}

impl QueuePlan {
    fn draw(random: &mut SplitMix) -> Self {
        let policies =
            [[Policy::Delete; 4].as_slice(), &[Policy::Compact, Policy::CompactAndDelete]].concat();
        Self {
            jobs: TopicPlan::draw(random, &policies),
            order: random.pick(&[QueueOrder::None, QueueOrder::Partition, QueueOrder::Key, QueueOrder::Key]),
            letters: random.chance(650).then(|| TopicPlan::draw(random, &policies)),
        }
    }
}

impl Policy {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Compact => "compact",
            Self::CompactAndDelete => "compact,delete",
        }
    }

    pub(crate) fn compacts(self) -> bool {
        self != Self::Delete
    }

    pub(crate) fn has_retention(self) -> bool {
        self != Self::Compact
    }
}
