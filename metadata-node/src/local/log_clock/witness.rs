//! The clock of the object store, as the witness of large corrections. The voters can share a wrong time server, and a step of
//! log time can never be undone.

use std::time::Duration;

use carnax_core::time::Timestamp;
use carnax_rpc::concern::ClockOffset;

/// A larger correction needs the witness.
const UNWITNESSED_MAX: Duration = ClockOffset::TOLERANCE;

/// What a clock has shown at a time of the monotonic clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) time: Timestamp,
    pub(crate) at: Duration,
}

/// The last answer of the object store.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Witness {
    Unknown,
    /// The store has no clock of its own, like a local folder.
    NoClock,
    Answered {
        /// The time of the voters before the request.
        voters: Reading,
        /// Up to a few seconds late, and never early.
        store: Reading,
    },
}

/// An object store that contradicts the voters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dispute {
    pub(crate) voters: Timestamp,
    pub(crate) store: Timestamp,
    /// The time since the store was asked.
    pub(crate) age: Duration,
}

impl Reading {
    fn advanced(self, monotonic: Duration) -> Timestamp {
        self.time.saturating_add(monotonic.saturating_sub(self.at))
    }

    fn agrees_with(self, other: Self) -> bool {
        is_near(self.advanced(other.at), other.time)
    }
}

impl Witness {
    /// The time to which log time may be corrected; `None` if the store must be asked first.
    pub(super) fn target(self, log_time: Timestamp, voters: Reading) -> Option<Timestamp> {
        if is_near(log_time, voters.time) {
            return Some(voters.time);
        }

        match self {
            Self::Unknown => None,
            Self::NoClock => Some(voters.time),
            Self::Answered { store, .. } if store.agrees_with(voters) => Some(voters.time),
            Self::Answered { .. } => self.dispute(voters).map(|dispute| dispute.common_time(log_time)),
        }
    }

    /// The monotonic clock stands still during a sleep, so an answer only contradicts the time about which the store was asked.
    pub(super) fn dispute(self, voters: Reading) -> Option<Dispute> {
        let Self::Answered { voters: asked, store } = self else { return None };
        (asked.agrees_with(voters) && !asked.agrees_with(store)).then(|| Dispute::new(voters, store))
    }

    /// The contradiction if the store is ahead of the voters. A sleep cannot cause one, because it only makes the answer late.
    pub(super) fn ahead_of(self, voters: Reading) -> Option<Dispute> {
        let Self::Answered { store, .. } = self else { return None };
        Some(Dispute::new(voters, store)).filter(|dispute| dispute.store.since(voters.time) > UNWITNESSED_MAX)
    }
}

impl Dispute {
    fn new(voters: Reading, store: Reading) -> Self {
        Self {
            voters: voters.time,
            store: store.advanced(voters.at),
            age: voters.at.saturating_sub(store.at),
        }
    }

    /// Moves log time forward to a time that both have reached, or back to one that neither has passed.
    fn common_time(self, log_time: Timestamp) -> Timestamp {
        let reached = self.voters.min(self.store);
        let not_passed = self.voters.max(self.store.saturating_add(UNWITNESSED_MAX));
        log_time.clamp(reached, not_passed)
    }
}

fn is_near(one: Timestamp, other: Timestamp) -> bool {
    one.since(other).max(other.since(one)) <= UNWITNESSED_MAX
}
