//! Goal: a queue with `order=key` never has an unfinished job from before its topic got more partitions.

use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_rpc::SettleAction::{Acknowledge, Reject, Release};
use carnax_rpc::{AlterTopic, KeyHashes, PutQueue, QueueReset, QueueStart, ReceiveMessages};

use super::administration::reset;
use super::single::reschedule;
use super::{WITH_DEAD_LETTERS, Workers, put, range, settlement};
use crate::support::{reason, topic_ref, trim};

const BY_KEY: (&str, &str) = ("order", "key");

type Step = fn(&mut Workers);

fn grow(workers: &mut Workers) -> Result<(), Reason> {
    let request = AlterTopic { topic: topic_ref("t"), partitions: Some(2), config: [].into() };
    workers.apply(Command::AlterTopic(request)).map(drop).map_err(reason)
}

/// Leases the job at offset 0.
fn lease(workers: &mut Workers) {
    let job = range(0, 0..1);
    let keys = vec![KeyHashes { range: job, records: vec![(job.from, Some(7))] }];
    workers.call(&ReceiveMessages { keys, ..workers.request(1, 1) }).unwrap();
}

fn acknowledge(workers: &mut Workers) {
    lease(workers);
    assert_eq!(workers.settle(1, 0..1, Acknowledge), []);
}

#[test]
fn a_job_in_any_state_prevents_more_partitions_until_a_purge() {
    let states: [Step; 5] = [
        |_| (),
        |workers| drop(workers.change(&[0], reschedule(workers.writer.cluster.now + 3_600_000, 1))),
        |workers| {
            lease(workers);
            workers.settle(1, 0..1, Release { delay_ms: 60_000 });
        },
        |workers| {
            lease(workers);
            workers.settle(1, 0..1, Reject);
        },
        |workers| drop(workers.apply(Command::PutQueue(put(Some(&["dead"]), &[])))),
    ];

    for (index, enter) in states.into_iter().enumerate() {
        let mut workers = Workers::new(1, &[BY_KEY]);
        workers.append(0, 1);
        enter(&mut workers);
        assert_eq!(grow(&mut workers), Err(Reason::OrderedJobs), "state {index}");

        workers.purge();
        assert_eq!(grow(&mut workers), Ok(()), "state {index}");
    }
}

#[test]
fn a_topic_grows_once_its_jobs_are_committed_and_finished() {
    let mut workers = Workers::new(1, &[BY_KEY]);
    workers.append_open(0, 1);
    assert_eq!(grow(&mut workers), Err(Reason::OrderedJobs));

    workers.end_transaction(true);
    lease(&mut workers);
    assert_eq!(grow(&mut workers), Err(Reason::OrderedJobs));

    workers.settle(1, 0..1, Acknowledge);
    assert_eq!(grow(&mut workers), Ok(()));
}

#[test]
fn a_dead_letter_prevents_more_partitions_until_it_is_discarded() {
    let mut workers = Workers::new(1, &[WITH_DEAD_LETTERS]);
    workers.add_letter(2);
    workers.set(BY_KEY.0, BY_KEY.1);
    assert_eq!(grow(&mut workers), Err(Reason::OrderedJobs));

    workers.end_letter(0, Acknowledge);
    assert_eq!(grow(&mut workers), Ok(()));
}

#[test]
fn other_orders_and_level_16_allow_more_partitions() {
    for (level, order) in
        [(FeatureLevel::CURRENT, "none"), (FeatureLevel::CURRENT, "partition"), (FeatureLevel::V0_7, "key")]
    {
        let mut workers = Workers::of_level(level, 1, &[("order", order)]);
        workers.append(0, 1);
        assert_eq!(grow(&mut workers), Ok(()), "{order}");
    }
}

#[test]
fn an_order_by_key_cannot_start_with_jobs_from_before_a_growth() {
    let other = |start| {
        let queue = "other".parse().unwrap();
        Command::PutQueue(PutQueue { queue, start: Some(start), ..put(Some(&["t"]), &[BY_KEY]) })
    };
    let reorder = || Command::PutQueue(put(None, &[BY_KEY]));
    let replay = || reset(QueueReset::All(QueueStart::Earliest));

    let mut workers = Workers::new(1, &[]);
    workers.append(0, 1);
    grow(&mut workers).unwrap();
    workers.append(1, 1);
    workers.reload();

    for command in [other(QueueStart::Earliest), reorder()] {
        assert_eq!(reason(workers.apply(command).unwrap_err()), Reason::KeysMoved);
    }
    workers.apply(other(QueueStart::Latest)).unwrap();

    for (partition, offsets, _) in workers.receive(1, 10) {
        workers.settle_all(vec![settlement(1, range(partition, offsets), Acknowledge)]);
    }
    workers.apply(reorder()).unwrap();
    assert_eq!(reason(workers.apply(replay()).unwrap_err()), Reason::KeysMoved);

    workers.apply(trim("t", 0, 1)).unwrap();
    workers.apply(replay()).unwrap();
}

#[test]
fn jobs_after_a_growth_leave_the_queue_changeable() {
    let mut workers = Workers::new(1, &[BY_KEY]);
    workers.append(0, 1);
    acknowledge(&mut workers);
    grow(&mut workers).unwrap();

    workers.append(0, 1);
    workers.set("lease.ms", "5000");
    assert_eq!(workers.counts().backlog, 1);
}

#[test]
fn an_order_by_key_cannot_start_with_a_dead_job_from_before_a_growth() {
    for has_letter in [false, true] {
        let mut workers = Workers::new(1, if has_letter { &[WITH_DEAD_LETTERS] } else { &[] });
        if has_letter {
            workers.add_letter(2);
        } else {
            workers.append(0, 1);
            workers.receive(1, 1);
            workers.settle(1, 0..1, Reject);
        }
        grow(&mut workers).unwrap();

        let reorder = Command::PutQueue(put(None, &[BY_KEY]));
        assert_eq!(reason(workers.apply(reorder).unwrap_err()), Reason::KeysMoved);
    }
}
