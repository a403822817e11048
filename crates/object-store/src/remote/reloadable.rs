//! Credentials that are read again after a denial.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::attempt::{Cause, FailedAttempt};
use crate::failure_cause::FailureCause;

/// A reload can cost a request to a token service, and a missing permission causes a denial of each request.
const RELOAD_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The holder of credentials. The first request after a denial reloads them, so an idle store does nothing.
pub(crate) struct Reloadable<T>(Mutex<State<T>>);

struct State<T> {
    current: T,
    was_denied: bool,
    last_reload: Option<Instant>,
}

impl<T: Clone> Reloadable<T> {
    pub(crate) fn new(current: T) -> Self {
        Self(Mutex::new(State { current, was_denied: false, last_reload: None }))
    }

    pub(crate) fn get(&self) -> T {
        self.state().current.clone()
    }

    pub(crate) fn set(&self, reloaded: T) {
        self.state().current = reloaded;
    }

    /// Every denial counts, because the response to a HEAD has no error code.
    pub(crate) fn note(&self, failed: &FailedAttempt) {
        if matches!(failed.cause, Cause::Denied | Cause::Diagnosed(FailureCause::InvalidKeys)) {
            self.state().was_denied = true;
        }
    }

    /// Whether the caller should reload now. Only one of several callers does.
    pub(crate) fn take_reload(&self) -> bool {
        let mut state = self.state();
        let is_due =
            state.was_denied && state.last_reload.is_none_or(|last| last.elapsed() >= RELOAD_INTERVAL_MIN);
        if is_due {
            state.was_denied = false;
            state.last_reload = Some(Instant::now());
        }
        is_due
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloadable").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorMessage;

    #[tokio::test(start_paused = true)]
    async fn only_denials_cause_reloads_and_at_a_limited_rate() {
        let credentials = Reloadable::new(());
        let fail = |cause| credentials.note(&FailedAttempt::new(cause, false, ErrorMessage::shared("")));

        fail(Cause::Diagnosed(FailureCause::Full));
        assert!(!credentials.take_reload());

        fail(Cause::Denied);
        assert!(credentials.take_reload());
        fail(Cause::Denied);
        assert!(!credentials.take_reload());

        for expected in [true, false] {
            tokio::time::sleep(RELOAD_INTERVAL_MIN).await;
            assert_eq!(credentials.take_reload(), expected);
        }
    }
}
