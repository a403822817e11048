//! Measures memory and time for each once key, from its append to its expiry.
//!
//! `cargo bench -p carnax-metadata-state --bench once_keys` (Linux: reads `/proc/self/statm`) fills the default limit of a million
//! keys, and fails if a key takes clearly more memory than the manual states.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a measurement needs clocks and files"
)]
#![allow(clippy::print_stdout, reason = "prints its results")]

use std::time::{Duration, Instant};

use carnax_core::id::{
    ClusterId, CommitNumber, Incarnation, LogIndex, PartitionIndex, SegmentId, SessionId, TopicId,
    TopicPartition,
};
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, State, due, snapshot};
use carnax_rpc::{
    CommitSegments, CreateTopic, LeaseId, LeaseRef, MessageRange, OnceKey, OpenSession, PutQueue, QueueStart,
    ReceiveMessages, ReceiveScope, SegmentCommit, SegmentOutcome, SettleAction, SettleMessages, Settlement,
    UnitCommit, UnitOutcome, UnitSlice,
};

const KEYS: u64 = 1_000_000;
const KEY_BYTES_MAX: u64 = 450;
/// Jobs in one command.
const BATCH: u64 = 1_000;
const RECORD_BYTES: u64 = 200;
const KEEP: Duration = Duration::from_secs(60);
const START: Timestamp = Timestamp::from_millis(1_700_000_000_000);

#[derive(Default)]
struct Log {
    state: State,
    index: u64,
    elapsed: Duration,
    commits: u64,
    /// The time in `apply` since the last report.
    applying: Duration,
}

fn main() {
    let mut log = Log::default();
    let session = log.begin();
    let before = resident_bytes();
    for first in batches() {
        assert_eq!(log.append(session, first), BATCH, "new keys");
    }
    log.report("append");
    let key_bytes = (resident_bytes() - before) / KEYS;
    println!("memory     {key_bytes} bytes a key");

    for first in batches() {
        assert_eq!(log.append(session, first), 0, "duplicates");
    }
    log.report("duplicate");
    let (mut bytes, start) = (Vec::new(), Instant::now());
    snapshot::write(&log.state, &mut bytes).expect("writing to memory cannot fail");
    println!("snapshot   {} bytes a key, written in {:?}", bytes.len() as u64 / KEYS, start.elapsed());

    batches().for_each(|first| log.work(first));
    log.report("work");
    log.elapsed = KEEP;
    while due(&log.state, START.saturating_add(KEEP)) {
        log.apply(Command::ExpireSessions);
    }
    log.report("expire");
    assert_eq!(log.append(session, KEYS), BATCH, "room for other keys");
    assert!(key_bytes <= KEY_BYTES_MAX, "{key_bytes} bytes a key, limit {KEY_BYTES_MAX}");
}

impl Log {
    fn begin(&mut self) -> SessionId {
        self.apply(Command::Bootstrap {
            cluster: ClusterId::from_parts(START, 1),
            incarnation: Incarnation(1),
            voters_wanted: 1,
            address: "127.0.0.1:7001".to_owned(),
            disk: 1,
        });
        let request = CreateTopic { name: name(), partitions: 1, config: [].into(), token: None };
        self.apply(Command::CreateTopic { id: on().topic, request });
        let (topics, start) = (Some(vec![name()]), Some(QueueStart::Earliest));
        self.apply(Command::PutQueue(PutQueue {
            queue: name(),
            topics,
            start,
            config: [].into(),
            token: None,
        }));
        match self.apply(Command::OpenSession(OpenSession { frontend: "measure".to_owned() })) {
            Reply::SessionOpened(opened) => opened.session,
            reply => panic!("{reply:?}"),
        }
    }

    /// Returns the number of jobs that were stored.
    fn append(&mut self, session: SessionId, first: u64) -> u64 {
        let unit = |place: u64| {
            let TopicPartition { topic, partition } = on();
            let bytes = ByteRange { start: place * RECORD_BYTES, length: RECORD_BYTES };
            UnitCommit {
                slices: vec![UnitSlice { topic, partition, bytes, records: 1, max_timestamp: START }],
                once: Some(OnceKey::new(&(first + place).to_string(), KEEP.as_secs() * 1_000)),
                queue: Some(name()),
                ..UnitCommit::default()
            }
        };
        self.commits += 1;
        let segment = SegmentCommit {
            segment: SegmentId::from_parts(START.saturating_add(self.elapsed), self.commits.into()),
            size: BATCH * RECORD_BYTES,
            units: (0..BATCH).map(unit).collect(),
            content: None,
        };
        let number = CommitNumber(self.commits);
        let commit = CommitSegments { incarnation: Incarnation(1), session, number, segments: vec![segment] };
        let reply = self.apply(Command::CommitSegments(commit));
        let Reply::SegmentsCommitted(reply) = reply else { panic!("{reply:?}") };
        let [SegmentOutcome::Decided(units)] = &reply.outcomes[..] else { panic!("{reply:?}") };
        assert!(!units.iter().any(|unit| matches!(unit, UnitOutcome::Refused(_))), "{:?}", units.last());
        units.iter().filter(|unit| matches!(unit, UnitOutcome::Accepted { .. })).count() as u64
    }

    /// Leases and acknowledges the next jobs.
    fn work(&mut self, first: u64) {
        let lease = LeaseId(first + 1);
        self.apply(Command::ReceiveMessages(ReceiveMessages {
            queue: name(),
            scope: ReceiveScope::Partitions(vec![on()]),
            lease,
            holder: None,
            lease_ms: None,
            max_messages: 1_000,
            max_bytes: BATCH * RECORD_BYTES,
            settlements: Vec::new(),
            keys: Vec::new(),
            times: Vec::new(),
        }));
        let range = MessageRange { on: on(), from: Offset(first), to: Offset(first + BATCH) };
        let settlements = vec![Settlement {
            range,
            lease: LeaseRef::Id(lease),
            action: SettleAction::Acknowledge,
            error: None,
        }];
        let reply =
            self.apply(Command::SettleMessages(SettleMessages { queue: name(), settlements, release: None }));
        assert!(
            matches!(&reply, Reply::MessagesSettled { settled, .. } if settled.unsettled.is_empty()),
            "{reply:?}"
        );
    }

    fn apply(&mut self, command: Command) -> Reply {
        self.index += 1;
        let log_time = START.saturating_add(self.elapsed);
        let (entry, start) =
            (Entry { level: FeatureLevel::CURRENT, log_time, commands: vec![command] }, Instant::now());
        let mut outcomes = self.state.apply(LogIndex(self.index), &entry);
        self.applying += start.elapsed();
        outcomes.remove(0).expect("every command here is right")
    }

    fn report(&mut self, step: &str) {
        println!("{step:<10} {} ns a key", std::mem::take(&mut self.applying).as_nanos() / u128::from(KEYS));
    }
}

fn batches() -> impl Iterator<Item = u64> {
    (0..KEYS / BATCH).map(|batch| batch * BATCH)
}

/// The name of the topic and of the queue.
fn name<T: std::str::FromStr<Err: std::fmt::Debug>>() -> T {
    "jobs".parse().expect("the name is valid")
}

fn on() -> TopicPartition {
    TopicPartition { topic: TopicId::from_parts(START, 1), partition: PartitionIndex(0) }
}

fn resident_bytes() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").expect("Linux has it");
    pages.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok()).expect("pages") * 4_096
}
