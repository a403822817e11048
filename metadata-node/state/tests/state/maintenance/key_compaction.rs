//! Key compaction against a naive model, with random appends, merges, trims, deletions, restarts, and workers and
//! readers of any speed.
//!
//! - A reader that goes from the log start to the end within `delete.retention.ms` knows the newest value of each key.
//! - Every record keeps its offset.
//! - When nothing is left to compact, each key has one record, and no tombstone remains but at the end.
//!
//! `record_lifecycle` also covers retention, manifest pages and several partitions; this test has more rounds, readers
//! and tombstones.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, PartitionIndex, SessionId, TopicPartition};
use carnax_core::object_key::SegmentKey;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{FetchFrom, FindDead, FinishCompaction, ForgetDead, JobKind, MergePlan, PlanMerge};
use proptest::prelude::*;

use crate::bucket::{Bucket, GRACE, HEADER_BYTES, RECORD_BYTES, Record, Replacement};
use crate::maintenance::compaction_worker::{CompactionWorker, LAG};
use crate::support::{
    Cluster, INCARNATION, code, create, delete, read_snapshot, segment, slice, snapshot_bytes, topic_id, trim,
};
use crate::writer::alter_settings;

/// `delete.retention.ms` of the topic.
const TOMBSTONE_RETENTION: i64 = 30_000;
const READERS: usize = 4;

#[derive(Debug, Clone)]
enum Step {
    /// Keys, and whether the record is a tombstone.
    Append(Vec<(u8, bool)>),
    PlanRound {
        slices_per_object: usize,
    },
    /// Plans and finishes a round without interruption.
    RunRound {
        slices_per_object: usize,
    },
    /// Compacts the next object of the oldest round.
    Compact,
    AbandonRound,
    PlanMerge,
    Merge,
    Trim {
        percent: u64,
    },
    /// A reader fetches its next slice.
    Read {
        reader: usize,
    },
    DeleteDeadObjects,
    Restart,
    Wait {
        millis: i64,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let records = proptest::collection::vec((0..3_u8, proptest::bool::weighted(0.4)), 1..4);
    let step = prop_oneof![
        6 => records.prop_map(Step::Append),
        2 => (1..5_usize).prop_map(|slices_per_object| Step::PlanRound { slices_per_object }),
        5 => Just(Step::Compact),
        8 => (1..3_usize).prop_map(|slices_per_object| Step::RunRound { slices_per_object }),
        1 => Just(Step::AbandonRound),
        1 => Just(Step::PlanMerge),
        2 => Just(Step::Merge),
        1 => (0..=20_u64).prop_map(|percent| Step::Trim { percent }),
        12 => (0..READERS).prop_map(|reader| Step::Read { reader }),
        1 => Just(Step::DeleteDeadObjects),
        1 => Just(Step::Restart),
        8 => (500..6_000_i64).prop_map(|millis| Step::Wait { millis }),
    ];
    proptest::collection::vec(step, 1..300)
}

/// A consumer that keeps the newest record of each key.
#[derive(Default, Clone)]
struct Reader {
    next: u64,
    started: i64,
    table: BTreeMap<u8, Record>,
}

struct CompactionSimulation {
    cluster: Cluster,
    session: SessionId,
    commits: u64,
    bucket: Bucket,
    /// All appended records, by offset.
    appended: Vec<Record>,
    worker: CompactionWorker,
    /// Plans with their log time.
    merges: Vec<(MergePlan, i64)>,
    readers: Vec<Reader>,
}

impl CompactionSimulation {
    fn new() -> Self {
        let mut cluster = Cluster::new();
        let settings = [
            ("merge.slices", Some("6")),
            ("delete.grace.ms", Some("60000")),
            ("compact.interval.ms", Some("1000")),
        ];
        cluster.apply(alter_settings(&settings)).unwrap();
        let config = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "30000"),
            ("min.compaction.lag.ms", "500"),
            ("min.cleanable.dirty.ratio", "0.0001"),
        ];
        cluster.apply(create("t", topic_id(7), 1, &config)).unwrap();
        let session = cluster.open_session();
        let started = cluster.now;
        Self {
            cluster,
            session,
            commits: 0,
            bucket: Bucket::default(),
            appended: Vec::new(),
            worker: CompactionWorker::default(),
            merges: Vec::new(),
            readers: vec![Reader { started, ..Reader::default() }; READERS],
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.cluster.now)
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Append(records) => self.append(records),
            Step::PlanRound { slices_per_object } => self.plan_round(*slices_per_object),
            Step::RunRound { slices_per_object } => {
                self.worker.abandon_all();
                self.worker.run_round(&mut self.cluster, &mut self.bucket, *slices_per_object);
            }
            Step::Compact => self.compact(),
            Step::AbandonRound => self.worker.abandon_oldest(),
            Step::PlanMerge => {
                let request = PlanMerge { after: None, lease: None, bytes_max: None };
                let plan = answer::plan_merge(&self.cluster.state, &request, self.now()).unwrap();
                if !plan.parts.is_empty() {
                    self.merges.push((plan, self.cluster.now));
                }
            }
            Step::Merge => self.merge(),
            Step::Trim { percent } => {
                let before = self.appended.len() as u64 * percent / 100;
                self.cluster.apply(trim("t", 0, before)).unwrap();
            }
            Step::Read { reader } => self.read(*reader),
            Step::DeleteDeadObjects => self.delete_dead_objects(),
            Step::Restart => {
                self.cluster.state = read_snapshot(&snapshot_bytes(&self.cluster.state)).unwrap();
            }
            Step::Wait { millis } => self.cluster.now += millis,
        }
    }

    fn append(&mut self, records: &[(u8, bool)]) {
        let first = self.appended.len() as u64;
        let record = |(offset, (key, is_tombstone)): (u64, &(u8, bool))| Record {
            offset,
            key: *key,
            value: (!is_tombstone).then_some(offset),
            timestamp: self.cluster.now,
        };
        let records: Vec<Record> = (first..).zip(records).map(record).collect();
        let id = self.bucket.new_id(&self.cluster);
        let count = u32::try_from(records.len()).unwrap();
        let length = u64::from(count) * RECORD_BYTES;
        let slices = vec![slice(topic_id(7), 0, HEADER_BYTES, length, count, self.cluster.now)];
        let object = records.iter().copied().map(Some).collect();
        self.bucket.objects.insert(SegmentKey::appended(INCARNATION, id), object);
        self.appended.extend(records);
        self.commits += 1;
        self.cluster.commit(self.session, self.commits, vec![segment(id, slices)]).unwrap();
    }

    fn plan_round(&mut self, slices_per_object: usize) {
        self.worker.plan(&self.cluster, &self.bucket, slices_per_object);
    }

    fn compact(&mut self) {
        self.worker.compact(&mut self.cluster, &mut self.bucket);
    }

    fn merge(&mut self) {
        if self.merges.is_empty() {
            return;
        }
        let (plan, planned_at) = self.merges.remove(0);
        for part in plan.parts {
            let Some(records) = self.bucket.read_all(&part.slices, part.stamp) else {
                assert!(self.cluster.now - planned_at >= GRACE, "object deleted within the grace period");
                return;
            };
            let replacement = Replacement { on: part.on, sources: part.slices, records };
            self.bucket.replace(&mut self.cluster, &[replacement]);
        }
    }

    fn delete_dead_objects(&mut self) {
        let archived = LogIndex(u64::MAX);
        let request = FindDead { limit: 1_000 };
        let dead = answer::find_dead(&self.cluster.state, &request, self.now(), archived).unwrap();
        for object in &dead.objects {
            assert!(self.bucket.objects.remove(&object.key).is_some(), "{object:?}");
        }
        let objects = dead.objects.iter().map(|object| (object.died_at, object.number)).collect();
        self.cluster.apply(Command::ForgetDead(ForgetDead { objects, pages: Vec::new() })).unwrap();
    }

    /// A reader fetches its next slice. At the end of the log, its table is checked and it starts again.
    fn read(&mut self, reader_index: usize) {
        let mut reader = self.readers[reader_index].clone();
        let Ok(plan) = self.cluster.plan("t", 0, FetchFrom::Offset(Offset(reader.next))) else {
            // The offset was trimmed.
            let started = self.cluster.now;
            let next = self.log_start();
            self.readers[reader_index] = Reader { next, started, ..Reader::default() };
            return;
        };
        if let Some(slice) = plan.slices.first() {
            let records = self.bucket.read(slice).expect("the object of a new plan exists");
            for record in records.iter().flatten().filter(|record| record.offset >= reader.next) {
                assert_eq!(*record, self.appended[usize::try_from(record.offset).unwrap()]);
                assert!(slice.base_offset.0 <= record.offset && record.offset < slice.end_offset.0);
                let previous = reader.table.insert(record.key, *record);
                assert!(previous.is_none_or(|previous| previous.offset < record.offset));
            }
            reader.next = slice.end_offset.0;
        }
        if reader.next == plan.high_watermark.0 {
            if self.cluster.now - reader.started < TOMBSTONE_RETENTION {
                self.check_table(&reader, plan.log_start.0);
            }
            reader = Reader { next: plan.log_start.0, started: self.cluster.now, ..Reader::default() };
        }
        self.readers[reader_index] = reader;
    }

    fn check_table(&self, reader: &Reader, log_start: u64) {
        for (key, newest) in self.newest() {
            let read = reader.table.get(&key).filter(|record| record.value.is_some());
            if newest.offset >= log_start {
                assert_eq!(read, Some(&newest).filter(|newest| newest.value.is_some()), "key {key}");
            }
        }
    }

    /// The newest appended record of each key.
    fn newest(&self) -> BTreeMap<u8, Record> {
        self.appended.iter().map(|record| (record.key, *record)).collect()
    }

    fn log_start(&self) -> u64 {
        self.cluster.plan("t", 0, FetchFrom::Earliest).unwrap().log_start.0
    }

    /// The records that the log contains.
    fn stored(&self) -> Vec<Record> {
        let plan = self.cluster.plan("t", 0, FetchFrom::Earliest).unwrap();
        let read = |slice| self.bucket.read(slice).expect("live objects exist");
        let records = plan.slices.iter().flat_map(read).flatten().copied();
        records.filter(|record| record.offset >= plan.log_start.0).collect()
    }

    fn check(&self) {
        let stored = self.stored();
        assert!(stored.is_sorted_by(|a, b| a.offset < b.offset));
        let log_start = self.log_start();
        let mut newest_stored: BTreeMap<u8, Record> = BTreeMap::new();
        for record in stored {
            assert_eq!(record, self.appended[usize::try_from(record.offset).unwrap()]);
            newest_stored.insert(record.key, record);
        }
        for (key, newest) in self.newest().into_iter().filter(|(_, newest)| newest.offset >= log_start) {
            let found = newest_stored.get(&key);
            // A tombstone is removed after all older records of its key.
            let is_removed = newest.value.is_none() && found.is_none();
            assert!(found == Some(&newest) || is_removed, "key {key}: expected {newest:?}, actual {found:?}");
        }
    }

    /// Runs rounds until nothing is left to compact.
    fn settle(&mut self) {
        self.worker.abandon_all();
        self.merges.clear();
        for _ in 0..100 {
            self.cluster.now += GRACE.max(2 * TOMBSTONE_RETENTION);
            self.plan_round(2);
            if self.worker.is_idle() {
                break;
            }
            while !self.worker.is_idle() {
                self.compact();
            }
            self.check();
        }
        let due = answer::DueWork::find(&self.cluster.state, self.now(), LogIndex(u64::MAX));
        let job = answer::describe_job(&self.cluster.state, &due, JobKind::CompactKeys, self.now());
        assert_eq!((job.due_since, job.backlog), (None, 0));
        let log_start = self.log_start();
        let is_last = |newest: &Record| self.appended.last() == Some(newest);
        let is_kept =
            |newest: &Record| newest.offset >= log_start && (newest.value.is_some() || is_last(newest));
        let mut expected: Vec<Record> = self.newest().into_values().filter(is_kept).collect();
        expected.sort_unstable_by_key(|record| record.offset);
        assert_eq!(self.stored(), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn readers_get_the_newest_record_of_each_key(steps in steps()) {
        let mut simulation = CompactionSimulation::new();
        for step in &steps {
            simulation.step(step);
            simulation.check();
        }
        simulation.settle();
    }
}

#[test]
fn a_round_is_finished_only_if_it_follows_the_last_one() {
    let mut simulation = CompactionSimulation::new();
    simulation.append(&[(1, false), (1, false), (2, true)]);
    simulation.plan_round(9);
    assert!(simulation.worker.is_idle(), "all records are younger than the lag");
    simulation.cluster.now += LAG;
    simulation.plan_round(9);
    simulation.plan_round(9);
    simulation.compact();
    simulation.compact();
    assert_eq!(simulation.worker.rounds_finished, 1);
    assert!(!simulation.worker.is_idle());
    simulation.compact();
    assert!(simulation.worker.is_idle(), "the second round ends because its sources were replaced");
    assert_eq!(simulation.worker.rounds_finished, 1);

    let finish = FinishCompaction {
        incarnation: INCARNATION,
        on: TopicPartition { topic: topic_id(7), partition: PartitionIndex(0) },
        follows: LogIndex(0),
        clean_until: Offset(3),
        tombstones_until: Offset(0),
        tombstones_left: false,
    };
    match simulation.cluster.apply(Command::FinishCompaction(finish.clone())) {
        Ok(Reply::CompactionFinished(reply)) => assert!(!reply.finished),
        other => panic!("{other:?}"),
    }
    let follows = LogIndex(simulation.cluster.index - 2);
    let above = FinishCompaction { follows, clean_until: Offset(4), ..finish };
    assert_eq!(code(simulation.cluster.apply(Command::FinishCompaction(above))), ErrorCode::InvalidValue);
    // The invariants check that the compaction state is deleted with the topic.
    simulation.cluster.apply(delete("t")).unwrap();
    simulation.cluster.apply(create("t", topic_id(8), 1, &[])).unwrap();
}
