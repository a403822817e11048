//! The faults and clients of a seed.
//!
//! Each seed first selects the kinds of faults that occur, so that some seeds have few kinds in unusual numbers (Groce et al., "Swarm
//! testing", ISSTA 2012). The order of the random draws must not change: former failures are stored as seeds.

mod clocks;
pub(crate) mod combined;
pub(crate) mod conservation;
pub(crate) mod failover;
mod fault;
mod feature;
pub(crate) mod lasting_fault;
mod operations;
mod outage;
pub(crate) mod pipeline;
pub(crate) mod progress;
pub(crate) mod restart;
pub(crate) mod tables;

use std::fmt;
use std::time::Duration;

use carnax_core::id::PartitionIndex;
use carnax_metadata_node::LogLength;
use carnax_metadata_state::deliberate_bugs::Threshold;
use carnax_object_store::FaultRates;

use crate::history::{CleanupRules, CleanupTopic, Partition, Retention};
use crate::world::SplitMix;

use combined::Combined;
pub(crate) use fault::Fault;
use fault::draw_partition;
pub use feature::Feature;
pub(crate) use operations::Operations;
use outage::Outage;
use pipeline::Pipeline;
use progress::Progress;
use tables::Tables;

/// The longest duration of the faults, also used for all small seeds.
const FAULTS_DURATION_MAX: Duration = Duration::from_secs(40);
/// Longer than [`WAIT_MAX`], so that a record which an event stream never delivers is overdue at the end.
const SETTLING: Duration = Duration::from_secs(20);
/// The maximum time after the faults until the cluster works and everything is read.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest wait of a client while a majority of the nodes and one frontend are healthy.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(15);
/// The time after the last small append in which all of them are moved to the object store.
pub(crate) const DRAIN_MAX: Duration = Duration::from_secs(90);
/// The topic that all clients write to, and that groups read.
pub(crate) const INPUT: &str = TOPICS[0].0;
pub(crate) const INPUT_PARTITIONS: u32 = TOPICS[0].1;
/// All topics with their partitions: the input, another one for atomic appends, and one for outputs. For each input
/// partition, the latter has a partition for members of a group and one for standalone consumers.
pub(crate) const TOPICS: [(&str, u32); 3] = [("simulated", 3), ("aside", 2), ("handled", 6)];
pub(crate) const FIRST_OUTPUT_PARTITION: Partition = TOPICS[0].1 + TOPICS[1].1;
pub(crate) const PARTITIONS: u32 = FIRST_OUTPUT_PARTITION + TOPICS[2].1;

pub(crate) const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
pub(crate) const FRONTENDS: [&str; 2] = ["frontend-1", "frontend-2"];
/// Including producers.
pub(crate) const WRITERS: usize = 3;
pub(crate) const READERS: usize = 2;
pub(crate) const PRODUCERS: [&str; 2] = ["producer-1", "producer-2"];
pub(crate) const MEMBERS: [&str; 3] = ["member-1", "member-2", "member-3"];
const STANDALONE_CONSUMERS: usize = 2;
/// The topic of Kafka clients.
pub(crate) const KAFKA_TOPIC: &str = "streamed";
/// `--kafka-session-ms`
pub(crate) const CONSUMER_SESSION_TIMEOUT: Duration = Duration::from_secs(3);
pub(crate) const KAFKA_PARTITIONS: u32 = 4;
pub(crate) const KAFKA_PRODUCERS: usize = 2;
pub(crate) const KAFKA_CONSUMERS: [&str; 2] = ["kafka-1", "kafka-2"];
const KAFKA_CONNECTIONS: i64 = 2;
pub(crate) const KAFKA_MEMBERS: [&str; 3] = ["classic-1", "classic-2", "classic-3"];

pub(crate) const BACKUP_INTERVAL_MS: u64 = 500;
/// The time without old nodes and callers after which the leader ends an automatic upgrade.
pub(crate) const UPGRADE_WAIT: Duration = Duration::from_secs(5);

/// Smaller seeds, which people choose, have ticks of one millisecond and the longest duration.
const SMALL_SEEDS_END: u64 = 1 << 20;
/// From this seed on, the Raft log may be short, so that followers need snapshots.
const SHORT_LOG_SEEDS: u64 = 6_000_000;
/// From this seed on, the timestamp type of a topic may change, and idempotency keys may expire.
const CHANGING_CONFIG_SEEDS: u64 = 7_000_000;
/// From this seed on, fsyncs may fail.
const FAILING_FSYNC_SEEDS: u64 = 7_000_000;
/// From this seed on, there may be Kafka clients.
const KAFKA_SEEDS: u64 = 8_000_000;
/// From this seed on, Kafka clients may share a group with HTTP clients.
const CONSUMER_PROTOCOL_SEEDS: u64 = 9_000_000;
/// From this seed on, topics may have `append.durability=quorum`.
const QUORUM_SEEDS: u64 = 10_000_000;
/// From this seed on, there may be pauses, long outages, event streams, and Kafka clients during a restore.
const OUTAGE_SEEDS: u64 = 12_000_000;
/// From here on, the metadata nodes limit the rate of small appends in the seeds with transactions.
const INLINE_RATE_SEEDS: u64 = 25_000_000;
/// From this seed on, an upgrade may begin below the floor, end by itself, and meet small appends and changing settings.
const UPGRADE_SEEDS: u64 = 36_000_000;
/// The smallest `inline.bytes` of seeds with inline segments of up to 128 KiB.
const LARGER_INLINE_BYTES: u64 = 300_000;
/// A short `idempotency.window.ms`. Clients retry for less than half of it.
const KEY_WINDOW: Duration = Duration::from_secs(4);
const LOG_ENTRIES_KEPT: [u64; 3] = [8, 100, 200_000];
const TICKS_MS: [u64; 4] = [2, 5, 10, 10];
/// Durations of the faults in seconds. Most are short, because time is expensive.
const FAULTS_SECONDS: [u64; 8] = [10, 10, 10, 10, 15, 15, 20, 40];

/// The time in which the cluster starts.
const STARTUP: Duration = Duration::from_secs(6);
/// The shortest duration of the faults in seeds with a restore.
const RESTORE_DURATION_MIN: Duration = Duration::from_secs(20);
/// The time before a loss of all disks in which the log may not be archived.
const ARCHIVE_DELAY: Duration = Duration::from_secs(5);

/// The minimum time between two clock leaps. Before, nodes have outdated information about each other's clocks.
pub(crate) const LEAP_INTERVAL_MIN: Duration = Duration::from_secs(8);
/// Longer than anything is remembered.
pub(crate) const LEAP: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Topics with one partition each, and their names.
pub(crate) const CLEANUP_TOPICS: [(CleanupTopic, &str); 2] =
    [(CleanupTopic::Expiring, "fleeting"), (CleanupTopic::Compacted, "table")];
const MERGE_DELAY_MAX: Duration = Duration::from_millis(2_500);
/// `delete.retention.ms`
pub(crate) const TOMBSTONE_RETENTION: Duration = Duration::from_secs(6);
/// `delete.grace.ms`
pub(crate) const GRACE: Duration = Duration::from_secs(2);

/// Short intervals and small limits, so that records are merged, moved to pages and deleted within seconds.
pub(crate) const CLUSTER_SETTINGS: [(&str, &str); 7] = [
    ("merge.slices", "6"),
    ("page.slices", "2"),
    ("delete.grace.ms", "2000"),
    ("commit.deadline.ms", "8000"),
    ("orphan.age.ms", "9000"),
    ("orphan.scan.interval.ms", "1000"),
    ("compact.interval.ms", "3000"),
];

pub(crate) fn topic_partition(partition: Partition) -> (&'static str, PartitionIndex) {
    let mut first = 0;
    for (topic, count) in TOPICS {
        if partition < first + count {
            return (topic, PartitionIndex(partition - first));
        }
        first += count;
    }
    unreachable!("partition {partition} of {first}")
}

pub(crate) fn find_partition(topic: &str, index: PartitionIndex) -> Option<Partition> {
    (0..PARTITIONS).find(|partition| topic_partition(*partition) == (topic, index))
}

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    /// When the faults end.
    pub(crate) faults_end: Duration,
    /// The time between the end of the faults and the final reads.
    pub(crate) settling: Duration,
    /// The resolution of simulated time.
    pub(crate) tick: Duration,
    pub(crate) latency_max_ms: u64,
    pub(crate) has_partitions: bool,
    pub(crate) has_node_crashes: bool,
    pub(crate) has_frontend_crashes: bool,
    pub(crate) has_clock_steps: bool,
    pub(crate) fsync_max_ms: u64,
    pub(crate) store_faults: FaultRates,
    pub(crate) linger: Duration,
    pub(crate) producers: usize,
    pub(crate) members: usize,
    pub(crate) standalone_consumers: usize,
    /// Single clocks are wrong by a month for some time.
    pub(crate) has_clock_leaps: bool,
    /// Whether the frontends do maintenance.
    pub(crate) has_maintenance: bool,
    /// Merged objects have a single partition each, so that their slices are moved to pages.
    pub(crate) has_small_merges: bool,
    /// The maximum time to upload a merged object.
    pub(crate) merge_delay_max: Duration,
    /// When all metadata disks are lost.
    pub(crate) disks_lost_at: Option<Duration>,
    /// `--offset-margin` of the restore.
    pub(crate) offset_margin: u32,
    pub(crate) retention: Retention,
    pub(crate) log: LogLength,
    pub(crate) operations: Operations,
    /// Whether `message.timestamp.type` of a topic changes.
    pub(crate) changes_timestamp_type: bool,
    /// `idempotency.window.ms`, if not the default.
    pub(crate) key_window: Option<Duration>,
    /// Whether there are Kafka clients.
    pub(crate) has_kafka: bool,
    /// Members with Kafka's consumer protocol. They share the group of the other members, if there are any.
    pub(crate) consumers: usize,
    /// Kafka producers without idempotence.
    pub(crate) kafka_connections: i64,
    /// Limits of the small appends that the metadata nodes store; `None` if there are none.
    pub(crate) inline: Option<InlineLimits>,
    /// Whether there are event streams.
    pub(crate) has_streams: bool,
    pub(crate) pacing: Pacing,
    pub(crate) outage: Option<Outage>,
    /// Replaces all other clients.
    pub(crate) pipeline: Option<Pipeline>,
    /// Replaces the counters and the queue of the pipeline.
    pub(crate) tables: Option<Tables>,
    /// Selects from the clients of the pipeline and of tables, and adds others.
    pub(crate) combined: Option<Combined>,
    /// Replaces all other faults and clients.
    pub(crate) progress: Option<Progress>,
    /// The lowered budgets and limits of the state.
    pub(crate) tiny_limits: Vec<(Threshold, u64)>,
}

/// The timing of Kafka clients and event streams.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pacing {
    /// How long they wait for a response before they close the connection.
    pub(crate) timeout: Duration,
    /// Multiplies the time between their requests.
    pub(crate) slowdown: u32,
}

/// Small enough to be exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InlineLimits {
    /// `inline.bytes`
    pub(crate) bytes: u64,
    /// Offsets that the archive may lack.
    pub(crate) offsets: u64,
    /// `--inline-bytes-per-second`
    pub(crate) bytes_per_second: u64,
    /// Whether that rate is `inline.bytes.per.second` instead, and the frontends have their default.
    pub(crate) is_rate_of_nodes: bool,
}

impl InlineLimits {
    /// Whether they have room for the largest inline segments.
    pub(crate) fn has_larger_appends(self) -> bool {
        self.bytes >= LARGER_INLINE_BYTES
    }
}

impl Scenario {
    /// The part that all seeds have.
    fn draw_base(seed: u64) -> Self {
        let mut random = SplitMix(seed ^ 0x5ce7_a210);
        let mut below_or_zero =
            |per_mille: u64, bound: u64| if random.chance(per_mille) { random.below(bound) } else { 0 };
        let rate = |value: u64| u16::try_from(value).unwrap_or(u16::MAX);
        let store_faults = FaultRates {
            before_per_mille: rate(below_or_zero(400, 80)),
            throttled_per_mille: rate(below_or_zero(400, 80)),
            lost_per_mille: rate(below_or_zero(400, 40)),
            after_per_mille: rate(below_or_zero(400, 40)),
            delay_max: Duration::from_millis(below_or_zero(600, 300)),
        };
        Self {
            seed,
            faults_end: FAULTS_DURATION_MAX,
            settling: SETTLING,
            tick: Duration::from_millis(1),
            latency_max_ms: 2 + below_or_zero(500, 120),
            has_partitions: below_or_zero(600, 2) == 1,
            has_node_crashes: below_or_zero(900, 3) > 0,
            has_frontend_crashes: below_or_zero(900, 2) == 1,
            has_clock_steps: below_or_zero(600, 2) == 1,
            fsync_max_ms: below_or_zero(400, 40),
            store_faults,
            linger: Duration::from_millis(below_or_zero(500, 50)),
            producers: random.index(PRODUCERS.len() + 1),
            members: if random.chance(600) { MEMBERS.len() } else { 0 },
            standalone_consumers: if random.chance(400) { STANDALONE_CONSUMERS } else { 0 },
            has_clock_leaps: random.chance(500),
            log: LogLength { snapshot_bytes: 4_000 + random.below(40_000), ..LogLength::default() },
            has_maintenance: random.chance(800),
            has_small_merges: random.chance(700),
            retention: match random.below(3) {
                0 => Retention::Trims,
                1 => Retention::Age(random.between(Duration::from_secs(3), Duration::from_secs(12))),
                _ => Retention::Bytes(1_000 + random.below(6_000)),
            },
            merge_delay_max: if random.chance(500) { MERGE_DELAY_MAX } else { Duration::ZERO },
            disks_lost_at: random
                .chance(250)
                .then(|| random.between(Duration::from_secs(12), Duration::from_secs(22))),
            offset_margin: 20,
            operations: Operations::default(),
            changes_timestamp_type: false,
            key_window: None,
            has_kafka: false,
            consumers: 0,
            kafka_connections: 0,
            inline: None,
            has_streams: false,
            pacing: Pacing { timeout: Duration::from_secs(2), slowdown: 1 },
            outage: None,
            pipeline: None,
            tables: None,
            combined: None,
            progress: None,
            tiny_limits: Vec::new(),
        }
    }

    pub(crate) fn draw(seed: u64) -> Self {
        if let Some(scenario) = Self::draw_restart(seed).or_else(|| Self::draw_progress(seed)) {
            return scenario;
        }
        if let Some(scenario) = Self::draw_pipeline(seed) {
            let mut scenario = scenario.draw_combined().unwrap_or_else(|| scenario.draw_tables());
            scenario.inline.iter_mut().for_each(|it| it.is_rate_of_nodes = seed >= INLINE_RATE_SEEDS);
            return scenario;
        }
        let mut scenario = Self::draw_base(seed);
        if scenario.disks_lost_at.is_some() {
            // The checker does not know which retries and group offsets are valid after a restore.
            scenario.producers = 0;
            scenario.members = 0;
            scenario.standalone_consumers = 0;
            scenario.has_clock_steps = false;
        }
        if seed >= SMALL_SEEDS_END {
            let mut random = SplitMix(seed ^ 0x71c);
            scenario.tick = Duration::from_millis(TICKS_MS[random.index(TICKS_MS.len())]);
            scenario.faults_end = Duration::from_secs(FAULTS_SECONDS[random.index(FAULTS_SECONDS.len())]);
        }
        if seed >= SHORT_LOG_SEEDS {
            let mut random = SplitMix(seed ^ 0x109);
            scenario.log.entries_kept = LOG_ENTRIES_KEPT[random.index(LOG_ENTRIES_KEPT.len())];
        }
        scenario.operations = Operations::draw(seed, scenario.disks_lost_at.is_some());
        let has_plain_upgrade = scenario.operations.has_upgrade && seed < UPGRADE_SEEDS;
        if seed >= CHANGING_CONFIG_SEEDS && !has_plain_upgrade {
            let mut random = SplitMix(seed ^ 0x7e_57a);
            scenario.changes_timestamp_type = random.chance(600);
            let clocks_are_right = !scenario.has_clock_steps && !scenario.has_clock_leaps;
            scenario.key_window = (clocks_are_right && random.chance(700)).then_some(KEY_WINDOW);
        }
        if seed >= OUTAGE_SEEDS || (seed >= KAFKA_SEEDS && scenario.disks_lost_at.is_none()) {
            scenario.has_kafka = SplitMix(seed ^ 0x6a_f6a).chance(650);
        }
        let shares_group = seed >= CONSUMER_PROTOCOL_SEEDS && scenario.members > 0;
        if scenario.has_kafka && (shares_group || seed >= OUTAGE_SEEDS) {
            scenario.consumers = KAFKA_CONSUMERS.len();
        }
        scenario.scale_planned_times();
        if seed >= QUORUM_SEEDS && !has_plain_upgrade {
            scenario.add_inline(SplitMix(seed ^ 0x900_12d));
        }
        if seed >= OUTAGE_SEEDS {
            let mut random = SplitMix(seed ^ 0x007_a6e);
            if random.chance(150) {
                return scenario.into_outage(&mut random);
            }
            if random.chance(800) {
                scenario.settling /= 2;
            }
            scenario.has_streams = random.chance(400);
            scenario.pacing.timeout = random.between(Duration::from_millis(800), Duration::from_secs(4));
            scenario.add_disruptions(&mut random);
            let mut random = SplitMix(seed ^ 0x128_1b1b);
            if let Some(limits) = scenario.inline.as_mut().filter(|_| random.chance(300)) {
                limits.bytes = LARGER_INLINE_BYTES + random.below(2_000_000);
                limits.bytes_per_second = 30_000 + random.below(500_000);
            }
        }
        scenario
    }

    pub(crate) fn has_backlog(&self) -> bool {
        self.outage.is_some_and(|outage| outage.has_backlog)
    }

    /// Lets the metadata nodes store small appends in most cases.
    fn add_inline(&mut self, mut random: SplitMix) {
        let mut limits = InlineLimits {
            bytes: 2_000 + random.below(40_000),
            offsets: 10 + random.below(200),
            bytes_per_second: 500 + random.below(20_000),
            is_rate_of_nodes: false,
        };
        if random.chance(200) {
            return;
        }
        if self.has_kafka {
            self.kafka_connections = KAFKA_CONNECTIONS;
        }
        if let Some(lost_at) = &mut self.disks_lost_at
            && random.chance(600)
        {
            // Many small appends during this time, which the restored cluster will lack.
            self.offset_margin = 0;
            limits = InlineLimits { bytes: 100_000, offsets: 40, bytes_per_second: 100_000, ..limits };
            self.operations.delay_archive(*lost_at, ARCHIVE_DELAY);
            *lost_at += ARCHIVE_DELAY;
            self.faults_end += ARCHIVE_DELAY;
        }
        self.inline = Some(limits);
    }

    /// Planned times are drawn for the longest duration. Scales them to the actual one, except for the startup.
    fn scale_planned_times(&mut self) {
        if self.disks_lost_at.is_some() {
            self.faults_end = self.faults_end.max(RESTORE_DURATION_MIN);
        }
        let scale = (self.faults_end - STARTUP).as_secs_f64() / (FAULTS_DURATION_MAX - STARTUP).as_secs_f64();
        let planned = self.operations.planned.iter_mut().map(|planned| &mut planned.at);
        for at in planned.chain(&mut self.disks_lost_at) {
            *at = STARTUP + at.saturating_sub(STARTUP).mul_f64(scale);
        }
    }

    pub(crate) const fn cleanup_rules(&self) -> CleanupRules {
        CleanupRules {
            retention: self.retention,
            tombstones: TOMBSTONE_RETENTION,
            grace: GRACE,
            clocks_are_right: !self.has_clock_steps,
            may_begin_late: false,
        }
    }

    pub(crate) fn topic_config(&self, topic: CleanupTopic) -> Vec<(&'static str, String)> {
        match (topic, self.retention) {
            (CleanupTopic::Compacted, _) => vec![
                ("cleanup.policy", "compact".to_owned()),
                ("min.cleanable.dirty.ratio", "0.5".to_owned()),
                ("delete.retention.ms", TOMBSTONE_RETENTION.as_millis().to_string()),
            ],
            (CleanupTopic::Expiring, Retention::Trims) => vec![("retention.ms", "-1".to_owned())],
            (CleanupTopic::Expiring, Retention::Age(age)) => {
                vec![("retention.ms", age.as_millis().to_string())]
            }
            (CleanupTopic::Expiring, Retention::Bytes(bytes)) => {
                vec![("retention.ms", "-1".to_owned()), ("retention.bytes", bytes.to_string())]
            }
        }
    }

    /// Draws the time until the next fault, and the fault.
    pub(crate) fn next_fault(&self, random: &mut SplitMix) -> (Duration, Option<Fault>) {
        let wait = random.between(Duration::from_millis(100), Duration::from_millis(2_500));
        if self.has_clock_leaps && random.chance(250) {
            let node = random.index(NODES.len());
            let duration = random.between(Duration::from_millis(500), Duration::from_secs(3));
            return (wait, Some(Fault::LeapClock { node, duration }));
        }
        // A frontend that cannot upload delays requests until their idempotency keys have expired.
        if self.key_window.is_some() && random.chance(150) {
            let from = FRONTENDS[random.index(FRONTENDS.len())];
            let duration = random.between(KEY_WINDOW, 2 * KEY_WINDOW);
            return (wait, Some(Fault::Partition { from, to: "bucket", one_way: false, duration }));
        }
        let fault = match random.below(10) {
            0..=3 if self.has_partitions => Some(draw_partition(random)),
            4..=5 if self.has_node_crashes => Some(Fault::CrashNode {
                node: random.index(NODES.len()),
                downtime: random.between(Duration::from_millis(50), Duration::from_secs(6)),
                writes_kept: random.index(4),
            }),
            6..=7 if self.has_frontend_crashes => Some(Fault::CrashFrontend {
                frontend: random.index(FRONTENDS.len()),
                downtime: random.between(Duration::from_millis(50), Duration::from_secs(5)),
            }),
            8 if self.has_clock_steps => {
                let seconds = i64::try_from(random.below(7_200)).unwrap_or(0) - 3_600;
                Some(Fault::StepClock { node: random.index(NODES.len()), millis: seconds * 1_000 })
            }
            9 if self.fsync_max_ms > 0 => Some(Fault::SlowFsync {
                node: random.index(NODES.len()),
                millis: random.below(self.fsync_max_ms),
            }),
            _ => None,
        };
        (wait, fault)
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.progress {
            Some(plan) => write!(f, "seed {}: {plan}", self.seed),
            None => write!(f, "seed {}: {self:?}", self.seed),
        }
    }
}
