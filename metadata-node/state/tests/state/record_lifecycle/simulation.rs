//! The log with its object store, and a naive model of its records.

mod deletion;
mod erasure;
mod inline;
mod pages;

use std::collections::BTreeMap;

use carnax_core::id::{PartitionIndex, SegmentId, SessionId, TopicPartition};
use carnax_core::manifest_page::ManifestPage;
use carnax_core::object_key::{PageKey, SegmentKey};
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::{FlushPlan, MergePlanner};
use carnax_metadata_state::{Command, FeatureLevel, InlineMark, Reply, answer};
use carnax_rpc::{
    AlterTopic, ErasurePlan, FetchFrom, FetchPlan, JobKind, MergePlan, PagePlan, PlanMerge, PlannedSlice,
    SegmentCommit, SegmentOutcome, TakeJob, UnitOutcome, UnitSlice,
};

use super::coverage::{Coverage, Event};
use super::steps::{Append, Step};
use crate::bucket::{Bucket, GRACE, HEADER_BYTES, RECORD_BYTES, Record, Replacement};
use crate::maintenance::compaction_worker::CompactionWorker;
use crate::support::{
    Cluster, INCARNATION, create, plan, read_snapshot, segment, slice, snapshot_bytes, topic_id, topic_ref,
    trim,
};
use crate::writer::alter_settings;

/// Partitions 0 to 2 belong to the topic `t`; this one is the only partition of the compacted topic `k`.
pub(super) const COMPACTED: u32 = 3;
pub(super) const PARTITIONS: u32 = COMPACTED + 1;
/// `retention.ms` of both topics.
pub(super) const RETENTION: i64 = 400_000;
/// `delete.retention.ms` of the compacted topic.
const TOMBSTONE_RETENTION: i64 = 30_000;
const KEYS: u64 = 3;
/// This many slices are merged (`merge.slices`).
const MERGE_SLICES: usize = 12;

pub(super) struct LogSimulation {
    pub(super) cluster: Cluster,
    session: SessionId,
    commits: u64,
    pub(super) bucket: Bucket,
    /// All appended records, by partition and offset.
    pub(super) appended: Vec<Vec<Record>>,
    /// The highest offset before which each partition was trimmed.
    trimmed: Vec<u64>,
    records: u64,
    /// The manifest pages in the object store.
    pub(super) pages: BTreeMap<PageKey, ManifestPage>,
    /// Plans with their log time.
    pub(super) merges: Vec<(MergePlan, i64)>,
    planner: MergePlanner,
    pub(super) page_plans: Vec<PagePlan>,
    flushes: Vec<FlushPlan>,
    /// What the archive of the log contains after the current write.
    archiving: InlineMark,
    fetches: Vec<PlannedFetch>,
    compaction: CompactionWorker,
    erasures: Vec<erasure::StartedErasure>,
    erasure_plan: Option<ErasurePlan>,
    coverage: Coverage,
    /// Whether new records of `t` and `k` get their append time as their timestamp.
    has_append_time: [bool; 2],
}

struct PlannedFetch {
    partition: u32,
    plan: FetchPlan,
    planned_at: i64,
}

/// The topic and the index of a partition.
fn topic_of(partition: u32) -> (&'static str, u32) {
    if partition == COMPACTED { ("k", 0) } else { ("t", partition) }
}

pub(super) fn topic_partition(partition: u32) -> TopicPartition {
    let topic = topic_id(if partition == COMPACTED { 8 } else { 7 });
    TopicPartition { topic, partition: PartitionIndex(topic_of(partition).1) }
}

impl LogSimulation {
    pub(super) fn new() -> Self {
        Self::of_level(FeatureLevel::CURRENT)
    }

    pub(super) fn of_level(level: FeatureLevel) -> Self {
        let mut cluster = Cluster::with_inline();
        cluster.apply(Command::RaiseLevel { to: level }).unwrap();
        cluster.level = level;
        let settings = [
            ("merge.slices", Some("12")),
            ("page.slices", Some("2")),
            ("delete.grace.ms", Some("60000")),
            ("compact.interval.ms", Some("1000")),
            ("inline.bytes", Some("4000")),
        ];
        cluster.apply(alter_settings(&settings)).unwrap();
        cluster.apply(alter_settings(&[("topic.default.append.durability", Some("quorum"))])).unwrap();
        cluster.apply(create("t", topic_id(7), COMPACTED, &[("retention.ms", "400000")])).unwrap();
        let config = [
            ("append.durability", "quorum"),
            ("cleanup.policy", "compact,delete"),
            ("retention.ms", "400000"),
            ("delete.retention.ms", "30000"),
            ("min.compaction.lag.ms", "500"),
            ("min.cleanable.dirty.ratio", "0.0001"),
        ];
        cluster.apply(create("k", topic_id(8), 1, &config)).unwrap();
        let session = cluster.open_session();
        Self {
            archiving: answer::inline_mark(&cluster.state),
            flushes: Vec::new(),
            cluster,
            session,
            commits: 0,
            bucket: Bucket::default(),
            appended: vec![Vec::new(); PARTITIONS as usize],
            trimmed: vec![0; PARTITIONS as usize],
            records: 0,
            pages: BTreeMap::new(),
            merges: Vec::new(),
            planner: MergePlanner::default(),
            page_plans: Vec::new(),
            fetches: Vec::new(),
            compaction: CompactionWorker::default(),
            erasures: Vec::new(),
            erasure_plan: None,
            coverage: Coverage::default(),
            has_append_time: [false; 2],
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.cluster.now)
    }

    pub(super) fn step(&mut self, step: &Step) {
        match step {
            Step::Append(appends) => self.append(appends),
            Step::AppendInline(appends) => self.append_inline(appends),
            Step::PlanFlush => self.plan_flush(),
            Step::Flush => self.flush(),
            Step::Archive => self.archive(),
            Step::WriteMergedSlices { partition } => self.write_merged_slices(*partition),
            Step::PageCompactedTopic => self.page_compacted_topic(),
            Step::PageIn => self.page_in(),
            Step::RaceMerges { partition } => {
                self.append_mergeable(*partition);
                self.plan_merge();
                self.plan_merge();
                let newest = self.merges.pop();
                self.merges.splice(0..0, newest);
                self.merge(true);
            }
            Step::PlanMerge => self.plan_merge(),
            Step::PlanRound { partition } => self.plan_round(*partition),
            Step::Merge { all_parts } => self.merge(*all_parts),
            Step::PlanPage => self.plan_page(),
            Step::WritePage => self.write_page(),
            Step::PlanCompaction { slices_per_object } => {
                self.compaction.plan(&self.cluster, &self.bucket, *slices_per_object);
            }
            Step::Compact => self.compaction.compact(&mut self.cluster, &mut self.bucket),
            Step::RunCompaction => self.compaction.run_round(&mut self.cluster, &mut self.bucket, 2),
            Step::StartErasure { key } => self.start_erasure(*key),
            Step::Erase => self.erase(),
            Step::Retain => self.retain(),
            Step::ChangeTimestampType { partition } => self.change_timestamp_type(*partition),
            Step::Trim { partition, percent } => {
                let before = self.offset(*partition, *percent);
                let (topic, index) = topic_of(*partition);
                self.cluster.apply(trim(topic, index, before)).unwrap();
                let trimmed = &mut self.trimmed[*partition as usize];
                *trimmed = before.max(*trimmed);
            }
            Step::PlanFetch { partition, percent } => {
                let partition = *partition;
                let from = FetchFrom::Offset(Offset(self.offset(partition, *percent)));
                if let Ok(plan) = self.plan(partition, from) {
                    self.fetches.push(PlannedFetch { partition, plan, planned_at: self.cluster.now });
                }
            }
            Step::Fetch => self.fetch(),
            Step::DeleteDeadObjects => self.delete_dead_objects(),
            Step::Restart => {
                self.cluster.state = read_snapshot(&snapshot_bytes(&self.cluster.state)).unwrap();
                // An upgrade has set it to 0.
                self.cluster.apply(alter_settings(&[("topic.undelete.ms", None)])).unwrap();
                self.cluster.restart_without("t");
            }
            Step::Wait { millis } => self.cluster.now += millis,
        }
    }

    /// The events of this simulation.
    pub(super) fn coverage(mut self) -> Coverage {
        self.coverage.record(Event::CompactionFinished, self.compaction.rounds_finished);
        self.coverage.record(Event::CompactionRefused, self.compaction.replacements_refused);
        self.coverage.record(Event::MergedSliceCompacted, self.compaction.merged_slices);
        self.coverage
    }

    pub(super) fn count(&self, event: Event) -> usize {
        self.coverage.count(event)
    }

    fn offset(&self, partition: u32, percent: u64) -> u64 {
        self.appended[partition as usize].len() as u64 * percent / 100
    }

    fn plan(&self, partition: u32, from: FetchFrom) -> Result<FetchPlan, Problem> {
        let (topic, index) = topic_of(partition);
        let plan = self.cluster.plan(topic, index, from)?;
        for slice in &plan.slices {
            assert_eq!(self.cluster.inline_bytes(&plan, index, slice), self.bucket.inline_bytes(slice));
        }
        Ok(plan)
    }

    pub(super) fn append(&mut self, appends: &[Append]) {
        let (id, slices, object) = self.new_object(appends);
        self.commit_object(id, slices, object);
    }

    /// Creates records, which must be appended at once.
    fn new_object(&mut self, appends: &[Append]) -> (SegmentId, Vec<UnitSlice>, Vec<Option<Record>>) {
        let id = self.bucket.new_id(&self.cluster);
        let mut slices = Vec::new();
        let mut object = Vec::new();
        for Append { partition, records } in appends {
            let start = HEADER_BYTES + object.len() as u64 * RECORD_BYTES;
            let create_time = self.cluster.now - i64::from(*records);
            let on = topic_partition(*partition);
            let length = u64::from(*records) * RECORD_BYTES;
            slices.push(slice(on.topic, on.partition.0, start, length, *records, create_time));
            let has_append_time = self.has_append_time[usize::from(*partition == COMPACTED)];
            let timestamp = if has_append_time { self.cluster.now } else { create_time };
            let appended = &mut self.appended[*partition as usize];
            for _ in 0..*records {
                self.records += 1;
                let record = Record {
                    offset: appended.len() as u64,
                    key: u8::try_from(self.records % KEYS).unwrap(),
                    value: (!self.records.is_multiple_of(4)).then_some(self.records),
                    timestamp: create_time,
                };
                object.push(Some(record));
                appended.push(Record { timestamp, ..record });
            }
        }
        (id, slices, object)
    }

    fn commit_object(&mut self, id: SegmentId, slices: Vec<UnitSlice>, object: Vec<Option<Record>>) {
        let size = HEADER_BYTES + object.len() as u64 * RECORD_BYTES;
        self.bucket.objects.insert(SegmentKey::appended(INCARNATION, id), object);
        self.commits += 1;
        let segments = vec![SegmentCommit { size, ..segment(id, slices) }];
        let reply = self.cluster.commit(self.session, self.commits, segments).unwrap();
        let SegmentOutcome::Decided(outcomes) = &reply.outcomes[0] else { panic!("{reply:?}") };
        assert!(outcomes.iter().all(|outcome| matches!(outcome, UnitOutcome::Accepted { .. })));
    }

    /// Appends enough slices to a partition for a merge.
    fn append_mergeable(&mut self, partition: u32) {
        for _ in 0..MERGE_SLICES {
            self.append(&[Append { partition, records: 1 }]);
        }
    }

    fn change_timestamp_type(&mut self, partition: u32) {
        let has_append_time = &mut self.has_append_time[usize::from(partition == COMPACTED)];
        *has_append_time = !*has_append_time;
        let value = if *has_append_time { "LogAppendTime" } else { "CreateTime" };
        let config = [("message.timestamp.type".to_owned(), Some(value.to_owned()))].into();
        let request = AlterTopic { topic: topic_ref(topic_of(partition).0), partitions: None, config };
        let is_changed = self.cluster.apply(Command::AlterTopic(request)).is_ok();
        self.coverage.record(Event::TimestampTypeChanged, usize::from(is_changed));
    }

    fn plan_merge(&mut self) {
        let request = PlanMerge { after: None, lease: None, bytes_max: None };
        let plan = answer::plan_merge(&self.cluster.state, &request, self.now()).unwrap();
        if !plan.parts.is_empty() {
            self.merges.push((plan, self.cluster.now));
        }
    }

    fn plan_round(&mut self, partition: u32) {
        self.append_mergeable(partition);
        let request = TakeJob { worker: "rounds".to_owned(), kind: Some(JobKind::Merge) };
        let Ok(Reply::JobTaken(taken)) = self.cluster.apply(Command::TakeJob(request)) else {
            panic!("no job")
        };
        let request = PlanMerge { after: None, lease: taken.job.map(|job| job.lease), bytes_max: None };
        let now = self.now();
        let plan = self.planner.plan(&self.cluster.state, &request, now).unwrap();
        let is_round = plan.parts.len() > 1 && plan.parts.iter().any(|part| part.slices.len() < MERGE_SLICES);
        self.coverage.record(Event::RoundPlanned, usize::from(is_round));
        if !plan.parts.is_empty() {
            self.merges.push((plan, self.cluster.now));
        }
    }

    fn merge(&mut self, all_parts: bool) {
        if self.merges.is_empty() {
            return;
        }
        let (mut plan, planned_at) = self.merges.remove(0);
        if !all_parts {
            plan.parts.truncate(1);
        }
        let mut replacements = Vec::new();
        for part in plan.parts {
            let Some(records) = self.bucket.read_all(&part.slices, part.stamp) else {
                assert!(self.cluster.now - planned_at >= GRACE, "object deleted within the grace period");
                return;
            };
            replacements.push(Replacement { on: part.on, sources: part.slices, records });
        }
        let accepted = self.bucket.replace(&mut self.cluster, &replacements);
        let refused = accepted.iter().filter(|accepted| !**accepted).count();
        self.coverage.record(Event::MergeRefused, refused);
    }

    fn retain(&mut self) {
        let before: Vec<u64> = (0..PARTITIONS).map(|partition| self.log_start(partition)).collect();
        let partitions = answer::due_retention(&self.cluster.state, self.now(), 100);
        let due = partitions.len();
        match self.cluster.apply(Command::Retain { partitions }) {
            Ok(Reply::Retained { moved, .. }) => assert_eq!(moved, due as u64),
            other => panic!("{other:?}"),
        }
        self.coverage.record(Event::LogStartMoved, due);
        assert_eq!(answer::due_retention(&self.cluster.state, self.now(), 100), []);
        for (partition, before) in (0..PARTITIONS).zip(before) {
            let before = usize::try_from(before).unwrap();
            let after = usize::try_from(self.log_start(partition)).unwrap();
            let removed = &self.appended[partition as usize][before..after];
            assert!(removed.iter().all(|record| self.cluster.now - record.timestamp > RETENTION));
        }
    }

    fn log_start(&self, partition: u32) -> u64 {
        let (topic, index) = topic_of(partition);
        let request = plan(topic, index, FetchFrom::Earliest, 1, 1);
        answer::plan_fetch(&self.cluster.state, &request).unwrap().log_start.0
    }

    fn fetch(&mut self) {
        if self.fetches.is_empty() {
            return;
        }
        let PlannedFetch { partition, plan, planned_at } = self.fetches.remove(0);
        let is_within_grace = self.cluster.now - planned_at < GRACE;
        let Some(slices) = self.slices_of(&plan) else {
            assert!(!is_within_grace, "page deleted within the grace period");
            return;
        };
        self.coverage.record(Event::LateFetch, usize::from(!is_within_grace));
        for slice in &slices {
            let Some(records) = self.bucket.fetch(slice) else {
                assert!(!is_within_grace, "object deleted within the grace period");
                continue;
            };
            let is_live = self.live_slices(partition).iter().any(|live| live.segment == slice.segment);
            let is_dead = !is_live && self.bucket.objects.contains_key(&slice.segment);
            self.coverage.record(Event::DeadObjectRead, usize::from(is_within_grace && is_dead));
            self.check_slice(partition, slice, &records);
        }
    }

    /// The slices of a plan, including those of its manifest page; none if the page was deleted.
    fn slices_of(&self, plan: &FetchPlan) -> Option<Vec<PlannedSlice>> {
        let Some(page) = &plan.page else { return Some(plan.slices.clone()) };
        assert_eq!(plan.slices, []);
        let slices = self.pages.get(&page.key)?.slices().iter();
        Some(slices.filter(|slice| slice.end_offset > plan.start).copied().collect())
    }

    /// All slices from the log start on, from as many plans as necessary.
    fn live_slices(&self, partition: u32) -> Vec<PlannedSlice> {
        let mut slices: Vec<PlannedSlice> = Vec::new();
        let mut from = FetchFrom::Earliest;
        loop {
            let plan = self.plan(partition, from).unwrap();
            slices.extend(self.slices_of(&plan).expect("live pages exist"));
            let end = slices.last().map_or(plan.high_watermark, |slice| slice.end_offset);
            if end == plan.high_watermark {
                return slices;
            }
            from = FetchFrom::Offset(end);
        }
    }

    /// The manifest pages that the state refers to.
    fn live_pages(&self) -> Vec<PageKey> {
        let mut pages = Vec::new();
        for partition in 0..PARTITIONS {
            for slice in self.live_slices(partition) {
                let from = FetchFrom::Offset(slice.base_offset.max(Offset(self.log_start(partition))));
                pages.extend(self.plan(partition, from).unwrap().page.map(|page| page.key));
            }
        }
        pages.dedup();
        pages.sort_unstable();
        pages
    }

    /// Checks that the log contains the appended records from the log start on.
    pub(super) fn check(&self) {
        for partition in 0..PARTITIONS {
            let start = Offset(self.log_start(partition));
            assert!(start.0 >= self.trimmed[partition as usize]);
            let mut next = start;
            let mut stored = Vec::new();
            for slice in self.live_slices(partition) {
                assert!(slice.base_offset <= next && next < slice.end_offset);
                let records = self.bucket.fetch(&slice).expect("live objects exist");
                self.check_slice(partition, &slice, &records);
                stored.extend(records.into_iter().flatten().filter(|record| record.offset >= start.0));
                next = slice.end_offset;
            }
            assert_eq!(next.0, self.appended[partition as usize].len() as u64);
            self.check_erased(partition, &stored);
            if partition == COMPACTED {
                self.check_keys(start, &stored);
            }
        }
    }

    /// Checks that a slice contains the appended records; a compacted slice contains some of them, in order.
    fn check_slice(&self, partition: u32, slice: &PlannedSlice, records: &[Option<Record>]) {
        let base = usize::try_from(slice.base_offset.0).unwrap();
        let end = usize::try_from(slice.end_offset.0).unwrap();
        let appended = &self.appended[partition as usize][base..end];
        let records: Vec<Record> = records.iter().flatten().copied().collect();
        let may_be_missing = |record| {
            partition == COMPACTED || self.erasures.iter().any(|erasure| erasure.covers(partition, record))
        };
        let kept = appended.iter().filter(|record| !may_be_missing(*record) || records.contains(record));
        assert_eq!(records, kept.copied().collect::<Vec<Record>>());
    }

    /// Checks that the newest record of each key exists, unless it was trimmed or is an expired tombstone.
    fn check_keys(&self, start: Offset, stored: &[Record]) {
        let newest = |records: &[Record]| -> BTreeMap<u8, Record> {
            records.iter().map(|record| (record.key, *record)).collect()
        };
        let stored = newest(stored);
        for (key, expected) in newest(&self.appended[COMPACTED as usize]) {
            let age = self.cluster.now - expected.timestamp;
            let is_expired = expected.value.is_none() && age >= TOMBSTONE_RETENTION;
            match stored.get(&key) {
                Some(actual) => assert_eq!(*actual, expected, "key {key}"),
                None => {
                    assert!(expected.offset < start.0 || is_expired, "key {key}: {expected:?} is missing")
                }
            }
        }
    }
}
