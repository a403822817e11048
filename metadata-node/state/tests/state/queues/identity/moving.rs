//! Goal: the key of a moved job lasts for its period after the latest time at which a queue has the job due.

use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_rpc::schedule::{DeliveryTime, ScheduleBlock};
use carnax_rpc::{ChangeMessages, MessageChange, PutQueue, SettleAction, UnitCommit};

use super::super::single::{id, reschedule};
use super::super::{Workers, put};
use super::{DAY, MINUTE, job_unit};
use crate::support::START;
use crate::writer::at;

const IN_A_MONTH: i64 = START + 30 * DAY;

impl Workers {
    fn enqueue_for_next_month(&mut self, keep_millis: u64) {
        let time = DeliveryTime { time: at(IN_A_MONTH), offset: Offset(0), key: None };
        let scheduled = vec![(id(0).on, ScheduleBlock::new(Offset::ZERO, vec![time], 10))];
        assert!(self.store(UnitCommit { scheduled, ..job_unit("k", keep_millis) }));
    }

    fn run_now(&mut self) {
        self.change(&[0], reschedule(0, 1)).unwrap();
        self.finish(0, SettleAction::Acknowledge);
    }

    /// Checks that the key is held until this time, and no longer.
    fn expect_expiry(&mut self, time: i64) {
        self.sleep(time - 1 - self.writer.cluster.now);
        assert_eq!(self.holder("k"), Some(0));
        self.sleep(1);
        assert!(self.enqueue("k", MINUTE));
    }
}

#[test]
fn a_key_follows_its_job_to_an_earlier_time_from_level_16_on() {
    for (level, due) in [(FeatureLevel::V0_6, IN_A_MONTH), (FeatureLevel::CURRENT, START)] {
        let mut workers = Workers::of_level(level, 1, &[]);
        workers.enqueue_for_next_month(MINUTE);
        workers.run_now();
        workers.expect_expiry(due + 60_000);
    }
}

#[test]
fn a_key_returns_with_a_job_that_was_moved_to_a_later_time() {
    let mut workers = Workers::new(1, &[]);
    assert!(workers.enqueue("k", MINUTE));
    workers.change(&[0], reschedule(IN_A_MONTH, 1)).unwrap();
    workers.run_now();
    workers.expect_expiry(START + 60_000);
}

#[test]
fn a_key_counts_from_the_latest_time_in_any_queue() {
    for moved_to in [None, Some(START + DAY), Some(START)] {
        let mut workers = Workers::new(1, &[]);
        let other = || "other".parse().unwrap();
        workers.apply(Command::PutQueue(PutQueue { queue: other(), ..put(Some(&["t"]), &[]) })).unwrap();
        workers.enqueue_for_next_month(MINUTE);
        let change =
            |change| Command::ChangeMessages(ChangeMessages { queue: other(), ids: vec![id(0)], change });
        if let Some(time) = moved_to {
            workers.apply(change(reschedule(time, 1))).unwrap();
        }
        workers.run_now();

        // The other queue then ends its job too.
        workers.apply(change(MessageChange::Cancel)).unwrap();
        workers.expect_expiry(moved_to.unwrap_or(IN_A_MONTH) + 60_000);
    }
}

#[test]
fn a_move_does_not_shorten_a_key_of_level_14_whose_period_is_unknown() {
    let mut workers = Workers::of_level(FeatureLevel::V0_5, 1, &[]);
    workers.enqueue_for_next_month(7 * 24 * 60 * MINUTE);
    workers.apply(Command::RaiseLevel { to: FeatureLevel::CURRENT }).unwrap();
    workers.writer.cluster.level = FeatureLevel::CURRENT;
    workers.run_now();
    workers.expect_expiry(IN_A_MONTH + 7 * DAY);
}
