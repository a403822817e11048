//! Goal: blocked writers get their uploads at once, others share theirs, and cost and waits stay within the stated limits.
//! Method: the policy and the test for blocked writers drive a model of clients and of an object store, in steps of 1 ms.

mod model;

use carnax_frontend_base::config::Settings;
use proptest::prelude::*;

use self::model::{Client, Outcome, SECONDS, run};
use super::*;
use crate::append::writer::Growth::{AtLimit, Possible, Unlikely};

const MILLISECOND: Duration = Duration::from_millis(1);
const KIB: u64 = 1024;
const IDLE: EarlierUploads = EarlierUploads { unacknowledged: 0, has_free_slot: true };

fn policy(change: impl FnOnce(&mut AppendSettings)) -> FlushPolicy {
    let mut settings = Settings::new(Vec::new(), "s3://bucket".parse().unwrap());
    change(&mut settings.append);
    FlushPolicy::new(&settings.append, settings.append.put_budget(&settings.object_store))
}

fn with_defaults(clients: &[Client]) -> Outcome {
    run(policy(|_| ()), clients, 1)
}

fn segment(bytes: u64) -> SegmentSummary {
    SegmentSummary { bytes, ..SegmentSummary::default() }
}

#[test]
fn a_blocked_writer_gets_one_upload_for_each_window() {
    for window in [1, 5, 64] {
        let outcome = with_defaults(&[Client::closed_loop(window)]);
        assert!(outcome.uploads >= 20 * SECONDS, "{window}: {outcome:?}");
        assert!(outcome.appends * 100 >= outcome.uploads * window * 95, "{window}: {outcome:?}");
    }
}

#[test]
fn blocked_writers_share_their_uploads() {
    let slower = Client::Window { size: 1, pause_ms: 8, bytes: 100, growth: Unlikely };
    let outcome = with_defaults(&[Client::closed_loop(5), Client::closed_loop(1), slower]);
    assert!(outcome.appends >= 7 * 20 * SECONDS, "{outcome:?}");
}

#[test]
fn writers_that_are_not_blocked_share_four_uploads_per_second_also_after_a_blocked_one() {
    let growing = Client::Window { size: 5, pause_ms: 1, bytes: 100, growth: Possible };
    let pausing = Client::Window { size: 1, pause_ms: 150, bytes: 100, growth: Unlikely };
    let mut loads = vec![vec![growing], vec![pausing; 20], vec![Client::Random { per_second: 1 }; 200]];
    for per_second in [5, 10, 15, 20, 25, 100, 1_000] {
        loads.push(vec![Client::Random { per_second }]);
        loads.push(vec![Client::Periodic { per_second }]);
    }
    // If one of many writers made the others fast, these could look blocked in turn.
    for per_second in [3, 5, 7, 10, 15, 25] {
        loads.push(vec![Client::Random { per_second }; 32]);
        loads.push(vec![Client::Periodic { per_second }; 32]);
    }

    for mut clients in loads {
        let alone = with_defaults(&clients);
        clients.push(Client::Burst { appends: 100 });
        for outcome in [alone, with_defaults(&clients)] {
            // A few independent requests look like a loop by chance.
            assert!(outcome.late_uploads <= 4 * SECONDS / 2 + 3, "{:?}: {outcome:?}", clients[0]);
        }
    }
}

fn any_client() -> impl Strategy<Value = Client> {
    let bytes = prop_oneof![1..1_000_u64, 1..300 * KIB];
    prop_oneof![
        (1..20_u64, 0..120_u64, bytes, prop::sample::select(&[Possible, Unlikely, AtLimit]))
            .prop_map(|(size, pause_ms, bytes, growth)| Client::Window { size, pause_ms, bytes, growth }),
        (1..500_u32).prop_map(|per_second| Client::Random { per_second }),
        (1..200_u64).prop_map(|appends| Client::Burst { appends }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn cost_and_waits_stay_within_their_limits(
        clients in prop::collection::vec(any_client(), 1..6),
        explicit_rate in prop::option::of(1..100_u32),
        seed in any::<u64>(),
    ) {
        let policy = policy(|settings| settings.puts_per_second = explicit_rate.map(f64::from));
        let outcome = run(policy, &clients, seed);

        let ceiling = u64::from(explicit_rate.unwrap_or(25));
        let paid = ceiling * (SECONDS + BURST.as_secs()) + outcome.bytes.div_ceil(FREE_BYTES);
        prop_assert!(outcome.uploads <= paid, "{:?}", outcome);

        let wait_max = Duration::from_secs(1) / explicit_rate.unwrap_or(4).min(4);
        prop_assert!(outcome.longest_wait <= wait_max + MILLISECOND, "{:?}", outcome);
    }
}

#[test]
fn a_full_segment_is_closed_without_tokens_or_a_slot() {
    let mut policy = policy(|_| ());
    (0..8).for_each(|_| policy.pay_upload(Duration::ZERO, Tariff::Shared, 0));
    let busy = EarlierUploads { unacknowledged: 8, has_free_slot: false };

    assert_eq!(policy.close_upload(Duration::ZERO, &segment(0), IDLE), Close::At(250 * MILLISECOND));
    assert_eq!(policy.close_upload(Duration::ZERO, &segment(512 * KIB), IDLE), Close::At(125 * MILLISECOND));
    assert_eq!(policy.close_upload(Duration::ZERO, &segment(FREE_BYTES), IDLE), Close::Now);
    assert_eq!(policy.close_upload(250 * MILLISECOND, &segment(1), busy), Close::Later);
    for full in [segment(8 * FREE_BYTES), SegmentSummary { is_at_commit_limit: true, ..segment(1) }] {
        assert_eq!(policy.close_upload(Duration::ZERO, &full, busy), Close::Now);
    }
}

#[test]
fn a_segment_waits_for_one_mebibyte_per_upload_in_progress() {
    let policy = policy(|_| ());
    let busy = EarlierUploads { unacknowledged: 3, ..IDLE };
    assert_eq!(policy.close_upload(MILLISECOND, &segment(3 * FREE_BYTES - 1), busy), Close::At(SHARING_MAX));
    assert_eq!(policy.close_upload(MILLISECOND, &segment(3 * FREE_BYTES), busy), Close::Now);
}

#[test]
fn a_high_rate_shortens_the_wait_for_the_previous_upload_except_for_closed_loops() {
    let policy = policy(|settings| settings.puts_per_second = Some(200.0));
    let busy = EarlierUploads { unacknowledged: 1, ..IDLE };
    let of_loop = SegmentSummary { feedback: Feedback::ClosedLoop, ..segment(1) };

    assert_eq!(policy.close_upload(MILLISECOND, &segment(1), busy), Close::At(5 * MILLISECOND));
    assert_eq!(policy.close_upload(MILLISECOND, &of_loop, busy), Close::At(SHARING_MAX));
}

#[test]
fn a_linger_is_fixed_for_all_writers() {
    let policy = policy(|settings| settings.linger = Some(300 * MILLISECOND));
    let blocked =
        SegmentSummary { opened_at: 50 * MILLISECOND, feedback: Feedback::Blocked, ..segment(FREE_BYTES) };
    let busy = EarlierUploads { unacknowledged: 3, ..IDLE };
    assert_eq!(policy.close_upload(100 * MILLISECOND, &blocked, IDLE), Close::At(350 * MILLISECOND));
    assert_eq!(policy.close_upload(350 * MILLISECOND, &blocked, busy), Close::Now);
}

/// The KiB that are stored inline, of 1,600 KiB that a writer offers in each of ten seconds.
fn inline_kib(rate: Option<u64>, sending: Sending) -> u64 {
    let mut policy = policy(|settings| settings.inline_bytes_per_second = rate);
    let admitted =
        (1..=1_000).filter(|&tick| policy.admit_inline(tick * 10 * MILLISECOND, 16 * KIB, sending));
    16 * admitted.count() as u64
}

#[test]
fn the_default_inline_budget_limits_only_writers_that_keep_sending() {
    assert_eq!(inline_kib(None, Sending::Pipelines), 16_000);
    assert!((2_560..=3_072).contains(&inline_kib(None, Sending::Continues)));
    assert!((1_000..=1_200).contains(&inline_kib(Some(100 * KIB), Sending::Waits)));
    assert_eq!(inline_kib(Some(0), Sending::Waits), 0);
}

#[test]
fn only_inline_segments_that_can_grow_are_spaced() {
    let mut policy = policy(|_| ());
    policy.inline_closed(10 * MILLISECOND);
    let pipelined = |bytes| SegmentSummary { is_pipelined: true, ..segment(bytes) };

    assert_eq!(policy.close_inline(12 * MILLISECOND, &pipelined(1_000)), Close::At(15 * MILLISECOND));
    assert_eq!(policy.close_inline(15 * MILLISECOND, &pipelined(1_000)), Close::Now);
    assert_eq!(policy.close_inline(12 * MILLISECOND, &pipelined(INLINE_FULL_BYTES)), Close::Now);
    assert_eq!(policy.close_inline(12 * MILLISECOND, &segment(1_000)), Close::Now);
}

#[test]
fn an_inline_segment_with_a_full_batch_waits_briefly_for_the_rest_of_its_window() {
    let mut policy = policy(|_| ());
    let now = 10 * MILLISECOND;
    let batches = |count: u64| SegmentSummary { opened_at: now, ..segment(count * 16 * KIB) };

    policy.expect_successors(now, Destination::Inline, 3);
    policy.successor_arrived(now, Destination::Inline);
    assert_eq!(policy.close_inline(now, &batches(1)), Close::At(now + INLINE_SUCCESSOR_GAP));
    assert_eq!(policy.close_inline(now, &batches(5)), Close::Now);
    assert_eq!(
        policy.close_inline(now, &segment(100)),
        Close::Now,
        "small appends of other writers do not wait"
    );

    (0..2).for_each(|_| policy.successor_arrived(now, Destination::Inline));
    assert_eq!(policy.close_inline(now, &batches(3)), Close::Now);
}

#[test]
fn refusals_are_followed_by_longer_and_longer_pauses() {
    let mut policy = policy(|_| ());
    let at = |millis: u32| millis * MILLISECOND;

    policy.inline_refused(at(1_000));
    policy.inline_refused(at(1_000));
    assert!(!policy.admit_inline(at(1_500), 1, Sending::Waits) && policy.allows_inline(at(2_000)));

    policy.inline_refused(at(2_000));
    assert!(!policy.allows_inline(at(3_000)) && policy.allows_inline(at(4_000)));

    policy.inline_accepted();
    policy.inline_refused(at(10_000));
    assert!(policy.allows_inline(at(11_000)));
}
