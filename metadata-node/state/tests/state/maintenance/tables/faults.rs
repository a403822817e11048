//! Goal: the leader knows each table that is not complete, and since when.

use carnax_core::id::LogIndex;
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer::{self, DueWork, Work};
use carnax_rpc::{CommitTable, TableFault};

use super::{Fixture, MINUTE, ON};

fn commit(fixture: &mut Fixture, fault: Option<TableFault>) -> Timestamp {
    fixture.cluster.now += MINUTE;
    fixture.commit(CommitTable { fault, ..fixture.request(&[0, 0]) }).unwrap();
    assert_eq!(fixture.plan().table.fault, fault);
    fixture.cluster.state.log_time()
}

fn concern(fixture: &Fixture) -> Option<(Work, Timestamp)> {
    let state = &fixture.cluster.state;
    let due = DueWork::find(state, state.log_time(), fixture.archived);
    let mut pending =
        answer::pending_work(state, &mut answer::Agenda::default(), &due, state.log_time(), LogIndex(0))
            .into_iter();
    let found = pending.find(|item| item.work == Work::StoppedTable)?;
    Some((found.work, found.since?))
}

#[test]
fn only_a_stop_is_a_concern_and_it_keeps_its_time_until_a_commit_changes_it() {
    let mut fixture = Fixture::new(&[ON]);
    let since = commit(&mut fixture, Some(TableFault::Stopped));
    commit(&mut fixture, Some(TableFault::Stopped));
    assert_eq!(concern(&fixture), Some((Work::StoppedTable, since)));

    fixture.alter("table.mode", Some("off")).unwrap();
    assert_eq!(concern(&fixture), None);
    fixture.alter("table.mode", Some("columns")).unwrap();
    for fault in [Some(TableFault::Uncertain), Some(TableFault::Skipped), None] {
        commit(&mut fixture, fault);
        assert_eq!(concern(&fixture), None);
    }
}
