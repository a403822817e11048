//! Goal: no minority of the clocks moves or stops log time, and it follows a majority in both directions, as far as the
//! object store agrees.
//! Method: simulated clocks with given errors, from a fixed seed.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// All times are milliseconds.
const TODAY: i64 = 1_795_000_000_000;
const DAY: i64 = 86_400_000;

struct Node {
    clock: LogClock,
    voters: usize,
    elapsed: i64,
    /// The error of the store's clock; `None` while it does not answer.
    store: Option<i64>,
    requests: usize,
}

impl Node {
    /// A node whose store has no clock.
    fn new(voters: usize, error: i64) -> Self {
        let mut node = Self::with_store(voters, error, None);
        node.clock.hear(Witness::NoClock);
        node
    }

    fn with_store(voters: usize, error: i64, store: Option<i64>) -> Self {
        let clock = LogClock::start(Timestamp::from_millis(TODAY + error), Duration::ZERO);
        Self { clock, voters, elapsed: 0, store, requests: 0 }
    }

    /// Compares clocks with these errors after a while; the first is its own. Returns the error of log time.
    fn after(&mut self, millis: i64, errors: &[i64]) -> i64 {
        self.elapsed += millis;
        let now = TODAY + self.elapsed;
        let clocks: Vec<_> = errors.iter().map(|error| Timestamp::from_millis(now + error)).collect();
        let own =
            OwnClocks { wall: clocks[0], monotonic: Duration::from_millis(self.elapsed.unsigned_abs()) };
        let votes = Votes { clocks: &clocks, voters: self.voters };
        self.clock.compare(own, votes, |_| true);

        if let (Some(_), Some(error)) = (self.clock.unwitnessed(), self.store) {
            let store =
                Reading { time: Timestamp::from_millis((now + error) / 1_000 * 1_000), at: own.monotonic };
            self.clock.hear(Witness::Answered { voters: self.clock.time_of_voters().unwrap(), store });
            self.requests += 1;
            self.clock.compare(own, votes, |_| true);
        }
        self.clock.stamp(own).millis() - now
    }
}

fn error() -> impl Strategy<Value = i64> {
    prop_oneof![Just(0), -2_000..2_000_i64, -100_000..100_000_i64, -TODAY..TODAY]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_minority_neither_moves_nor_stops_log_time(
        voters in 2..=5_usize,
        first_wrong in 0..5_usize,
        phases in vec((vec(error(), 2), 1..=5_usize, vec(1..2_000_i64, 1..30), any::<bool>()), 1..20),
    ) {
        let mut node = Node::new(voters, 0);
        for (wrong, known, waits, is_elected) in phases {
            let mut errors = vec![0; voters];
            for (index, error) in wrong.into_iter().take(voters / 2).enumerate() {
                errors[(first_wrong + index) % voters] = error;
            }
            errors.truncate(known);
            node.clock.is_set &= !is_elected;
            for wait in waits {
                let error = node.after(wait, &errors);
                prop_assert!((-10..=260).contains(&error), "{error} ms with {errors:?}");
                prop_assert!(!node.clock.is_behind());
            }
        }
    }

    #[test]
    fn log_time_never_stops_whatever_the_clocks_do(phases in vec((vec(error(), 1..=3), 1..10), 1..30)) {
        let (mut node, mut before) = (Node::new(3, 0), 0);
        for (errors, seconds) in phases {
            for _ in 0..seconds {
                let error = node.after(1_000, &errors);
                prop_assert!(error >= before - 121, "from {before} to {error} ms");
                before = error;
            }
        }
    }

    #[test]
    fn no_clocks_move_log_time_far_from_a_right_store(
        phases in vec((vec(error(), 3), 1..10, any::<bool>(), any::<bool>()), 1..30),
    ) {
        let mut node = Node::with_store(3, 0, Some(0));
        for (errors, seconds, is_reachable, is_elected) in phases {
            node.store = is_reachable.then_some(0);
            node.clock.is_set &= !is_elected;
            // Repeated steps of a few seconds are drift, which needs no witness.
            let errors: Vec<i64> = errors.into_iter().map(|error| if error.abs() > 15_000 { error } else { 0 }).collect();
            for _ in 0..seconds {
                let error = node.after(1_000, &errors);
                prop_assert!((-10..=260).contains(&error), "{error} ms with {errors:?}");
            }
        }
    }

    #[test]
    fn a_short_jump_of_all_clocks_has_no_effect(voters in 1..=3_usize, size in 1_001..TODAY, is_back: bool) {
        let mut node = Node::new(voters, 0);
        let jump = if is_back { -size } else { size };
        for error in [0, jump, jump, jump, jump].repeat(5) {
            prop_assert_eq!(node.after(500, &vec![error; voters]), 0);
        }
    }

    #[test]
    fn a_cluster_that_resumes_gets_the_time_at_once(wrong in 0..3_usize, error in error(), age in 0..=TODAY) {
        let mut errors = [0; 3];
        errors[wrong] = error;
        let mut node = Node::new(3, -age);
        node.after(1, &errors[..1]);
        node.after(1, &errors[..2]);
        prop_assert!((-1_000..=260).contains(&node.after(1, &errors)));
    }
}

#[test]
fn log_time_follows_a_lasting_jump_and_returns_slowly() {
    let mut node = Node::new(3, 0);
    node.after(0, &[0; 3]);
    assert_eq!([(); 3].map(|()| node.after(1_000, &[0, 50_000, DAY])), [0; 3]);
    assert!(node.clock.is_behind());
    assert_eq!(node.after(1_000, &[0, 50_000, DAY]), 50_000);

    let errors: Vec<i64> = (0..600).map(|_| node.after(1_000, &[0; 3])).collect();
    assert_eq!([errors[3], errors[103], errors[599]], [50_000, 40_000, 0]);
}

#[test]
fn a_downtime_is_caught_up_as_far_as_the_voters_and_the_store_agree() {
    for (voters, store, expected, is_behind) in [
        (0, Some(0), 0, false),
        (30 * DAY, Some(0), 0, true),
        (0, Some(-DAY), -DAY, true),
        (0, Some(-30 * DAY), -7 * DAY, true),
        (0, Some(60_000), 0, false),
        (0, Some(DAY), 0, false),
        (0, Some(-60_000), -60_000, false),
        (-DAY, Some(0), -DAY, false),
        (-30 * DAY, Some(0), -7 * DAY, false),
        (0, None, -7 * DAY, true),
    ] {
        let mut node = Node::with_store(3, -7 * DAY, store);
        for _ in 0..100 {
            assert_eq!(node.after(1_000, &[voters; 3]), expected, "{voters} {store:?}");
            assert_eq!(node.clock.is_behind(), is_behind, "{voters} {store:?}");
        }
        assert_eq!(node.clock.dispute().is_some(), store.is_some_and(|store| store != voters));
        assert_eq!(node.requests, usize::from(store.is_some()));
    }
}

#[test]
fn log_time_may_be_late_from_a_disputed_start_until_its_correction() {
    for (voters, store) in [(0, -60_000), (-60_000, 0)] {
        let mut node = Node::with_store(3, -DAY, Some(store));
        assert_eq!(node.after(1_000, &[voters; 3]), -60_000);
        assert_eq!(node.clock.lateness(), Some(Duration::from_mins(1)));

        node.clock.hear(Witness::Unknown);
        node.store = Some(0);
        let mut errors = (0..10).map(|_| (node.after(1_000, &[0; 3]), node.clock.lateness()));
        assert_eq!(
            errors.find(|(_, lateness)| *lateness == Some(Duration::ZERO)),
            Some((0, Some(Duration::ZERO)))
        );
    }
}

#[test]
fn a_late_clock_beside_a_missing_voter_does_not_stamp_records_with_the_time_before_a_downtime() {
    for (downtime, lateness) in [(7 * DAY, None), (60_000, Some(Duration::from_mins(1)))] {
        let mut node = Node::with_store(3, -downtime, None);
        let now = Reading { time: Timestamp::from_millis(TODAY), at: Duration::ZERO };
        node.clock.hear(Witness::Answered { voters: now, store: now });
        assert_eq!(node.after(1_000, &[0, -30 * DAY]), -downtime);
        assert_eq!((node.clock.is_behind(), node.clock.lateness()), (lateness.is_none(), lateness));

        assert_eq!(node.after(1_000, &[0, -30 * DAY, 0]), 0);
        assert_eq!(node.clock.lateness(), Some(Duration::ZERO));
    }
}

#[test]
fn voters_that_jump_ahead_of_a_running_clock_stop_no_commands() {
    let mut node = Node::with_store(3, -DAY, Some(0));
    assert_eq!(node.after(1_000, &[0; 3]), 0);

    node.clock.restart(Timestamp::from_millis(TODAY + 1_000), Duration::from_secs(1));
    assert_eq!(node.after(1_000, &[30 * DAY; 3]), 0);
    assert!(node.clock.dispute().is_some() && !node.clock.is_behind());
}

#[test]
fn an_answer_confirms_later_steps_but_does_not_contradict_a_later_sleep() {
    let mut node = Node::with_store(1, -DAY, Some(0));
    assert_eq!(node.after(1_000, &[0]), 0);

    // As a follower does after an old entry.
    node.clock.restart(Timestamp::from_millis(TODAY - DAY), Duration::from_secs(1));
    assert_eq!((node.after(1_000, &[0]), node.requests), (0, 1));
    assert_eq!((node.after(1_000, &[30 * DAY]), node.requests), (0, 2));

    node.store = Some(DAY);
    assert_eq!([(); 5].map(|()| node.after(1_000, &[DAY]))[4], DAY);
    assert_eq!(node.requests, 3);
}

#[test]
fn a_new_cluster_has_no_time_until_a_majority_agrees() {
    let mut node = Node::new(voters_for_time(false, 3, 1), -TODAY);
    assert_eq!(node.after(1, &[-DAY]), -TODAY);
    assert_eq!(node.after(1, &[-DAY, 0]), -TODAY);
    assert_eq!(node.after(1, &[-DAY, 0, 0]), 0);
    assert_eq!(voters_for_time(true, 3, 1), 1, "the cluster was made smaller");
}
