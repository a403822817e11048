//! Goal: a rolling deployment repeats and loses no job, whether it replaces or declares its queue.

use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, due};
use carnax_rpc::MessageChange::{Cancel, Discard};
use carnax_rpc::MessageStatus::{
    Cancelled, Dead, Discarded, Done, Finished, Interrupted, Leased, Scheduled, Waiting,
};
use carnax_rpc::{
    DeclareQueue, PutQueue, QueueReset, QueueStart, REMOVED_TOPIC_PERIOD, SettleAction, UnsettledReason,
};

use super::administration::reset;
use super::single::reschedule;
use super::{Workers, on, put};
use crate::support::{START, delete, topic_id, trim, undelete};

fn replace(workers: &mut Workers, topics: &[&str], start: QueueStart) {
    workers.apply(Command::PutQueue(PutQueue { start: Some(start), ..put(Some(topics), &[]) })).unwrap();
    workers.reload();
}

/// A queue that has just lost `t`, with messages that are done, dead, leased, cancelled, rescheduled and new.
fn without_topic() -> Workers {
    let mut workers = Workers::new(1, &[]);
    workers.append(0, 6);
    workers.receive(1, 3);
    workers.settle(1, 0..1, SettleAction::Acknowledge);
    workers.settle(1, 1..2, SettleAction::Reject);
    workers.change(&[3], Cancel).unwrap();
    workers.change(&[4], reschedule(START + 1_000_000, 1)).unwrap();
    replace(&mut workers, &["dead"], QueueStart::Earliest);
    workers
}

#[test]
fn a_topic_that_returns_keeps_its_progress() {
    for start in [QueueStart::Earliest, QueueStart::Latest] {
        let mut workers = without_topic();
        assert_eq!(
            (workers.receive(2, 10), workers.counts().backlog, workers.describe().kept),
            (vec![], 0, 0)
        );
        assert_eq!(workers.settle(1, 2..3, SettleAction::Acknowledge), []);
        workers.append(0, 1);
        workers.apply(trim("t", 0, 1)).unwrap();
        workers.apply(delete("t")).unwrap();
        workers.apply(undelete("t", topic_id(1), "t")).unwrap();
        replace(&mut workers, &["dead", "t"], start);
        assert_eq!(workers.states(0..7), [Finished, Dead, Done, Cancelled, Scheduled, Waiting, Waiting]);
        assert_eq!((workers.receive(2, 10), workers.accounted()), (vec![(0, 5..7, 1)], 7));
    }
}

#[test]
fn the_messages_of_a_removed_topic_can_be_shown_and_changed() {
    let mut workers = without_topic();
    workers.append(0, 1);
    assert_eq!(workers.states(0..7), [Done, Dead, Leased, Cancelled, Scheduled, Waiting, Waiting]);
    assert_eq!(workers.change(&[2, 5], Cancel).unwrap(), [Interrupted, Cancelled]);
    assert_eq!(workers.change(&[1], Discard).unwrap(), [Discarded]);
    assert_eq!(workers.change(&[4], reschedule(0, 1)).unwrap(), [Waiting]);
    assert_eq!(workers.change(&[6], reschedule(START + 1_000, 1)).unwrap(), [Scheduled]);
    assert_eq!(workers.receive(2, 10), []);
    workers.reload();
    replace(&mut workers, &["t"], QueueStart::Earliest);
    assert_eq!((workers.receive(3, 10), workers.accounted()), (vec![(0, 4..5, 1)], 7));
}

#[test]
fn no_message_from_before_a_purge_or_a_reset_to_the_end_returns_with_its_topic() {
    let deleted_at = |level| {
        let mut workers = Workers::of_level(level, 1, &[]);
        workers.append(0, 6);
        workers.receive(1, 3);
        workers.apply(delete("t")).unwrap();
        if level < FeatureLevel::V0_5 {
            workers.apply(Command::RaiseLevel { to: FeatureLevel::V0_5 }).unwrap();
            workers.writer.cluster.level = FeatureLevel::V0_5;
        }
        workers
    };
    for purges in [true, false] {
        for deletion in [None, Some(FeatureLevel::V0_4), Some(FeatureLevel::V0_5)] {
            let mut workers = deletion.map_or_else(without_topic, deleted_at);
            if purges {
                workers.purge();
            } else {
                workers.apply(reset(QueueReset::All(QueueStart::Latest))).unwrap();
            }
            workers.reload();
            if deletion.is_some() {
                workers.apply(undelete("t", topic_id(1), "t")).unwrap();
            }
            workers.append(0, 1);
            workers.wait(2_000_000);
            replace(&mut workers, &["t"], QueueStart::Earliest);
            assert_eq!((workers.receive(2, 10), workers.describe().kept), (vec![(0, 6..7, 1)], 0));
            assert!(!purges || deletion == Some(FeatureLevel::V0_4) || workers.accounted() == 7);
        }
    }
}

#[test]
fn messages_that_were_trimmed_meanwhile_are_counted_at_the_return() {
    let mut workers = without_topic();
    workers.apply(trim("t", 0, 6)).unwrap();
    workers.reload();
    replace(&mut workers, &["t"], QueueStart::Earliest);
    assert_eq!(
        (workers.counts().totals.expired, workers.describe().forgotten, workers.accounted()),
        (3, 1, 6)
    );
}

#[test]
fn the_progress_ends_after_its_period_and_is_not_kept_at_level_13() {
    let mut expired = without_topic();
    expired.wait(i64::try_from(REMOVED_TOPIC_PERIOD.as_millis()).unwrap());
    assert!(due(&expired.writer.cluster.state, expired.now()));
    expired.apply(Command::ExpireSessions).unwrap();
    let mut released = Workers::of_level(FeatureLevel::V0_4, 1, &[]);
    released.append(0, 6);
    released.receive(1, 6);
    replace(&mut released, &["dead"], QueueStart::Earliest);
    for mut workers in [expired, released] {
        replace(&mut workers, &["t"], QueueStart::Earliest);
        assert_eq!(workers.receive(2, 10), [(0, 0..6, 1)]);
    }
}

/// Each entry checks the invariants, without which a restore is refused.
#[test]
fn a_reset_into_a_removed_topic_forgets_its_deaths_and_is_sound_at_each_level() {
    let cases =
        [(FeatureLevel::V0_6, UnsettledReason::LeaseLost), (FeatureLevel::V0_7, UnsettledReason::Finished)];
    for (level, repeated) in cases {
        let mut workers = Workers::of_level(level, 1, &[]);
        workers.append(0, 1);
        workers.receive(1, 1);
        workers.settle(1, 0..1, SettleAction::Reject);
        replace(&mut workers, &["dead"], QueueStart::Earliest);

        workers.apply(reset(QueueReset::Offsets(vec![(on(0), Offset::ZERO)]))).unwrap();
        assert_eq!(workers.receive(2, 1), [(0, 0..1, 1)]);
        assert_eq!(workers.settle(2, 0..1, SettleAction::Acknowledge), []);
        assert_eq!(workers.settle(2, 0..1, SettleAction::Acknowledge), [(0..1, repeated)]);
    }
}

#[test]
fn a_declaration_only_adds_topics() {
    let mut workers = Workers::new(1, &[("order", "key")]);
    let before = workers.describe();
    let mut declare = |topic| {
        let definition = PutQueue {
            start: Some(QueueStart::Latest),
            ..put(Some(&[topic]), &[("order", "none"), ("lease.ms", "1000")])
        };
        workers.apply(Command::DeclareQueue(DeclareQueue { definition })).map(|_| workers.describe())
    };
    assert_eq!(declare("t").unwrap(), before);
    assert!(declare("missing").is_err());
    let after = declare("dead").unwrap();
    assert_eq!((after.topics.len(), after.config, after.start), (2, before.config, before.start));
}
