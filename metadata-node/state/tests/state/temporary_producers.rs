//! Goal: short-lived producers never fill the cluster, and no attempt of theirs is stored twice.
//! Method: steady runs with the ids and epochs of the SDK, and attempts at random times, across snapshots and an upgrade.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{CommitNumber, TopicId};
use carnax_core::problem::Reason;
use carnax_core::temporary_producer::{Lifetime, epoch_at};
use carnax_metadata_state::{Command, FeatureLevel, Reply, answer, due};
use carnax_rpc::{CommitSegments, SegmentCommit, SegmentOutcome, UnitCommit, UnitOutcome};
use proptest::prelude::*;

use crate::support::{Cluster, START, read_snapshot, slice, snapshot_bytes, unit};
use crate::writer::{Writer, at, records, stamped};

const RUNS_PER_SECOND: u64 = 20;
/// The delivery timeout and the request timeout of `carnax produce`.
const RETRY_TIME: Duration = Duration::from_secs(60 + 30);
const LIFETIME_SECONDS: u64 = 150;

fn producer_count(writer: &Writer) -> u64 {
    answer::status(&writer.cluster.state).producers
}

/// Starts runs of `carnax produce` with one token, and returns the highest number of stored producers. A run sends nothing
/// when it ends, so one that is killed is no different.
fn run_steadily(seconds: u64) -> u64 {
    let mut writer = Writer::new();
    let topic = writer.cluster.create("t", 1, 1);
    let lifetime = Lifetime::for_retries(RETRY_TIME);
    let named = stamped("shop-7", 0, 0, records(topic, &[0]));
    writer.accepted(named.clone());
    let mut count_max = 0;
    for second in 0..seconds {
        let cluster = &mut writer.cluster;
        let run = |run: u64| {
            let (id, epoch) = (lifetime.id(&format!("{run:016x}{second:016x}-0")), epoch_at(at(cluster.now)));
            let unit = stamped(&id, epoch, 0, unit(vec![slice(topic, 0, run * 10, 10, 1, cluster.now)]));
            UnitCommit { token: "app".parse().ok(), ..unit }
        };
        let units = (0..RUNS_PER_SECOND).map(run).collect();
        let segment = SegmentCommit { segment: cluster.segment(1), size: 1_000, units, content: None };
        writer.number += 1;
        let reply = cluster.apply_unchecked(Command::CommitSegments(CommitSegments {
            incarnation: cluster.incarnation(),
            session: writer.session,
            number: CommitNumber(writer.number),
            segments: vec![segment],
        }));
        let Ok(Reply::SegmentsCommitted(reply)) = reply else { panic!("{reply:?}") };
        let SegmentOutcome::Decided(outcomes) = &reply.outcomes[0] else { panic!("{reply:?}") };
        let is_accepted = |outcome| matches!(outcome, &UnitOutcome::Accepted { .. });
        assert!(outcomes.iter().all(is_accepted), "second {second}: {outcomes:?}");
        count_max = count_max.max(producer_count(&writer));
        writer.wait(1_000);
    }
    writer.wait(-1_000);
    writer.duplicate(named);
    count_max
}

#[test]
fn steady_runs_need_the_rows_of_one_lifetime() {
    assert_eq!(run_steadily(3 * LIFETIME_SECONDS), 1 + RUNS_PER_SECOND * LIFETIME_SECONDS);
}

#[test]
#[ignore = "slow"]
fn slow_a_week_of_runs_is_never_refused() {
    assert_eq!(run_steadily(7 * 86_400), 1 + RUNS_PER_SECOND * LIFETIME_SECONDS);
}

/// A request of a producer with a lifetime of ten seconds.
fn request(topic: TopicId, producer: usize, epoch: u32, sequence: u128) -> UnitCommit {
    stamped(&format!("carnax-temporary-10-{producer}"), epoch, sequence, records(topic, &[0]))
}

#[test]
fn a_producer_lasts_while_it_appends_and_is_refused_afterwards() {
    let mut writer = Writer::new();
    let topic = writer.cluster.create("t", 1, 1);
    let epoch = epoch_at(at(START));
    for sequence in 0..3 {
        writer.accepted(request(topic, 0, epoch, sequence));
        writer.wait(9_999);
    }
    writer.duplicate(request(topic, 0, epoch, 0));
    assert_eq!(writer.raise_epoch("carnax-temporary-10-0", Some(epoch)).unwrap().epoch, epoch + 1);
    assert!(!due(&writer.cluster.state, at(writer.cluster.now + 9_999)));
    writer.wait(10_000);
    assert!(due(&writer.cluster.state, at(writer.cluster.now)));

    // A raise must not report that nothing was stored, nor let the old epochs start again.
    let raises =
        [Some(epoch), Some(epoch + 1), None].map(|from| writer.raise_epoch("carnax-temporary-10-0", from));
    let appends = [0, 3].map(|sequence| writer.refused(request(topic, 0, epoch, sequence)));
    for problem in raises.map(Result::unwrap_err).into_iter().chain(appends) {
        assert_eq!(problem.reason(), Some(Reason::ProducerExpired));
        assert_eq!(problem.facts.actual, Some(writer.cluster.now.to_string()));
    }
    assert_eq!(producer_count(&writer), 0);

    writer.accepted(request(topic, 0, epoch_at(at(writer.cluster.now)), 0));
    assert_eq!(writer.refused(request(topic, 0, epoch, 0)).code, ErrorCode::Fenced);
}

#[test]
fn a_lifetime_counts_from_level_15_on_and_never_extends_the_window() {
    let mut writer = Writer::of(Cluster::of_level(FeatureLevel::V0_5));
    let topic = writer.cluster.create("t", 1, 1);
    let (early, distant) = (request(topic, 0, 0, 0), request(topic, 1, u32::MAX, 0));
    writer.accepted(early.clone());
    writer.accepted(distant.clone());
    writer.wait(10_000);
    writer.duplicate(early.clone());
    assert!(!due(&writer.cluster.state, writer.cluster.state.log_time()));

    writer.cluster.apply(Command::RaiseLevel { to: FeatureLevel::V0_6 }).unwrap();
    writer.cluster.level = FeatureLevel::V0_6;
    assert_eq!(writer.refused(early).reason(), Some(Reason::ProducerExpired));
    writer.duplicate(distant);
    writer.wait(7 * 86_400_000);
    writer.renew_session();
    assert_eq!(producer_count(&writer), 0);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Epochs lie before and after the time of their attempts. A negative step is a new leader whose clock is behind.
    #[test]
    fn no_attempt_is_stored_twice(
        steps in prop::collection::vec(((0..2_usize, 0..4_u32, 0..2_u128), 0..8_u8, -2_000..5_000_i64), 80),
    ) {
        let mut writer = Writer::new();
        let topic = writer.cluster.create("t", 1, 1);
        let mut stored = BTreeSet::new();
        for (attempt, action, step) in steps {
            let (producer, epoch, sequence) = attempt;
            let epoch = epoch_at(at(START)) + epoch * 15;
            writer.wait(step);
            match action {
                0 => writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap(),
                1 => drop(writer.raise_epoch(&format!("carnax-temporary-10-{producer}"), Some(epoch - 1))),
                _ => {}
            }
            match writer.append(request(topic, producer, epoch, sequence)) {
                UnitOutcome::Accepted { .. } => prop_assert!(stored.insert(attempt)),
                UnitOutcome::Duplicate { .. } => prop_assert!(stored.contains(&attempt)),
                UnitOutcome::Refused(_) => {}
            }
        }
        prop_assert!(!stored.is_empty());
    }
}
