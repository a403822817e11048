//! The policy for hedged requests: when an attempt is slow, the same request is sent once more, and the first success
//! counts.
//!
//! S3's slowest requests take several times the median, and a second copy is usually not slow as well. The share of
//! second copies is limited. It falls to a tenth where the first copy usually wins anyway, for example because the
//! network or this machine is the bottleneck.
//!
//! The less credit for second copies is left, the longer a request must take to get one. With a fixed threshold, requests
//! that are only a little slow would use up the credit, and none would be left for those that take a second.
//!
//! Design: `docs/dev/design/object-stores.md`.

use std::time::Duration;

/// Requests by size: up to 256 KiB, 512 KiB, … 8 MiB, and larger ones.
const SIZE_CLASSES: usize = 7;
const SMALLEST_CLASS_BYTES: u64 = 256 * 1024;
/// Number of recent requests of a size class that define a slow one.
const RECENT_REQUESTS: usize = 256;
/// Requests before the first hedged one.
const REQUESTS_MIN: usize = 32;
/// Part of recent requests that are not slow while there is no credit. It is one lower for each copy that the credit allows.
const NORMAL_PERCENT_MAX: usize = 99;
/// A slow request takes at least this many times the median. Otherwise, it usually ends before a second copy would. If the
/// store or the network is the bottleneck, few requests take that long, and copies would only add to the load.
const SLOW_MEDIANS_MIN: u32 = 3;
/// Faster requests are never hedged.
const DELAY_MIN: Duration = Duration::from_millis(10);

/// The credit that one second copy needs.
const CREDIT_PER_COPY: usize = 1_000;
/// Limits the number of second copies that can be sent at once.
const CREDIT_MAX: usize = 6 * CREDIT_PER_COPY;
/// With this credit, 4 % of the requests are slow, which is about the share that gets a second copy.
const CREDIT_AT_START: usize = 3_500;
/// The credit that each request adds: 4.5 % of a copy.
const CREDIT_PER_REQUEST: usize = 45;
/// The same, while second copies do not help.
const CREDIT_PER_REQUEST_USELESS: usize = 4;
/// Part of second copies that have to win for hedging to be useful.
const WINS_MIN: f64 = 0.1;
/// Hedging counts as useless if the first 18 second copies lose.
const WINS_AT_START: f64 = 0.25;

/// The policy for one kind of request.
#[derive(Debug)]
pub(super) struct HedgePolicy {
    recent: [RecentTimes; SIZE_CLASSES],
    credit: usize,
    /// Moving average of the part of second copies that won.
    wins: f64,
}

impl HedgePolicy {
    pub(super) fn new() -> Self {
        Self { recent: Default::default(), credit: CREDIT_AT_START, wins: WINS_AT_START }
    }

    /// Registers a request. Returns the time after which it is slow, unless too little is known about such requests.
    pub(super) fn slow_after(&mut self, bytes: u64) -> Option<Duration> {
        let earned = if self.wins < WINS_MIN { CREDIT_PER_REQUEST_USELESS } else { CREDIT_PER_REQUEST };
        self.credit = (self.credit + earned).min(CREDIT_MAX);
        self.recent[size_class(bytes)].slow_after(NORMAL_PERCENT_MAX - self.credit / CREDIT_PER_COPY)
    }

    /// Whether a second copy of a slow request may be sent.
    pub(super) fn take_credit(&mut self) -> bool {
        let has_credit = self.credit >= CREDIT_PER_COPY;
        if has_credit {
            self.credit -= CREDIT_PER_COPY;
        }
        has_credit
    }

    pub(super) fn completed(&mut self, bytes: u64, time: Duration) {
        self.recent[size_class(bytes)].add(time);
    }

    pub(super) fn second_copy_completed(&mut self, has_won: bool) {
        self.wins = self.wins * 0.95 + if has_won { 0.05 } else { 0.0 };
    }
}

fn size_class(bytes: u64) -> usize {
    let doublings = bytes.div_ceil(SMALLEST_CLASS_BYTES).max(1).next_power_of_two().ilog2();
    (doublings as usize).min(SIZE_CLASSES - 1)
}

/// The times of the last requests.
#[derive(Debug, Default)]
struct RecentTimes {
    times: Vec<Duration>,
    next: usize,
}

impl RecentTimes {
    fn add(&mut self, time: Duration) {
        match self.times.get_mut(self.next) {
            Some(oldest) => *oldest = time,
            None => self.times.push(time),
        }
        self.next = (self.next + 1) % RECENT_REQUESTS;
    }

    fn slow_after(&self, normal_percent: usize) -> Option<Duration> {
        if self.times.len() < REQUESTS_MIN {
            return None;
        }
        let mut times = self.times.clone();
        let mut percentile = |percent| *times.select_nth_unstable(self.times.len() * percent / 100).1;
        Some(percentile(normal_percent).max(percentile(50) * SLOW_MEDIANS_MIN).max(DELAY_MIN))
    }
}

#[cfg(test)]
mod tests {
    use carnax_s3_test_server::Latency;

    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn a_request_is_slow_if_it_takes_longer_than_most_recent_ones_of_its_size() {
        let mut policy = HedgePolicy::new();
        assert_eq!(policy.slow_after(1), None);
        (1..=100).for_each(|rank| policy.completed(1, if rank > 60 { rank } else { 20 } * MILLISECOND));
        assert_eq!(policy.slow_after(1), Some(97 * MILLISECOND));
        assert!(policy.take_credit() && policy.take_credit());
        assert_eq!(policy.slow_after(1), Some(99 * MILLISECOND), "less credit is left");
        assert_eq!(policy.slow_after(1 << 20), None, "larger requests take longer");
        (0..RECENT_REQUESTS).for_each(|_| policy.completed(1, MILLISECOND));
        assert_eq!(policy.slow_after(1), Some(DELAY_MIN));
    }

    #[test]
    fn no_request_is_slow_if_all_take_about_the_same_time() {
        let mut policy = HedgePolicy::new();
        (20..=60).for_each(|millis| policy.completed(1, millis * MILLISECOND));
        assert_eq!(policy.slow_after(1), Some(120 * MILLISECOND));
    }

    /// The number of second copies for 10,000 slow requests.
    fn second_copies(has_won: bool) -> u32 {
        let mut policy = HedgePolicy::new();
        let mut copies = 0;
        for _ in 0..10_000 {
            policy.slow_after(1);
            if policy.take_credit() {
                policy.second_copy_completed(has_won);
                copies += 1;
            }
        }
        copies
    }

    #[test]
    fn second_copies_are_limited_and_rare_where_they_do_not_help() {
        let useful = second_copies(true);
        assert!((440..=460).contains(&useful), "{useful}");
        let useless = second_copies(false);
        assert!((50..=70).contains(&useless), "{useless}");
    }

    #[test]
    fn a_stall_after_many_fast_requests_causes_only_few_second_copies() {
        let mut policy = HedgePolicy::new();
        for _ in 0..10_000 {
            policy.slow_after(1);
        }
        assert_eq!((0..100).filter(|_| policy.take_credit()).count(), 6);
    }

    #[test]
    fn credit_is_left_for_the_slowest_requests() {
        let latency = Latency::S3 { seed: 1 };
        let mut policy = HedgePolicy::new();
        let (mut outliers, mut hedged_outliers, mut copies) = (0, 0, 0);
        for number in 0..30_000 {
            let first = latency.of_request(2 * number);
            let delay = policy.slow_after(1).filter(|delay| *delay < first && policy.take_credit());
            let second = delay.map(|delay| delay + latency.of_request(2 * number + 1));
            second.inspect(|second| policy.second_copy_completed(*second < first));
            policy.completed(1, second.map_or(first, |second| second.min(first)));
            copies += u32::from(second.is_some());
            if first > 500 * MILLISECOND {
                outliers += 1;
                hedged_outliers += u32::from(second.is_some());
            }
        }
        assert!(outliers > 40 && hedged_outliers * 10 >= outliers * 9, "{hedged_outliers} of {outliers}");
        assert!((1_200..=1_500).contains(&copies), "{copies}");
    }

    #[test]
    fn sizes_are_compared_with_similar_ones() {
        let classes = [0, 1, 256 << 10, (256 << 10) + 1, 1 << 20, 8 << 20, 16 << 20, 1 << 40].map(size_class);
        assert_eq!(classes, [0, 0, 0, 1, 2, 5, 6, 6]);
    }
}
