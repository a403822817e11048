//! Goal: the flood of one partition delays no other, whether its jobs are new, scheduled, failing or have one key.
//!
//! Method: the test has the records of all partitions, and reads their keys and times as a frontend does.

mod model;

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, answer, invariant};
use carnax_rpc::{
    KeyHashes, MessagesReceived, ReceiveMessages, ReceiveScope, SettleAction, UnitExtension, UnitOutcome,
};

use super::administration::wakeup;
use super::schedule::{Job, marked_unit, time_of};
use super::single::reschedule;
use super::{RELEASE, Workers, leased, name, on, range, settlement};
use crate::writer::at;

const RETRY_LATER: SettleAction = SettleAction::Release { delay_ms: 3_600_000 };
const NEW: Job = Job { time: None, key: 0 };

/// A partition and an offset.
type Place = (u32, u64);

struct Tenants {
    workers: Workers,
    log: BTreeMap<Place, Job>,
    /// That of the last receive.
    lease: u64,
    /// The partitions in which it has read delivery times.
    refilled: BTreeSet<u32>,
}

impl Tenants {
    fn new(level: FeatureLevel, partitions: u32, config: &[(&str, &str)], unfinished_max: u64) -> Self {
        let mut workers = Workers::of_level(level, partitions, config);
        workers
            .writer
            .alter_settings(&[("queue.unfinished.max", Some(&unfinished_max.to_string()))])
            .unwrap();
        workers.checks_entries = false;
        Self { workers, log: BTreeMap::new(), lease: 0, refilled: BTreeSet::new() }
    }

    fn now(&self) -> i64 {
        self.workers.writer.cluster.now
    }

    /// Returns the offset of the first job.
    fn append(&mut self, partition: u32, jobs: &[Job]) -> u64 {
        let first = self.log.range((partition, 0)..(partition + 1, 0)).count() as u64;
        for jobs in jobs.chunks(1_000) {
            let mut unit = marked_unit(jobs);
            unit.slices[0].partition = on(partition).partition;
            unit.scheduled.iter_mut().for_each(|block| block.0 = on(partition));
            let outcome = self.workers.commit(unit, UnitExtension::default());
            assert!(matches!(outcome, UnitOutcome::Accepted { .. }), "{outcome:?}");
        }
        self.log.extend((first..).zip(jobs).map(|(offset, job)| ((partition, offset), *job)));
        first
    }

    /// Reads keys and times until a receive has jobs, or nothing to do.
    fn receive(&mut self, max: u32, listed: Option<&[u32]>) -> (Vec<Place>, MessagesReceived) {
        self.lease += 1;
        self.refilled.clear();
        let mut request = self.workers.request(self.lease, max);
        if let Some(listed) = listed {
            request.scope = ReceiveScope::Partitions(listed.iter().copied().map(on).collect());
        }
        for _ in 0..200 {
            let reply = self.workers.call(&request).unwrap();
            self.refill(&reply);

            let is_idle =
                reply.unread.is_empty() && reply.read_ahead.is_empty() && reply.due_in_ms != Some(0);
            if is_idle || !reply.leased.is_empty() {
                let ranges = leased(&reply).into_iter();
                let places =
                    ranges.flat_map(|(partition, offsets, _)| offsets.map(move |offset| (partition, offset)));
                return (places.collect(), reply);
            }
            self.read_keys(&reply, &mut request);
        }
        panic!("the receive does not end");
    }

    fn refill(&mut self, reply: &MessagesReceived) {
        for unread in &reply.unread {
            self.refilled.insert(unread.on.partition.0);
            let offsets = unread.block.ranges(Offset::ZERO).flat_map(|range| range.start.0..range.end.0);
            let times =
                offsets.filter_map(|offset| time_of(offset, &self.log[&(unread.on.partition.0, offset)]));
            let refill = unread.clone().refill(name(), times.collect(), 0);
            self.workers.apply(Command::RefillSchedule(refill)).unwrap();
        }
    }

    fn read_keys(&self, reply: &MessagesReceived, request: &mut ReceiveMessages) {
        request.keys.clear();
        request.times.clear();
        for range in reply.read_ahead.iter().map(|ahead| ahead.range) {
            let mut records = Vec::new();
            for offset in range.from.0..range.to.0 {
                let job = self.log[&(range.on.partition.0, offset)];
                records.push((Offset(offset), Some(job.key)));
                request.times.extend(job.time.map(|time| (range.on, Offset(offset), at(time))));
            }
            request.keys.push(KeyHashes { range, records });
        }
        request.times.sort_unstable();
    }

    /// Receives jobs, and settles them all in one way.
    fn work(&mut self, max: u32, action: SettleAction) -> Vec<Place> {
        let (places, reply) = self.receive(max, None);
        let ranges = leased(&reply).into_iter().map(|(partition, offsets, _)| range(partition, offsets));
        self.workers.settle_all(ranges.map(|range| settlement(self.lease, range, action)).collect());
        self.workers.wait(1);
        places
    }

    fn check_invariants(&self) {
        assert_eq!(invariant::check(&self.workers.writer.cluster.state), Vec::<String>::new());
    }
}

fn with_different_keys(count: u64, time: Option<i64>) -> Vec<Job> {
    (0..count).map(|key| Job { time, key }).collect()
}

#[test]
fn a_quiet_tenant_waits_for_at_most_one_receive_of_a_flood() {
    for order in ["none", "partition", "key"] {
        for (is_scheduled, action) in [
            (false, SettleAction::Acknowledge),
            (true, SettleAction::Acknowledge),
            (false, RELEASE),
            (true, RELEASE),
        ] {
            let config = [("order", order), ("deliveries.max", "1000")];
            let mut tenants = Tenants::new(FeatureLevel::CURRENT, 4, &config, 1_000);
            let time = is_scheduled.then_some(tenants.now() + 5);
            tenants.append(0, &with_different_keys(3_000, time));
            tenants.workers.wait(10);

            for round in 0..12 {
                // With `order=partition`, scheduled jobs wait for the retries that an earlier receive has left.
                let least = if order == "partition" && is_scheduled { 1 } else { 10 };
                assert!(tenants.work(10, action).len() >= least, "{order}, {is_scheduled}, {action:?}");
                let partition = 1 + round % 3;
                let time = (round % 2 == 0).then_some(tenants.now());
                let place = (partition, tenants.append(partition, &[Job { time, key: 1 }]));
                let is_served = (0..2).any(|_| tenants.work(10, SettleAction::Acknowledge).contains(&place));
                assert!(is_served, "{order}, {is_scheduled}, {action:?}: {place:?}");
            }
            tenants.check_invariants();
        }
    }
}

#[test]
fn from_level_16_on_the_retries_of_one_tenant_leave_half_of_the_limit() {
    for (level, taken, left) in [(FeatureLevel::V0_6, 2_000, 0), (FeatureLevel::V0_7, 1_000, 500)] {
        let mut tenants = Tenants::new(level, 256, &[], 2_000);
        tenants.append(0, &[NEW; 3_000]);
        while !tenants.work(300, RETRY_LATER).is_empty() {}
        assert_eq!(tenants.workers.counts().delayed, taken);
        assert_eq!(tenants.workers.describe().limited_by.as_deref(), Some("queue.unfinished.max"));
        assert_eq!(
            tenants.receive(1, None).1.refusal.is_some(),
            left == 0,
            "a fault only if the queue is full"
        );

        tenants.append(255, &[NEW; 1_000]);
        assert_eq!(tenants.receive(1_000, None).0.len(), left);
    }
}

#[test]
fn from_level_16_on_a_redrive_stays_within_the_share_of_its_partition() {
    for (level, accepted) in [(FeatureLevel::V0_6, 10), (FeatureLevel::V0_7, 5)] {
        let mut tenants = Tenants::new(level, 16, &[], 1_000);
        tenants.append(0, &[NEW; 1_000]);
        while !tenants.work(100, SettleAction::Reject).is_empty() {}

        let redrives = (0..10).map(|part| tenants.workers.redrive(range(0, part * 100..part * 100 + 100)));
        assert_eq!(redrives.filter(Result::is_ok).count(), accepted);
    }
}

#[test]
fn from_level_16_on_the_rescheduled_jobs_of_one_tenant_leave_room_for_the_others() {
    for (level, taken, left) in [(FeatureLevel::V0_6, 1_000, 0), (FeatureLevel::V0_7, 910, 6)] {
        let mut tenants = Tenants::new(level, 16, &[], 1_000);
        tenants.append(0, &with_different_keys(1_000, Some(tenants.now() + 86_400_000)));
        tenants.receive(1, None);
        tenants.workers.change(&Vec::from_iter(0..1_000), reschedule(tenants.now(), 1_000)).unwrap();

        let mut failed = Vec::new();
        while let places @ [_, ..] = tenants.work(100, RETRY_LATER).as_slice() {
            failed.extend_from_slice(places);
        }
        assert_eq!(failed.len(), taken);
        tenants.append(1, &[NEW; 10]);
        assert_eq!(tenants.work(10, SettleAction::Acknowledge).len(), left);
        assert!(tenants.workers.describe().limited_by.is_some());

        tenants.workers.wait(3_600_000);
        let mut finished = 0;
        while let places @ [_, ..] = tenants.work(100, SettleAction::Acknowledge).as_slice() {
            finished += places.len();
        }
        assert_eq!(finished + left, 1_010);
        tenants.check_invariants();
    }
}

#[test]
fn from_level_16_on_a_tenant_may_reschedule_four_fifths_of_the_limit() {
    for (level, accepted) in [(FeatureLevel::V0_6, 81), (FeatureLevel::V0_7, 80)] {
        let mut tenants = Tenants::new(level, 2, &[], 100_000);
        tenants.append(0, &vec![NEW; 81_000]);
        let tomorrow = reschedule(tenants.now() + 86_400_000, 1_000);

        let parts = (0..81).map(|part| Vec::from_iter(part * 1_000..(part + 1) * 1_000));
        let changes = parts.map(|offsets| tenants.workers.change(&offsets, tomorrow.clone()));
        assert_eq!(changes.filter(Result::is_ok).count(), accepted);
    }
}

#[test]
fn from_level_16_on_the_dead_jobs_of_one_tenant_displace_only_its_own() {
    for (level, is_kept) in [(FeatureLevel::V0_6, false), (FeatureLevel::V0_7, true)] {
        let mut tenants = Tenants::new(level, 2, &[], 100_000);
        tenants.append(1, &[NEW; 3]);
        tenants.work(3, SettleAction::Reject);
        tenants.append(0, &vec![NEW; 102_000]);
        while !tenants.work(1_000, SettleAction::Reject).is_empty() {}

        assert_eq!(tenants.workers.describe().kept, 100_000);
        tenants.check_invariants();
        tenants.workers.redrive(range(1, 0..3)).unwrap();
        assert_eq!(tenants.receive(10, None).0.len() == 3, is_kept);
    }
}

#[test]
fn a_wakeup_follows_a_worker_that_has_read_only_blocked_keys() {
    let mut tenants = Tenants::new(FeatureLevel::CURRENT, 1, &[("order", "key")], 100_000);
    tenants.workers.apply(Command::PutQueueWakeup(wakeup("t"))).unwrap();
    tenants.append(0, &[NEW; 5_000]);
    let mut request = tenants.workers.request(1, 1);
    let mut attempt = |tenants: &mut Tenants| {
        request.lease.0 += 1;
        let reply = tenants.workers.call(&request).unwrap();
        tenants.read_keys(&reply, &mut request);
        answer::queue_announcements(&tenants.workers.writer.cluster.state, tenants.workers.now())[0].progress
    };

    attempt(&mut tenants);
    attempt(&mut tenants);
    attempt(&mut tenants);
    assert_eq!(tenants.workers.counts().leased, 1);
    assert_ne!(attempt(&mut tenants), attempt(&mut tenants));
}

#[test]
fn no_number_of_floods_takes_the_part_of_the_last_tenant() {
    let mut tenants = Tenants::new(FeatureLevel::CURRENT, 20, &[], 2_000);
    for partition in 0..19 {
        tenants.append(partition, &[NEW; 2_000]);
        while !tenants.work(1_000, RETRY_LATER).is_empty() {}
    }
    tenants.append(19, &[NEW; 10]);
    assert_eq!(tenants.receive(1_000, None).0.len(), 10);
    tenants.check_invariants();
}

#[test]
fn a_busy_key_does_not_stop_the_reading_of_other_keys() {
    let mut tenants = Tenants::new(FeatureLevel::CURRENT, 1, &[("order", "key")], 100_000);
    let jobs = (0..5_000).map(|index| Job { time: None, key: if index % 2 == 0 { 0 } else { index } });
    tenants.append(0, &jobs.collect::<Vec<_>>());

    let delivered = (0..30).flat_map(|_| tenants.work(100, SettleAction::Acknowledge));
    assert_eq!(delivered.filter(|(_, offset)| offset % 2 == 1).count(), 2_500);
}

#[test]
fn keys_are_read_only_shortly_before_their_turns() {
    let mut tenants = Tenants::new(FeatureLevel::CURRENT, 40, &[("order", "key")], 100_000);
    for partition in 0..40 {
        tenants.append(partition, &with_different_keys(1_000, None));
    }

    let served: Vec<u32> = (0..80).map(|_| tenants.work(10, SettleAction::Acknowledge)[0].0).collect();
    assert_eq!(served, Vec::from_iter((0..40).chain(0..40)));
    let read: u64 = tenants.workers.describe().partitions.iter().map(|partition| partition.next.0).sum();
    assert!(read < 5_000, "{read} keys");
}
