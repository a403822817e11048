//! Goal: cancelled jobs never run and take no room, rescheduled ones run at their new time, and no kind of job starves.
//!
//! Method: the frontend of the parent module. `CANCELLED_JOBS` sets the size of the large test.

use std::collections::{BTreeMap, BTreeSet};

use carnax_metadata_state::Command;
use carnax_rpc::MessageChange::Cancel;
use carnax_rpc::{MessageState, MessageStatus, SettleAction};

use super::{DAY, Frontend, Job, job, random};
use crate::queues::put;
use crate::queues::single::reschedule;
use crate::support::{START, snapshot_bytes};
use crate::writer::alter_settings;

const ORDERS: [&str; 3] = ["none", "partition", "key"];
const PLAIN: Job = Job { time: None, key: 1 };

impl Frontend {
    /// Receives and acknowledges until nothing is due.
    fn drain(&mut self, max: u32) -> Vec<u64> {
        let mut all = Vec::new();
        while let (offsets, _) = self.receive(max)
            && !offsets.is_empty()
        {
            self.acknowledge(self.request.lease.0, &offsets);
            all.extend(offsets);
        }
        all
    }
}

#[test]
fn cancelling_every_second_job_takes_one_bit_for_each_and_no_room() {
    let count: u64 = std::env::var("CANCELLED_JOBS").map_or(8_000, |count| count.parse().unwrap());
    for is_passed in [false, true] {
        let mut frontend = Frontend::new("none");
        frontend.workers.checks_entries = false;
        frontend.workers.apply(alter_settings(&[("queue.unfinished.max", Some("500"))])).unwrap();
        let jobs: Vec<Job> = (0..count).map(|index| job(1 + random(index, 10_000))).collect();
        jobs.chunks(1_000).for_each(|jobs| frontend.append(jobs));
        if is_passed {
            assert!(frontend.drain(1).is_empty());
        }
        let before = snapshot_bytes(&frontend.workers.writer.cluster.state).len();
        for offsets in (1..count).step_by(2).collect::<Vec<_>>().chunks(1_000) {
            frontend.workers.change(offsets, Cancel).unwrap();
        }
        let added =
            snapshot_bytes(&frontend.workers.writer.cluster.state).len().saturating_sub(before) as u64;
        assert!(added < count / 4, "{added} bytes");
        let queue = frontend.workers.describe();
        assert_eq!((queue.scheduled, queue.cancelled, queue.counts.backlog), (count / 2, count / 2, 0));
        frontend.workers.wait(10_000);
        let mut done = frontend.drain(1_000);
        done.sort_unstable();
        assert!(done.into_iter().eq((0..count).step_by(2)));
    }
}

#[test]
fn purged_jobs_are_cancelled_whether_the_queue_has_passed_them_or_not() {
    let mut frontend = Frontend::new("none");
    frontend.append(&[job(DAY), PLAIN, job(DAY)]);
    assert_eq!(frontend.drain(10), [1]);
    frontend.append(&[job(DAY); 200]);
    frontend.workers.purge();
    let mut expected = vec![MessageStatus::Cancelled; 203];
    expected[1] = MessageStatus::Finished;
    assert_eq!((frontend.workers.states(0..203), frontend.workers.accounted()), (expected, 203));
}

#[test]
#[ignore = "heavy"]
fn heavy_random_changes_agree_with_a_model() {
    for seed in 0..24_u64 {
        let mut frontend = Frontend::new(ORDERS[usize::try_from(seed % 3).unwrap()]);
        frontend.workers.checks_entries = seed < 3;
        // The times of the unfinished jobs, and the states of the others.
        let (mut due, mut ended) = (BTreeMap::<u64, i64>::new(), BTreeMap::<u64, MessageStatus>::new());
        let mut draws = seed << 32..;
        let mut below = |bound: i64| random(draws.next().unwrap(), bound);
        for _ in 0..60 {
            let (now, end) = (frontend.now(), frontend.log.len() as u64);
            let chosen: BTreeSet<u64> =
                (0..below(60)).map(|_| below(end.cast_signed() + 1).cast_unsigned()).collect();
            let chosen: Vec<u64> = chosen.into_iter().filter(|offset| *offset < end).collect();
            match below(6) {
                0 | 1 => {
                    let time = |delay| (delay < 3_000).then_some(now + delay);
                    let jobs: Vec<_> =
                        (0..=below(70)).map(|_| Job { time: time(below(5_000)), key: 1 }).collect();
                    due.extend((end..).zip(jobs.iter().map(|job| job.time.unwrap_or(now))));
                    frontend.append(&jobs);
                }
                2 => {
                    frontend.workers.change(&chosen, Cancel).unwrap();
                    let cancelled = chosen.iter().filter(|offset| due.remove(*offset).is_some());
                    ended.extend(cancelled.map(|offset| (*offset, MessageStatus::Cancelled)));
                }
                3 => {
                    let time = now + below(3_000) - 1_000;
                    frontend.workers.change(&chosen, reschedule(time, chosen.len())).unwrap();
                    due.iter_mut()
                        .filter(|(offset, _)| chosen.contains(offset))
                        .for_each(|(_, due)| *due = time);
                }
                4 => frontend.workers.wait(below(1_500)),
                _ => {
                    for offset in frontend.drain(20) {
                        assert!(
                            due.remove(&offset).is_some_and(|time| time <= now),
                            "seed {seed}: {offset} ran"
                        );
                        ended.insert(offset, MessageStatus::Done);
                    }
                    assert!(due.values().all(|time| *time > now), "seed {seed}: a job is late");
                    assert!(
                        frontend
                            .workers
                            .list("t", MessageState::Scheduled, 100)
                            .iter()
                            .map(|row| &row.0.1)
                            .eq(due.keys())
                    );
                    frontend.workers.reload();
                }
            }
            assert_eq!(frontend.workers.accounted(), frontend.log.len() as u64, "seed {seed}");
            for (offset, status) in chosen.iter().zip(frontend.workers.states(chosen.clone())) {
                assert_eq!(
                    ended.get(offset),
                    Some(&status).filter(|status| !status.is_unfinished()),
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn retention_waits_for_rescheduled_jobs_and_removed_topics_but_not_for_cancelled_jobs() {
    let after_a_month = |prepare: &dyn Fn(&mut Frontend)| {
        let mut frontend = Frontend::new("none");
        frontend.append(&[job(100 * DAY), PLAIN]);
        frontend.workers.change(&[1], Cancel).unwrap();
        frontend.workers.wait(30 * DAY);
        prepare(&mut frontend);
        frontend.retain()
    };
    assert!(!after_a_month(&|_| ()));
    assert!(after_a_month(&|frontend| drop(frontend.workers.change(&[0], Cancel))));
    assert!(!after_a_month(&|frontend| drop(
        frontend.workers.apply(Command::PutQueue(put(Some(&["dead"]), &[])))
    )));

    let mut frontend = Frontend::new("none");
    frontend.append(&[PLAIN]);
    frontend.workers.change(&[0], reschedule(START + 30 * DAY, 1)).unwrap();
    frontend.workers.wait(30 * DAY);
    assert!(!frontend.retain());
    assert_eq!(frontend.receive(1).0, [0]);
    assert!(!frontend.retain(), "it runs");
    frontend.workers.wait(8 * DAY);
    assert!(frontend.retain());
}

#[test]
fn jobs_that_postpone_themselves_starve_neither_new_nor_scheduled_ones() {
    for order in ["none", "key"] {
        let mut frontend = Frontend::new(order);
        frontend.workers.checks_entries = false;
        let mut started = BTreeSet::new();
        let mut work = |frontend: &mut Frontend, deliveries| {
            for _ in 0..deliveries {
                let [offset] = frontend.receive(1).0[..] else { panic!("no job is due") };
                started.insert(offset);
                frontend.workers.wait(20);
                let postpone = SettleAction::Postpone { delay_ms: 100 };
                frontend.workers.settle(frontend.request.lease.0, offset..offset + 1, postpone);
            }
            started.len()
        };
        frontend.append(&(0..30).map(|key| Job { time: None, key }).collect::<Vec<_>>());
        assert_eq!(work(&mut frontend, 60), 30, "{order}");
        let time = |key: u64| key.is_multiple_of(2).then_some(frontend.now() + 50);
        frontend.append(&(30..50).map(|key| Job { time: time(key), key }).collect::<Vec<_>>());
        assert_eq!(work(&mut frontend, 120), 50, "{order}");
    }
}

#[test]
fn a_backlog_does_not_starve_a_retry() {
    let mut frontend = Frontend::new("none");
    frontend.append(&[PLAIN; 50]);
    let mut delivered = Vec::new();
    for _ in 0..6 {
        let offset = frontend.receive(1).0[0];
        let action =
            if offset == 0 { SettleAction::Postpone { delay_ms: 0 } } else { SettleAction::Acknowledge };
        frontend.workers.settle(frontend.request.lease.0, offset..offset + 1, action);
        delivered.push(offset);
    }
    assert_eq!(delivered, [0, 0, 1, 0, 2, 0]);
}
