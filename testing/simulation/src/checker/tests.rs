//! Goal: the checker accepts a correct history and reports the right promise for each incorrect one.

mod kafka;
mod leases;
mod progress;
mod tables;
mod transactions;

use super::{Promise, check};
use crate::history::{
    Append, AppendOutcome, Attempt, AttemptResponse, Fetch, History, Identity, MemberCommit, Output,
    Partition, Tenure, Value,
};
use std::time::Duration;

use Promise::{Atomic, Committed, Durable, ExactlyOnce, Linearizable, Offsets, Ownership, Retries};

fn second(second: u64) -> Duration {
    Duration::from_secs(second)
}

fn acknowledged(values: &[Value], base_offset: u64, ended: u64) -> Append {
    Append {
        parts: [(0, values.to_vec())].into(),
        outcome: AppendOutcome::Acknowledged { base_offsets: [(0, base_offset)].into() },
        ended: second(ended),
        ..Append::default()
    }
}

fn fetch(partition: Partition, from: u64, started: u64, end: u64, records: &[(u64, Value)]) -> Fetch {
    Fetch {
        partition,
        from,
        started: second(started),
        ended: second(started + 1),
        high_watermark: end,
        next_offset: from + records.len() as u64,
        records: records.to_vec(),
    }
}

fn correct() -> History {
    let rejected = Append {
        parts: [(0, vec![9])].into(),
        outcome: AppendOutcome::Rejected,
        ended: second(1),
        ..Append::default()
    };
    History {
        appends: vec![acknowledged(&[1, 2], 0, 2), acknowledged(&[3], 2, 5), rejected],
        fetches: vec![fetch(0, 0, 3, 2, &[(0, 1), (1, 2)]), fetch(0, 2, 6, 3, &[(2, 3)])],
        final_records: [(0, vec![(0, 1), (1, 2), (2, 3)])].into(),
        ..History::default()
    }
}

fn broken_promises(mut history: History, change: impl FnOnce(&mut History)) -> Vec<Promise> {
    change(&mut history);
    let mut promises: Vec<_> = check(&history).into_iter().map(|breach| breach.promise).collect();
    promises.dedup();
    promises
}

#[test]
fn lost_moved_duplicate_and_stale_records_are_detected() {
    let broken = |change: fn(&mut History)| broken_promises(correct(), change);
    assert_eq!(broken(|_| ()), []);
    assert_eq!(
        broken(|history| history.final_records.get_mut(&0).unwrap().truncate(2)),
        [Durable, Committed]
    );
    assert_eq!(broken(|history| history.final_records.get_mut(&0).unwrap().push((4, 4))), [Offsets]);
    assert_eq!(broken(|history| history.final_records.get_mut(&0).unwrap().push((3, 2))), [Offsets]);
    assert_eq!(broken(|history| history.final_records.get_mut(&0).unwrap().push((3, 9))), [Committed]);
    assert_eq!(broken(|history| history.appends[0].parts.get_mut(&0).unwrap().swap(0, 1)), [Durable]);
    assert_eq!(broken(|history| history.fetches[0].records[1].1 = 7), [Committed]);
    assert_eq!(broken(|history| history.fetches[0].records[1].0 = 2), [Offsets]);
    assert_eq!(broken(|history| history.fetches[1].high_watermark = 2), [Linearizable]);
    assert_eq!(broken(|history| history.fetches[1].high_watermark = 1), [Linearizable]);
}

/// A unit for two partitions, stored at 0/1 and 1/0, and sent three times.
fn retried() -> History {
    let base_offsets = [(0, 1), (1, 0)];
    let attempt =
        |started, response| Attempt { started: second(started), ended: second(started + 1), response };
    let stored = |duplicate| AttemptResponse::Stored { duplicate, base_offsets: base_offsets.into() };
    let unit = Append {
        parts: [(0, vec![2]), (1, vec![7])].into(),
        condition: Some((1, 0)),
        identity: Some(Identity::Sequence { producer: "p".into(), epoch: 0, sequence: 1 }),
        attempts: vec![
            attempt(2, AttemptResponse::Unknown),
            attempt(3, stored(true)),
            attempt(9, stored(true)),
        ],
        outcome: AppendOutcome::Acknowledged { base_offsets: base_offsets.into() },
        ended: second(10),
    };
    let mut before = acknowledged(&[1], 0, 2);
    before.identity = Some(Identity::Sequence { producer: "p".into(), epoch: 0, sequence: 0 });
    before.attempts =
        vec![attempt(1, AttemptResponse::Stored { duplicate: false, base_offsets: [(0, 0)].into() })];
    History {
        appends: vec![before, unit],
        fetches: vec![fetch(0, 1, 3, 2, &[(1, 2)]), fetch(1, 0, 5, 1, &[(0, 7)])],
        final_records: [(0, vec![(0, 1), (1, 2)]), (1, vec![(0, 7)])].into(),
        ..History::default()
    }
}

#[test]
fn incomplete_units_and_stored_retries_are_detected() {
    let broken = |change: fn(&mut History)| broken_promises(retried(), change);
    assert_eq!(broken(|_| ()), []);
    let incomplete = |history: &mut History| {
        history.final_records.get_mut(&1).unwrap().clear();
        history.appends[1].outcome = AppendOutcome::Unknown;
        history.fetches.pop();
    };
    assert_eq!(broken(incomplete), [Atomic]);
    let partly_visible = |history: &mut History| {
        history.appends[1].outcome = AppendOutcome::Unknown;
        history.fetches[1] = fetch(1, 0, 5, 0, &[]);
    };
    assert_eq!(broken(partly_visible), [Atomic]);
    assert_eq!(broken(|history| history.appends[1].condition = Some((1, 1))), [Atomic]);
    assert_eq!(broken(|history| history.final_records.get_mut(&0).unwrap().push((2, 2))), [Retries]);
    let last_response = |response: AttemptResponse| {
        broken_promises(retried(), move |history| history.appends[1].attempts[2].response = response)
    };
    let elsewhere = AttemptResponse::Stored { duplicate: true, base_offsets: [(0, 1), (1, 1)].into() };
    let again = AttemptResponse::Stored { duplicate: false, base_offsets: [(0, 1), (1, 0)].into() };
    for wrong in [elsewhere, again, AttemptResponse::Rejected("unknown_producer".into())] {
        assert_eq!(last_response(wrong.clone()), [Retries], "{wrong:?}");
    }
    let without_offsets = AttemptResponse::Stored { duplicate: true, base_offsets: [].into() };
    for correct in [without_offsets, AttemptResponse::Unknown, AttemptResponse::Rejected("no_quorum".into())]
    {
        assert_eq!(last_response(correct.clone()), [], "{correct:?}");
    }
    let swapped = |history: &mut History| {
        for (index, sequence) in [(0, 1), (1, 0)] {
            history.appends[index].identity =
                Some(Identity::Sequence { producer: "p".into(), epoch: 0, sequence });
        }
    };
    assert_eq!(broken(swapped), [Retries]);
}

fn grouped() -> History {
    let tenure = |id, from, until| Tenure { partition: 0, id, from: second(from), until: second(until) };
    let commit = |tenure, sent| MemberCommit {
        partition: 0,
        tenure,
        sent: second(sent),
        acknowledged: second(sent + 1),
    };
    let output = |from, to| Output { partition: 5, from, to }.encode();
    History {
        tenures: vec![tenure(1, 0, 5), tenure(2, 5, 9)],
        member_commits: vec![commit(1, 1), commit(1, 4), commit(2, 6)],
        final_records: [(5, vec![(0, output(0, 3)), (1, output(3, 4))])].into(),
        final_offsets: [(5, 4)].into(),
        ..History::default()
    }
}

#[test]
fn two_owners_and_wrong_outputs_are_detected() {
    let broken = |change: fn(&mut History)| broken_promises(grouped(), change);
    assert_eq!(broken(|_| ()), []);
    assert_eq!(broken(|history| history.tenures[1].from = second(4)), [Ownership]);
    assert_eq!(broken(|history| history.member_commits[2].tenure = 1), [Ownership]);
    assert_eq!(broken(|history| history.final_records.get_mut(&5).unwrap()[1].1 = 77), [ExactlyOnce]);
    assert_eq!(broken(|history| history.final_offsets = [(5, 3)].into()), [ExactlyOnce]);
    let duplicate = |history: &mut History| {
        let log = history.final_records.get_mut(&5).unwrap();
        log.push((2, log[1].1));
    };
    assert_eq!(broken(duplicate), [ExactlyOnce]);
    let lost = |history: &mut History| {
        let log = history.final_records.get_mut(&5).unwrap();
        log[1].1 = Output { partition: 5, from: 2, to: 4 }.encode();
    };
    assert_eq!(broken(lost), [ExactlyOnce]);
}
