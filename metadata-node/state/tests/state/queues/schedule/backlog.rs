//! Goal: an overdue schedule with random times blocks neither urgent jobs, nor the new jobs and retries of its own priority.
//!
//! Method: the backlog is several times `queue.unfinished.max`. Like a frontend, the test delivers only the first jobs of each
//! lease, and gives back the others.

use std::collections::BTreeMap;

use carnax_core::id::{PartitionIndex, TopicId, TopicPartition};
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, answer, invariant};
use carnax_rpc::{
    KeyHashes, LeaseId, MessageRange, MessagesReceived, ReceiveMessages, ReceiveScope, SettleAction,
    UnitExtension, UnitOutcome,
};

use super::{DAY, Job, job, marked_unit, random, time_of};
use crate::queues::{RELEASE, Workers, name, on, put, settlement};
use crate::support::topic_id;
use crate::writer::at;

const PARTITIONS: u32 = 4;
const UNFINISHED_MAX: u64 = 200;
/// The jobs that fit into a response.
const RESPONSE_JOBS: usize = 10;
const ACKNOWLEDGE: SettleAction = SettleAction::Acknowledge;
const RETRY_LATER: SettleAction = SettleAction::Release { delay_ms: 3_600_000 };

type Position = (TopicPartition, u64);

struct Backlog {
    workers: Workers,
    log: BTreeMap<Position, Job>,
    request: ReceiveMessages,
    /// Its id sorts after that of the backlog.
    urgent: TopicId,
}

impl Backlog {
    fn new(level: FeatureLevel, order: &str, jobs_per_partition: u64) -> Self {
        let mut workers = Workers::of_level(level, PARTITIONS, &[("order", order)]);
        let urgent = workers.writer.cluster.create("urgent", 3, PARTITIONS);
        workers.apply(Command::PutQueue(put(Some(&["t", "urgent"]), &[("priorities", "urgent")]))).unwrap();
        workers
            .writer
            .alter_settings(&[("queue.unfinished.max", Some(&UNFINISHED_MAX.to_string()))])
            .unwrap();
        workers.checks_entries = false;

        let mut backlog = Self { request: workers.request(0, 50), workers, log: BTreeMap::new(), urgent };
        for partition in 0..PARTITIONS {
            let scattered =
                |index| Job { key: index % 5, ..job(1 + random(index << 8 | u64::from(partition), DAY)) };
            let jobs: Vec<Job> = (0..jobs_per_partition).map(scattered).collect();
            jobs.chunks(1_024).for_each(|jobs| backlog.append(on(partition), jobs));
        }
        assert_eq!(backlog.work(ACKNOWLEDGE), []);
        backlog.workers.wait(DAY);
        backlog.workers.writer.renew_session();
        backlog
    }

    fn urgent(&self, index: u32) -> TopicPartition {
        TopicPartition { topic: self.urgent, partition: PartitionIndex(index % PARTITIONS) }
    }

    fn append(&mut self, on: TopicPartition, jobs: &[Job]) {
        let mut unit = marked_unit(jobs);
        (unit.slices[0].topic, unit.slices[0].partition) = (on.topic, on.partition);
        unit.scheduled.iter_mut().for_each(|block| block.0 = on);
        let outcome = self.workers.commit(unit, UnitExtension::default());
        let UnitOutcome::Accepted { slices, .. } = outcome else { panic!("{outcome:?}") };
        self.log.extend((slices[0].base_offset.0..).zip(jobs).map(|(offset, job)| ((on, offset), *job)));
    }

    fn attempt(&mut self) -> MessagesReceived {
        self.request.lease = LeaseId(random(self.request.lease.0, i64::MAX).cast_unsigned());
        let reply = self.workers.call(&self.request).unwrap();
        (self.request.keys, self.request.times) = Default::default();
        reply
    }

    /// Reads keys and times until a receive has jobs, or nothing to do.
    fn receive(&mut self) -> MessagesReceived {
        for _ in 0..100 {
            let reply = self.attempt();
            for unread in &reply.unread {
                let offsets = unread.block.ranges(Offset::ZERO).flat_map(|range| range.start.0..range.end.0);
                let times =
                    offsets.filter_map(|offset| time_of(offset, &self.log[&(unread.on, offset)])).collect();
                self.workers.apply(Command::RefillSchedule(unread.clone().refill(name(), times, 0))).unwrap();
            }
            let is_idle =
                reply.unread.is_empty() && reply.read_ahead.is_empty() && reply.due_in_ms != Some(0);
            if is_idle || !reply.leased.is_empty() {
                return reply;
            }
            for range in reply.read_ahead.iter().map(|ahead| ahead.range) {
                let jobs = || {
                    (range.from.0..range.to.0).map(|offset| (Offset(offset), self.log[&(range.on, offset)]))
                };
                let records = jobs().map(|(offset, job)| (offset, Some(job.key))).collect();
                self.request.keys.push(KeyHashes { range, records });
                self.request
                    .times
                    .extend(jobs().filter_map(|(offset, job)| Some((range.on, offset, at(job.time?)))));
            }
            self.request.times.sort_unstable();
        }
        panic!("the receive does not end");
    }

    /// Returns the jobs of one response. Urgent ones succeed, and the others are settled with `action`.
    fn work(&mut self, action: SettleAction) -> Vec<Position> {
        let ranges = self.receive().leased.into_iter().map(|leased| leased.messages.range);
        let mut jobs: Vec<Position> = ranges
            .flat_map(|range| (range.from.0..range.to.0).map(move |offset| (range.on, offset)))
            .collect();
        let settlements = jobs.iter().enumerate().map(|(index, &(on, offset))| {
            let action = match index {
                RESPONSE_JOBS.. => SettleAction::Return,
                _ if on.topic == self.urgent => ACKNOWLEDGE,
                _ => action,
            };
            settlement(
                self.request.lease.0,
                MessageRange { on, from: Offset(offset), to: Offset(offset + 1) },
                action,
            )
        });
        self.workers.settle_all(settlements.collect());
        self.workers.wait(5);
        jobs.truncate(RESPONSE_JOBS);
        jobs
    }

    /// Appends 40 urgent jobs, one before each receive, and counts those that come first in its response.
    fn prompt_urgent_jobs(&mut self, action: SettleAction) -> usize {
        let mut prompt = 0;
        for index in 0..40 {
            let on = self.urgent(index);
            let time = (index % 3 == 2).then_some(self.workers.writer.cluster.now + 1);
            self.append(on, &[Job { time, key: 1 }]);
            self.workers.wait(1);
            prompt += usize::from(self.work(action).first() == Some(&(on, u64::from(index / PARTITIONS))));
        }
        prompt
    }
}

#[test]
fn each_urgent_job_is_the_first_of_the_next_response() {
    for order in ["none", "partition", "key"] {
        for action in [ACKNOWLEDGE, RELEASE, RETRY_LATER] {
            for is_share_group in [false, true] {
                let mut backlog = Backlog::new(FeatureLevel::CURRENT, order, 200);
                if is_share_group {
                    let partitions = (0..PARTITIONS).flat_map(|index| [on(index), backlog.urgent(index)]);
                    backlog.request.scope = ReceiveScope::Partitions(partitions.collect());
                }
                assert_eq!(backlog.prompt_urgent_jobs(action), 40, "{order} {action:?} {is_share_group}");
                assert_eq!(invariant::check(&backlog.workers.writer.cluster.state), Vec::<String>::new());
            }
        }
    }
}

#[test]
fn urgent_jobs_do_not_wait_behind_200_000_overdue_ones() {
    for order in ["none", "key"] {
        let mut backlog = Backlog::new(FeatureLevel::CURRENT, order, 200_000 / u64::from(PARTITIONS));
        backlog.workers.writer.alter_settings(&[("queue.unfinished.max", None)]).unwrap();
        backlog.request.max_messages = 1_000;
        assert_eq!(backlog.prompt_urgent_jobs(RELEASE), 40, "{order}");
    }
}

#[test]
fn from_level_15_on_retries_leave_a_reserve_and_waiting_for_room_needs_no_command() {
    for (level, delayed) in
        [(FeatureLevel::V0_5, UNFINISHED_MAX), (FeatureLevel::V0_6, UNFINISHED_MAX * 9 / 10)]
    {
        let mut backlog = Backlog::new(level, "none", 200);
        backlog.append(on(0), &[Job { time: None, key: 1 }; 500]);
        while !backlog.work(RETRY_LATER).is_empty() {}
        assert_eq!(backlog.workers.counts().delayed, delayed);

        assert_eq!(backlog.receive().refusal.unwrap().facts.limit, Some(UNFINISHED_MAX));
        let Backlog { workers, request, .. } = &backlog;
        assert!(!answer::must_receive(&workers.writer.cluster.state, request, workers.now()).unwrap());
    }
}

#[test]
fn from_level_15_on_new_jobs_and_retries_do_not_wait_for_the_whole_schedule() {
    for level in [FeatureLevel::V0_5, FeatureLevel::V0_6] {
        let mut backlog = Backlog::new(level, "none", 1_000);
        let failed = backlog.work(RELEASE)[0];
        let mut delivered: Vec<_> = (0..30).flat_map(|_| backlog.work(ACKNOWLEDGE)).collect();
        backlog.append(on(0), &[Job { time: None, key: 1 }]);
        delivered.extend((0..60).flat_map(|_| backlog.work(ACKNOWLEDGE)));

        let are_served = delivered.contains(&failed) && delivered.contains(&(on(0), 1_000));
        assert_eq!(are_served, level == FeatureLevel::V0_6);
    }
}

#[test]
fn endless_retries_do_not_stop_the_schedule() {
    let mut backlog = Backlog::new(FeatureLevel::CURRENT, "none", 0);
    backlog.append(on(1), &[Job { time: None, key: 1 }; 150]);
    let postpone = SettleAction::Postpone { delay_ms: 0 };
    (0..10).for_each(|_| drop(backlog.work(postpone)));

    backlog.append(on(0), &[job(DAY + 100)]);
    assert!((0..50).any(|_| backlog.work(postpone).contains(&(on(0), 0))));
}

#[test]
fn the_times_of_urgent_jobs_are_read_before_older_ones() {
    // Without an order, overdue blocks need no times.
    let mut backlog = Backlog::new(FeatureLevel::CURRENT, "key", 200);
    let jobs: Vec<Job> = (1..=40).map(|delay| job(DAY + delay)).collect();
    backlog.append(backlog.urgent(0), &jobs);
    backlog.workers.wait(40);
    backlog.request.max_messages = 200;

    let topics: Vec<_> = backlog.attempt().unread.iter().map(|unread| unread.on.topic).collect();
    assert_eq!(topics[..2], [backlog.urgent, topic_id(1)]);
}
