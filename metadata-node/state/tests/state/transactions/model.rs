//! Random histories of transactions with all kinds of maintenance, restarts and restores, against a naive model.
//!
//! After each step, both kinds of readers must get exactly the records of the model, and the group its offsets.
//! `TRANSACTION_SEEDS=FIRST..END` selects other seeds.

mod check;
mod clients;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use carnax_core::id::TopicPartition;
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::PageKey;
use carnax_metadata_state::answer::{self, MergePlanner};
use carnax_rpc::{EndTransaction, MergePart, PagePart};

use super::{Fixture, Producer, TIMEOUT, on};
use crate::bucket::{Bucket, Record};
use crate::maintenance::compaction_worker::CompactionWorker;
use crate::support::{create, topic_id};
use crate::writer::alter_settings;

const STEPS: usize = 150;
const CLIENTS: usize = 3;
/// Partitions 0 and 1 belong to the topic `t`; this one is the only partition of the topic `k`, with key compaction.
const COMPACTED: usize = 2;
const RETENTION: i64 = 400_000;
/// All times are multiples of it, in milliseconds.
const TICK: i64 = 200;

struct Model {
    fixture: Fixture,
    /// The state of the random numbers.
    random: u64,
    /// All appended records by partition and offset.
    logs: [Vec<(Record, Fate)>; COMPACTED + 1],
    clients: Vec<Client>,
    /// The committed offsets of the group, by partition of `t`.
    committed: BTreeMap<u32, u64>,
    /// Client, partition and offset, in the order of staging.
    pending: Vec<(usize, u32, u64)>,
    /// Requests that were answered, and producers whose epoch has passed. Both may still appear.
    delayed: Vec<EndTransaction>,
    zombies: Vec<Producer>,
    bucket: Bucket,
    pages: BTreeMap<PageKey, ManifestPage>,
    planner: MergePlanner,
    /// Plans that are not executed yet; `true` for a flush.
    merges: Vec<(Vec<MergePart>, bool)>,
    page_plans: Vec<PagePart>,
    compaction: CompactionWorker,
    /// How often rare events occurred.
    events: BTreeMap<&'static str, usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// In the open transaction of a client.
    Open(usize),
    Committed,
    Aborted,
}

struct Client {
    producer: Producer,
    /// Whether it uses the second protocol.
    is_v2: bool,
    /// When its open transaction began.
    opened: Option<i64>,
    /// The starts of the ticks in which that transaction has waited.
    waited: BTreeSet<i64>,
}

/// The topic name and the id of a partition of the model.
fn place(partition: usize) -> (&'static str, TopicPartition) {
    match partition {
        COMPACTED => ("k", TopicPartition { topic: topic_id(2), ..on(0) }),
        _ => ("t", on(u32::try_from(partition).unwrap())),
    }
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut fixture =
            Fixture::with_config(&[("append.durability", "quorum"), ("retention.ms", "400000")]);
        if seed % 2 == 1 {
            fixture.raise_to_level_16();
        }
        let settings = [
            ("merge.slices", Some(["2", "4", "1000"][usize::try_from(seed % 3).unwrap()])),
            ("page.slices", Some("2")),
            ("delete.grace.ms", Some("60000")),
            ("compact.interval.ms", Some("1000")),
        ];
        fixture.cluster.apply(alter_settings(&settings)).unwrap();
        let config = [
            ("append.durability", "quorum"),
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "5000"),
            ("min.compaction.lag.ms", "500"),
            ("min.cleanable.dirty.ratio", "0.0001"),
        ];
        fixture.cluster.apply(create("k", topic_id(2), 1, &config)).unwrap();
        let client = |number: usize| Client {
            producer: fixture.start(&number.to_string()),
            is_v2: number == 0,
            opened: None,
            waited: BTreeSet::new(),
        };
        let clients = (0..CLIENTS).map(client).collect();
        Self {
            fixture,
            random: seed,
            logs: Default::default(),
            clients,
            committed: BTreeMap::new(),
            pending: Vec::new(),
            delayed: Vec::new(),
            zombies: Vec::new(),
            bucket: Bucket::default(),
            pages: BTreeMap::new(),
            planner: MergePlanner::default(),
            merges: Vec::new(),
            page_plans: Vec::new(),
            compaction: CompactionWorker::default(),
            events: BTreeMap::new(),
        }
    }

    /// A random number below `end`.
    fn below(&mut self, end: usize) -> usize {
        self.random += 1 << 32;
        let hash = [0x9e37_79b9_7f4a_7c15, 0xd6e8_feb8_6659_fd93, 0xd6e8_feb8_6659_fd93]
            .into_iter()
            .fold(self.random, |hash, factor: u64| (hash ^ (hash >> 32)).wrapping_mul(factor));
        usize::try_from(hash >> 32).unwrap() % end
    }

    fn note(&mut self, event: &'static str, occurred: bool) {
        *self.events.entry(event).or_default() += usize::from(occurred);
    }

    fn step(&mut self) {
        let client = self.below(CLIENTS);
        match self.below(100) {
            0..28 => self.append(),
            28..44 => self.end(client),
            44..49 => self.stage(client),
            49..50 => self.commit_offset(),
            50..52 => self.replace_producer(client),
            52..55 => self.send_delayed(),
            55..57 => self.expire(),
            57..61 => self.plan_merge(),
            61..64 => self.plan_flush(),
            64..71 => self.merge(),
            71..76 => self.catch_up(),
            76..79 => self.write_page(),
            79..81 => self.compaction.plan(&self.fixture.cluster, &self.bucket, 2),
            81..84 => self.compaction.compact(&mut self.fixture.cluster, &mut self.bucket),
            84..87 => self.compaction.run_round(&mut self.fixture.cluster, &mut self.bucket, 3),
            87..89 => self.retain(),
            89..90 => self.trim(),
            90..93 => self.fixture.restart(),
            93..94 => self.restore(),
            _ => {
                let wait = [600, 600, 3_000, 3_000, TIMEOUT, RETENTION / 2][self.below(6)];
                self.fixture.cluster.now += wait;
                self.fixture.renew_session();
                self.report_waits(client);
            }
        }
    }

    /// Lets all transactions time out, and checks that readers reach the end and that maintenance finishes.
    fn settle(&mut self) {
        self.fixture.cluster.now += TIMEOUT;
        self.expire();
        self.catch_up();
        self.check();
        assert!(self.logs.iter().flatten().all(|(_, fate)| !matches!(fate, Fate::Open(_))));
        let status = answer::status(&self.fixture.cluster.state);
        assert_eq!((status.open_transactions, status.inline_segments), (0, 0));
        self.note("a finished compaction", self.compaction.rounds_finished > 0);
    }
}

/// Names the seed of a failure.
struct Running(u64);

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("repeat with TRANSACTION_SEEDS={}..{}", self.0, self.0 + 1);
        }
    }
}

fn chosen_seeds() -> Option<Range<u64>> {
    let text = std::env::var("TRANSACTION_SEEDS").ok()?;
    let (first, end) = text.split_once("..").expect("FIRST..END");
    Some(first.parse().unwrap()..end.parse().unwrap())
}

#[test]
fn readers_get_exactly_the_committed_records() {
    run(chosen_seeds().unwrap_or(0..6));
}

#[test]
#[ignore = "heavy"]
fn heavy_readers_get_exactly_the_committed_records_through_every_rare_event() {
    run(0..60);
}

fn run(seeds: Range<u64>) {
    let mut events: BTreeMap<&str, usize> = BTreeMap::new();
    for seed in seeds.clone() {
        let _running = Running(seed);
        let mut model = Model::new(seed);
        for _ in 0..STEPS {
            model.step();
            model.check();
        }
        model.settle();
        for (event, count) in model.events {
            *events.entry(event).or_default() += count;
        }
    }
    eprintln!("{events:#?}");
    if seeds.end - seeds.start >= 60 {
        assert!(events.len() == 13 && events.values().all(|count| *count > 0), "{events:#?}");
    }
}
