//! Remembers when uploads last used a quarter of their slots, so that merges do not start between two bursts of appends.
//!
//! A merge takes seconds and is not interrupted. One that started in a short pause would slow down the next burst.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The shortest period over which the use of the slots is averaged.
const PERIOD_MIN: Duration = Duration::from_millis(500);
/// Segments grow while uploads are in progress, so that writers who wait for the object store use only few slots.
const BUSY_SLOTS_DIVISOR: u32 = 4;
/// A shorter pause belongs to the burst before it.
const PAUSE_MIN: Duration = Duration::from_secs(10);

/// Times are those of a monotonic clock.
#[derive(Debug)]
pub struct UploadLoad {
    slots: u32,
    periods: Mutex<Periods>,
}

#[derive(Debug, Default)]
struct Periods {
    /// The start of the current period, and the total duration of the uploads that ended in it.
    start: Duration,
    uploading: Duration,
    /// The end of the last period in which a quarter of the slots was used.
    busy_until: Option<Duration>,
}

impl UploadLoad {
    pub fn new(uploads_max: usize) -> Self {
        Self { slots: u32::try_from(uploads_max).unwrap_or(u32::MAX), periods: Mutex::default() }
    }

    /// Counts an upload that has just ended.
    pub fn add(&self, now: Duration, upload_time: Duration) {
        let mut periods = self.periods();
        periods.uploading += upload_time;
        let length = now.saturating_sub(periods.start);
        if length >= PERIOD_MIN {
            let is_busy = periods.uploading >= length.saturating_mul(self.slots) / BUSY_SLOTS_DIVISOR;
            let busy_until = if is_busy { Some(now) } else { periods.busy_until };
            *periods = Periods { start: now, uploading: Duration::ZERO, busy_until };
        }
    }

    /// Whether a burst of appends is in progress, or ended only recently.
    pub fn is_in_burst(&self, now: Duration) -> bool {
        self.periods().busy_until.is_some_and(|until| now < until + PAUSE_MIN)
    }

    fn periods(&self) -> MutexGuard<'_, Periods> {
        self.periods.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uploads of 50 ms, `parallel` at a time, for two seconds. Returns the end.
    fn upload(load: &UploadLoad, start: Duration, parallel: u32) -> Duration {
        let upload_time = Duration::from_millis(50);
        let ends = (1..=40 * parallel).map(|number| start + upload_time * number / parallel);
        ends.for_each(|now| load.add(now, upload_time));
        start + Duration::from_secs(2)
    }

    #[test]
    fn a_burst_uses_a_quarter_of_the_slots_and_lasts_through_short_pauses() {
        let load = UploadLoad::new(8);
        let end = upload(&load, Duration::from_secs(100), 1);
        assert!(!load.is_in_burst(end));

        let end = upload(&load, end + Duration::from_secs(60), 3);
        assert!(load.is_in_burst(end));
        let light_until = upload(&load, end + Duration::from_secs(5), 1);
        assert!(load.is_in_burst(light_until));
        assert!(!load.is_in_burst(end + PAUSE_MIN));
    }
}
