//! What a queue has besides its first unfinished offsets, which are all that a mirror copies.

use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_rpc::mirror::Uncopied;

use super::{describe, schedule};
use crate::State;
use crate::queue::Queue;

pub(in crate::answer) fn uncopied(
    state: &State,
    name: &GroupName,
    queue: &Queue,
    now: Timestamp,
) -> Vec<(Uncopied, u64)> {
    let (mut finished, mut cancelled) = (0, 0);
    for (&on, position) in &queue.positions {
        let Some((_, partition)) = queue.locate(&state.topics, on) else { continue };
        let start = queue.first_unfinished(on).unwrap_or(position.next);
        let in_runs: u64 =
            queue.runs.starting_from(on, Offset::ZERO).map(|(from, run)| run.to.since(from)).sum();
        let others = in_runs
            + schedule::count(state, queue, on, now).passed
            + queue.endings.count_cancelled(on, start..position.next);
        finished += state.groups.queues.holes.records(on, start..position.next).saturating_sub(others);
        cancelled += queue.endings.count_cancelled(on, start..partition.end);
    }
    let described = describe(state, name, queue, now);
    vec![
        (Uncopied::FinishedJobs, finished),
        (Uncopied::DeadJobs, described.counts.dead + described.kept + described.dead_letters),
        (Uncopied::DelayedJobs, described.counts.delayed),
        (Uncopied::LeasedJobs, described.counts.leased),
        (Uncopied::CancelledJobs, cancelled),
        (Uncopied::RescheduledJobs, queue.moved.len()),
        (Uncopied::Pauses, queue.paused.into()),
    ]
}
