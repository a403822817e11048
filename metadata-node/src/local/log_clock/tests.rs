//! Goal: no minority of the clocks moves or stops log time, and it follows a majority in both directions.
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
}

impl Node {
    fn new(voters: usize, error: i64) -> Self {
        Self {
            clock: LogClock::start(Timestamp::from_millis(TODAY + error), Duration::ZERO),
            voters,
            elapsed: 0,
        }
    }

    /// Compares clocks with these errors after a while; the first is its own. Returns the error of log time.
    fn after(&mut self, millis: i64, errors: &[i64]) -> i64 {
        self.elapsed += millis;
        let now = TODAY + self.elapsed;
        let clocks: Vec<_> = errors.iter().map(|error| Timestamp::from_millis(now + error)).collect();
        let own =
            OwnClocks { wall: clocks[0], monotonic: Duration::from_millis(self.elapsed.unsigned_abs()) };
        self.clock.compare(own, Votes { clocks: &clocks, voters: self.voters }, |_| true);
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
fn a_large_step_waits_for_each_known_clock() {
    for errors in [[0, DAY, DAY], [DAY, 0, DAY], [DAY, -20_000, 2 * DAY]] {
        let mut node = Node::new(3, 0);
        node.after(0, &[0; 3]);
        for _ in 0..100 {
            assert_eq!(node.after(1_000, &errors), 0);
            assert_eq!((node.clock.is_behind(), node.clock.ahead()), (false, Some(Duration::ZERO)));
        }

        // As a follower does after each entry.
        node.clock.restart(Timestamp::from_millis(TODAY + 100_000), Duration::from_secs(100));
        assert_eq!(node.after(1_000, &errors), 0);
        assert_eq!(node.after(1_000, &[DAY; 2]), DAY);
    }
}

#[test]
fn a_new_cluster_has_no_time_until_a_majority_agrees() {
    let mut node = Node::new(voters_for_time(false, 3, 1), -TODAY);
    assert_eq!(node.after(1, &[-DAY]), -TODAY);
    assert_eq!(node.after(1, &[-DAY, 0]), -TODAY);
    assert_eq!(node.after(1, &[-DAY, 0, 0]), 0);
    assert_eq!(voters_for_time(true, 3, 1), 1, "the cluster was made smaller");
}
