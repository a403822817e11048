//! `max.compaction.lag.ms` starts a round that the share of new records and `compact.interval.ms` would not start.

use carnax_core::error_code::ErrorCode;
use carnax_core::offset::Offset;
use carnax_core::topic::MAX_COMPACTION_LAG;
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::{CompactionRound, FinishCompaction, PlanCompaction};

use crate::maintenance::retention::{DAY, Log, MINUTE, alter};
use crate::support::{INCARNATION, START, code};
use crate::writer::at;

/// The round that is due some time after the start of the test.
fn round_after(log: &Log, millis: i64) -> Option<CompactionRound> {
    let request = PlanCompaction::default();
    answer::plan_compaction(&log.writer.cluster.state, &request, at(START + millis)).unwrap().round
}

/// A partition with ten records that were just compacted.
fn compacted_log(lag: &str) -> Log {
    let mut log = Log::new(12, &[("cleanup.policy", "compact"), (MAX_COMPACTION_LAG, lag)]);
    log.append(&[START; 10]);
    let round = round_after(&log, 0).unwrap();
    let finish = FinishCompaction {
        incarnation: INCARNATION,
        on: round.on,
        follows: round.follows,
        clean_until: round.until,
        tombstones_until: Offset::ZERO,
        tombstones_left: false,
    };
    log.writer.cluster.apply(Command::FinishCompaction(finish)).unwrap();
    log
}

#[test]
fn a_few_new_records_are_compacted_when_the_oldest_one_reaches_the_lag() {
    // Shorter and longer than `compact.interval.ms`.
    for lag in [2 * MINUTE, DAY] {
        let mut log = compacted_log(&lag.to_string());
        assert_eq!(round_after(&log, 9 * DAY), None, "nothing is new");
        for minute in [1, 2] {
            log.writer.wait(MINUTE);
            log.append(&[START + minute * MINUTE]);
        }
        assert_eq!(round_after(&log, MINUTE + lag - 1), None);
        assert_eq!(round_after(&log, MINUTE + lag).unwrap().until, Offset(12));

        log.merge(10, START + 2 * MINUTE);
        assert_eq!(round_after(&log, lag - 1), None);
        assert!(round_after(&log, MINUTE + lag).is_some(), "a merge does not postpone the round");
    }
}

#[test]
fn without_a_lag_a_few_new_records_wait() {
    for unlimited in ["-1", "9223372036854775807"] {
        let mut log = compacted_log(unlimited);
        log.append(&[START]);
        assert_eq!(round_after(&log, 1_000 * DAY), None);
    }
}

#[test]
fn the_lag_needs_level_12() {
    let mut log = Log::new(11, &[]);
    let altered = log.writer.cluster.apply(alter("t", MAX_COMPACTION_LAG, Some("1000")));
    assert_eq!(code(altered), ErrorCode::FeatureLevelTooLow);
}

#[test]
fn the_minimum_lag_counts_from_the_append_also_after_a_merge() {
    let lags =
        [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "120000"), (MAX_COMPACTION_LAG, "150000")];
    for timestamp in [START - 30 * DAY, START, START + 30 * DAY] {
        let mut log = Log::new(FeatureLevel::CURRENT.0, &lags);
        log.append(&[timestamp; 2]);
        log.writer.wait(MINUTE);
        log.merge(0, timestamp);
        assert_eq!(round_after(&log, 119_999), None);
        assert!(round_after(&log, 121_000).is_some());
    }
}

#[test]
fn an_old_timestamp_does_not_make_a_new_record_overdue() {
    let mut log = compacted_log(&DAY.to_string());
    log.append(&[START - 30 * DAY]);
    assert_eq!(round_after(&log, DAY - 1), None);
    assert!(round_after(&log, DAY).is_some());
}
