//! Examples of every command of tables, and of their frame.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::LogIndex;
use carnax_metadata_state::{Command, Entry, FeatureLevel};
use carnax_rpc::{CommitTable, DropTable, MarkTable, ReportTable, TableProgress, TableSchedule};

use super::{Fixture, MINUTE, ON};
use crate::support::{Cluster, INCARNATION, START, code, create, delete, topic_id, topic_ref};
use crate::writer::{alter_settings, at};

fn rebuild(fixture: &Fixture) -> CommitTable {
    let schedule = TableSchedule {
        needs_merge: true,
        expires_from: Some(at(5)),
        not_before: Some(at(START)),
        needs_compaction: true,
    };
    CommitTable { restart: true, schedule, ..fixture.request(&[0, 0]) }
}

/// A cluster with a leased table in a rebuild, and a dropped one.
pub(crate) fn cluster() -> Cluster {
    let mut fixture =
        Fixture { cluster: Cluster::of_level(FeatureLevel::V0_3), archived: LogIndex(u64::MAX) };
    fixture.cluster.apply(create("t", topic_id(1), 2, &[ON])).unwrap();
    fixture.append(0, 10);
    fixture.export(&[10, 0]);
    fixture.commit(rebuild(&fixture)).unwrap();
    fixture.take("a").unwrap();
    fixture.cluster.apply_all(vec![create("u", topic_id(2), 1, &[ON]), delete("u")]);
    fixture.cluster
}

pub(crate) fn entry() -> Entry {
    let commit = rebuild(&Fixture::of_level(FeatureLevel::V0_5, &[ON]));
    let table = commit.table;
    let report = |progress| Command::ReportTable(ReportTable { table, worker: "a".to_owned(), progress });
    let mut commands = vec![
        Command::CommitTable(commit),
        Command::DropTable(DropTable { topic: topic_ref("t") }),
        Command::LeaseTable { table, worker: "a".to_owned(), exports: true },
        report(TableProgress::Working),
        report(TableProgress::Released),
        report(TableProgress::Failed),
        Command::MarkTable(MarkTable {
            incarnation: INCARNATION,
            table,
            swept: LogIndex(7),
            is_damaged: false,
        }),
        alter_settings(&[("table.grace.ms", Some("1000"))]),
    ];
    let config = [
        ON,
        ("table.interval.ms", "1000"),
        ("table.reads", "committed"),
        ("table.retention.ms", "1"),
        ("value.schema.validation", "full"),
    ];
    commands.extend(config.map(|entry| create("t", topic_id(1), 1, &[entry])));
    Entry { level: FeatureLevel(12), log_time: at(START), commands }
}

/// A sweep that finds its table damaged, and the cluster after it.
pub(crate) fn damaged() -> (Entry, Cluster) {
    let mut fixture = Fixture::of_level(FeatureLevel::V0_7, &[ON]);
    fixture.export(&[0, 0]);
    fixture.cluster.now += 60 * MINUTE;

    let job = fixture.job("a").unwrap();
    let swept = job.sweep.unwrap().mark;
    let command = Command::MarkTable(MarkTable {
        incarnation: job.incarnation,
        table: job.table,
        swept,
        is_damaged: true,
    });
    assert_eq!(command.level(), FeatureLevel::V0_7);
    fixture.cluster.apply(command.clone()).unwrap();

    (Entry { level: FeatureLevel::V0_7, log_time: fixture.now(), commands: vec![command] }, fixture.cluster)
}

/// Servers of version 0.5 would look for the file under another name, and those of version 0.6 would misread its time.
#[test]
fn a_metadata_file_with_a_uuid_needs_level_15_and_a_protected_one_16() {
    let mut commit = rebuild(&Fixture::new(&[ON]));
    assert_eq!(Command::CommitTable(commit.clone()).level(), FeatureLevel::V0_7);
    commit.version.file = carnax_core::id::TableFileId::from_parts(at(START), 1).into_uuid();
    assert_eq!(Command::CommitTable(commit).level(), FeatureLevel::V0_6);
}

#[test]
fn every_command_and_setting_of_tables_needs_level_12() {
    let mut cluster = Cluster::of_level(FeatureLevel(11));
    for command in entry().commands {
        assert_eq!(command.level(), FeatureLevel(12), "{command:?}");
        assert_eq!(code(cluster.apply(command)), ErrorCode::FeatureLevelTooLow);
    }
}
