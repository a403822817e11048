//! Tables: examples for each rule, and random schedules against a model of the bucket.

mod faults;
pub(crate) mod golden;
mod jobs;
mod model;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{
    ClusterId, CommitNumber, Incarnation, LogIndex, PartitionIndex, TableFileId, TopicPartition,
};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::{self, DueTables};
use carnax_metadata_state::restore::{self, NewCluster};
use carnax_metadata_state::{Command, FeatureLevel, Outcome};
use carnax_rpc::{
    AlterTopic, CommitSegments, CommitTable, DropTable, FinishCompaction, ListTables, MarkTable,
    PlanCompaction, PlanTable, SegmentCommit, TableJob, TablePage, TablePlan, TableSchedule, TableVersion,
};

use crate::released_proposer::metadata_file_id;
use crate::support::{Cluster, code, create, delete, reason, segment, slice, topic_id, topic_ref, trim};
use crate::writer::at;

const ON: (&str, &str) = ("table.mode", "columns");
const MINUTE: i64 = 60_000;

/// A cluster with the topic `t` of two partitions.
struct Fixture {
    cluster: Cluster,
    archived: LogIndex,
}

impl Fixture {
    fn new(config: &[(&str, &str)]) -> Self {
        Self::of_level(FeatureLevel::CURRENT, config)
    }

    fn of_level(level: FeatureLevel, config: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::of_level(level);
        cluster.apply(create("t", topic_id(1), 2, config)).unwrap();
        Self { cluster, archived: LogIndex(u64::MAX) }
    }

    fn now(&self) -> Timestamp {
        at(self.cluster.now)
    }

    fn append(&mut self, partition: u32, records: u32) {
        let session = self.cluster.open_session();
        let bytes = u64::from(records) * 128;
        let slices = vec![slice(topic_id(1), partition, 0, bytes, records, self.cluster.now)];
        let id = self.cluster.segment(self.cluster.index.into());
        let segments = vec![SegmentCommit { size: bytes, ..segment(id, slices) }];
        let incarnation = self.cluster.incarnation();
        let commit = CommitSegments { incarnation, session, number: CommitNumber::FIRST, segments };
        self.cluster.apply(Command::CommitSegments(commit)).unwrap();
    }

    fn alter(&mut self, name: &str, value: Option<&str>) -> Outcome {
        let config = [(name.to_owned(), value.map(str::to_owned))].into();
        self.cluster.apply(Command::AlterTopic(AlterTopic {
            topic: topic_ref("t"),
            partitions: None,
            config,
        }))
    }

    fn grow(&mut self, partitions: u32) {
        let request = AlterTopic { topic: topic_ref("t"), partitions: Some(partitions), config: [].into() };
        self.cluster.apply(Command::AlterTopic(request)).unwrap();
    }

    fn drop_table(&mut self) -> Outcome {
        self.cluster.apply(Command::DropTable(DropTable { topic: topic_ref("t") }))
    }

    fn try_plan(&self) -> Result<TablePlan, Problem> {
        answer::plan_table(
            &self.cluster.state,
            &PlanTable { topic: topic_ref("t"), claims: false },
            self.now(),
        )
    }

    fn plan(&self) -> TablePlan {
        self.try_plan().unwrap()
    }

    /// The table commit of an export that is planned now.
    fn request(&self, offsets: &[u64]) -> CommitTable {
        let plan = self.plan();
        let offsets: Vec<Offset> = offsets.iter().copied().map(Offset).collect();
        let number = plan.table.version.map_or(1, |version| version.number + 1);
        let is_complete = plan.partitions.iter().map(|partition| &partition.stable).eq(&offsets);
        let file = TableFileId::from_parts(plan.log_time, self.cluster.index.into());
        CommitTable {
            incarnation: plan.incarnation,
            table: plan.table.id,
            version: TableVersion { number, file: metadata_file_id(file, FeatureLevel(plan.level)) },
            oldest_file: plan.log_time,
            offsets,
            restart: false,
            complete_at: is_complete.then_some(plan.log_time),
            schedule: TableSchedule::default(),
            fault: None,
            returns_to: None,
        }
    }

    fn commit(&mut self, request: CommitTable) -> Result<TableVersion, Problem> {
        let version = request.version;
        self.cluster.apply(Command::CommitTable(request)).map(|_| version)
    }

    fn export(&mut self, offsets: &[u64]) -> TableVersion {
        self.commit(self.request(offsets)).unwrap()
    }

    fn rebuild(&mut self, offsets: &[u64]) -> Result<TableVersion, Problem> {
        self.commit(CommitTable { restart: true, ..self.request(offsets) })
    }

    fn job(&self, worker: &str) -> Option<TableJob> {
        let state = &self.cluster.state;
        DueTables::find(state, self.now(), self.archived).next_job(state, worker, self.now())
    }

    fn is_export_due(&self) -> bool {
        self.job("a").is_some_and(|job| job.export.is_some())
    }

    fn end_sweep(&mut self, job: &TableJob) -> Outcome {
        let swept = job.sweep.as_ref().unwrap().mark;
        self.cluster.apply(Command::MarkTable(MarkTable {
            incarnation: job.incarnation,
            table: job.table,
            swept,
            is_damaged: false,
        }))
    }

    /// Applies retention, and returns the log start of partition 0.
    fn retain(&mut self) -> u64 {
        let partitions = answer::due_retention(&self.cluster.state, self.now(), 100);
        self.cluster.apply(Command::Retain { partitions }).unwrap();
        self.plan().partitions[0].log_start.0
    }

    fn list(&self, prefix: &str, after: Option<&str>) -> TablePage {
        let after = after.map(|name| name.parse().unwrap());
        let request = ListTables { prefix: prefix.to_owned(), after, limit: 2 };
        answer::list_tables(&self.cluster.state, &request, self.now()).unwrap()
    }

    fn restore(&mut self) {
        let new = NewCluster {
            cluster: ClusterId::from_parts(self.now(), 2),
            incarnation: Incarnation(self.cluster.incarnation().0 + 1),
            voters_wanted: 1,
            address: "new:1".to_owned(),
            disk: 9,
        };
        restore::begin(&mut self.cluster.state, &new).unwrap();
        self.cluster.index = self.cluster.state.applied().0;
    }
}

#[test]
fn a_table_starts_at_the_log_start_and_includes_added_partitions() {
    let mut fixture = Fixture::new(&[]);
    fixture.append(0, 10);
    fixture.cluster.apply(trim("t", 0, 4)).unwrap();
    assert_eq!(code(fixture.try_plan()), ErrorCode::TableNotFound);
    fixture.alter("table.mode", Some("raw")).unwrap();
    assert_eq!(fixture.plan().table.backlog, 6);

    let planned = fixture.request(&[10, 0]);
    fixture.grow(3);
    fixture.append(2, 3);
    fixture.commit(planned).unwrap();
    let offsets: Vec<_> = fixture.plan().partitions.iter().map(|it| (it.exported.0, it.stable.0)).collect();
    assert_eq!(offsets, [(10, 10), (0, 0), (0, 3)]);
    assert_eq!(fixture.plan().table.backlog, 3);
}

#[test]
fn a_table_commit_checks_version_offsets_and_age_and_can_be_repeated() {
    let mut fixture = Fixture::new(&[ON]);
    let loser = fixture.request(&[0, 0]);
    fixture.append(0, 10);
    let winner = fixture.request(&[5, 0]);
    fixture.commit(winner.clone()).unwrap();
    fixture.cluster.now += 20 * MINUTE;
    fixture.commit(winner).unwrap();

    let valid = fixture.request(&[10, 0]);
    let aged = |age: i64| CommitTable { oldest_file: at(fixture.cluster.now - age), ..valid.clone() };
    let oldest = aged(15 * MINUTE);
    let refused = [
        (loser, ErrorCode::Conflict),
        (fixture.request(&[4, 0]), ErrorCode::InvalidValue),
        (fixture.request(&[11, 0]), ErrorCode::InvalidValue),
        (fixture.request(&[]), ErrorCode::InvalidValue),
        (fixture.request(&[10, 0, 0]), ErrorCode::InvalidValue),
        (aged(15 * MINUTE + 1), ErrorCode::StaleSegment),
        (aged(-2 * MINUTE), ErrorCode::StaleSegment),
        (CommitTable { incarnation: Incarnation(2), ..valid }, ErrorCode::StaleIncarnation),
    ];
    let before = fixture.plan();
    for (request, expected) in refused {
        assert_eq!(code(fixture.commit(request.clone())), expected, "{request:?}");
        assert_eq!(fixture.plan(), before);
    }
    assert_eq!(fixture.commit(oldest).unwrap().number, 2);
}

#[test]
fn retention_and_trims_wait_for_the_export_unless_it_is_paused() {
    let mut fixture = Fixture::new(&[ON, ("retention.ms", "1000")]);
    (0..3).for_each(|_| fixture.append(0, 10));
    fixture.cluster.now += MINUTE;
    assert_eq!(fixture.retain(), 0);
    fixture.export(&[15, 0]);
    assert_eq!(fixture.retain(), 10);
    let refusal = fixture.cluster.apply(trim("t", 0, 16)).unwrap_err();
    assert_eq!((refusal.code.retryable(), refusal.facts.next_offset), (true, Some(Offset(15))));
    fixture.cluster.apply(trim("t", 0, 15)).unwrap();

    fixture.alter("table.mode", None).unwrap();
    fixture.cluster.now += 10 * MINUTE;
    assert_eq!((fixture.retain(), fixture.is_export_due()), (30, false));
    fixture.alter("table.mode", Some("columns")).unwrap();
    assert_eq!((fixture.plan().partitions[0].exported, fixture.is_export_due()), (Offset(15), true));
    fixture.cluster.apply(trim("t", 0, 30)).unwrap();
}

#[test]
fn key_compaction_waits_for_the_export_and_stays_on_until_a_drop() {
    let mut fixture = Fixture::new(&[ON, ("cleanup.policy", "compact")]);
    (0..3).for_each(|_| fixture.append(0, 10));
    let round_end = |fixture: &Fixture| {
        let plan = answer::plan_compaction(&fixture.cluster.state, &PlanCompaction::default(), fixture.now());
        plan.unwrap().round.map(|round| round.until.0)
    };
    assert_eq!(round_end(&fixture), None);
    fixture.export(&[25, 0]);
    assert_eq!(round_end(&fixture), Some(20));

    let on = TopicPartition { topic: topic_id(1), partition: PartitionIndex(0) };
    let finish = FinishCompaction {
        incarnation: Incarnation(1),
        on,
        follows: LogIndex(0),
        clean_until: Offset(20),
        tombstones_until: Offset::ZERO,
        tombstones_left: false,
    };
    fixture.cluster.apply(Command::FinishCompaction(finish)).unwrap();
    fixture.append(0, 10);
    assert_eq!((round_end(&fixture), fixture.plan().partitions[0].clean_until), (None, Offset(20)));

    fixture.cluster.now += 10 * MINUTE;
    fixture.alter("table.mode", Some("off")).unwrap();
    assert_eq!(round_end(&fixture), Some(40));
    fixture.alter("cleanup.policy", Some("delete,compact")).unwrap();
    for policy in [None, Some("delete")] {
        assert_eq!(code(fixture.alter("cleanup.policy", policy)), ErrorCode::InvalidValue);
    }
    fixture.drop_table().unwrap();
    fixture.alter("cleanup.policy", None).unwrap();
}

#[test]
fn the_compaction_lag_passes_a_stopped_export_but_keeps_its_tombstones() {
    let lag = ("max.compaction.lag.ms", "60000");
    let mut fixture = Fixture::new(&[ON, ("cleanup.policy", "compact"), lag, ("delete.retention.ms", "0")]);
    let round = |fixture: &mut Fixture, after: i64| {
        fixture.cluster.now += after;
        let plan = answer::plan_compaction(&fixture.cluster.state, &PlanCompaction::default(), fixture.now());
        plan.unwrap().round.map(|round| (round.until.0, round.tombstones_until.0))
    };
    fixture.export(&[0, 0]);
    fixture.append(0, 10);
    assert_eq!((round(&mut fixture, MINUTE / 2), fixture.is_export_due()), (None, true));
    fixture.append(0, 10);
    assert_eq!(round(&mut fixture, 15 * MINUTE), Some((10, 0)));
    let finish = FinishCompaction {
        incarnation: Incarnation(1),
        on: TopicPartition { topic: topic_id(1), partition: PartitionIndex(0) },
        follows: LogIndex(0),
        clean_until: Offset(10),
        tombstones_until: Offset::ZERO,
        tombstones_left: true,
    };
    fixture.cluster.apply(Command::FinishCompaction(finish)).unwrap();
    assert_eq!(round(&mut fixture, MINUTE), Some((20, 0)));

    fixture.alter("table.mode", Some("off")).unwrap();
    assert_eq!((round(&mut fixture, 0), fixture.is_export_due()), (Some((20, 0)), true));
    fixture.export(&[0, 0]);
    assert_eq!((round(&mut fixture, 0), fixture.is_export_due()), (Some((20, 10)), false));
}

#[test]
fn readers_keep_their_version_until_a_rebuild_has_caught_up() {
    let mut fixture = Fixture::new(&[ON]);
    fixture.append(0, 10);
    fixture.append(1, 10);
    let former = fixture.export(&[10, 10]);
    fixture.cluster.apply(trim("t", 0, 3)).unwrap();
    assert_eq!(code(fixture.rebuild(&[2, 0])), ErrorCode::Conflict);
    fixture.rebuild(&[3, 0]).unwrap();
    assert_eq!(reason(fixture.cluster.apply(trim("t", 0, 4)).unwrap_err()), Reason::ExportPending);

    fixture.rebuild(&[5, 0]).unwrap();
    fixture.restore();
    let partial = fixture.export(&[10, 9]);
    let table = fixture.plan().table;
    assert_eq!(
        (table.version, table.published, fixture.is_export_due()),
        (Some(partial), Some(former), true)
    );
    fixture.append(1, 10);
    let rebuilt = fixture.export(&[10, 10]);
    assert_eq!(fixture.plan().table.published, Some(rebuilt));
}

#[test]
fn a_table_that_is_created_again_has_another_id() {
    let mut fixture = Fixture::new(&[ON]);
    let first = fixture.request(&[0, 0]);
    fixture.drop_table().unwrap();
    fixture.alter("retention.ms", None).unwrap();
    assert_eq!(code(fixture.drop_table()), ErrorCode::TableNotFound, "a drop resets table.mode");
    fixture.alter("table.mode", Some("raw")).unwrap();
    let second = fixture.request(&[0, 0]);
    fixture.cluster.apply_all(vec![delete("t"), create("t", topic_id(2), 2, &[ON])]);
    assert_eq!(fixture.list("", None).dropped, [first.table, second.table]);
    for late in [first, second] {
        assert_eq!(code(fixture.commit(late)), ErrorCode::TableNotFound);
    }
    assert_eq!(fixture.export(&[0, 0]).number, 1);
}

#[test]
fn only_a_drop_changes_a_table_from_or_to_change_data_capture() {
    for (own, other) in [("cdc", "raw"), ("columns", "cdc")] {
        let mut fixture = Fixture::new(&[("table.mode", own)]);
        for mode in [None, Some(own), Some("off")] {
            fixture.alter("table.mode", mode).unwrap();
            assert_eq!(code(fixture.alter("table.mode", Some(other))), ErrorCode::InvalidValue);
            assert_eq!(fixture.plan().table.is_cdc, own == "cdc");
        }
        assert_eq!(fixture.alter("cleanup.policy", Some("compact")).is_ok(), own == "cdc");
        fixture.drop_table().unwrap();
        fixture.alter("table.mode", Some(other)).unwrap();
        assert_eq!(fixture.plan().table.is_cdc, other == "cdc");
    }
}

#[test]
#[ignore = "heavy"]
fn heavy_tables_are_listed_in_pages_and_limited() {
    let mut fixture = Fixture::new(&[]);
    let tables =
        (0..=limits::TABLES_MAX as u128).map(|n| create(&format!("t{n}"), topic_id(n + 2), 1, &[ON]));
    let mut outcomes = fixture.cluster.apply_all(tables.collect());
    assert_eq!(outcomes.pop().unwrap().unwrap_err().facts.limit, Some(limits::TABLES_MAX as u64));
    assert!(outcomes.iter().all(Result::is_ok));
    assert_eq!(code(fixture.alter("table.mode", Some("raw"))), ErrorCode::InvalidValue);
    for (after, names, more) in [(None, ["t998", "t9980"], true), (Some("t9987"), ["t9988", "t9989"], false)]
    {
        let page = fixture.list("t998", after);
        assert!(
            page.tables.iter().map(|table| table.topic.as_str()).eq(names) && page.more == more,
            "{page:?}"
        );
    }
}
