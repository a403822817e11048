//! Golden files of messages about tables. Those that are commands are in the golden entries of the state machine.

use carnax_core::id::{Incarnation, LogIndex, TableFileId, TableId};
use carnax_core::metadata::*;
use carnax_core::offset::Offset;
use carnax_core::topic::{TableMode, TopicName};

use crate::messages::{check, time, topic};

#[test]
fn table_calls_match_their_golden_files() {
    let name: TopicName = "flights".parse().unwrap();
    let id = TableId::from_bytes([1; 16]);
    let version = TableVersion { number: 2, file: TableFileId::from_bytes([3; 16]) };
    let summary = |mode| TableSummary {
        id,
        topic: name.clone(),
        mode,
        version: Some(version),
        published: None,
        backlog: 4,
        backlog_ms: 5,
    };
    let reference = TopicRef { name: name.clone(), id: Some(topic()) };
    check("PlanTable", &PlanTable { topic: reference.clone() });
    let plan = TablePlan {
        table: summary(TableMode::Columns),
        topic: TopicDescription {
            topic_id: topic(),
            name: name.clone(),
            partition_count: 1,
            config: [].into(),
            created: time(6),
            offsets: Vec::new(),
            newly_created: false,
        },
        partitions: vec![TablePartition {
            log_start: Offset(1),
            exported: Offset(3),
            stable: Offset(7),
            clean_until: Offset(2),
        }],
        incarnation: Incarnation(1),
        log_time: time(8),
        grace_ms: 9,
        commit_deadline_ms: 10,
        schedule: TableSchedule::default(),
    };
    check("TablePlan", &plan);
    check("TableChanged", &TableChanged {});
    check("ListTables", &ListTables { prefix: "f".to_owned(), after: Some(name.clone()), limit: 11 });
    let tables = vec![summary(TableMode::Off), summary(TableMode::Raw)];
    check("TablePage", &TablePage { tables, more: false, dropped: vec![id] });
    check("TakeTable", &TakeTable { worker: "a".to_owned() });
    let sweep = Some(TableSweep { mark: LogIndex(12), before: time(13), keep: vec![version] });
    let job = TableJob {
        table: id,
        incarnation: Incarnation(1),
        expires_in_ms: 14,
        export: Some(reference),
        sweep,
    };
    check("TableTaken", &TableTaken { job: Some(job), ask_again_ms: 0 });
}
