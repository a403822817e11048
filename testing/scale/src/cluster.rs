//! The metadata leader, and the appends and fetches that reach it.

use std::collections::BTreeMap;

use carnax_core::hash::mix;
use carnax_core::id::{
    ClusterId, CommitNumber, Incarnation, LogIndex, PartitionIndex, SegmentId, SessionId, TopicId,
};
use carnax_core::limits;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::{self, DueWork, MergePlanner};
use carnax_metadata_state::{Command, Entry, FeatureLevel, Outcome, Reply, State};
use carnax_rpc::{
    BatchStamp, CommitSegments, CreateTopic, FetchFrom, OpenKafkaProducer, OpenSession, PlanFetch,
    SegmentCommit, SegmentOutcome, TopicRef, UnitCommit, UnitOutcome, UnitSlice,
};

use crate::workload::Workload;

/// Milliseconds of log time per step.
pub(crate) const STEP: u64 = 50;
pub(crate) const INCARNATION: Incarnation = Incarnation(1);
pub(crate) const ARCHIVED: LogIndex = LogIndex(u64::MAX);
/// Objects up to this size are read with one GET, others need another one for their footer.
pub(crate) const SMALL_OBJECT_BYTES: u64 = 1024 * 1024;

const START: Timestamp = Timestamp::from_millis(1_700_000_000_000);
const ZONES: u32 = 3;
/// A segment is closed at this size, or when the PUT budget allows an upload.
const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;
const SEGMENT_PERIOD: u64 = 250;
/// Milliseconds between two fetches of a partition in each zone.
const FETCH_PERIOD: u64 = 250;
const SCAN_PERIOD: u64 = 2_000;
const RECORDS_PER_BATCH: u16 = 16;

/// Totals since the start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) appended_bytes: u64,
    pub(crate) append_puts: u64,
    pub(crate) fetch_gets: u64,
    pub(crate) merged_bytes: u64,
    pub(crate) merge_puts: u64,
    pub(crate) merge_gets: u64,
    pub(crate) final_slices: u64,
    pub(crate) refused_parts: u64,
    /// Log time that workers have spent on merge plans.
    pub(crate) merging_ms: u64,
    pub(crate) commit_cpu_ms: u64,
    pub(crate) fetch_cpu_ms: u64,
    pub(crate) merge_cpu_ms: u64,
}

pub(crate) struct Cluster {
    pub(crate) state: State,
    pub(crate) planner: MergePlanner,
    pub(crate) due: DueWork,
    pub(crate) workload: Workload,
    pub(crate) counts: Counts,
    /// Milliseconds since the start.
    pub(crate) elapsed: u64,
    /// See [`Workload::measured_minutes`].
    pub(crate) is_measured: bool,
    index: u64,
    draws: u64,
    topic: TopicId,
    frontends: Vec<Frontend>,
    /// The next offset of the readers of each partition.
    positions: Vec<Offset>,
}

/// A frontend with one producer.
struct Frontend {
    session: SessionId,
    commits: u64,
    /// The stamp of the next batch for each partition.
    stamps: Vec<BatchStamp>,
    /// The bytes that are not in a segment yet.
    waiting: u64,
    last_upload: u64,
}

impl Cluster {
    pub(crate) fn new(workload: Workload) -> Self {
        let Workload { partitions, frontends, .. } = workload;
        let mut cluster = Self {
            state: State::default(),
            planner: MergePlanner::default(),
            due: DueWork::find(&State::default(), START, ARCHIVED),
            workload,
            counts: Counts::default(),
            elapsed: 0,
            is_measured: false,
            index: 0,
            draws: 0,
            topic: TopicId::from_parts(START, 1),
            frontends: Vec::new(),
            positions: vec![Offset::ZERO; partitions as usize],
        };
        cluster.apply(Command::Bootstrap {
            cluster: ClusterId::from_parts(START, 1),
            incarnation: INCARNATION,
            voters_wanted: 1,
            address: "127.0.0.1:7001".to_owned(),
            disk: 1,
        });
        let request = CreateTopic {
            name: "t".parse().expect("a valid name"),
            partitions,
            config: BTreeMap::new(),
            token: None,
        };
        cluster.apply(Command::CreateTopic { id: cluster.topic, request });
        for number in 0..frontends {
            let session =
                cluster.apply(Command::OpenSession(OpenSession { frontend: format!("frontend-{number}") }));
            let producer = cluster.apply(Command::OpenKafkaProducer(OpenKafkaProducer {}));
            let (Reply::SessionOpened(session), Reply::KafkaProducerOpened(producer)) = (session, producer)
            else {
                panic!("unexpected reply")
            };
            let stamp = BatchStamp { producer: producer.producer, epoch: 0, sequence: 0 };
            let stamps = vec![stamp; partitions as usize];
            cluster.frontends.push(Frontend {
                session: session.session,
                commits: 0,
                stamps,
                waiting: 0,
                last_upload: 0,
            });
        }
        cluster
    }

    pub(crate) fn now(&self) -> Timestamp {
        START.saturating_add(std::time::Duration::from_millis(self.elapsed))
    }

    pub(crate) fn random(&mut self) -> u64 {
        self.draws += 1;
        mix(self.draws.wrapping_mul(0x9E37_79B9_7F4A_7C15))
    }

    pub(crate) fn new_id(&mut self) -> SegmentId {
        SegmentId::from_parts(self.now(), self.random().into())
    }

    pub(crate) fn apply(&mut self, command: Command) -> Reply {
        self.apply_all(vec![command]).remove(0).expect("all commands are valid")
    }

    fn apply_all(&mut self, commands: Vec<Command>) -> Vec<Outcome> {
        self.index += 1;
        let entry = Entry { level: FeatureLevel::CURRENT, log_time: self.now(), commands };
        // Queries hold the previous state, so that each entry copies what it changes.
        let _previous = self.is_measured.then(|| self.state.clone());
        self.state.apply(LogIndex(self.index), &entry)
    }

    /// Advances the time, and runs the appends and fetches of this step.
    pub(crate) fn step(&mut self) {
        self.elapsed += STEP;
        let commands = (0..self.workload.frontends).filter_map(|number| self.commit_of(number)).collect();
        let started = cpu_ms();
        for outcome in self.apply_all(commands) {
            let Ok(Reply::SegmentsCommitted(reply)) = outcome else { panic!("{outcome:?}") };
            for outcome in &reply.outcomes {
                let SegmentOutcome::Decided(units) = outcome else { panic!("{outcome:?}") };
                let refused = units.iter().find(|unit| !matches!(unit, UnitOutcome::Accepted { .. }));
                assert!(refused.is_none(), "{refused:?}");
            }
        }
        let committed = cpu_ms();
        if self.is_measured && self.elapsed.is_multiple_of(FETCH_PERIOD) {
            self.fetch();
        }
        self.counts.commit_cpu_ms += committed - started;
        self.counts.fetch_cpu_ms += cpu_ms() - committed;
    }

    pub(crate) fn scan_if_due(&mut self) {
        if self.elapsed.is_multiple_of(SCAN_PERIOD) {
            let now = self.now();
            self.due.renew(DueWork::find_with(&mut self.planner, &self.state, now, ARCHIVED));
        }
    }

    /// The commit of the segments that a frontend closes in this step.
    fn commit_of(&mut self, number: u32) -> Option<Command> {
        let Workload { kib_per_second, batch_kib, frontends, .. } = self.workload;
        let batch_bytes = u64::from(batch_kib) * 1024;
        let full = (SEGMENT_BYTES / batch_bytes).min(limits::SEGMENT_UNITS_MAX as u64);
        let index = number as usize;
        self.frontends[index].waiting +=
            u64::from(kib_per_second) * 1024 * STEP / 1_000 / u64::from(frontends);
        let mut segments = Vec::new();
        while segments.len() < limits::COMMIT_SEGMENTS_MAX {
            let frontend = &mut self.frontends[index];
            let batches = (frontend.waiting / batch_bytes).min(full);
            if batches == 0 || batches < full && self.elapsed < frontend.last_upload + SEGMENT_PERIOD {
                break;
            }
            frontend.waiting -= batches * batch_bytes;
            frontend.last_upload = self.elapsed;
            segments.push(self.segment(number, batches, batch_bytes));
        }
        let frontend = self.frontends.get_mut(index).filter(|_| !segments.is_empty())?;
        frontend.commits += 1;
        let number = CommitNumber(frontend.commits);
        Some(Command::CommitSegments(CommitSegments {
            incarnation: INCARNATION,
            session: frontend.session,
            number,
            segments,
        }))
    }

    /// The frontends of a zone divide the partitions among them, in the same way in each zone.
    fn segment(&mut self, frontend: u32, batches: u64, batch_bytes: u64) -> SegmentCommit {
        let ranks = (self.workload.frontends / ZONES).clamp(1, self.workload.partitions);
        let per_rank = u64::from(self.workload.partitions / ranks);
        let draw =
            |_| u32::try_from(self.random() % per_rank).expect("a partition") * ranks + frontend % ranks;
        let mut partitions: Vec<u32> = (0..batches).map(draw).collect();
        partitions.sort_unstable();
        let now = self.now();
        let mut start = 8;
        let mut slices = Vec::new();
        for joined in partitions.chunk_by(|a, b| a == b && !self.is_measured) {
            let count = u32::try_from(joined.len()).expect("a segment has few batches");
            let bytes = ByteRange { start, length: u64::from(count) * batch_bytes };
            start += bytes.length;
            let records = count * u32::from(RECORDS_PER_BATCH);
            slices.push(UnitSlice {
                topic: self.topic,
                partition: PartitionIndex(joined[0]),
                bytes,
                records,
                max_timestamp: now,
            });
        }
        let mut units = Vec::new();
        for slices in slices.chunks(if self.is_measured { 1 } else { limits::UNIT_PARTITIONS_MAX }) {
            let stamp = &mut self.frontends[frontend as usize].stamps[slices[0].partition.0 as usize];
            let batch = self.is_measured.then_some(*stamp);
            if self.is_measured {
                stamp.sequence = stamp.sequence.wrapping_add(RECORDS_PER_BATCH.into()) & i32::MAX;
            }
            units.push(UnitCommit { slices: slices.to_vec(), batch, ..UnitCommit::default() });
        }
        let size = batches * (batch_bytes + 64);
        self.counts.appended_bytes += batches * batch_bytes;
        self.counts.append_puts += 1;
        // One frontend of each other zone reads the segment.
        self.counts.fetch_gets += u64::from(ZONES - 1) * (1 + u64::from(size > SMALL_OBJECT_BYTES));
        SegmentCommit { segment: self.new_id(), size, units, content: None }
    }

    /// Plans the new records of each partition for the readers of each zone.
    fn fetch(&mut self) {
        let topic = TopicRef { name: "t".parse().expect("a valid name"), id: Some(self.topic) };
        for (partition, position) in (0..).zip(&mut self.positions) {
            let request = PlanFetch {
                topic: topic.clone(),
                partition: PartitionIndex(partition),
                from: FetchFrom::Offset(*position),
                max_bytes: limits::FETCH_BYTES_MAX,
                max_slices: 1_000,
                takes_inline: true,
            };
            for _ in 0..ZONES {
                *position = answer::plan_fetch(&self.state, &request).expect("a valid offset").high_watermark;
            }
        }
    }
}

/// The CPU time of this thread, in steps of 10 ms; 0 on other systems than Linux.
pub(crate) fn cpu_ms() -> u64 {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap_or_default();
    // The times in user mode and in the kernel are the 12th and 13th field after the name.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum::<u64>() * 10
}
