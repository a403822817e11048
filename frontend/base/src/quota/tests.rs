use carnax_core::id::TopicId;
use carnax_core::quota::Quotas;
use carnax_platform::clock::SystemClock;
use proptest::prelude::*;
use tokio::time::Instant;

use super::*;

const MIB: u64 = 1024 * 1024;

fn limiter() -> QuotaLimiter {
    QuotaLimiter::new(Arc::new(SystemClock::new()), Arc::new(Metrics::new()))
}

fn token(limiter: &QuotaLimiter, name: &str, quotas: Quotas) -> TokenId {
    let token = name.parse().unwrap();
    limiter.set_token_quotas(&token, &quotas);
    token
}

fn topic(number: u8, quotas: Quotas) -> Topic {
    let missing = Topic::missing("t".parse().unwrap());
    Topic { id: TopicId::from_bytes([number; 16]), quotas, ..missing }
}

fn unlimited() -> Topic {
    topic(u8::MAX, Quotas::default())
}

fn produce_bytes(per_second: u64) -> Quotas {
    Quotas { produce_bytes_per_second: Some(per_second), ..Quotas::default() }
}

fn seconds(problem: &Problem) -> u64 {
    assert_eq!(problem.code, ErrorCode::TooManyRequests);
    problem.facts.retry_after_seconds.unwrap()
}

/// A client that requests ten times its quota gets its quota, within 10 %.
#[tokio::test(start_paused = true)]
async fn a_token_gets_its_quota_and_other_callers_are_not_affected() {
    let limiter = limiter();
    let greedy = token(&limiter, "greedy", produce_bytes(MIB));
    let modest = token(&limiter, "modest", produce_bytes(MIB));
    let free = "free".parse().unwrap();
    let topic = unlimited();
    let start = Instant::now();
    let duration = Duration::from_secs(60);
    let mut accepted_bytes = 0;
    let mut rejected = 0;
    while start.elapsed() < duration {
        for _ in 0..10 {
            match limiter.charge_append(Some(&greedy), [(&topic, MIB / 10)]) {
                Ok(()) => accepted_bytes += MIB / 10,
                Err(_) => rejected += 1,
            }
        }
        limiter.charge_append(Some(&modest), [(&topic, MIB / 11)]).unwrap();
        limiter.charge_append(Some(&free), [(&topic, 100 * MIB)]).unwrap();
        limiter.charge_append(None, [(&topic, 100 * MIB)]).unwrap();
        tokio::time::advance(Duration::from_millis(100)).await;
    }
    let share = accepted_bytes as f64 / (duration.as_secs() * MIB) as f64;
    assert!((0.9..=1.1).contains(&share) && rejected > 4_000, "{share} of the quota, {rejected} rejected");
}

/// A client that waits as long as the error says is not rejected again.
#[tokio::test(start_paused = true)]
async fn a_client_that_respects_retry_after_gets_its_full_quota_for_any_request_size() {
    for request in [1_000, MIB / 10, MIB, 5 * MIB] {
        let limiter = limiter();
        let token = token(&limiter, "patient", produce_bytes(MIB));
        let start = Instant::now();
        let mut accepted_bytes = 0;
        while start.elapsed() < Duration::from_secs(300) {
            if let Err(problem) = limiter.charge_append(Some(&token), [(&unlimited(), request)]) {
                tokio::time::advance(Duration::from_secs(seconds(&problem))).await;
                limiter.charge_append(Some(&token), [(&unlimited(), request)]).unwrap();
            }
            accepted_bytes += request;
        }
        let share = accepted_bytes as f64 / (start.elapsed().as_secs_f64() * MIB as f64);
        assert!((0.9..=1.1).contains(&share), "requests of {request} bytes get {share} of the quota");
    }
}

/// Appends that arrive together exceed the quota further, but not without limit.
#[tokio::test(start_paused = true)]
async fn an_exceeded_quota_can_be_exceeded_further_up_to_a_limit() {
    let limiter = limiter();
    let token = token(&limiter, "writer", produce_bytes(MIB));
    let topic = unlimited();
    let check = || limiter.check_append(Some(&token), [&topic]);
    check().unwrap();
    let charge = || limiter.charge_append_beyond(Duration::from_secs(3), Some(&token), [(&topic, MIB)]);
    assert_eq!((0..10).filter(|_| charge().is_ok()).count(), 4);
    assert_eq!(seconds(&check().unwrap_err()), 4);
    tokio::time::advance(Duration::from_secs(4)).await;
    (0..10).for_each(|_| check().unwrap());
}

/// An append to two topics counts against the quotas of both or of none.
#[tokio::test(start_paused = true)]
async fn a_rejected_request_is_not_counted() {
    let limiter = limiter();
    let token = token(&limiter, "writer", produce_bytes(100));
    let small = topic(1, produce_bytes(10));
    let large = topic(2, produce_bytes(1_000));
    limiter.charge_append(None, [(&small, 10)]).unwrap();
    for _ in 0..1_000 {
        let error = limiter.charge_append(Some(&token), [(&small, 30), (&large, 30)]).unwrap_err();
        assert!(error.detail.starts_with("produce quota of topic t exceeded: limit 10 bytes"), "{error}");
    }
    limiter.charge_append(Some(&token), [(&large, 1_000)]).unwrap();
    let error = limiter.charge_append(Some(&token), [(&unlimited(), 1)]).unwrap_err();
    assert!(error.detail.starts_with("produce quota of access token writer exceeded"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn requests_are_counted_one_by_one() {
    let limiter = limiter();
    let quotas = Quotas { fetch_requests_per_second: Some(5), ..Quotas::default() };
    let token = token(&limiter, "reader", quotas);
    let topic = unlimited();
    let accepted: Vec<_> =
        (0..6).map(|_| limiter.charge_fetch_request(Some(&token), [&topic]).is_ok()).collect();
    assert_eq!(accepted, [true, true, true, true, true, false]);
    tokio::time::advance(Duration::from_millis(200)).await;
    limiter.charge_fetch_request(Some(&token), [&topic]).unwrap();
    assert_eq!(seconds(&limiter.charge_fetch_request(Some(&token), [&topic]).unwrap_err()), 1);
    limiter.charge_append(Some(&token), [(&unlimited(), MIB)]).unwrap();
}

#[tokio::test(start_paused = true)]
async fn fetches_are_rejected_until_the_bytes_of_earlier_ones_are_within_the_quota() {
    let limiter = limiter();
    let quotas = Quotas { fetch_bytes_per_second: Some(1_000), ..Quotas::default() };
    let token = token(&limiter, "reader", quotas);
    let limited = topic(1, quotas);
    let narrow = topic(2, Quotas { fetch_bytes_per_second: Some(10), ..Quotas::default() });
    assert_eq!(limiter.fetch_bytes_max(None, &unlimited()).unwrap(), u64::MAX);
    assert_eq!(limiter.fetch_bytes_max(Some(&token), &limited).unwrap(), 1_000);
    assert_eq!(limiter.fetch_bytes_max(Some(&token), &narrow).unwrap(), 10);
    limiter.charge_fetched_bytes(Some(&token), &limited, 8_000);
    assert_eq!(seconds(&limiter.fetch_bytes_max(None, &limited).unwrap_err()), 8);
    assert_eq!(seconds(&limiter.fetch_bytes_max(Some(&token), &narrow).unwrap_err()), 8);
    // A request that is rejected for this reason is not counted.
    let once = topic(1, Quotas { fetch_requests_per_second: Some(1), ..quotas });
    for _ in 0..5 {
        assert_eq!(seconds(&limiter.charge_fetch_request(None, [&once]).unwrap_err()), 8);
    }
    tokio::time::advance(Duration::from_secs(8)).await;
    limiter.fetch_bytes_max(Some(&token), &limited).unwrap();
    limiter.charge_fetch_request(None, [&once]).unwrap();
}

/// The amount used before the change is refilled at the new rate.
#[tokio::test(start_paused = true)]
async fn a_changed_quota_applies_at_once() {
    let limiter = limiter();
    let token = token(&limiter, "writer", produce_bytes(10));
    limiter.charge_append(Some(&token), [(&unlimited(), 1_000)]).unwrap();
    assert_eq!(seconds(&limiter.charge_append(Some(&token), [(&unlimited(), 1)]).unwrap_err()), 100);
    limiter.set_token_quotas(&token, &produce_bytes(1_000));
    assert_eq!(seconds(&limiter.charge_append(Some(&token), [(&unlimited(), 1)]).unwrap_err()), 1);
    limiter.set_token_quotas(&token, &produce_bytes(0));
    assert_eq!(seconds(&limiter.charge_append(Some(&token), [(&unlimited(), 1)]).unwrap_err()), 3_600);
    limiter.set_token_quotas(&token, &Quotas::default());
    limiter.charge_append(Some(&token), [(&unlimited(), 1_000)]).unwrap();
}

/// The memory for buckets is limited, and buckets that are not full are never removed.
#[tokio::test(start_paused = true)]
async fn only_full_buckets_are_removed() {
    let limiter = limiter();
    let exceeded = topic(0, produce_bytes(1));
    limiter.charge_append(None, [(&exceeded, 1_000_000)]).unwrap();
    for round in 0..8u128 {
        for number in 0..(BUCKETS_MAX as u128) {
            let id = TopicId::from_bytes((1 + number + round * 1_000_000).to_be_bytes());
            let other = Topic { id, ..topic(1, produce_bytes(1_000)) };
            limiter.charge_append(None, [(&other, 1)]).unwrap();
        }
        tokio::time::advance(Duration::from_secs(2)).await;
    }
    let buckets = limiter.state().buckets.len();
    assert!(buckets <= 2 * BUCKETS_MAX, "{buckets}");
    assert!(limiter.charge_append(None, [(&exceeded, 1)]).is_err());
}

proptest! {
    /// Before its last request, a bucket has accepted at most the refilled amount and its initial capacity of one
    /// second.
    #[test]
    fn a_bucket_never_accepts_more_than_it_was_refilled(
        rate in 1..1_000_000_000_000_u64,
        steps in prop::collection::vec((0..3_000_u64, 0..100_000_u64), 1..60),
    ) {
        let start = Duration::from_secs(1);
        let mut bucket = Bucket::default();
        let mut now = start;
        let mut used = 0u128;
        bucket.set_rate(rate, now);
        for (millis, worth) in steps {
            now += Duration::from_millis(millis);
            if bucket.wait(now).is_zero() {
                let refilled = u128::from(rate) * ((now - start).as_millis() + 1_000) / 1_000;
                // Each charge is rounded down to a nanosecond.
                let rounding = 60 * (u128::from(rate) / 1_000_000_000 + 1);
                prop_assert!(used <= refilled + rounding, "{used} used, {refilled} refilled");
                let amount = rate / 1_000 * worth;
                bucket.charge(amount, now);
                used += u128::from(amount);
            }
        }
    }
}
