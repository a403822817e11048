//! Producers that the cluster forgets minutes after their last append, so that short-lived processes do not fill it.
//!
//! The id `carnax-temporary-SECONDS-…` contains a lifetime, and each epoch is a time in seconds since 1970. The cluster
//! forgets the producer one lifetime after its epoch or its last change, whichever is later. It refuses an unknown producer
//! whose epoch is a lifetime old. A delayed attempt thus either finds the stored sequence, or is refused.
//!
//! Design: `docs/dev/design/deduplication.md`.

use std::time::Duration;

use crate::name::ProducerId;
use crate::time::Timestamp;

const PREFIX: &str = "carnax-temporary-";
/// The age at which a producer without open requests replaces its epoch.
const EPOCH_AGE: Duration = Duration::from_secs(30);
/// For a last attempt that is still on its way, and for a clock that is slightly slow.
const MARGIN: Duration = Duration::from_secs(30);

/// The lifetime of a temporary producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    seconds: u32,
}

impl Lifetime {
    /// The lifetime for a producer that needs up to `retry_time` to learn the outcome of a request.
    pub fn for_retries(retry_time: Duration) -> Self {
        let seconds = retry_time.saturating_add(EPOCH_AGE + MARGIN).as_secs();
        Self { seconds: seconds.try_into().unwrap_or(u32::MAX) }
    }

    /// The lifetime in an id; none if the producer is not temporary.
    pub fn of(id: &ProducerId) -> Option<Self> {
        let (seconds, _) = id.as_str().strip_prefix(PREFIX)?.split_once('-')?;
        let is_digits = seconds.bytes().all(|byte| byte.is_ascii_digit());
        Some(Self { seconds: seconds.parse().ok().filter(|_| is_digits)? })
    }

    /// The id of a producer with this lifetime. No other producer may use `unique`.
    pub fn id(self, unique: &str) -> String {
        format!("{PREFIX}{}-{unique}", self.seconds)
    }

    /// The time from which an unknown producer with this epoch is refused.
    pub fn deadline(self, epoch: u32) -> Timestamp {
        self.after(start_of(epoch))
    }

    /// The time at which a stored producer is forgotten. It is never before the deadline of its epoch.
    pub fn expiry(self, epoch: u32, last_seen: Timestamp) -> Timestamp {
        self.after(start_of(epoch).max(last_seen))
    }

    fn after(self, time: Timestamp) -> Timestamp {
        time.saturating_add(Duration::from_secs(self.seconds.into()))
    }
}

/// The epoch that starts at a time. An absurd time gives 0, whose refusal tells the time of the cluster.
pub fn epoch_at(time: Timestamp) -> u32 {
    u32::try_from(time.millis() / 1_000).unwrap_or(0)
}

/// The epoch that replaces the current one before the next request, if that is old.
pub fn renewed_epoch(current: u32, now: Timestamp) -> Option<u32> {
    let epoch = epoch_at(now);
    (start_of(epoch).since(start_of(current)) >= EPOCH_AGE).then_some(epoch)
}

fn start_of(epoch: u32) -> Timestamp {
    Timestamp::from_millis(i64::from(epoch) * 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_with_a_valid_lifetime_are_temporary() {
        let of = |id: &str| Lifetime::of(&id.parse().unwrap());
        for retry_time in [Duration::ZERO, Duration::from_secs(150), Duration::MAX] {
            let lifetime = Lifetime::for_retries(retry_time);
            assert_eq!(of(&lifetime.id("a-1")), Some(lifetime));
        }
        for rest in ["", "1", "-1", "+1-a", "1s-a", "4294967296-a"] {
            assert_eq!(of(&format!("{PREFIX}{rest}")), None, "{rest}");
        }
    }

    #[test]
    fn a_renewed_epoch_is_higher_whatever_the_clock() {
        let renewed = |millis| renewed_epoch(100, Timestamp::from_millis(millis));
        assert_eq!(renewed(130_000), Some(130));
        assert_eq!([i64::MIN, 0, 129_999, i64::MAX].map(renewed), [None; 4]);
    }
}
