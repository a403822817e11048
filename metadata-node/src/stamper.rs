//! Stamps entries with log time immediately before they are proposed.
//!
//! Design: `docs/dev/design/log-time.md`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::time::Timestamp;
use carnax_platform::clock::Clock;

use crate::local::log_clock::{LogClock, OwnClocks};

/// Owns the log clock of this node. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Stamper {
    clock: Arc<dyn Clock>,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug)]
struct Shared {
    log_clock: LogClock,
    /// The log time of the state when it was last noted.
    applied: Timestamp,
}

impl Stamper {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let log_clock = LogClock::start(Timestamp::EPOCH, clock.monotonic());
        Self { clock, shared: Arc::new(Mutex::new(Shared { log_clock, applied: Timestamp::EPOCH })) }
    }

    /// Continues from the log time of the state, if another leader has stamped it.
    pub(crate) fn note_applied(&self, applied: Timestamp, leads: bool) {
        let mut shared = self.lock();
        let own = self.own_clocks();
        if applied > shared.applied && (!leads || applied > shared.log_clock.stamp(own)) {
            shared.log_clock.restart(applied, own.monotonic);
        }
        shared.applied = shared.applied.max(applied);
    }

    /// The log time of the next entry. If it is too early, the state machine keeps its own log time.
    pub(crate) fn stamp(&self) -> Timestamp {
        self.with(LogClock::stamp)
    }

    /// Uses the log clock under its lock.
    pub(crate) fn with<T>(&self, use_clock: impl FnOnce(&mut LogClock, OwnClocks) -> T) -> T {
        let mut shared = self.lock();
        use_clock(&mut shared.log_clock, self.own_clocks())
    }

    /// The wall clock is read first, so a pause of the process between the two never puts log time ahead.
    pub(crate) fn own_clocks(&self) -> OwnClocks {
        OwnClocks { wall: self.clock.wall(), monotonic: self.clock.monotonic() }
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
