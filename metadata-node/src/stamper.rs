//! Stamps entries with log time immediately before they are proposed.
//!
//! Design: `docs/dev/design/log-time.md`.

use std::sync::{Arc, Mutex, PoisonError};

use carnax_core::time::Timestamp;
use carnax_platform::clock::Clock;

use crate::local::log_clock::{LogClock, Reading};

/// Owns the log clock while this node leads. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Stamper {
    clock: Arc<dyn Clock>,
    leading: Arc<Mutex<Option<Leading>>>,
}

#[derive(Debug)]
struct Leading {
    log_clock: LogClock,
    peers: Vec<Timestamp>,
    voters: usize,
}

impl Stamper {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, leading: Arc::default() }
    }

    /// Starts the log clock at the end of the log, or updates the clocks of the other voters if it already runs.
    pub(crate) fn lead(&self, log_time: Timestamp, peers: Vec<Timestamp>, voters: usize) {
        let mut leading = self.leading.lock().unwrap_or_else(PoisonError::into_inner);
        match leading.as_mut() {
            Some(leading) => {
                leading.peers = peers;
                leading.voters = voters;
            }
            None => {
                let log_clock = LogClock::start(log_time, self.clock.monotonic());
                *leading = Some(Leading { log_clock, peers, voters });
            }
        }
    }

    /// Stops the log clock.
    pub(crate) fn follow(&self) {
        *self.leading.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// The wall clock of this node.
    pub(crate) fn wall(&self) -> Timestamp {
        self.clock.wall()
    }

    /// The log time of the next entry. Between winning an election and [`lead`](Self::lead), it is the epoch: the state
    /// machine then keeps its own log time.
    pub(crate) fn stamp(&self) -> Timestamp {
        let mut leading = self.leading.lock().unwrap_or_else(PoisonError::into_inner);
        leading.as_mut().map_or(Timestamp::EPOCH, |leading| {
            let Leading { log_clock, peers, voters } = leading;
            log_clock.stamp(Reading {
                wall: self.clock.wall(),
                monotonic: self.clock.monotonic(),
                peers,
                voters: *voters,
            })
        })
    }
}
