//! When tables need workers, and which worker gets which table.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, TableId};
use carnax_metadata_state::answer::{self, DueWork};
use carnax_metadata_state::{Command, Outcome, Reply};
use carnax_rpc::{CommitTable, JobKind, ReportTable, TableProgress, TableSchedule};

use super::{Fixture, MINUTE, ON};
use crate::support::{START, code, create, topic_id};
use crate::writer::{alter_settings, at};

impl Fixture {
    fn lease(&mut self, table: TableId, worker: &str) -> bool {
        let lease = Command::LeaseTable { table, worker: worker.to_owned(), exports: true };
        matches!(self.cluster.apply(lease).unwrap(), Reply::TableLeased(true))
    }

    pub(super) fn take(&mut self, worker: &str) -> Option<TableId> {
        let table = self.job(worker)?.table;
        assert!(self.lease(table, worker));
        Some(table)
    }

    fn report(&mut self, table: TableId, worker: &str, progress: TableProgress) -> Outcome {
        self.cluster.apply(Command::ReportTable(ReportTable { table, worker: worker.to_owned(), progress }))
    }

    #[track_caller]
    fn assert_due_after(&mut self, millis: i64) {
        self.cluster.now += millis - 1;
        assert!(!self.is_export_due());
        self.cluster.now += 1;
        assert!(self.is_export_due());
    }

    fn is_announced(&self) -> bool {
        let due = DueWork::find(&self.cluster.state, self.now(), self.archived);
        answer::due_jobs(&self.cluster.state, &due, self.now())
            .iter()
            .any(|job| job.kind == JobKind::CollectDead)
    }
}

#[test]
fn an_export_is_due_for_a_new_table_and_for_old_or_many_records() {
    let mut fixture = Fixture::new(&[ON]);
    assert!(fixture.is_export_due());
    fixture.export(&[0, 0]);
    fixture.cluster.now += 30 * MINUTE;
    fixture.append(0, 1);
    fixture.cluster.now += MINUTE;
    fixture.append(1, 1);
    fixture.assert_due_after(4 * MINUTE);

    fixture.cluster.now += MINUTE;
    fixture.export(&[1, 0]);
    let health = answer::table_health(&fixture.cluster.state, fixture.now()).remove(0);
    assert_eq!(
        (health.summary.backlog, health.summary.backlog_ms, health.overdue.as_secs()),
        (1, 360_000, 60)
    );

    let complete = fixture.request(&[1, 1]);
    fixture.append(0, 1 << 19);
    fixture.commit(complete).unwrap();
    assert!(!fixture.is_export_due(), "64 MiB have arrived since the plan");
    fixture.append(1, 1 << 19);
    assert!(fixture.is_export_due());
}

#[test]
fn merges_expiry_and_pauses_follow_the_schedule() {
    let mut fixture = Fixture::new(&[ON]);
    let none = TableSchedule::default();
    let commit = |fixture: &mut Fixture, schedule| {
        fixture.commit(CommitTable { schedule, ..fixture.request(&[]) }).unwrap()
    };
    commit(&mut fixture, TableSchedule { needs_merge: true, ..none });
    assert!(fixture.is_export_due());
    commit(&mut fixture, TableSchedule { expires_from: Some(at(START)), ..none });
    fixture.alter("table.retention.ms", Some("999")).unwrap();
    fixture.assert_due_after(1_000);
    for pause in [Some(START.to_string().as_str()), None] {
        fixture.cluster.apply(alter_settings(&[("delete.paused.at.ms", pause)])).unwrap();
        assert_eq!(fixture.is_export_due(), pause.is_none());
    }
    commit(&mut fixture, TableSchedule { not_before: Some(at(START + 20 * MINUTE)), ..none });
    fixture.append(0, 1);
    fixture.assert_due_after(20 * MINUTE - 1_000);
}

#[test]
fn workers_get_different_tables_until_a_lease_expires() {
    let mut fixture = Fixture::new(&[ON]);
    fixture.cluster.apply(create("u", topic_id(2), 1, &[ON])).unwrap();
    let first = fixture.take("a").unwrap();
    assert_eq!((fixture.take("a"), fixture.is_announced()), (Some(first), true));
    assert!(!fixture.lease(first, "b"));
    let second = fixture.take("b").unwrap();
    fixture.cluster.now += MINUTE - 1;
    assert_eq!((fixture.take("c"), fixture.is_announced()), (None, false));

    fixture.report(first, "a", TableProgress::Working).unwrap();
    fixture.cluster.now += 1;
    assert_eq!((fixture.is_announced(), fixture.take("c")), (true, Some(second)));
    assert_eq!(code(fixture.report(second, "b", TableProgress::Working)), ErrorCode::LeaseLost);
    fixture.report(second, "b", TableProgress::Released).unwrap();
    assert_eq!(fixture.take("b"), None);
}

#[test]
fn a_table_that_fails_or_stays_behind_does_not_starve_others() {
    let mut fixture = Fixture::new(&[ON]);
    let table = fixture.plan().table.id;
    for seconds in [1, 2, 4, 8, 16, 32, 64, 64] {
        fixture.take("a").unwrap();
        fixture.report(table, "a", TableProgress::Failed).unwrap();
        fixture.assert_due_after(seconds * 1_000);
    }
    assert_eq!(answer::table_health(&fixture.cluster.state, fixture.now())[0].failures, 8);
    fixture.cluster.apply(create("u", topic_id(2), 1, &[ON])).unwrap();
    let turns = [TableProgress::Failed, TableProgress::Released].repeat(3).into_iter().map(|progress| {
        fixture.cluster.now += 2 * MINUTE;
        let taken = fixture.take("a").unwrap();
        fixture.report(taken, "a", progress).unwrap();
        taken == table
    });
    assert_eq!(turns.collect::<Vec<_>>(), [true, false].repeat(3));
}

#[test]
fn sweeps_wait_for_grace_and_archive_and_end() {
    let mut fixture = Fixture::new(&[ON]);
    let first = fixture.export(&[0, 0]);
    let mark = fixture.cluster.index;
    let second = fixture.export(&[0, 0]);
    fixture.cluster.now += 60 * MINUTE - 1;
    assert_eq!(fixture.job("a"), None);
    fixture.cluster.now += 1;
    fixture.archived = LogIndex(mark - 1);
    assert_eq!(fixture.job("a"), None);
    fixture.archived = LogIndex(u64::MAX);
    for (version, before) in [(first, -15), (second, 45)] {
        let job = fixture.job("a").unwrap();
        let sweep = job.sweep.clone().unwrap();
        assert_eq!((sweep.keep, sweep.before), (vec![version], at(START + before * MINUTE)));
        fixture.end_sweep(&job).unwrap();
        fixture.cluster.now += 60 * MINUTE;
        // A repeat does not end the next sweep.
        fixture.end_sweep(&job).unwrap();
    }
    assert_eq!((fixture.job("a"), fixture.is_announced()), (None, false));
}

#[test]
fn a_longer_deadline_does_not_admit_files_that_a_sweep_may_delete() {
    let mut fixture = Fixture::new(&[ON]);
    fixture.cluster.apply(alter_settings(&[("commit.deadline.ms", Some("1000"))])).unwrap();
    let slow = fixture.request(&[0, 0]);
    fixture.cluster.now += 2_000;
    fixture.take("a").unwrap();
    fixture.cluster.apply(alter_settings(&[("commit.deadline.ms", None)])).unwrap();
    assert_eq!(code(fixture.commit(slow)), ErrorCode::StaleSegment);
}

#[test]
fn the_next_sweep_keeps_a_version_that_has_returned_to_earlier_files() {
    let mut fixture = Fixture::new(&[ON]);
    let marked = fixture.export(&[0, 0]);
    let returning = |fixture: &Fixture| CommitTable {
        restart: true,
        returns_to: Some(at(START)),
        ..fixture.request(&[0, 0])
    };
    fixture.cluster.now += 60 * MINUTE - 1;
    let returned = fixture.commit(returning(&fixture)).unwrap();

    fixture.cluster.now += 1;
    assert_eq!(code(fixture.commit(returning(&fixture))), ErrorCode::InvalidValue, "a sweep may have begun");
    assert_eq!(fixture.job("a").unwrap().sweep.unwrap().keep, [marked, returned]);
}
