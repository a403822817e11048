//! Selects seeds by what happens in them.

use super::combined::Limit;
use super::conservation::Conservation;
use super::failover::{Failover, Incident};
use super::{FRONTENDS, Fault, INPUT, InlineLimits, KAFKA_TOPIC, NODES, Scenario};
use crate::world::is_quorum_topic;

const FIRST_TEMPORARY_PRODUCERS_SEED: u64 = 24_000_000;
const FIRST_RETURNING_PRODUCERS_SEED: u64 = 35_000_000;

/// A property of a seed that is known before it runs, and that changes of the servers do not affect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Feature {
    /// Servers are paused for seconds, among other faults
    Pauses,
    /// A restore loses many small appends, because the archive is behind
    LateArchive,
    /// A frontend delays requests until their idempotency keys have expired
    LateRequests,
    /// Requests of temporary producers are repeated after their lifetime, from seed 24,000,000 on
    TemporaryProducers,
    /// Kafka clients run during short faults
    Kafka,
    /// Kafka clients mix small and large appends in a topic with `append.durability=quorum`
    KafkaSmallAppends,
    /// The metadata nodes store appends of up to 128 KiB
    LargerSmallAppends,
    /// Expired Kafka producers return while the table of producers is often full, from seed 35,000,000 on
    ReturningProducers,
    /// Kafka clients run during a restore
    KafkaRestore,
    /// Kafka clients run during an upgrade
    KafkaUpgrade,
    /// The leader raises the feature level after the last call of an old frontend, from seed 36,000,000 on
    AutomaticUpgrade,
    /// The nodes write at a level below the floor before they are upgraded, from seed 36,000,000 on
    BelowFloor,
    /// A long outage of a node, a frontend or both, with a bound on all waiting times
    Outage,
    /// An outage: a node loses the other nodes for more than a minute, but not the frontends
    IsolatedNode,
    /// An outage: a frontend loses only the object store
    FrontendWithoutStore,
    /// An outage: a frontend loses only the nodes
    FrontendWithoutNodes,
    /// An outage: a frontend is paused
    PausedFrontend,
    /// An outage with a backlog of small appends
    Backlog,
    /// Kafka transactions and a queue, instead of all other clients
    Pipeline,
    /// The same with a restore
    PipelineRestore,
    /// Tables of topics with transactions, retention and key compaction, instead of all other clients
    Tables,
    /// The same with a restore
    TablesRestore,
    /// Any combination of transactions, queues, share groups, tables, tokens, quotas, recreated topics and a restore
    Combined,
    /// The same, until no object contains an erased value
    Erasure,
    /// The same with tokens
    Tokens,
    /// The same with a client at a limit of the cluster
    Limits,
    /// The same with the limit of unfinished messages
    FullQueues,
    /// The same with a table of a topic with `cleanup.policy=compact,delete`
    ExpiringKeys,
    /// The same with scheduled jobs
    Scheduled,
    /// The same with jobs that die and are sent back, and from seed 20,000,000 on with cancellations
    Redrives,
    /// The same with jobs that keep their ids and once keys, from seed 23,000,000 on
    OnceKeys,
    /// The same with a mirror that forwards writes and is promoted
    Mirrors,
    /// The same with connections that are reset, and refused in one direction
    Resets,
    /// The same with schedules, the erasure of a key, or a deletion that is undone, on the topic of all other features
    Crowded,
    /// The same with budgets and limits that a few rows reach
    TinyLimits,
    /// The same with comparisons of the checksums of all nodes
    Checkpoints,
    /// The same with an audit log
    Audit,
    /// The same with restores into other buckets, to earlier times
    Copies,
    /// The same with settings for wide merge rounds, whose sources may be damaged
    WideRounds,
    /// The clocks of most nodes are wrong together, while records expire or jobs are scheduled, from seed 28,000,000 on
    WrongClocks,
    /// Faults of a minority that never end, with bounds on waits and elections; all seeds from 22,000,000 to 22,999,999
    Progress,
    /// One lasting fault and a restart of any or all servers; all seeds from 39,000,000 to 39,999,999
    Restarts,
    /// A primary, a standby and their operators; all seeds from 40,000,000 to 40,999,999
    Failover,
    /// The same with two operators at once
    TwoOperators,
    /// The same with a primary whose nodes all start from older copies of their folders
    OlderFolders,
    /// The same with a fenced primary that starts again
    ReturningPrimary,
    /// The same with a leader whose large packets are dropped
    LargePackets,
    /// Weeks with default settings, in which nothing expires early or returns; all seeds from 41,000,000 to 41,999,999
    Conservation,
}

impl Feature {
    /// Whether a seed has the feature.
    pub fn is_in(self, seed: u64) -> bool {
        if Conservation::draw(seed).is_some() {
            return self == Self::Conservation;
        }
        if let Some(plan) = Failover::draw(seed) {
            return plan.incidents.iter().any(|incident| self.is_in_incident(incident));
        }

        let scenario = Scenario::draw(seed);
        if self == Self::WrongClocks {
            return scenario.has_wrong_clocks();
        }
        if scenario.progress.is_some() {
            return self == if scenario.restart().is_some() { Self::Restarts } else { Self::Progress };
        }
        if let Some(features) = scenario.combined {
            let mut cleanups = scenario.tables.iter().flat_map(|tables| [tables.latest, tables.events]);
            return match self {
                Self::Erasure => features.awaits_erasure,
                Self::Crowded => features.crowded.is_some(),
                Self::TinyLimits => !scenario.tiny_limits.is_empty(),
                Self::Checkpoints => features.has_checkpoints,
                Self::Audit => features.has_audit,
                Self::Copies => features.has_copies,
                Self::WideRounds => features.wide_rounds.is_some(),
                Self::Mirrors => features.has_mirror,
                Self::Resets => scenario.plans(|fault| matches!(fault, Fault::Reset { .. })),
                Self::Redrives => features.has_redrives,
                Self::OnceKeys => features.has_once_keys,
                Self::Scheduled => features.has_scheduled_jobs,
                Self::Tokens => features.has_tokens,
                Self::Limits => features.limit.is_some(),
                Self::FullQueues => features.limit == Some(Limit::UnfinishedMessages),
                Self::ExpiringKeys => cleanups.any(|it| it.is_compacted && it.retention.is_some()),
                _ => self == Self::Combined,
            };
        }
        if scenario.tables.is_some() {
            return self == Self::Tables || (self == Self::TablesRestore && scenario.disks_lost_at.is_some());
        }
        if scenario.pipeline.is_some() {
            return self == Self::Pipeline
                || (self == Self::PipelineRestore && scenario.disks_lost_at.is_some());
        }
        let has_outage = scenario.outage.is_some();
        let outage = |is_wanted: fn(Fault) -> bool| has_outage && scenario.plans(is_wanted);
        match self {
            Self::Pauses => !has_outage && (scenario.pauses_any(&NODES) || scenario.pauses_any(&FRONTENDS)),
            Self::LateArchive => scenario.disks_lost_at.is_some() && scenario.offset_margin == 0,
            Self::KafkaSmallAppends => scenario.kafka_connections > 0 && is_quorum_topic(seed, KAFKA_TOPIC),
            Self::LargerSmallAppends => {
                scenario.inline.is_some_and(InlineLimits::has_larger_appends) && is_quorum_topic(seed, INPUT)
            }
            Self::LateRequests => scenario.has_late_requests(),
            Self::TemporaryProducers => scenario.has_temporary_producers(),
            Self::Kafka => scenario.has_kafka && !has_outage,
            Self::ReturningProducers => scenario.has_returning_producers(),
            Self::KafkaRestore => scenario.has_kafka && scenario.disks_lost_at.is_some(),
            Self::KafkaUpgrade => scenario.has_kafka && scenario.operations.has_upgrade,
            Self::AutomaticUpgrade => scenario.operations.is_upgrade_automatic,
            Self::BelowFloor => scenario.operations.level_below_floor.is_some(),
            Self::Outage => has_outage,
            Self::IsolatedNode => outage(|fault| matches!(fault, Fault::IsolateNode { from_all: false, .. })),
            Self::FrontendWithoutStore => outage(|fault| matches!(fault, Fault::CutOffFromStore { .. })),
            Self::FrontendWithoutNodes => outage(|fault| matches!(fault, Fault::CutOffFromNodes { .. })),
            Self::PausedFrontend => has_outage && scenario.pauses_any(&FRONTENDS),
            Self::Backlog => scenario.has_backlog(),
            _ => false,
        }
    }

    fn is_in_incident(self, incident: &Incident) -> bool {
        let own = match incident {
            Incident::TwoOperators { .. } => Self::TwoOperators,
            Incident::Restart { older_folders, .. } if *older_folders == NODES.len() => Self::OlderFolders,
            Incident::RegionLost { is_fenced_before_return: true, .. }
            | Incident::FencedPrimaryReturns { .. } => Self::ReturningPrimary,
            Incident::LargePacketsDropped => Self::LargePackets,
            _ => Self::Failover,
        };
        self == own || self == Self::Failover
    }
}

impl Scenario {
    pub(crate) fn has_returning_producers(&self) -> bool {
        let has_short_faults =
            self.outage.is_none() && self.disks_lost_at.is_none() && !self.operations.has_upgrade;
        self.seed >= FIRST_RETURNING_PRODUCERS_SEED
            && self.seed.is_multiple_of(2)
            && self.has_kafka
            && has_short_faults
    }

    pub(crate) fn has_temporary_producers(&self) -> bool {
        self.seed >= FIRST_TEMPORARY_PRODUCERS_SEED && self.producers > 0
    }
}
