//! The quota on the commands of queues, which leaves the log to appends and groups.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use carnax_core::name::{GroupName, TokenId};
use carnax_core::time::Timestamp;

/// Counts the commands in each second of log time.
#[derive(Debug, Default)]
pub(crate) struct QueueQuota(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    second: i64,
    total: u64,
    by_queue: BTreeMap<GroupName, u64>,
    by_owner: BTreeMap<TokenId, u64>,
}

impl QueueQuota {
    /// Counts a command, unless its queue has had its share of this second: four fifths of what the other queues leave. The
    /// queues of one token get at most nine tenths of the limit.
    pub(crate) fn take(&self, now: Timestamp, limit: u64, queue: &GroupName, owner: Option<TokenId>) -> bool {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let second = now.millis().div_euclid(1_000);
        if second > window.second {
            *window = Window { second, ..Window::default() };
        }
        let mut free = limit.saturating_sub(window.total);
        if let Some(owned) = owner.as_ref().and_then(|owner| window.by_owner.get(owner)) {
            free = free.min((limit - limit / 10).saturating_sub(*owned));
        }
        if window.by_queue.get(queue).copied().unwrap_or(0) >= 4 * free {
            return false;
        }
        window.total += 1;
        *window.by_queue.entry(queue.clone()).or_default() += 1;
        if let Some(owner) = owner {
            *window.by_owner.entry(owner).or_default() += 1;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::access::Token;

    use super::*;

    #[test]
    fn no_queue_and_no_token_takes_a_whole_second() {
        let quota = QueueQuota::default();
        let flood = |millis: i64, queue: u32, owner: Option<u128>| {
            let queue = format!("q{queue}").parse().unwrap();
            let owner = owner.map(|id| Token::from_random(id, [1, 1]).id().clone());
            (0..200)
                .filter(|_| quota.take(Timestamp::from_millis(millis), 100, &queue, owner.clone()))
                .count()
        };
        assert_eq!([flood(1_000, 0, None), flood(1_999, 1, None)], [80, 16]);
        assert_eq!((0..50).map(|queue| flood(2_000, queue, Some(1))).sum::<usize>(), 90);
        assert_eq!(flood(1_999, 50, Some(u128::MAX)), 8);
    }
}
