//! Goal: workers reach the rate of a queue without polling, a crash frees its slot, and a limit is reported but is no fault.
//!
//! The model in `turns` checks that no limit is exceeded.

use carnax_core::error_code::ErrorCode;
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::SettleAction::{Acknowledge, Renew};
use carnax_rpc::UnsettledReason::LeaseLost;
use carnax_rpc::{AlterTopic, DeclareQueue, PutQueue};

use super::administration::wakeup;
use super::{LEASE, Workers, leased, on, put, range, settlement};
use crate::support::{code, delete, slice, topic_id, topic_ref, trim, unit};

fn limited_by(workers: &Workers) -> Option<String> {
    workers.describe().limited_by
}

/// A receive that must get nothing and write nothing. Returns when it should ask again.
fn poll(workers: &mut Workers) -> i64 {
    let index = workers.writer.cluster.index;
    let request = workers.request(u64::MAX, 10);
    let received = workers.call(&request).unwrap();
    assert_eq!((workers.writer.cluster.index, leased(&received)), (index, vec![]));
    assert!(received.refusal.is_none() && received.read_ahead.is_empty(), "{received:?}");
    received.due_in_ms.unwrap().cast_signed()
}

#[test]
fn a_worker_that_is_late_for_each_token_reaches_the_rate_without_an_empty_wake_up() {
    for setting in ["rate.max", "partition.rate.max"] {
        for (rate, period_ms, burst) in
            [(20, 1_000, 20), (3, 1_000, 3), (1, 1_000, 1), (7, 60_000, 1), (500, 100, 5_000)]
        {
            let mut workers =
                Workers::new(1, &[(setting, &rate.to_string()), ("rate.period.ms", &period_ms.to_string())]);
            workers.checks_entries = false;
            workers.append(0, 100_000);
            let start = workers.writer.cluster.now;

            let mut delivered = 0;
            for lease in 0..60 {
                let (_, offsets, _) = workers.receive(lease, 1_000).pop().expect("a token is due");
                delivered = offsets.end.cast_signed();
                workers.settle(lease, offsets, Acknowledge);
                if delivered >= burst && lease < 59 {
                    assert_eq!(limited_by(&workers).as_deref(), Some(setting));
                    let wait = poll(&mut workers);
                    workers.wait(wait + 40);
                }
            }
            let expected = burst + (workers.writer.cluster.now - start) * rate / period_ms;
            assert!(
                (expected..=expected + 1).contains(&delivered),
                "{rate} in {period_ms} ms: {delivered} of {expected}"
            );
        }
    }
}

#[test]
fn a_worker_that_asks_once_in_a_second_reaches_a_slow_rate() {
    for rate in [50, 100, 170] {
        let mut workers = Workers::new(1, &[("rate.max", &rate.to_string()), ("rate.period.ms", "60000")]);
        workers.append(0, 1_000);
        let mut delivered = 0;
        for lease in 0..=60 {
            if let Some((_, offsets, _)) = workers.receive(lease, 100).pop() {
                delivered = offsets.end;
                workers.settle(lease, offsets, Acknowledge);
            }
            workers.wait(1_000);
        }
        assert!((rate..=rate + 4).contains(&delivered), "{delivered} of {rate}");
    }
}

#[test]
fn a_longer_period_adds_no_tokens() {
    for setting in ["rate.max", "partition.rate.max"] {
        let mut workers =
            Workers::new(1, &[(setting, "10"), ("rate.period.ms", "60000"), ("rate.burst", "10")]);
        workers.append(0, 100);
        assert_eq!(workers.receive(1, 100), [(0, 0..10, 1)]);

        workers.set("rate.period.ms", "3600000");
        assert_eq!(workers.receive(2, 100), []);
    }
}

#[test]
fn a_slot_is_free_after_a_settlement_and_at_the_end_of_a_lease() {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 10);
    workers.receive(1, 1);
    workers.set("concurrency.max", "3");
    workers.wait(1_000);
    assert_eq!(workers.receive(2, 10), [(0, 1..3, 1)], "the earlier lease counts");
    assert_eq!(limited_by(&workers).as_deref(), Some("concurrency.max"));
    assert_eq!(poll(&mut workers), LEASE - 1_000);

    workers.acknowledge_in_unit(2, range(0, 1..2)).unwrap();
    assert_eq!((&workers.woken, limited_by(&workers)), (&vec![0], None));
    assert_eq!(workers.receive(3, 10), [(0, 3..4, 1)]);

    workers.reload();
    workers.wait(LEASE - 1_001);
    assert_eq!(poll(&mut workers), 1);
    workers.wait(1);
    assert_eq!(workers.receive(4, 10).len(), 1);
}

#[test]
fn a_trim_or_retention_that_frees_a_slot_wakes_the_polls() {
    for removal in [trim("t", 0, 1), Command::Retain { partitions: vec![on(0)] }] {
        let mut workers = Workers::new(2, &[("concurrency.max", "1"), ("retention.wait.ms", "0")]);
        let config = [("retention.ms".to_owned(), Some("1000".to_owned()))].into();
        workers
            .apply(Command::AlterTopic(AlterTopic { topic: topic_ref("t"), partitions: None, config }))
            .unwrap();
        workers.append(0, 1);
        workers.receive(1, 1);
        workers.wait(LEASE / 2);
        workers.append(1, 1);
        assert_eq!(poll(&mut workers), LEASE / 2);

        workers.apply(removal.clone()).unwrap();
        assert_eq!(workers.woken, [0], "{removal:?}");
        assert_eq!(workers.receive(2, 1), [(1, 0..1, 1)]);

        workers.settle_all(vec![settlement(2, range(1, 0..1), Acknowledge)]);
        workers.apply(trim("t", 1, 1)).unwrap();
        assert!(workers.woken.is_empty(), "the queue has lost nothing");
    }
}

#[test]
fn a_lease_that_has_ended_continues_only_with_a_free_slot() {
    for repeats_receive in [false, true] {
        let mut workers = Workers::new(2, &[("concurrency.max", "1"), ("backoff.ms", "600000")]);
        workers.append(0, 1);
        workers.receive(1, 1);
        workers.wait(LEASE);
        assert_eq!(workers.settle(1, 0..1, Renew { lease_ms: None }), []);

        workers.wait(LEASE);
        workers.append(1, 1);
        assert_eq!(workers.receive(2, 1), [(1, 0..1, 1)]);
        if repeats_receive {
            assert_eq!(workers.receive(1, 1), []);
        } else {
            assert_eq!(workers.settle(1, 0..1, Renew { lease_ms: None }), [(0..1, LeaseLost)]);
            assert_eq!(workers.settle(1, 0..1, Acknowledge), [], "finished work counts");
        }
        assert_eq!(workers.counts().leased, 1);
    }
}

#[test]
fn a_wakeup_announces_jobs_only_when_a_token_is_due() {
    for setting in ["rate.max", "partition.rate.max"] {
        let mut workers =
            Workers::new(1, &[(setting, "1"), ("rate.period.ms", "10000"), ("rate.burst", "1")]);
        workers.apply(Command::PutQueueWakeup(wakeup("t"))).unwrap();
        workers.append(0, 2);
        workers.receive(1, 2);

        let announced =
            |workers: &Workers| answer::queue_announcements(&workers.writer.cluster.state, workers.now());
        workers.wait(9_999);
        assert_eq!(announced(&workers), []);
        workers.wait(1);
        assert!(announced(&workers)[0].has_scheduled, "no commit announces it");
    }
}

#[test]
fn a_limit_is_reported_only_while_it_holds_back_a_job() {
    let mut workers = Workers::new(2, &[("partition.concurrency.max", "1")]);
    workers.append(0, 1);
    workers.receive(1, 10);
    assert_eq!(limited_by(&workers), None);
    workers.append(0, 1);
    assert_eq!(limited_by(&workers).as_deref(), Some("partition.concurrency.max"));

    workers.append(1, 5);
    assert_eq!(workers.receive(2, 10), [(1, 0..1, 1)]);
    workers.set_paused(true);
    assert_eq!(limited_by(&workers), None);
}

#[test]
fn the_limit_of_one_partition_does_not_hide_that_another_has_no_workers() {
    let mut workers = Workers::new(2, &[("partition.rate.max", "1"), ("rate.period.ms", "3600000")]);
    workers.append(0, 2);
    workers.receive(1, 10);
    workers.append(1, 1);
    assert_eq!(limited_by(&workers).as_deref(), Some("partition.rate.max"));

    workers.wait(60_000);
    assert_eq!(limited_by(&workers), None);
}

#[test]
fn the_settings_need_level_16() {
    for name in [
        "rate.max",
        "rate.period.ms",
        "rate.burst",
        "concurrency.max",
        "partition.rate.max",
        "partition.concurrency.max",
    ] {
        assert_eq!(Command::PutQueue(put(None, &[(name, "1")])).level(), FeatureLevel::V0_7, "{name}");
    }
}

/// Version 0.6 refuses the unknown setting for a new queue, and ignores it for an existing one.
#[test]
fn a_declaration_creates_no_queue_with_a_limit_below_level_16() {
    let mut workers = Workers::of_level(FeatureLevel::V0_6, 1, &[]);
    let declare = |name: &str| {
        let definition = PutQueue { queue: name.parse().unwrap(), ..put(Some(&["t"]), &[("rate.max", "1")]) };
        Command::DeclareQueue(DeclareQueue { definition })
    };
    assert_eq!(code(workers.apply(declare("new"))), ErrorCode::FeatureLevelTooLow);
    workers.apply(declare("q")).unwrap();

    Workers::new(1, &[]).apply(declare("new")).unwrap();
}

#[test]
fn a_settlement_that_is_refused_for_a_deleted_topic_frees_its_slot() {
    let mut workers = Workers::new(1, &[("concurrency.max", "1")]);
    workers.writer.cluster.create("other", 3, 1);
    workers.apply(Command::PutQueue(put(Some(&["t", "other"]), &[]))).unwrap();
    workers.append(0, 1);
    assert_eq!(workers.receive(1, 1).len(), 1);
    workers.writer.commit(vec![unit(vec![slice(topic_id(3), 0, 0, 10, 1, 5)])]);
    workers.apply(delete("t")).unwrap();

    assert_eq!(workers.settle(2, 0..1, Acknowledge), [(0..1, LeaseLost)]);
    assert_eq!(workers.receive(3, 1), [], "only the holder ends its lease");
    assert_eq!(workers.settle(1, 0..1, Acknowledge), [(0..1, LeaseLost)]);
    assert_eq!(workers.receive(4, 1).len(), 1);
}
