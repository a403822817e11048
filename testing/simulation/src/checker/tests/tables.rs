//! Each rule for tables, broken in an otherwise valid history.

use std::time::Duration;

use crate::checker::{Promise, check};
use crate::history::History;
use crate::history::pipeline::Record;
use crate::history::tables::{Event, EventAppend, Load};
use crate::scenario::tables::EVENTS;

const LOADED: Duration = Duration::from_secs(10);

/// The broken promises after a change of two appends with one key, and of a load with their four rows.
fn broken(change: impl FnOnce(&mut History, &mut Load)) -> Vec<Promise> {
    let mut history = History::default();
    history.stored.insert("file".to_owned(), Duration::ZERO);
    let files = vec!["file".to_owned()];
    let mut load = Load { topic: EVENTS[0].topic, started: LOADED, ended: LOADED, files, ..Load::default() };
    for offset in 0..2 {
        let events =
            EVENTS.map(|log| Event { log, key: 1, value: Some(offset), offset: Some(offset) }).into();
        history.tables.appends.push(EventAppend { events, sent: Duration::ZERO, ended: Duration::ZERO });
        load.rows.extend(EVENTS.map(|log| (log.at(offset), Record { key: 1, value: offset })));
    }
    change(&mut history, &mut load);
    history.tables.loads.push(load);
    check(&history).into_iter().map(|breach| breach.promise).collect()
}

#[test]
fn wrong_rows_and_deleted_files_are_found() {
    assert_eq!(broken(|_, load| load.is_current = true), []);
    assert_eq!(broken(|_, load| load.rows.truncate(2)), []);
    assert_eq!(broken(|_, load| load.rows.push(load.rows[0])), [Promise::TableRows]);
    assert_eq!(broken(|_, load| drop(load.rows.drain(..2))), [Promise::TableRows]);
    assert_eq!(broken(|history, _| history.tables.appends.truncate(1)), [Promise::TableRows]);
    assert_eq!(broken(|_, load| (load.is_current, load.rows) = (true, vec![])), [Promise::TableCurrent]);
    let going_back = |history: &mut History, load: &mut Load| {
        history.tables.loads.push(Load { started: LOADED / 2, ended: LOADED / 2, ..load.clone() });
        load.rows.clear();
    };
    assert_eq!(broken(going_back), [Promise::TableRows]);
    assert_eq!(broken(|_, load| load.rows.truncate(3)), [Promise::TableAtomic]);
    assert_eq!(
        broken(|history, _| history.deleted = [("file".to_owned(), LOADED)].into()),
        [Promise::TableFiles]
    );
}

#[test]
fn a_compacted_table_has_the_newest_row_of_each_key_that_is_not_deleted() {
    let with_rows = |rows: &[usize]| {
        broken(|history, load| {
            history.tables.appends[1].events[0].value = None;
            (load.is_compacted, load.is_current) = (true, true);
            load.rows = rows.iter().map(|index| load.rows[*index]).collect();
        })
    };
    assert_eq!(with_rows(&[3]), []);
    assert_eq!(with_rows(&[3, 1]), [Promise::TableRows]);
    for outdated in [&[0, 3][..], &[1], &[]] {
        assert_eq!(with_rows(outdated), [Promise::TableCurrent], "{outdated:?}");
    }
}
