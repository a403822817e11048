//! Waits for a frontend do not count against the timeout.

use std::iter::once;
use std::ops::Range;

use carnax_core::error_code::ErrorCode;
use carnax_metadata_state::{Command, Entry, FeatureLevel};
use carnax_rpc::{ExtendTransactions, REPORTED_WAITS_MAX, TransactionWaits};

use super::{Fixture, TIMEOUT};
use crate::support::{Cluster, code};
use crate::writer::alter_settings;

fn report(id: &str, ages_millis: impl IntoIterator<Item = Range<u64>>) -> Command {
    let waits = TransactionWaits { id: id.parse().unwrap(), ages_millis: ages_millis.into_iter().collect() };
    Command::ExtendTransactions(ExtendTransactions { transactions: vec![waits] })
}

impl Fixture {
    pub(super) fn raise_to_level_16(&mut self) {
        self.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_7 }).unwrap();
        self.cluster.level = FeatureLevel::V0_7;
    }

    pub(super) fn report_waits(&mut self, id: &str, ages_millis: impl IntoIterator<Item = Range<u64>>) {
        self.cluster.apply(report(id, ages_millis)).unwrap();
    }

    /// Checks that the transaction of `x` is aborted at this time, and no earlier.
    fn assert_timeout_at(&mut self, time: i64) {
        self.restart();
        self.cluster.now = time - 1;
        assert_eq!(self.expire(), [""; 0]);
        self.cluster.now = time;
        assert_eq!(self.expire(), ["x"]);
    }
}

/// A cluster in which `x` has just begun a transaction, and the time.
fn with_transaction() -> (Fixture, i64) {
    let mut fixture = Fixture::new();
    fixture.raise_to_level_16();
    let mut producer = fixture.start("x");
    fixture.produce(&mut producer, 0, 1);
    let began = fixture.cluster.now;
    (fixture, began)
}

pub(crate) fn golden() -> (Entry, Cluster) {
    let (mut fixture, _) = with_transaction();
    fixture.cluster.now += 3_000;
    let command = report("x", [1_000..2_500, 0..400]);
    fixture.cluster.apply(command.clone()).unwrap();
    (Entry { level: FeatureLevel::V0_7, log_time: fixture.now(), commands: vec![command] }, fixture.cluster)
}

#[test]
fn overlapping_and_repeated_waits_count_once() {
    let (mut fixture, began) = with_transaction();
    fixture.cluster.now += 9_000;
    fixture.report_waits("x", [100..200, 5_000..6_000]);
    fixture.report_waits("x", [0..1_000, 5_500..7_000]);
    fixture.cluster.now += 500;
    fixture.report_waits("x", once(500..1_500));
    fixture.assert_timeout_at(began + TIMEOUT + 3_000);
}

#[test]
fn many_short_waits_are_added_exactly() {
    let (mut fixture, began) = with_transaction();
    for _ in 0..200 {
        fixture.cluster.now += 250;
        fixture.report_waits("x", [250..490, 0..240]);
        assert_eq!(fixture.expire(), [""; 0]);
    }
    fixture.assert_timeout_at(began + TIMEOUT + 200 * 240);
}

#[test]
fn a_wait_during_an_outage_saves_an_overdue_transaction() {
    let (mut fixture, began) = with_transaction();
    fixture.cluster.now += 40_000;
    fixture.report_waits("x", once(0..39_000));
    fixture.assert_timeout_at(began + TIMEOUT + 39_000);
}

#[test]
fn waits_do_not_carry_over_to_the_next_transaction() {
    let (mut fixture, _) = with_transaction();
    fixture.cluster.now += 5_000;
    fixture.report_waits("x", once(0..5_000));
    let mut producer = fixture.start("x");
    fixture.report_waits("x", once(0..5_000));
    fixture.report_waits("unknown", once(0..5_000));

    fixture.produce(&mut producer, 0, 1);
    let began = fixture.cluster.now;
    fixture.cluster.now += 300;
    fixture.report_waits("x", once(100..u64::MAX));
    fixture.assert_timeout_at(began + TIMEOUT + 200);
}

#[test]
fn the_maximum_of_the_cluster_ends_all_waiting() {
    let (mut fixture, began) = with_transaction();
    fixture.cluster.apply(alter_settings(&[("kafka.transaction.timeout.max.ms", Some("25000"))])).unwrap();
    fixture.cluster.now += 24_000;
    fixture.report_waits("x", once(0..24_000));
    fixture.assert_timeout_at(began + 25_000);
}

#[test]
fn a_report_has_a_limit_and_needs_level_16() {
    let (mut fixture, _) = with_transaction();
    let too_many = report("x", vec![0..1; REPORTED_WAITS_MAX + 1]);
    assert_eq!(code(fixture.cluster.apply(too_many)), ErrorCode::InvalidValue);

    let mut earlier = Cluster::of_level(FeatureLevel::V0_6);
    assert_eq!(code(earlier.apply(report("x", once(0..1)))), ErrorCode::FeatureLevelTooLow);
}
