//! The rule of progress: during faults that never end, all activities continue, with a bounded number of elections.

use std::ops::Range;
use std::time::Duration;

use super::{Breach, Promise};
use crate::history::progress::{Activity, ProgressHistory};
use crate::scenario::progress::LEASE;

/// The log time of two leaders can differ by the delay of their messages.
const LEASE_TOLERANCE: Duration = Duration::from_millis(100);

pub(super) fn check(history: &ProgressHistory, breaches: &mut Vec<Breach>) {
    let mut add = |promise, evidence| breaches.push(Breach { promise, evidence });
    for stall in stalls(history) {
        add(Promise::Progress, stall);
    }

    let terms = new_terms(history);
    if terms > history.terms_max {
        add(Promise::Progress, format!("{terms} new terms, limit {}", history.terms_max));
    }

    for failure in &history.failures {
        add(Promise::Progress, failure.clone());
    }

    for (lease, next) in history.leases.iter().zip(history.leases.iter().skip(1)) {
        if lease.offset == next.offset && next.received + LEASE_TOLERANCE < lease.requested + LEASE {
            add(Promise::Leases, format!("a lease of {LEASE:?} ended early: {lease:?}, then {next:?}"));
        }
    }
}

/// Describes each activity that has exceeded its limit.
pub(crate) fn stalls(history: &ProgressHistory) -> impl Iterator<Item = String> {
    history.limits.iter().filter_map(|(activity, limit)| {
        let Range { start, end } = longest_gap(history, *activity)?;
        (end - start > *limit)
            .then(|| format!("no {activity:?} from {start:.1?} to {end:.1?}, limit {limit:.1?}"))
    })
}

/// Lines with the longest waits, the terms and the commands. Empty for other kinds of seeds.
pub(crate) fn timeline(history: &ProgressHistory) -> String {
    let Some(start) = history.faults_start else { return String::new() };
    let gaps = history.limits.keys().filter_map(|activity| {
        longest_gap(history, *activity).map(|gap| format!("{activity:?} {:.1?}", gap.end - gap.start))
    });
    let terms = history.terms.iter().map(|term| {
        format!("{} {} at {:.1?}", term.number, term.leader.as_deref().unwrap_or("without leader"), term.seen)
    });

    let mut lines = vec![
        String::new(),
        format!("faults from {start:.1?}, longest waits: {}", gaps.collect::<Vec<_>>().join(", ")),
        format!("terms: {}", terms.collect::<Vec<_>>().join(", ")),
    ];
    lines.extend_from_slice(&history.commands);
    lines.join("\n  ")
}

/// The longest period of the faults without a success.
fn longest_gap(history: &ProgressHistory, activity: Activity) -> Option<Range<Duration>> {
    let start = history.faults_start?;
    let end = history.observed_until.max(start);
    let successes = history.successes.get(&activity).into_iter().flatten().copied();
    let ends = successes.filter(|at| (start..end).contains(at)).chain([end]);
    let gaps = ends.scan(start, |previous, at| Some(std::mem::replace(previous, at)..at));
    gaps.max_by_key(|gap| gap.end - gap.start)
}

fn new_terms(history: &ProgressHistory) -> u64 {
    let before = history.terms.iter().rfind(|term| Some(term.seen) <= history.faults_start);
    before.zip(history.terms.last()).map_or(0, |(before, last)| last.number - before.number)
}
