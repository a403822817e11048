//! Limits log lines that repeat for as long as a failure lasts.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(60);

/// Logs as the macro of `tracing` with the given name does, but at most once a minute from each place in the code.
///
/// The lines in between have the level `debug`. The next line counts them in the field `omitted`.
#[macro_export]
macro_rules! log_repeated {
    ($level:ident, $($line:tt)+) => {{
        static LINE: $crate::telemetry::RepeatedLine = $crate::telemetry::RepeatedLine::new();
        match LINE.admit() {
            Some(omitted) => ::tracing::$level!(omitted = (omitted > 0).then_some(omitted), $($line)+),
            None => ::tracing::debug!($($line)+),
        }
    }};
}

/// The state of one use of [`log_repeated!`](crate::log_repeated).
#[derive(Debug, Default)]
pub struct RepeatedLine(Mutex<Option<Logged>>);

#[derive(Debug)]
struct Logged {
    at: Instant,
    omitted_since: u64,
}

impl RepeatedLine {
    /// A line that was never logged.
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// If the line is to be logged now, returns how often it was omitted since the last time.
    pub fn admit(&self) -> Option<u64> {
        let now = Instant::now();
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(logged) = last.as_mut()
            && now.saturating_duration_since(logged.at) < INTERVAL
        {
            logged.omitted_since += 1;
            return None;
        }
        Some(last.replace(Logged { at: now, omitted_since: 0 }).map_or(0, |logged| logged.omitted_since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_line_is_logged_at_once_and_then_every_minute_with_a_count() {
        let line = RepeatedLine::new();
        let mut logged = Vec::new();
        for second in 0..150 {
            logged.extend(line.admit().map(|omitted| (second, omitted)));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(logged, [(0, 0), (60, 59), (120, 59)]);
    }
}
