//! Goal: the checker finds stalls, repeated elections and short leases.

use super::{broken_promises, correct, second};
use crate::checker::Promise;
use crate::history::progress::{Activity, GrantedLease, ProgressHistory, Term};

fn broken(change: impl FnOnce(&mut ProgressHistory)) -> Vec<Promise> {
    let term = |number, seen| Term { number, leader: None, seen: second(seen) };
    let lease = |at| GrantedLease { offset: 0, requested: second(at), received: second(at) };
    let mut progress = ProgressHistory {
        limits: [(Activity::Append, second(20))].into(),
        terms_max: 3,
        faults_start: Some(second(30)),
        observed_until: second(90),
        successes: [(Activity::Append, [1, 50, 70].map(second).into())].into(),
        terms: vec![term(1, 1), term(2, 3), term(5, 40)],
        leases: vec![lease(50), lease(53)],
        ..ProgressHistory::default()
    };
    change(&mut progress);
    broken_promises(correct(), |history| history.progress = progress)
}

#[test]
fn a_stall_is_found_at_the_start_in_the_middle_and_at_the_end() {
    assert_eq!(broken(|_| ()), []);
    for times in [[51, 70], [49, 70], [50, 69]] {
        let successes = [(Activity::Append, times.map(second).into())].into();
        assert_eq!(broken(|history| history.successes = successes), [Promise::Progress]);
    }
    assert_eq!(broken(|history| history.successes.clear()), [Promise::Progress]);
}

#[test]
fn too_many_terms_and_a_short_lease_are_found() {
    assert_eq!(broken(|history| history.terms[2].number = 6), [Promise::Progress]);
    assert_eq!(broken(|history| history.leases[1].received = second(52)), [Promise::Leases]);
}
